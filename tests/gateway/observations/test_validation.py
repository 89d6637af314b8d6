"""Validation of observations."""

from __future__ import annotations

from math import inf, nan
from typing import Any

import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway.observations.validation import EVENT_S_MAX, SEQUENCE_MAX, Limits, validation_error

NOW = 1_000_000.0


def make_observation(device: str = "cam3", sequence: int = 1, **changed: Any) -> Observation:
    plain = Observation(ObservationId(device, sequence), "temperature", 60.0, NOW, b"")
    return msgspec.structs.replace(plain, **changed)


@pytest.mark.parametrize(
    "observation",
    [
        make_observation(),
        make_observation("a.b-c_d9"),
        make_observation(sequence=0),
        make_observation(sequence=SEQUENCE_MAX),
        make_observation(t_event=0.0),
        make_observation(t_event=EVENT_S_MAX),
        make_observation(t_gen=NOW + 86_400.0),
        make_observation(t_gen=-5.0),
    ],
    ids=[
        "plain",
        "all letters",
        "first",
        "last",
        "epoch",
        "end of time",
        "a day ahead",
        "a clock below zero",
    ],
)
def test_valid_observations(observation: Observation) -> None:
    assert validation_error(observation, 40, NOW, Limits()) == ""


@pytest.mark.parametrize(
    ("observation", "word"),
    [
        (make_observation(""), "invalid device name"),
        (make_observation("cam{3}"), "invalid device name"),
        (make_observation("../etc"), "invalid device name"),
        (make_observation("cam3\n"), "invalid device name"),
        (make_observation("+"), "invalid device name"),
        (make_observation("x" * 64), "invalid device name"),
        (make_observation("caméra"), "invalid device name"),
        (make_observation(kind="a:b"), "invalid kind"),
        (make_observation(kind="Temperature"), "invalid kind"),
        (make_observation(sequence=-1), "sequence -1 is out of range"),
        (make_observation(sequence=SEQUENCE_MAX + 1), "sequence 10000000000 is out of range"),
        (make_observation(t_event=-0.1), "t_event -0.1 is out of range"),
        (make_observation(t_event=nan), "t_event nan is out of range"),
        (make_observation(t_event=inf), "t_event inf is out of range"),
        (make_observation(t_event=EVENT_S_MAX + 1), "t_event 10000000000.0 is out of range"),
        (make_observation(t_gen=nan), "t_gen must be finite, not nan"),
        (make_observation(t_gen=NOW + 86_401.0), "86401 s in the future"),
    ],
)
def test_invalid_observations(observation: Observation, word: str) -> None:
    assert word in validation_error(observation, 40, NOW, Limits())


def test_old_observations_are_valid() -> None:
    old = make_observation(t_gen=NOW - 7200.0)
    assert validation_error(old, 40, NOW, Limits()) == ""


def test_size_is_limited_and_a_hostile_name_is_shown_short() -> None:
    assert "61441 bytes" in validation_error(make_observation(), 61_441, NOW, Limits(size_bytes_max=61_440))
    assert validation_error(make_observation("{" * 10_000), 40, NOW, Limits()).count("{") == 40
