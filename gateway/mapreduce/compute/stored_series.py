"""The rules for stored series that mix different things, such as two sensors that publish under one topic.

The gateway sees one message at a time and stores it as it came. Only a job sees a series: all keys of a
device are in one slot, and so in one split or in adjoining pieces. A task profiles each series by the traits
of its readings, such as their unit. What the rules find becomes `Facts.suspect_series`.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum
from functools import lru_cache
from itertools import pairwise
from math import nan
from typing import Any

import numpy as np

from gateway import meaning
from gateway.mapreduce.aggregates import takes_numbers
from gateway.mapreduce.columnar.batch import Batch
from gateway.mapreduce.compute.profiling import RECORDS_MAX, series_of
from gateway.mapreduce.data.records import AnyRecord, Record, Row, is_large_file
from gateway.mapreduce.facts import FURTHER_SERIES, NO_VALUE
from gateway.mapreduce.model.grouping import Field, Grouping
from gateway.mapreduce.model.job import Job
from gateway.mapreduce.model.query import ATTRIBUTES, FILTERED, VALUE
from gateway.meaning import is_one_of, key_of, names_a_source
from gateway.observations.formats.values import times_in
from gateway.observations.readings import GAP_PAYLOAD, JPEG_START, is_event, json_value, value_candidates
from gateway.observations.validation import UNNUMBERED_MIN
from gateway.tables.checking.profile import Coded, Profile, outliers, sentinels_in
from gateway.tables.checking.units import may_differ_in_unit
from underlay.wording import abridged_list

MIXES_UNITS = "mixes the units"
_VALUES_MAX = 16
"""The most distinct values that are tracked for one field."""
_FIELDS_MAX = 32
_NAMED_MAX = 5
"""The most warnings in which a task names a series. The others are merged into one warning."""
_SHOWN_MAX = 4
_may_separate = lru_cache(maxsize=1024)(meaning.may_separate)
_LOCAL_TIME = re.compile(r"\d{1,4}[-/.]\d\d?[-/.]\d{1,4}[T ,]+\d\d?:[\d:.]+( ?[AP]M)?")
_NULL = b"\xc0"
"""A payload of `null` in msgpack."""

_Series = tuple[str, ...]
"""Device, kind and the fields by which the job groups."""
_Trait = IntEnum("_Trait", "READING FIELD UNIT LIST BYTES UNUSED_TIME CONFLICT CANDIDATES")
"""The properties by which readings are profiled, besides their fields. FIELD is the value's field name."""
_Traits = defaultdict[_Trait | str, dict[Any, Any]]
"""A series' rows of the profile, by trait or field and then by its value."""


