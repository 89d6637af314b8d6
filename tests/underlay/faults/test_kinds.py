"""Fault verbs as data."""

import re
from pathlib import Path

import msgspec
import pytest

import birdhouse
from tests.underlay.faults.support import LINE
from underlay.faults import (
    KINDS,
    AnyFault,
    Crash,
    Degrade,
    Heal,
    LinkDown,
    OneWayCut,
    Partition,
    TimedFault,
    cut_edges,
)
from underlay.faults.catalogue import inverse_of
from underlay.faults.parameters import PARAMETERS
from underlay.faults.verb import LinkFault
from underlay.links.link import LinkSpec


@pytest.mark.parametrize(
    ("groups", "edges"),
    [
        pytest.param((("a", "b"),), [("b", "c"), ("a", "d")], id="one group against the rest"),
        pytest.param(
            (("a",), ("b",), ("c",)), [("a", "b"), ("b", "c"), ("c", "d"), ("a", "d")], id="everybody alone"
        ),
        pytest.param((("a", "b", "c", "d"),), [], id="all together"),
        pytest.param((), [], id="no groups"),
    ],
)
def test_a_partition_cuts_what_joins_its_groups(
    groups: tuple[tuple[str, ...], ...], edges: list[tuple[str, str]]
) -> None:
    assert cut_edges(Partition(groups), LINE) == edges


@pytest.mark.parametrize(
    "fault",
    [
        Crash("a"),
        LinkDown("a", "b"),
        OneWayCut("b", "a"),
        Degrade("a", "b", {"delay_ms": 5.0}),
        Partition((("a",),)),
        Heal(),
    ],
    ids=str,
)
def test_a_fault_survives_json(fault: AnyFault) -> None:
    timed = TimedFault(3.0, fault)
    assert msgspec.json.decode(msgspec.json.encode(timed), type=TimedFault) == timed


def test_degrading_replaces_the_named_parameters_only() -> None:
    spec = LinkSpec(rate_kbps=100.0, delay_ms=5.0)
    assert Degrade("a", "b", {"loss_ratio": 0.1}).applied_to(spec) == LinkSpec(
        rate_kbps=100.0, delay_ms=5.0, loss_ratio=0.1
    )
    assert Degrade("a", "b", {}).applied_to(spec) == spec
    with pytest.raises(ValueError, match="loss_ratio"):
        Degrade("a", "b", {"loss_ratio": 7.0}).applied_to(spec)


def test_every_kind_is_public():
    assert [name for name, kind in KINDS.items() if not hasattr(birdhouse, kind.__name__)] == []


@pytest.mark.parametrize("fabric", ["simulation", "emulation"])
def test_every_fault_is_carried_out_on_both_fabrics(fabric):
    """A fault that neither the fabric nor the shared state knows would be accepted, and do nothing."""
    underlay = Path(__file__).parents[3] / "underlay"
    files = [underlay / "faults/state.py", *(underlay / fabric).rglob("*.py")]
    words = set(re.findall(r"[\w-]+", " ".join(path.read_text(encoding="utf-8") for path in files)))
    faults = {name: kind for name, kind in KINDS.items() if kind.clause and not kind.cuts}
    assert [name for name, kind in faults.items() if not words & {name, kind.__name__}] == []


def flaw_of(kind):
    """Describe a mistake in a fault class that would otherwise go unnoticed; empty if there is none."""
    required = [field.name for field in msgspec.structs.fields(kind) if field.required]
    placeholders = re.findall("{(.*?)}", kind.clause)
    if any(name not in ("", "service") for name in placeholders):
        return "its clause may contain only {}"
    if kind.graded and any(name in PARAMETERS for name in required):
        return "it is graded, so each parameter needs a default that means no fault"
    if kind.cuts:
        ends = ("heal", "link-up") if kind.takes == "between" else ("heal",)
        if kind.ended_by in ends:
            return ""
        return 'it cuts, so it needs ended_by = "heal"'
    if kind.ended_by:
        # Build a sample fault, with the names of its fields as their values.
        sample = kind(*required)
        ending = inverse_of(sample)
        if ending is None or not set(sample.effects(None)).issubset(ending.effects(None)):
            return f"{kind.ended_by} does not take its effect away; set graded = True instead of ended_by"
    return ""


@pytest.mark.parametrize("name", KINDS)
def test_no_kind_has_a_flaw(name):
    assert flaw_of(KINDS[name]) == ""


@pytest.mark.parametrize(
    ("fields", "traits", "flaw"),
    [
        ([], {"ended_by": "link-up"}, "does not take its effect away"),
        ([], {"cuts": True}, "needs ended_by"),
        ([], {"cuts": True, "ended_by": "restart"}, "needs ended_by"),
        ([("ratio", float)], {"graded": True}, "needs a default"),
        ([], {"clause": "{} lost {ratio}"}, "may contain only"),
    ],
)
def test_a_kind_that_would_misbehave_silently_is_found(fields, traits, flaw):
    assert flaw in flaw_of(
        msgspec.defstruct("Mine", fields, bases=(LinkFault,), namespace=traits, tag="mine")
    )
