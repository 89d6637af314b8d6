"""Checks a history of Redis commands on any number of keys, each part with the model that it needs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from kv.checking import linearizability
from kv.checking.history import Call, by_key
from kv.checking.linearizability import Model, Violation
from kv.slots import slot_of
from tests.kv.checking.redis_register import RedisRegister
from tests.kv.checking.slot_model import SlotModel, needs_slot_model


def find_violation(calls: Iterable[Call], configurations_max: int = 3_000_000) -> Violation | None:
    """Return the violation of the first non-linearizable key, or None. Raises `Undecided` at the limit."""
    for part, model in _independent_parts(list(calls)):
        violation = linearizability.find_violation(part, model, configurations_max)
        if violation is not None:
            return violation
    return None


def _independent_parts(calls: list[Call]) -> Iterator[tuple[list[Call], Model]]:
    """Split a history by key, but keep a slot together if one of its commands needs `SlotModel`."""
    calls_by_slot: dict[int, list[Call]] = {
        slot_of(call.key): [] for call in calls if needs_slot_model(call.command)
    }
    for key, part in by_key(calls).items():
        if slot_of(key) in calls_by_slot:
            calls_by_slot[slot_of(key)] += part
        else:
            yield part, RedisRegister.of(part)
    for part in calls_by_slot.values():
        yield part, SlotModel()
