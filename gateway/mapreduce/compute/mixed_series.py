"""Finds stored series that mix different things, such as two sensors that publish under one topic.

The gateway sees one message at a time and stores it as it came. Only a job sees a series: all keys of a
device are in one slot, and so in one split or in adjoining pieces. What is found becomes counters, which
every executor returns.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

from gateway.formats.values import times_in
from gateway.mapreduce.aggregates.columns import takes_numbers
from gateway.mapreduce.model.counters import UNIT, WARNING
from gateway.mapreduce.model.job import Job
from gateway.mapreduce.model.operators import Field, Grouping
from gateway.mapreduce.model.query import ATTRIBUTES, VALUE, has_reading
from gateway.mapreduce.model.records import AnyRecord, Record
from gateway.readings import JPEG_START, json_value
from gateway.validation import UNNUMBERED_MIN
from underlay.data.meaning import (
    TIME_NAMES,
    UNIT_NAMES,
    is_guess,
    is_one_of,
    key_of,
    may_separate,
    names_a_source,
    plain_names,
    temperature_unit,
    unit_name,
)
from underlay.data.tables.survey import SENTINELS, SURE_SENTINEL_MAX

_VALUES_MAX = 16
"""Of each field, only so many different values are followed."""
_FIELDS_MAX = 32
_NAMED_MAX = 5
"""A task names so many series, and counts the others."""
_SHOWN_MAX = 4
_LOCAL_TIME = re.compile(r"\d{1,4}[-/.]\d\d?[-/.]\d{1,4}[T ,]+\d\d?:[\d:.]+( ?[AP]M)?")
_NULL = b"\xc0"
"""A payload of `null` in msgpack."""


@dataclass
class _Spread:
    """The readings that share one value of a field."""

    readings: int = 0
    low: float = float("inf")
    high: float = float("-inf")


@dataclass
class _Series:
    readings: int = 0
    units: dict[str, None] = field(default_factory=dict)
    value_fields: dict[str, None] = field(default_factory=dict)
    others: dict[str, dict[Any, _Spread] | None] = field(default_factory=dict)
    """By field and its value. None for a field that cannot separate series."""
    last: tuple[float, int, Any] | None = None
    conflicting: int = 0
    lists: int = 0
    opaque: int = 0
    sentinel: float = 0
    """A number that sensors send for "no reading", if there was one."""
    guessed: str = ""
    """A field that was taken for the value, although its name does not say so."""
    unused_time: str = ""
    """A field with a time that the gateway did not take, because it has no zone."""


class MixedSeries:
    """Watches the records whose value a job uses. Fields by which the job groups belong to the series."""

    def __init__(self, job: Job) -> None:
        parts = job.operator.key_parts if isinstance(job.operator, Grouping) else ()
        self._key_fields = [part for part in parts if isinstance(part, Field)]
        self._mixes_kinds = (
            isinstance(job.operator, Grouping)
            and aggregates_across_kinds(job.operator)
            and job.operator.where is None
            and all(isinstance(part, Field) or part in ATTRIBUTES.values() for part in parts)
        )
        self._takes_all = isinstance(job.operator, Grouping) and job.operator.where in (None, has_reading)
        self._is_piece = False
        self._empty = 0
        self._stated = Counter[str]()
        """Other splits may have devices with other units, so only the whole job's counters can tell."""
        self._series: dict[tuple[str, ...], _Series] = {}

    def watched(self, records: Iterable[AnyRecord]) -> Iterator[AnyRecord]:
        """Yield the records. Each is looked at after the job, and only if that has decoded it."""
        for record in records:
            yield record
            if type(record) is Record and "value" in record.__dict__:
                self._add(record)

    def end_piece(self, following: Iterable[Record]) -> None:
        """Note that the split is a piece of a slot, and look at the next piece's first record.

        A series may change its unit exactly at the cut. The record is ignored if the job might filter it out.
        """
        self._is_piece = True
        for record in following if self._takes_all and self._series else ():
            if record.value is not None:
                stated = self._stated.copy()
                self._add(record)
                self._stated = stated
                self._series_of(record).readings -= 1  # its own piece counts it

    def warnings(self) -> dict[str, int]:
        """The number of readings that each warning is about."""
        found = [
            (f"{WARNING}the series {device!r}, {kind!r} {problem}", series.readings)
            for (device, kind, *_), series in self._series.items()
            for problem in _problems(kind, series, counted=not self._is_piece)
        ]
        if rest := sum(readings for _, readings in found[_NAMED_MAX:]):
            found[_NAMED_MAX:] = [(f"{WARNING}further series have such problems", rest)]
        if self._mixes_kinds and len(kinds := sorted({key[1] for key in self._series})) > 1:
            found.append((WARNING + about_kinds(kinds), sum(each.readings for each in self._series.values())))
        found += list(self._stated.items())[:_FIELDS_MAX]
        if self._empty:
            found.append((f"{WARNING}some records have no value", self._empty))
        return dict(found)

    def _series_of(self, record: Record) -> _Series:
        key = (record.device, record.kind, *(repr(part(record)) for part in self._key_fields))
        return self._series.get(key) or self._series.setdefault(key, _Series())

    def _add(self, record: Record) -> None:
        fields, value = record.fields, record.value
        if value is None and (fields or record.payload == _NULL):
            self._empty += 1
            return
        if value is None and record.payload.startswith(JPEG_START):
            return
        series = self._series_of(record)
        series.readings += 1
        if not fields:
            is_list = isinstance(json_value(record.payload), list)
            series.lists += is_list
            series.opaque += not is_list
            return
        last, series.last = series.last, (record.t_event, record.sequence, value)
        series.conflicting += bool(last and last[:2] == series.last[:2] and last[2] != value)
        value_field = "value" if "value" in fields else str(next(iter(fields)))
        if isinstance(value, int | float) and value <= SURE_SENTINEL_MAX and value in SENTINELS:
            series.sentinel = value
        if is_guess(record.kind, value_field):
            series.guessed = value_field
        unit = temperature_unit(value_field) if value_field != "k" else ""
        for name, each in fields.items() if len(fields) > 1 else ():
            if isinstance(each, str) and is_one_of(str(name), UNIT_NAMES):
                unit = unit_name(each)
                self._stated[f"{UNIT}{record.kind} in {unit:.20}"] += 1
            elif isinstance(each, dict):  # such as InfluxDB's tags
                for inner, label in each.items():
                    _follow(series, str(inner), label, value)
            elif isinstance(each, str) and _LOCAL_TIME.fullmatch(each) and is_one_of(str(name), TIME_NAMES):
                if record.sequence >= UNNUMBERED_MIN and not times_in({str(k): v for k, v in fields.items()}):
                    series.unused_time = str(name)
            elif name != value_field:
                _follow(series, str(name), each, value)
        for known, name in ((series.units, unit), (series.value_fields, str(value_field))):
            if len(known) < _VALUES_MAX:
                known[name] = None


