"""Generates small tables from a seed. Each row has its cells, and the records that they mean.

A table covers three days around a clock change. All numbers are multiples of 1/8, so sums are exact and
answers need no tolerance. Each device's name has the year, so tables of different years can share a store.
"""

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from random import Random
from typing import Any
from zoneinfo import ZoneInfo

HOUR_S = 3600
ZONES = ("Europe/Berlin", "America/New_York", "Australia/Adelaide")
EVENT_KIND = "visit"
EVENT_FIELDS = ("Species", "Tag ID", "Confidence")


@dataclass(frozen=True)
class Record:
    """A reading, which has a value, or an event, which has fields."""

    device: str
    kind: str
    time_s: int
    value: float | None = None
    unit: str = ""
    fields: dict[str, Any] = field(default_factory=dict)


@dataclass(frozen=True)
class Row:
    time_s: int
    cells: dict[str, Any]
    """The cells beside the time, by heading. A missing one is None."""
    records: list[Record]


@dataclass(frozen=True)
class Table:
    shape: str
    year: int
    zone: ZoneInfo
    change_s: int
    """When the clocks go back or forward."""
    time_heading: str
    rows: list[Row]

    @property
    def has_events(self) -> bool:
        return self.shape == "events"

    @property
    def headings(self) -> list[str]:
        """The headings beside that of the time."""
        return list(self.rows[0].cells)

    @property
    def records(self) -> list[Record]:
        return [record for row in self.rows for record in row.records]

    def local(self, time_s: float) -> datetime:
        return datetime.fromtimestamp(time_s, self.zone)

    def midnight_s(self, time_s: float, days_later: int = 0) -> int:
        return _midnight_s(time_s, self.zone, days_later)


def generate(shape: str, year: int, random: Random) -> Table:
    zone = ZoneInfo(random.choice(ZONES))
    change_s = _clock_change_s(year, zone, goes_back=random.random() < 0.75)
    half_hours = range(change_s - 2 * HOUR_S, change_s + 2 * HOUR_S, HOUR_S // 2)
    # A row at each midnight, and one just before it, reveal a day or a bound in the wrong zone.
    midnights = [_midnight_s(change_s, zone, days) for days in (-1, 0, 1, 2)]
    times = sorted({*half_hours, *midnights, *(midnight_s - 60 for midnight_s in midnights)})
    devices = random.choice([(f"Site {year}", f"oak-{year}"), (f"00{year}", f"{year}")])
    return Table(
        shape=shape,
        year=year,
        zone=zone,
        change_s=change_s,
        time_heading=random.choice(["time", "Timestamp", "Date Time"]),
        rows=list(SHAPES[shape](times, devices, random)),
    )


def _long_rows(times, devices, random):
    """A row for each reading. Two meters report kW, but one uses W at times, or only at the end."""
    times_in_watts = random.choice([times[1::2], times[-2:]])
    headings = random.choice([("device", "kind", "value", "unit"), ("Station", "Variable", "Value", "Unit")])
    for time_s in times:
        for device in devices:
            power = (random.randrange(1, 40) / 8, "kW")
            if device == devices[0] and time_s in times_in_watts:
                power = (random.randrange(1, 5000), "W")
            level = (_or_missing(random.randrange(-80, 80) / 4, random), "cm")
            for kind, (value, unit) in (("power", power), ("level", level)):
                cells = dict(zip(headings, (device, kind, value, unit), strict=True))
                records = [] if value is None else [Record(device, kind, time_s, value, unit)]
                yield Row(time_s, cells, records)


def _wide_rows(times, devices, random):
    """A column for each kind, and one of notes that belongs to no reading."""
    device_heading = random.choice(["device", "Logger"])
    temperature_heading = random.choice(["Water Temp (°F)", "Water Temp, °F", "Water Temp [°F]"])
    for time_s in times:
        for device in devices:
            cells, records = {device_heading: device}, []
            for heading, kind, unit, number in (
                (temperature_heading, "water_temp", "°F", 32 + 2.25 * random.randrange(-8, 24)),
                ("Wind speed (m/s)", "wind_speed", "m/s", random.randrange(60) / 4),
                ("P2", "p2", "", random.randrange(50)),
            ):
                cells[heading] = _or_missing(number, random)
                if cells[heading] is not None:
                    records.append(Record(device, kind, time_s, number, unit))
            cells["Field notes"] = random.choice([None, None, "cleaned", 'lid "open"; wet, cold'])
            yield Row(time_s, cells, records)


def _event_rows(times, devices, random):
    """Visits, often several at one instant, and some of them equal in every cell."""
    device_heading = random.choice(["device", "feeder"])
    for time_s in times:
        for device in devices:
            for _ in range(random.choice([1, 1, 2])):
                species = random.choice(["Wren", "Great Tit", "Grünfink"])
                tag = random.choice(["0077", "77", "31E2", "3100"])
                confidence = _or_missing(random.randrange(1, 5) / 4, random)
                fields = dict(zip(EVENT_FIELDS, (species, tag, confidence), strict=True))
                event = Record(device, EVENT_KIND, time_s, fields=fields)
                yield from [Row(time_s, {device_heading: device, **fields}, [event])] * random.choice(
                    [1, 1, 3]
                )


SHAPES = {"long": _long_rows, "wide": _wide_rows, "events": _event_rows}


def _or_missing(number, random):
    return None if random.random() < 0.2 else number


def _midnight_s(time_s, zone, days_later):
    day = datetime.fromtimestamp(time_s, zone) + timedelta(days=days_later)
    return int(datetime(day.year, day.month, day.day, tzinfo=zone).timestamp())


def _clock_change_s(year, zone, *, goes_back):
    time_s = int(datetime(year, 1, 1, tzinfo=UTC).timestamp())
    while True:
        before, after = (datetime.fromtimestamp(at_s, zone).utcoffset() for at_s in (time_s - 1, time_s))
        if before != after and (after < before) == goes_back:
            return time_s
        time_s += HOUR_S // 2
