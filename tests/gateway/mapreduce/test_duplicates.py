"""Overlapping files count once if they agree, or if the user says so, for every reader and any splits."""

import csv
import json
from collections import Counter
from functools import reduce
from itertools import accumulate, combinations
from operator import or_
from random import Random

import duckdb
import pytest
from msgspec.structs import replace

from gateway.mapreduce import JobSource
from gateway.mapreduce.compute import input_size
from gateway.mapreduce.compute.files import records_of_file
from gateway.mapreduce.duplicates import comparison, passes
from gateway.mapreduce.duplicates.marking import mark_copies
from gateway.mapreduce.engine import submission
from gateway.mapreduce.engine.messages import Submit
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.inputs.splits import ExpectedInput, Selection, plan_inputs
from gateway.mapreduce.jobs import ready_made
from gateway.sql.job_sql import run_sql
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.columns.views import Wanted
from gateway.tables.options import TableOptions
from tests.gateway.mapreduce.scene import IMPORT, Scene

START_S = 1_717_200_000
LONG, WIDE = ("device", "t_event", "kind", "value"), ("device", "t_event", "rain", "wind")
WEATHER = ("rain", "temperature")
BY_KIND, BY_ROW = Wanted(), Wanted(rows=True)


def write(path, header, rows):
    with path.open("w", newline="") as file:
        if path.suffix == ".jsonl":
            file.writelines(json.dumps(dict(zip(header, row, strict=True))) + "\n" for row in rows)
        else:
            csv.writer(file).writerows([header, *rows])
    if path.suffix == ".parquet":
        with duckdb.connect() as database:
            database.read_csv(str(path.rename(path.with_suffix(".tmp")))).to_parquet(str(path))
    return path


