"""No pattern in the values of a clean table changes a number.

The tables are full of patterns that invite a guess: equal neighbours, regular times from midnight to
midnight, counters that restart, runs that are timed from 0, and a last line without its end.
"""

from datetime import UTC, datetime, timedelta, timezone
from itertools import accumulate
from pathlib import Path
from tempfile import TemporaryDirectory

import duckdb
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from gateway.mapreduce.jobs.resample import METHODS, TIME_WEIGHTED
from gateway.sql import job_sql
from gateway.tables.options import TableOptions
from tests.gateway.mapreduce.table_jobs import run

MIDNIGHT = datetime(2025, 6, 1, tzinfo=UTC)
ZONES = (UTC, timezone(timedelta(hours=10)), timezone(-timedelta(hours=3, minutes=30)))
POOLS = (
    ("0", "0", "0", "0.2"),
    ("10",),
    ("20.5", "21.0", "44.6", "45"),
    ("-1003", "-998", "-260", "120"),
    ("0", "4200", "4210", "4220", "9250"),
)
"""The cells of a column come from one pool. Few distinct values make many equal rows."""


@st.composite
def logs(draw, rows_max=60):
    """The rows of a logger as pairs of a time and a cell. Rows with one time are equal."""
    unit = draw(st.sampled_from([timedelta(minutes=20), timedelta(hours=1), timedelta(hours=6)]))
    steps = draw(st.sampled_from([(1,), (1, 1, 1, 0), (1, 1, 2, 30)]))
    count = draw(st.integers(3, rows_max))
    ticks = list(accumulate(draw(st.lists(st.sampled_from(steps), min_size=count, max_size=count))))
    cells = draw(st.lists(st.sampled_from(draw(st.sampled_from(POOLS))), min_size=count, max_size=count))
    cell_at = dict(zip(ticks, cells, strict=True))
    start = MIDNIGHT.replace(tzinfo=draw(st.sampled_from(ZONES)))
    return [(start + tick * unit, cell_at[tick]) for tick in ticks]


def text_of(header, rows, end="\n"):
    return "\n".join(",".join(map(str, row)) for row in [header, *rows]) + end


@st.composite
def tables(draw):
    """The text of a table in which no download repeats another."""
    log = draw(logs())
    heading = draw(st.sampled_from(["rain_mm", "weight_kg", "current_ma", "WD", "value"]))
    form = draw(st.sampled_from(["oldest first", "newest first", "runs", "no times", "two sites"]))
    header = ["time", heading]
    rows = [(time.isoformat(), cell) for time, cell in log]
    if form == "newest first":
        rows.reverse()
    elif form == "runs":
        rows = [(second, cell) for second, (_, cell) in enumerate(log)] * 3
    elif form == "no times":
        header[0] = "bird"
        rows = [(draw(st.sampled_from(["wren", "tit"])), cell) for _, cell in log]
    elif form == "two sites":
        header.insert(1, "site")
        rows = [(time, site, cell) for site in ("north", "south") for time, cell in rows]
    return text_of(header, rows, end=draw(st.sampled_from(["\n", ""])))


def comparable(cell):
    """Times as Unix seconds, whether they come as text or as objects."""
    if isinstance(cell, str) and cell[:1].isdigit():
        cell = datetime.fromisoformat(cell)
    return cell.timestamp() if isinstance(cell, datetime) else cell


WEIGHTS = [(f"2025-06-{day:02}T08:00:00Z", f"{40 + day / 5:.1f}") for day in range(1, 25)]


@pytest.mark.slow
@settings(max_examples=60)
@example(text_of(["time", "weight_kg"], [*WEIGHTS, ("2025-06-25T08:00:00Z", 45)], end=""))
@example(text_of(["time", "weight_kg"], [*WEIGHTS[:9], *WEIGHTS[8:]]))
@given(tables())
def test_source_equals_the_reading_of_duckdb(text):
    with TemporaryDirectory() as folder, duckdb.connect() as database:
        path = Path(folder, "log.csv")
        path.write_text(text)
        plain = database.read_csv(str(path), header=True)
        is_time = str(plain.types[0]).startswith("TIMESTAMP")
        expected = plain.select("* replace (epoch(time) as time)" if is_time else "*").fetchall()
        found = job_sql.run_sql("from source", [path], TableOptions()).result.table()
        assert list(found.columns) == plain.columns
        assert [tuple(map(comparable, row)) for row in found.rows] == expected


def windows_of(log, how, hours, has_daily_files):
    """The result of `resample` by the end of each window. The device's name is left out."""
    files = {}
    for time, cell in log:
        name = f"log_{time:%Y-%m-%d}.csv" if has_daily_files else "log.csv"
        files.setdefault(name, []).append((time.isoformat(), cell))
    with TemporaryDirectory() as folder:
        for name, rows in files.items():
            Path(folder, name).write_text(text_of(["time", "level"], rows))
        result = run("resample", {"how": how, "window": f"{hours}h"}, [Path(folder)]).result.table()
    return {comparable(row[2]) + hours * 3600: row[3:] for row in result.rows}


RAIN = [(MIDNIGHT + timedelta(hours=hour), "0.5") for hour in range(1, 50)]


@pytest.mark.slow
@pytest.mark.integration
@pytest.mark.parametrize("how", sorted({*METHODS, *TIME_WEIGHTED} - {"mean_direction"}))
@settings(max_examples=20)
@example(log=RAIN, added=1, hours=24, has_daily_files=False)
@given(log=logs(), added=st.integers(1, 30), hours=st.sampled_from([1, 24]), has_daily_files=st.booleans())
def test_later_rows_leave_complete_windows_as_they_were(how, log, added, hours, has_daily_files):
    earlier = log[: max(2, len(log) - added)]
    # Whether a counter's last reading is out of order depends on the next one.
    known_until = earlier[-2 if how == "increase" else -1][0].timestamp()
    today = earlier[-1][0].date()
    former_days = [time for time, _ in earlier if time.date() < today]
    is_growing = any(time.date() == today for time, _ in log[len(earlier) :])
    if how in TIME_WEIGHTED and has_daily_files and former_days and is_growing:
        # Whether the pause before a file is a gap depends on all its steps (rule 5).
        known_until = former_days[-1].timestamp()
    before, after = (windows_of(rows, how, hours, has_daily_files) for rows in (earlier, log))
    assert {end: row for end, row in after.items() if end < known_until} == {
        end: row for end, row in before.items() if end < known_until
    }
