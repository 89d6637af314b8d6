"""Faults as users write them. The errors of specs are in tests/topologies/faults/test_timeline.py."""

from contextlib import nullcontext
from math import inf, nan
from pathlib import Path

import msgspec
import pytest
import tomli_w

import topologies
from tests.underlay.faults.support import LINE
from underlay.errors import InputError
from underlay.faults import Crash, Degrade, Heal, LinkDown, OneWayCut, Partition, SlowDisk
from underlay.faults.catalogue import KINDS
from underlay.faults.parameters import PARAMETERS
from underlay.faults.requests import parse_request, resolve


@pytest.mark.parametrize(
    "fault",
    [
        Crash("a"),
        LinkDown("b", "a"),
        OneWayCut("d", "c"),
        Degrade("a", "b"),
        Partition((("a", "b"),)),
        Heal(),
        SlowDisk("a"),
        SlowDisk("a", 20.0),
        SlowDisk("a", commit_ms=50.0),
    ],
    ids=str,
)
def test_a_fault_from_the_trace_can_be_requested_again(fault):
    assert resolve(parse_request(msgspec.to_builtins(fault)), LINE) == fault


@pytest.mark.parametrize(
    ("given", "key"),
    [
        ([], None),
        ({}, "kind"),
        ({"kind": "crush"}, "kind"),
        ({"kind": "crash", "device": 3}, "device"),
        ({"kind": "crash", "device": "a", "for": 3}, "for"),
        *(({"kind": "crash", "device": "a", "for_s": bad}, "for_s") for bad in (0, -1, nan, inf, "3")),
        ({"kind": "slow-disk", "device": "a", "factor": -2}, "factor"),
        ({"kind": "slow-disk", "device": "a", "factor": 2, "commit_ms": 5}, "commit_ms"),
        ({"kind": "link-down", "between": ["a"]}, "between"),
        ({"kind": "link-down", "between": ["a", "a"]}, "between"),
        ({"kind": "degrade", "between": ["a", "b"], "changes": {"mtu_bytes": inf}}, "changes"),
        ({"kind": "degrade", "between": ["a", "b"], "changes": {"mtu_bytes": 80.9}}, "changes"),
        ({"kind": "partition", "groups": [["a"], ["x*"]]}, "groups[1]"),
    ],
    ids=str,
)
def test_a_bad_request_names_its_key(given, key):
    with pytest.raises(InputError) as caught:
        resolve(parse_request(given), LINE)
    assert caught.value.key == key


@pytest.mark.parametrize(("factor", "accepted"), [(0.5, True), (-1, False)])
def test_a_spec_and_a_live_request_have_the_same_bounds(tmp_path, factor, accepted):
    keys = {"kind": "slow-disk", "device": "sink", "factor": factor}
    (tmp_path / "a.toml").write_text(tomli_w.dumps({"fault": [keys | {"at_s": 1}]}))
    for entrance in (lambda: parse_request(keys), lambda: topologies.check(tmp_path / "a.toml")):
        with nullcontext() if accepted else pytest.raises(InputError, match="factor"):
            entrance()


@pytest.mark.parametrize("name", KINDS)
def test_the_manual_names_each_kind_with_its_parameters(name):
    manual = (Path(__file__).parents[3] / "docs/failures/failures.md").read_text(encoding="utf-8")
    rows = [line for line in manual.splitlines() if line.startswith("| `") and f"`{name}`" in line]
    keys = [key for key, parameter in PARAMETERS.items() if name in parameter.kinds]
    assert any(all(f"`{key}`" in row for key in keys) for row in rows)
