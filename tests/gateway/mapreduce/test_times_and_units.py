"""One table of the cases on times and units. Each was worked out by hand, and names where it was first right.

Two rules of release 0.8.0 mended one case and broke another. Add a case here before you change a rule.
"""

import re
from contextlib import nullcontext
from itertools import permutations

import pytest

from gateway.mapreduce.api import job_runs
from gateway.sql import job_sql
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.options import TableOptions

pytestmark = pytest.mark.integration


def written(folder, *texts):
    paths = [folder / f"site{letter}.csv" for letter in "ab"[: len(texts)]]
    for path, text in zip(paths, texts, strict=True):
        path.write_text(text.replace(";", "\n"), "utf-8")
    return paths


def run(job, paths, columns="", timezone=""):
    """`job` is a query, or a bundled job's name with its parameters."""
    table = TableOptions(columns=columns, timezone=timezone)
    if job.startswith("select"):
        return job_sql.run_sql(job, paths, table)
    name, *parameters = job.split()
    source = job_runs.source_of(name, dict(word.split("=") for word in parameters), table)
    return job_runs.run(source, "local", paths)


def column(outcome, name):
    table = outcome.result.table()
    return [row[table.columns.index(name)] for row in table.rows]


def warnings(outcome):
    return {found.code for found in outcome.diagnostics if found.severity == "warning"}


def table(heading, *columns):
    """A table with these columns, whose cells are separated by bars, and a temperature."""
    rows = zip(*(cells.split("|") for cells in columns), strict=True)
    return ";".join([f"{heading},temperature", *(f"{','.join(row)},20" for row in rows)])


MAY = "1746086400|1746090000|1746093600"
"""1 May 2025, from 08:00 UTC."""
IN_MAY = "2025-05-01 08:00|2025-05-01 08:20|2025-05-01 08:40"
RINGED = "2024-06-03 09:15|2023-11-20 14:02|2025-01-12 10:30"
MICROSECONDS = "1911976398|3111976398|1017009102"
TIMES = {
    # The release that first had it right, the table, and the column that disagrees with the time.
    "0.6 durations": (table("time,Logged", "12.5|3|7", IN_MAY), None),
    "0.6 local dates that agree": (table("Logged,timestamp", IN_MAY.replace(" 08", " 10"), MAY), None),
    "0.6 a time of handling": (table("updated_at,seen", RINGED, IN_MAY), None),
    "0.6 a constant start": (table("timestamp,started", MAY, "|".join(["2024-06-03 09:15"] * 3)), None),
    "0.6 a day of birth": (table("timestamp,born", MAY, "2024-06-03|2023-11-20|2025-01-12"), None),
    "0.6 the day of ringing": (table("timestamp,ringed_on", MAY, RINGED), "ringed_on"),
    "0.6 in milliseconds": (table("ts,ringed_on", MAY.replace("00|", "00000|") + "000", RINGED), "ringed_on"),
    "0.6 a spreadsheet's days": (table("time,ringed_on", "45778.34|45778.35|45778.36", RINGED), "ringed_on"),
    "0.6 an unset clock": (table("timestamp,rtc", MAY, IN_MAY.replace("2025-05", "2000-01")), "rtc"),
    "0.6 a second usual heading": (table("timestamp,created_at", MAY, RINGED), "created_at"),
    "0.6 two written columns": (table("ringed on,time", RINGED, IN_MAY), "ringed on"),
    "0.6 ringed within minutes": (
        table(
            "timestamp,ringed",
            "1746086400|1746986400|1747986400",
            "|".join(f"2024-06-03 09:0{m}" for m in "131"),
        ),
        "ringed",
    ),
    "0.8 microseconds": (table("Logged,Timestamp", IN_MAY, MICROSECONDS), "Timestamp"),
    "0.8 microseconds, newest first": (
        table("Logged,epoch", "|".join(IN_MAY.split("|")[::-1]), MICROSECONDS),
        "epoch",
    ),
    "0.8 with the day first": (
        table("Logged,time", IN_MAY.replace("2025-05-01", "01.05.2025"), MICROSECONDS),
        "time",
    ),
    "0.8 milliseconds of uptime": (
        table("timestamp,Logged", "1200000000|1201200000|1202400000", IN_MAY),
        "timestamp",
    ),
    "0.8 seconds since 2000": (
        table("timestamp,Logged", "799401600|799402800|799404000", IN_MAY),
        "timestamp",
    ),
}