def aggregates_across_kinds(grouping: Grouping) -> bool:
    """Whether a job computes with `record.value`, and does not name `kind` in its key."""
    computes = any(each.value is VALUE and takes_numbers(each.aggregate) for each in grouping.columns)
    return computes and ATTRIBUTES["kind"] not in grouping.key_parts


def about_kinds(kinds: Sequence[str]) -> str:
    return (
        f"the job takes the values of the kinds {_listed(kinds)} without telling them apart; "
        f"put 'kind' in its key, or select one, as with Observations({kinds[0]!r})"
    )


def _follow(series: _Series, name: str, label: Any, value: Any) -> None:
    if name not in series.others and len(series.others) < _FIELDS_MAX:
        series.others[name] = {} if may_separate(name) else None
    if (spreads := series.others.get(name)) is None or not isinstance(label, str | int | float):
        return
    if label not in spreads and len(spreads) >= _VALUES_MAX:
        return
    spread = spreads.get(label) or spreads.setdefault(label, _Spread())
    spread.readings += 1
    if isinstance(value, int | float):
        spread.low, spread.high = min(spread.low, value), max(spread.high, value)


def _problems(kind: str, series: _Series, *, counted: bool) -> Iterator[str]:
    def tally(count: int, unit: str = "") -> str:
        """The pieces of a series must word a warning alike, so that their counters add up."""
        return f" ({count:,}{unit})" if counted else ""

    if series.lists:
        yield f"has lists as payloads{tally(series.lists)}, which give no value; send each value alone"
    if series.opaque:
        yield (
            f"has payloads of plain bytes{tally(series.opaque)}, which count as readings but give no value; "
            "a payload in quotes is taken for base64"
        )
    if series.sentinel:
        yield f"has the value {series.sentinel:g}, which often means no reading; it counts as one"
    if series.guessed:
        yield f"takes a value from the field {series.guessed!r:.40}, which may be something else"
    if series.unused_time:
        yield (
            f"has times without a zone in {series.unused_time!r:.40}, so its readings have their time of "
            "arrival; send a zone, or give a source `time` and `timezone`"
        )
    if len(series.units) > 1:
        yield f"mixes the units {_listed(series.units)}; their values are taken as they are"
    elif kind == "temperature" and series.units.keys() & {"°F", "K"}:
        yield f"is in {_listed(series.units)} and is not converted; most stored temperatures are in °C"
    names = set(map(key_of, series.value_fields))
    if len(series.units) == 1 and len(names) > 1 and not names <= plain_names(kind):
        yield f"takes its values from the fields {_listed(series.value_fields)}, which may differ in unit"
    for name, spreads in series.others.items():
        if (
            spreads
            and (names_a_source(name) or "unit" in key_of(name))
            and len(spreads) < _VALUES_MAX
            and sum(each.readings for each in spreads.values()) < series.readings
        ):
            spreads["(not stored)"] = _Spread()  # a source stores a label only once it has changed
    separating = [name for name, spreads in series.others.items() if spreads and _separates(name, spreads)]
    if separating:
        name = min(separating, key=lambda each: not names_a_source(each))
        yield (
            f"has readings with {name!r:.40} = {_listed(series.others[name] or ())}; if that tells sensors "
            "or units apart, give each a topic or a device of its own"
        )
    elif series.conflicting:
        yield f"has two values at one instant{tally(series.conflicting, ' times')}; all of them count"


def _separates(name: str, spreads: dict[Any, _Spread]) -> bool:
    """Text and names of sources are taken as labels. Other numbers must divide the readings' range."""
    if len(spreads) < 2:
        return False
    if names_a_source(name):
        return True
    if all(isinstance(label, str) for label in spreads):
        return len(spreads) < _VALUES_MAX or all(each.readings > 1 for each in spreads.values())
    ordered = sorted(spreads.values(), key=lambda each: each.low)
    return all(each.readings > 1 for each in ordered) and all(a.high < b.low for a, b in pairwise(ordered))


def _listed(names: Iterable[Any]) -> str:
    shown = [f"{name!r:.40}" if name != "" else "none" for name in names]
    return ", ".join(shown[:_SHOWN_MAX]) + (", ..." if len(shown) > _SHOWN_MAX else "")