class StoredSeries:
    """Watches the records whose value a job uses."""

    def __init__(self, job: Job) -> None:
        parts = job.operator.key_parts if isinstance(job.operator, Grouping) else ()
        self._key_fields = [part for part in parts if isinstance(part, Field)]
        self._mixes_kinds = isinstance(job.operator, Grouping) and _cannot_tell_kinds_apart(job.operator)
        self._takes_all = isinstance(job.operator, Grouping) and job.operator.where in (None, *FILTERED)
        self._empty = 0
        self._profile = Profile()
        self._waiting: list[tuple[tuple[_Series, _Trait | str, Any], float, float]] = []
        """Entries that are not in the profile yet: (series, trait, label), time and number."""
        self._followed = defaultdict[_Series, dict[_Trait | str, set[Any]]](dict)
        """The labels that are profiled, by series and trait."""
        self._last: dict[_Series, tuple[float, int, Any]] = {}
        """The time, sequence number and value of each series' previous reading."""

    def watched(self, records: Iterable[AnyRecord]) -> Iterator[AnyRecord]:
        """Yield the records, and profile each one afterwards if the job has read its value."""
        for record in records:
            yield record
            # `value` is cached on first use, so it is in `__dict__` only if it has been read.
            if isinstance(record, Record) and not isinstance(record, Row) and "value" in record.__dict__:
                self._add_record(record)

    def add(self, batch: Batch, value_field: tuple[str, ...]) -> None:
        """Add readings whose payload is one number, in the order of the store. See `StoredPiece`."""
        name, unit = value_field
        self._flush()
        devices_and_kinds, codes = series_of(batch)
        numbers = batch.value.numbers
        # These payloads have no other fields, so each of the job's key fields is None.
        key_cells = ["None"] * len(self._key_fields)
        series = [(device, kind, *key_cells) for device, kind in devices_and_kinds]
        # Neighbours conflict if they share series and instant, but differ in value.
        same_series = np.diff(codes) == 0
        same_instant = (np.diff(batch.t_event) == 0) & (np.diff(batch.sequence) == 0)
        different_value = numbers[1:] != numbers[:-1]
        for at in np.flatnonzero(same_series & same_instant & different_value):
            self._waiting.append(((series[codes[at]], _Trait.CONFLICT, ""), batch.t_event[at], nan))
        traits = {_Trait.READING: "", _Trait.FIELD: name, _Trait.UNIT: unit or _unit_in(name)}
        # All traits describe the same readings, so these are profiled once.
        profile = Profile()
        profile.add(Coded(series, codes), batch.t_event, numbers)
        for trait, label in traits.items():
            self._profile.merge([(series_key, trait, label) for series_key in profile.rows], profile.table)

    def end_piece(self, following: Iterable[Record]) -> None:
        """Look at the first record of the next piece of this slot.

        A series may change its unit exactly at the cut. The record is ignored if the job might filter it out.
        """
        self._flush()
        if not self._takes_all or not self._profile.rows:
            return
        for record in following:
            if record.value is not None:
                self._add_record(record, counts_as_reading=False)

    def warnings(self) -> dict[str, int]:
        """The warnings, each with the number of this task's readings in the series concerned."""
        self._flush()
        traits_of = defaultdict[_Series, _Traits](lambda: defaultdict(dict))
        for (series, trait, label), row in zip(self._profile.rows, self._profile.table, strict=True):
            traits_of[series][trait][label] = row
        readings = {series: _total(traits[_Trait.READING]) for series, traits in traits_of.items()}
        counted_warnings: list[tuple[str, int]] = []
        for series, traits in traits_of.items():
            device, kind, *_ = series
            for problem in _problems(kind, traits):
                warning = about_series(device, kind, problem)
                counted_warnings.append((warning, readings[series]))
        rest = sum(count for _, count in counted_warnings[_NAMED_MAX:])
        if rest:
            counted_warnings[_NAMED_MAX:] = [(FURTHER_SERIES, rest)]
        if self._mixes_kinds:
            kinds = sorted({kind for _device, kind, *_key_cells in readings})
            if len(kinds) > 1:
                counted_warnings.append((about_kinds(kinds), sum(readings.values())))
        if self._empty:
            counted_warnings.append((NO_VALUE, self._empty))
        return dict(counted_warnings)

    def _add_record(self, record: Record, *, counts_as_reading: bool = True) -> None:
        if is_event(record.payload) or record.payload == GAP_PAYLOAD:
            return
        value = record.value
        if value is None and not value_candidates(record.payload):
            if record.fields or record.payload == _NULL:
                self._empty += 1
                return
            if record.payload.startswith(JPEG_START):
                return
        series = (record.device, record.kind, *(repr(part(record)) for part in self._key_fields))
        traits = _traits(record)
        if counts_as_reading:
            traits[_Trait.READING] = ""
        previous = self._last.get(series)
        self._last[series] = (record.t_event, record.sequence, value)
        if previous:
            previous_s, previous_sequence, previous_value = previous
            is_same_instant = (previous_s, previous_sequence) == (record.t_event, record.sequence)
            if is_same_instant and previous_value != value:
                traits[_Trait.CONFLICT] = ""
        number = nan
        if isinstance(value, int | float) and abs(value) < 1e308:  # a double can hold it
            number = value
        followed = self._followed[series]
        for trait, label in traits.items():
            # To bound memory, follow only so many fields of a series, and so many values of each.
            if trait in followed or len(followed) < _FIELDS_MAX or isinstance(trait, _Trait):
                labels = followed.setdefault(trait, set())
                if label in labels or len(labels) < _VALUES_MAX:
                    labels.add(label)
                    self._waiting.append(((series, trait, label), record.t_event, number))
        if len(self._waiting) >= RECORDS_MAX:
            self._flush()

    def _flush(self) -> None:
        if self._waiting:
            keys, times_s, numbers = zip(*self._waiting, strict=True)
            self._profile.add(Coded.of(keys), np.array(times_s, np.float64), np.array(numbers, np.float64))
            self._waiting.clear()