@pytest.mark.parametrize(("text", "other"), TIMES.values(), ids=TIMES)
def test_which_column_is_the_time(tmp_path, text, other):
    paths = written(tmp_path, text)
    outcome = run("hourly window=1mo", paths)
    assert [window[:7] for window in column(outcome, "window")] == ["2025-05"]
    assert not warnings(outcome)
    hints = [found.hint for found in outcome.diagnostics if found.code == "time-column-guessed"]
    assert [f"t_event={other}" in hint for hint in hints] == [True] * bool(other)
    if other:
        stated = run("hourly window=1mo", paths, columns=f"t_event={other}")
        assert "2025-05" not in [window[:7] for window in column(stated, "window")]
        assert "time-column-guessed" not in {found.code for found in stated.diagnostics}


def test_a_job_without_times_hears_nothing_of_them(tmp_path):
    paths = written(tmp_path, TIMES["0.6 the day of ringing"][0])
    assert "time-column-guessed" not in {found.code for found in run("count", paths).diagnostics}


@pytest.mark.parametrize(
    "job", ["hourly window=1mo", "select max(time) from readings", "select * from readings"]
)
@pytest.mark.parametrize("headings", ["quality_at,sampled_at", "end,start", "ringed on,seen"])
def test_two_likely_times_stop_what_depends_on_them(tmp_path, job, headings):
    paths = written(tmp_path, table(headings, RINGED, IN_MAY))
    with pytest.raises(Ambiguous, match="could be the time") as raised:
        run(job, paths)
    answers = [choice.options.columns for choice in raised.value.choices]
    assert answers == [f"t_event={heading}" for heading in headings.split(",")]
    assert [len(column(run("hourly window=1mo", paths, columns), "window")) for columns in answers] == [3, 1]


@pytest.mark.parametrize(
    "job",
    [
        "count",
        "select avg(value) from readings",
        "select count(*) from readings",
        "select max(seen) from source",
    ],
)
def test_two_likely_times_do_not_stop_other_jobs(tmp_path, job):
    assert len(run(job, written(tmp_path, table("ringed,seen", RINGED, IN_MAY))).result.table().rows) == 1


LATER = "2025-06-11 08:00|2025-07-01 09:20|2025-08-01 08:40"
USUAL_PAIRS = {
    "local,utc": (IN_MAY, IN_MAY.replace(" 08", " 06")),
    "TIMESTAMP_START,TIMESTAMP_END": ("202505010800|202505010830", "202505010830|202505010900"),
    "day,clock": ("2025-05-01|2025-05-02", "08:00|09:00"),
    "logged,day": (IN_MAY, "2025-05-01|2025-05-01|2025-05-01"),
    "eventStart,eventEnd": (IN_MAY, LATER),
    "valid_from,valid_to": (IN_MAY, LATER),
    "created,updated": (IN_MAY, LATER),
    "created,last_modified": (IN_MAY, LATER),
    "calibrated,timestamp": (RINGED, IN_MAY),
    "timestamp_local,calibrated": (IN_MAY, RINGED),
}


@pytest.mark.parametrize("headings", USUAL_PAIRS)
def test_usual_pairs_of_times_need_no_question(tmp_path, headings):
    outcome = run("hourly window=1mo", written(tmp_path, table(headings, *USUAL_PAIRS[headings])))
    assert [window[:7] for window in column(outcome, "window")] == ["2025-05"]


def spelled(folder, one, other):
    rows = (f"{heading};2025-05-0{day}T10:00Z" for day, heading in enumerate((one, other), 1))
    return written(
        folder,
        *(f"time,{row}" + f",{n}" * (row.count(",") + 1) for n, row in zip((10, 20), rows, strict=True)),
    )


