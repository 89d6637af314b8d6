"""The expected answers, in plain Python. Nothing here imports the product."""

from collections import Counter, defaultdict
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from random import Random

from tests.matrix.tables import EVENT_KIND, Record, Table

KINDS = {"long": ["*", "power"], "wide": ["*", "P2", "Water Temp", "wind_speed"], "events": ["*", EVENT_KIND]}
"""What a question may select. A result spells the kind as the question does."""


@dataclass(frozen=True)
class Question:
    """What is asked about a table. `bounds` spells `since_s` and `until_s` as a user might."""

    table: Table
    is_stored: bool
    kind: str
    window: str
    since_s: float
    until_s: float
    bounds: dict[str, str]

    def covers(self, time_s: float) -> bool:
        return self.since_s <= time_s < self.until_s


def question_about(table: Table, random: Random, *, is_stored: bool, has_headings: bool) -> Question:
    seconds, bounds = {}, {}
    for name, later in (("since", 0), ("until", 1)):
        if random.random() < 0.6:
            seconds[name] = table.midnight_s(table.change_s, days_later=later)
        else:
            seconds[name] = int(datetime(table.year + later, 1, 1, tzinfo=table.zone).timestamp())
            if not is_stored:
                continue  # only a store has other years
        local = table.local(seconds[name])
        dates = [f"{local:%Y-%m-%d}", f"{local:%Y%m%d}", f"{local:%Y-%m-%dT%H:%M}"]
        instants = [local.isoformat(), f"{local.astimezone(UTC):%Y-%m-%dT%H:%MZ}", str(seconds[name])]
        bounds[name] = random.choice(dates + instants)
    kinds = [kind for kind in KINDS[table.shape] if has_headings or kind == kind.lower()]
    question = Question(
        table=table,
        is_stored=is_stored,
        kind=random.choice(kinds),
        window=random.choice(["1h", "1d"]),
        since_s=seconds["since"],
        until_s=seconds["until"],
        bounds=bounds,
    )
    units_in_period = {record.unit for record in table.records if question.covers(record.time_s)}
    if "kW" in units_in_period and "W" not in units_in_period:  # an answer in either unit would be right
        return question_about(table, random, is_stored=is_stored, has_headings=has_headings)
    return question


def records(question: Question) -> list[tuple]:
    """The device, kind and time of each record, and then its value or its fields."""
    rows = []
    for record in _selected(question):
        content = record.fields.values() or [record.value]
        rows.append((record.device, record.kind, record.time_s, *content))
    return rows


def cells(question: Question) -> list[tuple]:
    """The table's own rows, with no name or unit converted."""
    return [(row.time_s, *row.cells.values()) for row in question.table.rows if question.covers(row.time_s)]


def aggregates(question: Question) -> list[tuple]:
    """The rows of the job `count` for events, and of `hourly` for readings."""
    if question.table.has_events:
        counts = Counter(
            (event.device, *event.fields.values(), _window_s(question, event.time_s))
            for event in _selected(question)
        )
        return [(*key, count) for key, count in counts.items()]
    groups = defaultdict(list)
    for reading in _selected(question):
        groups[reading.device, reading.kind, _window_s(question, reading.time_s)].append(reading.value)
    return [
        (*key, len(values), sum(values) / len(values), min(values), max(values))
        for key, values in groups.items()
    ]


def units(question: Question) -> dict[str, str]:
    return {record.kind: record.unit for record in _selected(question) if record.unit}


def as_stored(record: Record) -> Record:
    """The only two ways in which a store may differ from a file (docs/data/import.md)."""
    record = replace(record, device=record.device.replace(" ", "_"))
    if record.unit == "°F":
        record = replace(record, value=(record.value - 32) * 5 / 9, unit="°C")
    return record


def _selected(question: Question) -> list[Record]:
    selected = [_in_watts(record) for record in question.table.records if question.covers(record.time_s)]
    if question.kind != "*":
        kind = question.kind.lower().replace(" ", "_")
        selected = [replace(record, kind=question.kind) for record in selected if record.kind == kind]
    return list(map(as_stored, selected)) if question.is_stored else selected


def _in_watts(record: Record) -> Record:
    if record.unit == "kW":
        return replace(record, value=record.value * 1000, unit="W")
    return record


def _window_s(question: Question, time_s: int) -> int:
    if question.window == "1d":
        return question.table.midnight_s(time_s)
    return time_s - 60 * question.table.local(time_s).minute
