"""Generated entries, and a store that runs scripts at once."""

import msgspec

from edge.observation import Observation, ObservationId
from gateway.storage.series.block import Block
from kv.machine import KeyValueMachine
from kv.operations import Operation

SERIES = b"obs:{cam}:temperature:"
END = b"obs:{cam}:temperature;"
MAY_S = 1_714_557_600
ODD_NUMBERS = [-0.0, float("nan"), float("inf"), 2**53 + 1, 2**64 - 1, 5e-324, 1e300, True, None, 20, 20.0]
ODD_NUMBERS += [
    sign * 2**bits + step for sign in (1, -1) for bits in (5, 7, 8, 15, 16, 31, 32) for step in (-1, 0)
]


def random_payload(rng):
    number = rng.choice([round(rng.gauss(15, 9), 2), rng.random(), rng.choice(ODD_NUMBERS)])
    wide = {f"f{n}": "x" * 12 for n in range(17)} | {"a": number}
    value = rng.choice([number, {"value": number, "unit": "W"}, {"n": 1, "value": number}, wide, [number]])
    unusual = [b"", b"\xca\x41\xa0\0\0", b"\xcd\0\1", rng.randbytes(9)]
    return rng.choice(unusual) if rng.random() < 0.1 else msgspec.msgpack.encode(value)


def random_entries(rng, count, first_s=MAY_S, span_s=100):
    entries = {}
    for _ in range(count):
        t_event = (
            first_s + rng.randrange(span_s) + rng.choice([0.0, 0.0, 0.0005, 0.0015, 0.001, rng.random()])
        )
        t_gen = rng.choice([t_event, 0.0, -0.0, rng.random()])
        number = ObservationId("cam", rng.choice([0, 300, 9999999999]))
        observation = Observation(number, "temperature", t_event, t_gen, random_payload(rng))
        key = observation.alternate_key() if rng.random() < 0.2 else observation.key()
        entries[key] = observation.encode()
    return dict(sorted(entries.items()))


def block_of(entries, stored_s=MAY_S):
    return Block.of({key: Observation.decode(value) for key, value in entries.items()}, stored_s)


class Store:
    def __init__(self, **options):
        self.machine = KeyValueMachine(**options)

    def do(self, *command):
        outcome = self.machine.execute(Operation(command, 0, 1), 1.0)
        assert not outcome.failure
        return outcome.value

    def run(self, script, between=lambda: None):
        value = None
        while True:
            try:
                command, _ = script.send(value)
            except StopIteration as end:
                return end.value
            between()
            value = self.do(*command)