@pytest.mark.parametrize(
    ("one", "other", "means"),
    [
        ("Water.Temp.C", "Water Temp C", {"water_temp_c": 15}),
        ("Water Temp C", "Water.Temp.C", {"water_temp_c": 15}),
        ("Level..cm.", "Level (cm)", {"level": 15}),
        ("PM2.5", "PM2_5", {"pm2_5": 15}),
        ("Water.Temp.C", "Water.Temp.C", {"water.temp.c": 15}),
        ("PM1.0", "PM10", {"pm1.0": 10, "pm10": 20}),
        ("T -5", "T 5", {"t_-5": 10, "t_5": 20}),
        ("a.b,a b", "a-b", {"a.b": 10, "a_b": 10, "a-b": 20}),
    ],
)
def test_headings_that_differ_in_punctuation_are_one_kind(tmp_path, one, other, means):
    outcome = run("select kind, avg(value) from readings group by kind", spelled(tmp_path, one, other))
    assert dict(outcome.result.table().rows) == means
    notes = [found for found in outcome.diagnostics if "punctuation" in found.message]
    assert len(notes) == (len(means) == 1 and one != other)


@pytest.mark.parametrize("kind", ["*", "water.temp.c", "Water.Temp.C", "water_temp_c"])
def test_each_spelling_selects_all_files(tmp_path, kind):
    paths = spelled(tmp_path, "Water.Temp.C", "Water Temp C")
    assert column(run(f"hourly window=1y by=kind kind={kind}", paths), "mean") == [15]


COSTS = "time,Usage,Unit,Cost;2025-05-01T00:00Z,5,kWh,1.5;2025-05-02T00:00Z,6,kWh,2"
COSTS_IN_WH = COSTS.replace("kWh", "Wh").replace("-05-", "-06-")
BOX = "time,device,temperature,humidity,unit;2025-05-01T10:00Z,box1,20,55,C"
BOX_IN_F = "time,device,temperature,humidity,unit;2025-05-01T12:00Z,box2,68,55,F"
MEAN = "hourly window=1y by="
UNITS = {
    # The release that first had it right, the files, the job, its mean, and whether it warns.
    "0.6 units in headings": (
        ["time,Temp (°C);2025-05-01T10:00Z,20", "time,Temp (°F);2025-05-01T11:00Z,68"],
        MEAN,
        20,
        False,
    ),
    "0.6 the only column of numbers": (
        [text.replace("humidity,", "").replace("55,", "") for text in (BOX, BOX_IN_F)],
        MEAN,
        20,
        False,
    ),
    "0.6 one unit everywhere": ([BOX, BOX_IN_F.replace("F", "C")], MEAN, 44, False),
    "0.7 a unit for each box": ([BOX, BOX_IN_F], MEAN, 44, True),
    "0.7 a unit for each file": ([BOX, BOX_IN_F.replace("box2", "box1")], MEAN, 44, True),
    "0.7 in SQL": (
        [BOX, BOX_IN_F],
        "select avg(value) mean from readings where kind = 'temperature'",
        44,
        True,
    ),
    "0.7 a cost": ([COSTS, COSTS_IN_WH], MEAN + " value=Cost", 1.75, True),
    "0.7 a cost in SQL": (
        [COSTS, COSTS_IN_WH],
        "select avg(value) mean from readings where kind = 'cost'",
        1.75,
        True,
    ),
    "0.6 a cost with its own unit": (
        [text.replace("Cost", "Cost (EUR)") for text in (COSTS, COSTS_IN_WH)],
        MEAN + " value=Cost",
        1.75,
        False,
    ),
    "0.6 an abbreviation": (["time,Temp,Temperature_Fahrenheit;2025-05-01T10:00Z,20,68"], MEAN, 20, False),
    "0.6 temp_c": (["time,Temperature_Fahrenheit,temp_c;2025-05-01T10:00Z,68,20"], MEAN, 20, False),
    "0.8 a unit in the name": (["time,Temperature_Fahrenheit,RH;2025-05-01T10:00Z,68,50"], MEAN, 68, False),
} | {
    f"0.8 {marker} is no unit": (
        [f"date,Height,Units;2025-04-01,0.5,m;2025-04-02,{marker},{marker};2025-04-03,1.5,m"],
        MEAN + " value=Height",
        1,
        False,
    )
    for marker in ("NA", "N/A", "null", "NaN")
}


@pytest.mark.parametrize(("texts", "job", "mean", "warns"), UNITS.values(), ids=UNITS)
def test_units(tmp_path, texts, job, mean, warns):
    outcome = run(job, written(tmp_path, *texts))
    assert column(outcome, "mean") == [pytest.approx(mean)]
    assert ("mixed-units" in warnings(outcome)) == warns


