"""A workload of transactions and conditional writes on two keys of one slot."""

from __future__ import annotations

from collections.abc import Generator
from random import Random
from typing import NamedTuple

from kv.operations import Command, Outcome
from kv.transactions import Transaction
from tests.kv.checking.slot_model import EXPECT

PAIR = (b"{t}x", b"{t}y")


class Step(NamedTuple):
    """A command, and the command to record for it in the history, if any."""

    sent: Command
    recorded: Command | None


def as_recorded(step: Step, outcome: Outcome) -> Outcome | None:
    """The outcome for the history; None if a version did not match, since the model has no versions."""
    if step.sent[0] == b"BH.GET":
        return Outcome(outcome.value[0])
    if step.sent != step.recorded and outcome == Outcome():
        return None
    return Outcome("OK") if step.sent[0] == b"BH.PUT" else outcome


def transact(rng: Random, atom: bytes) -> Generator[Step, Outcome, None]:
    """One piece of work. It is sent the outcome of each step."""
    key, other = rng.sample(PAIR, 2)
    kind = rng.choice(["watch", "watch", "version", "compare", "compare", "blind", "blind"])
    if kind == "watch":
        since = (yield Step((b"BH.REVISION", key), None)).value
        seen = (yield _plain(b"GET", key)).value
        writes = ((b"SET", key, atom), (b"SET", other, atom, b"GET"))
        read = (EXPECT, key) if seen is None else (EXPECT, key, seen)
        yield Step(
            Transaction(writes, ((key, since),)).command(key), Transaction((read, *writes)).command(key)
        )
    elif kind == "version":
        seen, version = (yield Step((b"BH.GET", key), (b"GET", key))).value
        condition = (b"NX",) if seen is None else (b"IFEQ", seen)
        yield Step((b"BH.PUT", key, atom, b"%d" % version), (b"SET", key, atom, *condition))
    elif kind == "compare":
        seen = (yield _plain(b"MGET", key, other)).value[0] or b""
        swap = (b"SET", key, atom, b"IFEQ", seen)
        rarer = [
            (b"SET", key, atom, b"IFNE", seen, b"GET"),
            (b"DELIFEQ", key, seen),
            (b"DELEX", key, b"IFNE", seen),
        ]
        yield _plain(*rng.choice([swap, swap, *rarer]))
    else:
        first = rng.choice([(b"APPEND", other, atom), (b"RENAME", key, other), (b"DEL", other)])
        yield _plain(*Transaction((first, (b"APPEND", key, atom), (b"MGET", *PAIR))).command(key))


def _plain(*command: bytes) -> Step:
    return Step(command, command)
