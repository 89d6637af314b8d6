"""Collects the classes of `kinds`, describes them, and finds the verb that ends a fault.

A *verb* is a fault, or an action that ends one. A *graded* fault has a degree, like slow-disk, and the same
kind with default parameters ends it. `verb.Fault` defines both.
"""

from __future__ import annotations

from functools import reduce
from inspect import cleandoc
from operator import or_
from typing import TYPE_CHECKING

import msgspec

from underlay.faults import kinds
from underlay.faults.verb import Fault


def _kinds() -> dict[str, type[Fault]]:
    by_tag: dict[str, type[Fault]] = {}
    for member in vars(kinds).values():
        if isinstance(member, type) and issubclass(member, Fault):
            tag = member.__struct_config__.tag
            # A class without a tag of its own gets its name as the tag.
            is_base_class = member is Fault or tag == member.__name__
            if not is_base_class:
                by_tag[str(tag)] = member
    return by_tag


KINDS = _kinds()
"""Every verb by the name that users give as `kind`."""

if TYPE_CHECKING:
    AnyFault = Fault
else:
    AnyFault = reduce(or_, KINDS.values())  # msgspec decodes a union by the tag


class TimedFault(msgspec.Struct, frozen=True, omit_defaults=True):
    """A verb on the timeline, `at_s` seconds after the run's start."""

    at_s: float
    fault: AnyFault
    number: int | None = None
    """Identifies the fault within its run; None takes the next free number."""
    ends: int | None = None
    """The number of the one fault that this verb ends (see `inverse_of`). None ends all that match."""
    stream: int | None = None
    """Selects a simulated link's random stream after a `Degrade`. None is the verb's position in the run."""
    until_s: float | None = None
    """The fault's end time, if that is after the run. No verb ends such a fault, but it is temporary."""


def lasts(kind: type[Fault]) -> bool:
    """Whether faults of a kind stay in force until something ends them. Only those take `for_s`."""
    return kind.graded or bool(kind.ended_by)


def about(kind: type[Fault]) -> str:
    """What a kind does, for users.

    >>> about(kinds.LinkDown)
    'Nothing passes between two neighbours. Lasts for `for_s`, or until link-up.'
    """
    first_paragraph, _, _ = cleandoc(kind.__doc__ or "").partition("\n\n")
    text = " ".join(first_paragraph.split())
    until = f", or until {kind.ended_by}" if kind.ended_by else ""
    if lasts(kind):
        return f"{text} Lasts for `for_s`{until}."
    return text


def inverse_of(fault: Fault) -> Fault | None:
    """The verb that ends `fault`; None if `fault` does not last."""
    if fault.graded:
        # The same kind with default parameters restores the normal state.
        return None if fault.is_neutral else type(fault)(*fault.devices)
    if not fault.ended_by:
        return None
    kind = KINDS[fault.ended_by]
    # The ending verb's fields are the first fields of the fault.
    field_count = len(kind.__struct_fields__)
    values = msgspec.structs.astuple(fault)
    return kind(*values[:field_count])


def describe(fault: Fault) -> str:
    """A verb as one line of text.

    >>> describe(kinds.Crash("cam3")), describe(kinds.SlowDisk("sink", commit_ms=200))
    ('crash cam3', 'slow-disk sink commit_ms=200')
    """
    target = (fault.subject,) if fault.takes == "groups" else fault.devices
    return " ".join((fault.kind, *target, *fault.parameters)).rstrip()
