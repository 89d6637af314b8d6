"""The key pattern sent to the store matches every record that a job selects."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.observation import Observation, ObservationId
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.splits import Selection
from kv.machine.patterns import Pattern


def observation(device: str, kind: str = "temperature") -> Observation:
    return Observation(ObservationId(device, 1), kind, 5.0, 5.0, b"")


@pytest.mark.parametrize(
    ("device", "pattern"),
    [
        pytest.param("*", b"obs:{*}:t*:*", id="all"),
        pytest.param("cam?", b"obs:{cam?}:t*:*", id="any character"),
        pytest.param("cam[12]", b"obs:{cam[12]}:t*:*", id="a choice"),
        pytest.param("cam[!12]", b"obs:{cam[^12]}:t*:*", id="not a choice"),
        pytest.param("cam[!0-4]x", b"obs:{cam[^0-4]x}:t*:*", id="not a range"),
        pytest.param("cam[^1]", b"obs:{cam?}:t*:*", id="Redis would read a negation"),
        pytest.param("cam[!4-0]", b"obs:{cam?}:t*:*", id="Redis would turn the range"),
        pytest.param("cam[1-]", b"obs:{cam?}:t*:*", id="Redis would go on to the next bracket"),
        pytest.param("cam[!]1]", b"obs:{cam?}:t*:*", id="a bracket in a choice"),
    ],
)
def test_a_shells_pattern_becomes_one_of_redis(device: str, pattern: bytes) -> None:
    assert Selection("t*", device).pattern == pattern


CHOICES = st.builds("[{}{}]".format, st.sampled_from(["", "!", "^"]), st.text("ab0-^]", max_size=3))
GLOBS = st.lists(st.one_of(st.sampled_from("ab0-?*["), CHOICES), min_size=1, max_size=3).map("".join)
NAMES = st.text("ab0-.", min_size=1, max_size=3)


@given(GLOBS, NAMES, st.booleans())
def test_the_key_pattern_matches_every_selected_record(glob: str, name: str, of_kind: bool) -> None:
    selection = Selection(kind=glob) if of_kind else Selection(device=glob)
    reading = observation("cam", name) if of_kind else observation(name)
    if selection.takes()(Record.of(reading)):
        assert Pattern(selection.pattern).matches(reading.key())