def test_the_hint_converts_the_units(tmp_path):
    paths = written(tmp_path, BOX, BOX_IN_F)
    (hint,) = {found.hint for found in run(MEAN, paths).diagnostics if found.code == "mixed-units"}
    outcome = run(MEAN, paths, columns=hint.split()[-1].rstrip(".").replace("NAME", "temperature"))
    assert (column(outcome, "mean"), warnings(outcome)) == ([20], set())


@pytest.mark.parametrize("order", list(permutations(["usage", "cost", "unit"])), ids=" ".join)
def test_the_hint_does_not_give_a_cost_the_unit_of_the_usage(tmp_path, order):
    texts = []
    for device, unit in ("power", "kWh"), ("water", "m3"):
        cells = {"usage": "300", "cost": "90", "unit": unit}
        texts.append(
            f"time,device,{','.join(order)};2025-01-01T00:00Z,{device},{','.join(map(cells.get, order))}"
        )
    outcome = run(MEAN + " value=cost", written(tmp_path, *texts))
    (hint,) = {found.hint for found in outcome.diagnostics if found.code == "mixed-units"}
    assert "cost" not in hint
    assert set(column(outcome, "mean")) == {90}


@pytest.mark.parametrize("order", list(permutations(["usage", "other", "unit"])), ids=" ".join)
@pytest.mark.parametrize(
    ("heading", "units", "second"), [("unit", "C F", "a"), ("Units", "m3 kWh", "b"), ("Scale", "Wh kWh", "b")]
)
def test_two_files_warn_where_one_file_asks(tmp_path, order, heading, units, second):
    header = ",".join(["time", "device", *order]).replace("unit", heading)
    rows = []
    for day, device, unit in zip("12", ("a", second), units.split(), strict=True):
        cells = {"usage": day + "5", "other": day, "unit": unit}
        rows.append(",".join([f"2025-05-0{day}T00:00Z", device, *map(cells.get, order)]))
    jobs = [MEAN + " kind=usage", "count sum=usage", "select sum(value) from readings where kind != 'other'"]
    for job in jobs:
        with pytest.raises(Ambiguous, match="several units"):
            run(job, written(tmp_path, ";".join([header, *rows])))
        try:
            assert "mixed-units" in warnings(
                run(job, written(tmp_path, *(f"{header};{row}" for row in rows)))
            )
        except Ambiguous as question:
            assert "several units" in str(question)  # noqa: PT017 (either answer is right)


SONGS = "timestamp,species,score;2025-05-14T00:40:00+02:00,Owl,1;2025-05-14T05:10:00+02:00,Robin,2"


@pytest.mark.parametrize(
    ("term", "asks"),
    [
        ("hour(T)", True),
        ("T::date", True),
        ("cast(T as date)", True),
        ("extract(dow from T)", True),
        ("strftime(T, '%H')", True),
        ("date_trunc('day', T)", True),
        ("time_bucket(interval 1 day, T)", True),
        ("T > '2025-05-01'::date", True),
        ("T > '2025-05-01T00:00Z'", False),
        ("time_bucket('1 hour', T)", False),
        ("extract(epoch from T)", False),
        ("hour(T at time zone 'Europe/Berlin')", False),
        ("T", False),
    ],
)
def test_sql_asks_if_it_takes_hours_of_times_with_several_offsets(tmp_path, term, asks):
    paths = written(tmp_path, SONGS.replace("+02:00", "+01:00", 1))
    for view, time in [("source", '"timestamp"'), ("readings", "time")]:
        with pytest.raises(Ambiguous, match="several zones") if asks else nullcontext():
            run(re.sub(r"\bT\b", time, f"select {term} from {view}"), paths)


def test_sql_in_the_files_zone_has_no_warning(tmp_path):
    query = 'select hour("timestamp") as h from source order by 1'
    for text, timezone in [(SONGS, "+02:00"), (SONGS, ""), (SONGS.replace("+02:00", "Z"), "")]:
        outcome = run(query, written(tmp_path, text), timezone=timezone)
        assert (column(outcome, "h"), warnings(outcome)) == ([0, 5], set())
