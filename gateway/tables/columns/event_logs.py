"""Recognises event logs, and the column of their detectors, by the headings' keys."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache

from gateway.meaning import key_of

_SUBJECT = re.compile(
    r"species(name|code)?|(species)?(sci(entific)?|com(mon)?|vernacular)name|.*taxon|(pit|rfid)(tag)?(id)?"
)
_INDIVIDUAL = re.compile(r"(animal|transmitter)id")
_OF_DETECTION = re.compile(
    r".*confidence|.*probabilit[yeé]|detection(date|time).*|.*(date|time)(captured|detected)"
)
EVENT_TYPE = re.compile(r"event(type|name)?")
_POSITION = re.compile(r"(decimal)?(lat(itude)?|lon(g|gitude)?|lng)")
_OF_TELEMETRY = re.compile(r"(transmitter|receiver|station)(name)?|sensor(value|precision)")
_DETECTOR = re.compile(
    r"(deployment(location)?|logger|feeder|reader|camera|recorder|(nest)?box|site|location)(id)?"
)
EVENT_KIND = "event"
"""The kind of an event log's rows, unless a column or an option gives one."""


@lru_cache(1024)
def names_a_detector(name: str) -> bool:
    """Whether a heading or a field says where an event was recorded."""
    return bool(_DETECTOR.fullmatch(key_of(name)))


def names_detections(keys: Sequence[str]) -> bool:
    """Whether rows are detections. `species` alone does not show that: a measured tree has one too."""
    has_animal = any(_SUBJECT.fullmatch(key) or _INDIVIDUAL.fullmatch(key) for key in keys)
    return has_animal and any(map(_OF_DETECTION.fullmatch, keys))


def numbers_describe_events(
    keys: Sequence[str], measured: Sequence[str], events: Sequence[str]
) -> bool | None:
    """Whether a table's numbers describe events, and are not readings. None if no heading suggests events.

    `keys` are all headings, `measured` are the headings of numeric columns, and `events` are the event types
    that occur.
    """
    # The event `Pellet` has a `Pellet_Count`. Without that, `event` may name the quantity of a reading.
    for event in events:
        if any(f"{event}count" in key for key in measured):
            return True
    has_subject = any(map(_SUBJECT.fullmatch, keys))
    has_individual = any(map(_INDIVIDUAL.fullmatch, keys))
    if {"transmitter", "receiver"} <= set(keys):  # tagged animals, unless it measures a radio link
        has_subject = True
        measured = [key for key in measured if not _OF_TELEMETRY.fullmatch(key)]
    # An animal without a detector suggests a movement track.
    if has_subject or (has_individual and detectors(keys)):
        return all(_POSITION.fullmatch(key) or _DETECTOR.fullmatch(key) for key in measured)
    return None


def detectors(keys: Sequence[str]) -> list[int]:
    """The columns that may name what detected an event. Instruments precede places."""
    instruments = []
    places = []
    for at, key in enumerate(keys):
        match = _DETECTOR.fullmatch(key)
        if not match:
            continue
        if match[1] in ("site", "location"):
            places.append(at)
        else:
            instruments.append(at)
    return instruments + places
