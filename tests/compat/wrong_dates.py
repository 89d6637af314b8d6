"""Random logs with pauses and corrections of the date. It also runs with the code of release 0.6.0."""

from hashlib import sha256
from random import Random

from kv.machine import KeyValueMachine
from kv.operations import Operation

COMMANDS = (
    *("SET {key} 1 EX 100", "SET {key} 2 NX EX 20000", "INCR {key}", "DEL {key}"),
    *("@tick", "@tick", "@tick", "@LEAD {lead_ms}"),
)


def digest_of_replays():
    """A hash of every outcome, and of what replicas compare after every entry."""
    digest = sha256()
    for seed in range(20):
        rng, machine, time_s = Random(seed), KeyValueMachine(), 0
        for _ in range(200):
            time_s += rng.choice([1] * 10 + [3000] * 4 + [10_000])
            lead_ms = machine.lead_ms + rng.choice([-5000, 30, 5000, 30_000]) * 1000
            command = rng.choice(COMMANDS).format(key=rng.randrange(8), lead_ms=lead_ms)
            outcome = machine.execute(Operation(tuple(command.encode().split())), time_s)
            digest.update(repr((outcome.value, list(filter(None, machine.contents())))).encode())
    return digest.hexdigest()[:16]
