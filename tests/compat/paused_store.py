"""Records a store that started in a wrong year, so that it has records of dates and a key set aside."""

import json

from kv.machine import KeyValueMachine
from kv.operations import Operation

FILE = "paused_store.json"
START_S = 1_714_521_600
PAUSE_S = 365 * 86_400
LIFE_S = 1000


def execute(machine, command, time_s):
    return machine.execute(Operation(tuple(command.encode().split())), time_s).value


def paused_store() -> str:
    """The text of `FILE`: the key and the bytes of each record, in hexadecimal."""
    machine = KeyValueMachine()
    execute(machine, "@LEAD 0", START_S)
    execute(machine, f"SET lease held EX {LIFE_S}", START_S)
    execute(machine, "SET later 1", START_S + PAUSE_S)
    machine.save()
    return json.dumps({key.hex(): value.hex() for key, value in machine.records.scan()}, indent=2) + "\n"