def aggregates_across_kinds(grouping: Grouping) -> bool:
    """Whether a job computes with `record.value`, and does not name `kind` in its key."""
    computes = any(column.value is VALUE and takes_numbers(column.aggregate) for column in grouping.columns)
    return computes and ATTRIBUTES["kind"] not in grouping.key_parts


def about_series(device: str, kind: str, problem: str) -> str:
    return f"the series {device!r}, {kind!r} {problem}"


def about_kinds(kinds: Sequence[str]) -> str:
    return (
        f"the job takes the values of the kinds {_listed(kinds)} without telling them apart; "
        f"put 'kind' in its key, or select one, as with Observations({kinds[0]!r})"
    )


def _cannot_tell_kinds_apart(grouping: Grouping) -> bool:
    """Whether a job aggregates across kinds, and has no filter or key function that might separate them."""
    if not aggregates_across_kinds(grouping) or grouping.where is not None:
        return False
    return all(isinstance(part, Field) or part in ATTRIBUTES.values() for part in grouping.key_parts)


def _traits(record: Record) -> dict[_Trait | str, Any]:
    """A reading's traits, and its fields that could separate series."""
    fields = {str(name): value for name, value in record.fields.items() if name not in record.added_fields}
    if not fields:
        is_list = not is_large_file(record.payload) and isinstance(json_value(record.payload), list)
        trait = _Trait.LIST if is_list else _Trait.BYTES
        return {trait: ""}
    candidates = value_candidates(record.payload)
    if candidates:
        return {_Trait.CANDIDATES: candidates}
    value_field = "value" if "value" in fields else next(iter(fields))
    traits: dict[_Trait | str, Any] = {_Trait.FIELD: value_field, _Trait.UNIT: _unit_in(value_field)}
    if len(fields) == 1:
        return traits
    for name, value in fields.items():
        if isinstance(value, str) and is_one_of(name, meaning.UNIT_NAMES):
            traits[_Trait.UNIT] = meaning.unit_name(value)
        elif isinstance(value, str) and _LOCAL_TIME.fullmatch(value) and is_one_of(name, meaning.TIME_NAMES):
            if record.sequence >= UNNUMBERED_MIN and not times_in(fields):
                traits[_Trait.UNUSED_TIME] = name
        elif isinstance(value, dict):  # such as InfluxDB's tags
            for tag, label in value.items():
                if _is_label(str(tag), label):
                    traits[str(tag)] = label
        elif name != value_field and _is_label(name, value):
            traits[name] = value
    return traits


def _is_label(name: str, value: object) -> bool:
    return isinstance(value, str | int | float) and _may_separate(name)


def _problems(kind: str, traits: _Traits) -> Iterator[str]:
    """Describe a series' problems, without counts, because a task may have only a part of the series."""
    yield from _payload_problems(kind, traits)
    yield from _unit_problems(kind, traits)
    yield from _mixed_sensors(traits)