def exports(rng, header):
    """Growing, sliding and scattered parts of a log with coarse times, some of them shuffled."""
    third = ["rain", "wind"] if header == LONG else [1, 1.0, 2.5, None]
    log = [
        (rng.choice("ab"), START_S + n // 6, rng.choice(third), rng.choice([1, 1.0, 2.5])) for n in range(120)
    ]
    parts = []
    for _ in range(rng.randint(2, 4)):
        start = rng.randrange(100)
        rows = rng.choice([log[: start + 20], log[start : start + 40], rng.sample(log, 40)])
        parts.append(rng.choice([rows, rows[::-1], rng.sample(rows, len(rows))]))
    return parts


def readings_of(header, rows):
    if header == LONG:
        return rows
    cells = ((*row[:2], header[at], row[at]) for row in rows for at in (2, 3))
    return [reading for reading in cells if reading[-1] is not None]


def union(parts):
    return reduce(or_, map(Counter, parts))


def planned(paths, wanted=BY_KIND, missed_keys="keep", *, unites=False):
    plan = plan_inputs(paths, ExpectedInput(records=True, missed_keys=missed_keys, wanted=wanted))
    return mark_copies(replace(plan, unites_downloads=unites))


def read(plan, split_bytes=1 << 20):
    records = (record for split in plan.splits(split_bytes) for record in records_of_file(split, Selection()))
    return Counter((reading.device, reading.t_event, reading.kind, reading.value) for reading in records)


@pytest.mark.integration
@pytest.mark.parametrize("header", [LONG, WIDE], ids=["long", "wide"])
@pytest.mark.sweep(3)
def test_generated_exports_give_their_union(seed, header, tmp_path, monkeypatch):
    rng = Random(seed)
    monkeypatch.setattr(comparison, "_ENTRIES_MAX", 50)
    if seed % 4 == 0:
        monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    if seed % 5 == 1:
        monkeypatch.setattr(passes, "SPLIT_BYTES", 300)
    parts = exports(rng, header)
    suffixes = [".csv", ".csv", ".jsonl", ".parquet"]
    paths = [write(tmp_path / f"{n}{rng.choice(suffixes)}", header, rows) for n, rows in enumerate(parts)]
    plan = planned(paths, unites=True)
    assert read(plan, rng.randint(200, 2000)) == union(readings_of(header, rows) for rows in parts)


def agree(one, other):
    """Whether each device has the same rows in both files throughout the period that they share."""
    for device in "ab":
        both = [[row for row in rows if row[0] == device] for rows in (one, other)]
        if all(both):
            first_s = max(min(row[1] for row in rows) for rows in both)
            last_s = min(max(row[1] for row in rows) for rows in both)
            left, right = (Counter(row for row in rows if first_s <= row[1] <= last_s) for rows in both)
            if left != right:
                return False
    return True


@pytest.mark.parametrize("header", [LONG, WIDE], ids=["long", "wide"])
@pytest.mark.sweep(30)
def test_files_count_once_only_if_they_agree_throughout_their_shared_period(
    seed, header, tmp_path, monkeypatch
):
    rng = Random(seed)
    monkeypatch.setattr(comparison, "_ENTRIES_MAX", 50)
    third = ["rain"] if header == LONG else [1.5, 2.5]
    log = [(rng.choice("ab"), START_S + n // 3, rng.choice(third), rng.choice([1, 2])) for n in range(60)]
    parts = [log[3 * rng.randrange(9) : 3 * rng.randrange(12, 21)] for _ in range(rng.randint(2, 3))]
    at = rng.randrange(len(parts[0]))
    row = parts[0][at]
    parts[0][at : at + 1] = rng.choice([[row], [], [row, row], [(*row[:3], 9)]])
    plan = planned([write(tmp_path / f"{n}.csv", header, rows) for n, rows in enumerate(parts)])
    readings = [readings_of(header, rows) for rows in parts]
    if all(agree(*pair) for pair in combinations(parts, 2)):
        assert (plan.doubt, read(plan)) == ("", union(readings))
    else:
        assert "agree only in part" in plan.doubt
        assert read(plan) == sum(map(Counter, readings), Counter())


def test_a_file_without_an_equal_row_counts_beside_two_that_agree(tmp_path):
    logs = [[("a", START_S + n, 0.5, wind) for n in range(5)] for wind in (1, 1, 2)]
    plan = planned([write(tmp_path / f"{n}.csv", WIDE, rows) for n, rows in enumerate(logs)])
    assert (plan.doubt, read(plan)) == ("", Counter(readings_of(WIDE, logs[0] + logs[2])))


@pytest.mark.integration
@pytest.mark.parametrize("header", [LONG, WIDE], ids=["long", "wide"])
def test_aggregates_mappers_workers_and_sql_get_the_union(header, tmp_path, monkeypatch):
    log = [("a", START_S + n // 2, "rain" if header == LONG else n // 2 + 0.5, n // 2) for n in range(40)]
    parts = [log[:26], log[:9:-1], log[4:8]]
    paths = [write(tmp_path / f"{n}.csv", header, rows) for n, rows in enumerate(parts)]
    expected = Counter(value for *_, value in readings_of(header, log))

    functions = "lambda r: [(r.value, 1)], lambda _, ones: sum(ones)"
    mapper = JobSource("j", "j.py", f"{IMPORT}job = Job({functions}, records='readings')")
    engine = Scene()
    engine.finished(submitted := engine.submit(mapper, *paths))
    assert dict(engine.result(submitted).rows()) == expected

    query = "select (select count(*) from source), count(*) from readings"
    assert run_sql(query, paths, TableOptions()).result.table().rows == ((len(log), expected.total()),)

    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    grouping = JobSource("j", "j.py", f"{IMPORT}job = Observations().key('value').aggregate(n=Count())")
    assert {value: row["n"] for (value,), row in run_local(grouping, paths).rows()} == expected


@pytest.mark.parametrize(
    ("one", "other", "readings", "rows"),
    [
        ("rain,wind\n1.5,2", "wind,rain\n2.0,1.50", 2, 1),
        ("rain,wind\n1.5,2", "rain,wind,snow\n1.5,2,3", 3, 1),
        ("rain\n1.5", "rain,wind\n1.5,2", 2, 1),
        ("rain,wind\n1.5,2", "rain,snow\n1.5,2", 3, 2),
        ("rain,wind\n1.5,2", "kind,value\nrain,1.5", 2, 1),
        ("temp (°C),wind\n10,2", "temp (°F),wind\n50,2", 2, 1),
        ("sequence,kind,value\n1,rain,2", "sequence,kind,value\n2,rain,2", 2, 2),
        ("sequence,kind,payload\n1,rain,2", "sequence,kind,value\n1,rain,2", 1, 1),
        ("species,confidence\nwren,0.5", "species,confidence\nowl,0.5", 2, 2),
        ("species,confidence\nwren,0.5", "confidence,species\n0.50,wren", 1, 1),
    ],
)
def test_what_makes_two_rows_of_one_instant_equal(one, other, readings, rows, tmp_path):
    for name, text in {"a.csv": one, "b.csv": other}.items():
        (tmp_path / name).write_text("device,t_event," + text.replace("\n", f"\nbox,{START_S},") + "\n")
    plans = [planned([tmp_path], wanted) for wanted in (BY_KIND, BY_ROW)]
    assert [(read(plan).total(), plan.doubt) for plan in plans] == [(readings, ""), (rows, "")]


def test_exports_of_a_gateway_overlap_too(tmp_path):
    header = ("device", "sequence", "kind", "t_event", "payload")
    log = [("a", n, "image", START_S + n, "wcHB") for n in range(9)]
    paths = [write(tmp_path / "a.jsonl", header, log[:6]), write(tmp_path / "b.jsonl", header, log[3:])]
    assert read(planned(paths)).total() == 9


def test_only_files_that_share_a_series_and_a_period_are_compared(tmp_path, monkeypatch):
    monkeypatch.delattr(comparison, "_entries")
    for n, (device, kind, start) in enumerate([("a", "t", 0), ("a", "t", 2), ("b", "t", 0), ("a", "h", 0)]):
        write(tmp_path / f"{n}.csv", LONG, [(device, START_S + start + step, kind, 1) for step in (1, 0)])
    assert read(planned([tmp_path])).total() == 8
    monkeypatch.delattr(passes, "batches_of")
    assert read(planned([tmp_path / "0.csv"])).total() == 2


@pytest.mark.parametrize("step", [1, -1], ids=["oldest first", "newest first"])
@pytest.mark.parametrize("start", [0, 100, 195])
def test_overlapping_files_without_devices_are_a_question(start, step, tmp_path):
    log = [(START_S + n, n % 9 + 0.5) for n in range(400)]
    write(tmp_path / "a.csv", ("t_event", "rain"), log[:200])
    write(tmp_path / "b.csv", ("t_event", "rain"), log[start:][::step])
    with pytest.raises(Ambiguous, match="overlap"):
        planned([tmp_path])


def weather(rng, hours):
    """Rain in showers, and a temperature in whole degrees."""
    rain = [rng.choice([0.2, 0.4, 0.6, 1.2]) if rng.random() < 0.15 else 0 for _ in range(hours)]
    degrees = accumulate(rng.choice([-1, 0, 0, 1]) for _ in range(hours))
    return list(zip(range(START_S, START_S + 3600 * hours, 3600), rain, degrees, strict=True))


def write_weather(path, rows, form):
    if form == "long":
        rows = [(t, kind, value) for t, *row in rows for kind, value in zip(WEATHER, row, strict=True)]
        return write(path, ("t_event", "kind", "value"), rows)
    width = 2 if form == "one column" else 3
    return write(path, ("t_event", *WEATHER)[:width], [row[:width] for row in rows])


@pytest.mark.parametrize("form", ["one column", "wide", "long"])
@pytest.mark.sweep(20)
def test_files_without_devices_that_agree_in_part_are_a_question(seed, form, tmp_path):
    rng = Random(seed)
    log = weather(rng, 400)
    later = log[rng.randrange(100) :]
    for at in rng.sample(range(150), 2):
        time_s, rain, degrees = later[at]
        later[at : at + 1] = rng.choice([[], [(time_s, rain + 5, degrees)]])
    write_weather(tmp_path / "may.csv", log[:300], form)
    write_weather(tmp_path / "june.csv", later[:: rng.choice([1, -1])], form)
    write_weather(tmp_path / "other.csv", weather(rng, 400), form)
    with pytest.raises(Ambiguous, match=r"june\.csv and .*may\.csv overlap"):
        planned([tmp_path])


@pytest.mark.parametrize(
    ("first_day", "last_day", "corrected_day"),
    [(16, 28, 18), (18, 28, 19), (19, 28, 20), (19, 28, 19), (16, 20, 18)],
    ids=["five days", "three days", "an unfinished last day", "two days", "only the last days again"],
)
def test_a_short_overlap_with_a_corrected_row_is_a_question(first_day, last_day, corrected_day, tmp_path):
    may = {day: day for day in range(1, 21)}
    june = {day: day for day in range(first_day, last_day + 1)} | {corrected_day: 0.5}
    for name, rain in {"may.csv": may, "june.csv": june}.items():
        rows = [f"2025-05-{day:02},{mm}\n" for day, mm in rain.items()]
        (tmp_path / name).write_text("".join(["time,rain\n", *rows]))
    with pytest.raises(Ambiguous, match=r"june\.csv and .*may\.csv overlap"):
        planned([tmp_path])


@pytest.mark.parametrize("form", ["one column", "wide", "long"])
@pytest.mark.sweep(5)
def test_parallel_loggers_with_many_equal_rows_all_count(seed, form, tmp_path):
    rng = Random(seed)
    for number in range(12):
        write_weather(tmp_path / f"gauge-{number}.csv", weather(rng, 168), form)
    assert read(planned([tmp_path])).total() == 12 * 168 * (1 if form == "one column" else 2)


def test_equal_exports_with_several_values_at_an_instant_keep_their_device(tmp_path):
    log = [("a", START_S + n // 3, "rain", n) for n in range(9)]
    paths = [write(tmp_path / name, LONG, log) for name in ("a.csv", "b.csv")]
    assert read(planned(paths, missed_keys="leave")) == Counter(log)


def test_a_gateway_compares_large_files_after_it_has_accepted_the_job(tmp_path, monkeypatch):
    monkeypatch.setattr(submission, "PROMPT_BYTES_MAX", 0)
    monkeypatch.setattr(passes, "SPLIT_BYTES", 300)
    monkeypatch.delattr(passes, "process_pool")  # the coordinator's work must not fork
    paths = [write(tmp_path / name, LONG, [("a", START_S, "rain", 1)]) for name in ("a.csv", "b.csv")]
    engine = Scene()
    accepted = engine.ask(Submit(0, ready_made("count"), tuple(map(str, paths)))).state
    assert accepted.state == "planning"
    assert engine.finished(accepted.id).records == 1