def _payload_problems(kind: str, traits: _Traits) -> Iterator[str]:
    fields = traits[_Trait.FIELD]
    candidates = list(dict.fromkeys(name for names in traits[_Trait.CANDIDATES] for name in names))
    if candidates:
        yield (
            f"has readings without a value, because it could be any of {_listed(candidates)}; "
            "choose a field with --set value=FIELD, or with .value(FIELD) in a job"
        )
    if traits[_Trait.LIST]:
        yield "has lists as payloads, which give no value; send each value alone"
    if traits[_Trait.BYTES]:
        yield (
            "has payloads of plain bytes, which count as readings but give no value; "
            "a payload in quotes is taken for base64"
        )
    sentinels = [
        outlier
        for row in fields.values()
        for outlier in outliers(sentinels_in(row), float(row["low"].min()), float(row["high"].max()), kind)
    ]
    if sentinels:
        yield f"has the value {sentinels[-1]:g}, which often means no reading; it counts as one"
    guessed = [name for name in fields if meaning.is_guess(kind, name)]
    if guessed:
        yield f"takes a value from the field {guessed[-1]!r:.40}, which may be something else"
    if traits[_Trait.UNUSED_TIME]:
        yield (
            f"has times without a zone in {_listed(traits[_Trait.UNUSED_TIME])}, so its readings have their "
            "time of arrival; send a zone, or give a source `time` and `timezone`"
        )


def _unit_problems(kind: str, traits: _Traits) -> Iterator[str]:
    units, fields = traits[_Trait.UNIT], traits[_Trait.FIELD]
    if len(units) > 1:
        yield f"{MIXES_UNITS} {_listed(units)}; their values are taken as they are"
    elif kind == "temperature" and units.keys() & {"°F", "K"}:
        yield f"is in {_listed(units)} and is not converted; take care when you mix it with °C"
    if len(units) == 1 and may_differ_in_unit(kind, fields):
        yield f"takes its values from the fields {_listed(fields)}, which may differ in unit"


def _mixed_sensors(traits: _Traits) -> Iterator[str]:
    field_names = sorted((name for name in traits if isinstance(name, str)), key=names_a_source, reverse=True)
    for name in field_names:
        labels = _separating(name, traits[name], _total(traits[_Trait.READING]))
        if labels:
            yield (
                f"has readings with {name!r:.40} = {_listed(labels)}; if that tells sensors "
                "or units apart, give each a topic or a device of its own"
            )
            return
    if traits[_Trait.CONFLICT]:
        yield "has two values at one instant; all of them count"


def _separating(name: str, rows: dict[Any, Any], readings: int) -> list[Any]:
    """Return a field's values if they seem to distinguish sensors, or else an empty list.

    Such values are text labels, names of sources, or numbers whose readings lie in separate ranges.
    """
    labels = list(rows)
    all_recur = all(row["readings"] > 1 for row in rows.values())
    names_source_or_unit = names_a_source(name) or "unit" in key_of(name)
    has_unlabelled_readings = len(rows) < _VALUES_MAX and _total(rows) < readings
    if names_source_or_unit and has_unlabelled_readings:
        labels.append("(not stored)")  # a source stores a label only once it has changed
        all_recur = False
    if all(isinstance(label, str) for label in labels):
        separates = all_recur or len(labels) < _VALUES_MAX
    else:
        # Numeric labels separate sensors only if the ranges of their readings do not overlap.
        ordered = sorted(rows.values(), key=lambda row: row["low"])
        separates = all_recur and all(a["high"] < b["low"] for a, b in pairwise(ordered))
    if len(labels) > 1 and (separates or names_a_source(name)):
        return labels
    return []


def _unit_in(value_field: str) -> str:
    if value_field != "k":
        return meaning.temperature_unit(value_field)
    return ""


def _total(rows: dict[Any, Any]) -> int:
    return sum(int(row["readings"]) for row in rows.values())


def _listed(names: Iterable[Any]) -> str:
    return abridged_list([f"{name!r:.40}" if name != "" else "none" for name in names], _SHOWN_MAX)
