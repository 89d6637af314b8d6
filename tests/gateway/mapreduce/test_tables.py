"""Every executor reads every file format, with the user's options."""

import gzip

import pytest

from edge.observation import Observation, ObservationId
from edge.sensors.datasets import Measurement
from gateway.delivery.destinations.columnar import ColumnarFolder
from gateway.mapreduce.api import job_runs
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.job import with_table
from gateway.sql import job_sql
from gateway.tables.options import TableOptions
from tests.gateway.mapreduce.dask_runs import run_on_dask
from tests.gateway.mapreduce.scene import Scene
from tests.gateway.tables.diagnosed import text_of
from tests.gateway.tables.forms import PLAIN, RIGHT, json_list, parquet, workbook
from underlay.errors import InputError

pytestmark = pytest.mark.integration


@pytest.mark.timeout(180)
@pytest.mark.slow
def test_all_executors_agree(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    texts = [gzip.compress(PLAIN.encode("utf-16")), PLAIN.replace("ö", "o\u0308").encode()]
    forms = [*texts, workbook(RIGHT), parquet(RIGHT), json_list(RIGHT)]
    paths = [tmp_path / f"{n}.csv" for n in range(len(forms))]
    for path, data in zip(paths, forms, strict=True):
        path.write_bytes(data)
    source = with_table(ready_made("hourly", {"kind": "t"}), TableOptions(missing=(-3.25,)))
    result = run_local(source, paths)
    assert [(row[0], *row[3:5]) for row in result.table().rows if row[3]] == [("Köln", 1, 12.5)]
    assert [bool(file.layout.copies) for file in result.findings.files] == [False] + [True] * 4
    assert run_on_dask(source, paths, workers=1).digest == result.digest
    engine = Scene()
    job = engine.submit(source, *paths)
    engine.finished(job)
    assert engine.result(job).digest == result.digest


def test_the_files_that_a_gateway_writes_are_read(tmp_path):
    payload = Measurement(390, "Cel").encode()
    ColumnarFolder(tmp_path).write([Observation(ObservationId("a", 0), "temperature", 1.0, 1.0, payload)])
    export = tmp_path / "export.csv"
    export.write_text(
        f"device,sequence,kind,t_event,t_gen,payload\na,1,photograph,1,1,{'////' * 40_000}\n"
        'a,2,temperature,1,1,"{""h"":390,""u"":""Cel""}"\n'
    )
    result = run_local(ready_made("hourly"), [export, *tmp_path.rglob("*.parquet")])
    assert not result.bad
    assert [row[3:5] for row in result.table().rows] == [(2, 3.9)]


def warnings_of(tmp_path, job, values, code, **options):
    rows = "".join(f"2024-06-02 10:{n:02},a,{value}\n" for n, value in enumerate(values))
    (tmp_path / "t.csv").write_text(f"time,device,rain\n{rows}")
    (tmp_path / "job.py").write_text(
        f"from birdhouse import *\njob = {job}.key('device').aggregate(n=Count())"
    )
    source = job_runs.source_of(str(tmp_path / "job.py"), table=TableOptions(**options))
    return text_of(job_runs.run(source, "local", [tmp_path / "t.csv"]), code)


@pytest.mark.parametrize("code", [-7999, -9900], ids=["a Campbell logger", "NREL's TMY3"])
def test_the_error_value_of_a_known_source_is_no_value(tmp_path, code):
    assert str(code) in warnings_of(tmp_path, "Observations('rain')", [20] * 9 + [code], "error-code")


def outcome_of(tmp_path, job, text, **options):
    (tmp_path / "t.csv").write_text(text)
    return job_runs.run(job_runs.source_of(job, table=TableOptions(**options)), "local", [tmp_path / "t.csv"])


def test_gaps_counts_a_row_once_however_many_values_it_has(tmp_path):
    rows = ("1,20,50", "2,,", "4,21,", "4,21,")
    text = "device,time,seq,temperature,humidity\n" + "".join(f"a,171732240{r[0]},{r}\n" for r in rows)
    assert outcome_of(tmp_path, "gaps", text).result.table().rows == (("a", 1, 4, 3, 1, 1),)


def test_an_estimate_is_called_one(tmp_path):
    outcome = outcome_of(tmp_path, "devices", "device,time,temperature\na,1717322400,20\n")
    assert "estimated, with a standard error" in text_of(outcome, "approximate-result")


def test_a_stated_device_does_not_hide_a_second_identifier(tmp_path):
    text = "time,site,sensor,temperature\n" + "".join(
        f"171732240{n},a,{'xy'[n % 2]},2{n}\n" for n in range(4)
    )
    outcome = outcome_of(tmp_path, "hourly", text, columns={"device": "site"})
    assert "--columns 'device=site+sensor'" in text_of(outcome, "mixed-series")


def test_an_empty_value_is_counted_although_another_field_is_there(tmp_path):
    job = "Observations().key('device').aggregate(total=Sum(), battery=('battery', Mean()))"
    (tmp_path / "job.py").write_text(f"from birdhouse import *\njob = {job}")
    text = "device,time,kind,value,battery\na,2024-06-02 10:00,t,1,3.1\na,2024-06-02 10:01,t,,3.0\n"
    assert "1 of 2 rows" in text_of(outcome_of(tmp_path, str(tmp_path / "job.py"), text), "rows-unused")


@pytest.mark.parametrize("cell", ["24/03/1{} 10:00", "24031{}1000", "24031{}100000"])
def test_a_short_year_in_front_is_detected(tmp_path, cell):
    text = "time,temperature\n" + "".join(f"{cell.format(n)},20\n" for n in (3, 4, 5))
    assert "2024-03-13T10:00:00Z" in outcome_of(tmp_path, "hourly", text).result.table().csv()


@pytest.mark.parametrize("cell", ["1{}/03/24 10:00", "17040672{}0"])
def test_ordinary_times_are_not_doubted(tmp_path, cell):
    text = "time,temperature\n" + "".join(f"{cell.format(n)},20\n" for n in (3, 4, 5))
    assert not any(
        "--time-format" in diagnostic.hint for diagnostic in outcome_of(tmp_path, "hourly", text).diagnostics
    )


@pytest.mark.parametrize(
    "text",
    [
        "Date,Time,AM/PM,temperature\n2024-03-13,1:00,PM,20\n2024-03-14,12:00,AM,21\n",
        "Time,AM/PM,temperature\n2024-03-13 1:00,PM,20\n2024-03-14 12:00,AM,21\n",
        "received,measured,temperature\n2024-04-01,2024-03-13 13:00,20\n2024-04-02,2024-03-14 0:00,21\n",
    ],
)
def test_the_time_is_that_of_the_reading(tmp_path, text):
    rows = outcome_of(tmp_path, "hourly", text).result.table().csv().splitlines()[1:]
    assert [row.split(",")[2] for row in rows] == ["2024-03-13T13:00:00Z", "2024-03-14T00:00:00Z"]


@pytest.mark.parametrize(("second", "times"), [("0", 0), ("sum(1 for _ in values)", 1)])
def test_a_second_pass_over_a_reducers_values_is_reported(tmp_path, second, times):
    job = f"Job(lambda record: [(record.device, 1)], lambda key, values: sum(values) + {second})"
    (tmp_path / "job.py").write_text(f"from birdhouse import *\njob = {job}")
    outcome = outcome_of(tmp_path, str(tmp_path / "job.py"), "device,time,value\na,1717322400,20\n")
    assert sum(by for name, by in outcome.result.facts.misuses.items() if "second pass" in name) == times


def test_a_footer_does_not_hide_that_the_kind_is_another(tmp_path):
    text = "time,temperatur\n2024-06-01 10:00,20\n2024-06-01 11:00,21\nSumme,41\n"
    with pytest.raises(InputError, match="did you mean --set kind=temperatur"):
        outcome_of(tmp_path, "hourly", text)


def test_the_zone_in_a_heading_holds_and_the_option_gives_the_days(tmp_path):
    (tmp_path / "t.csv").write_text("Time (UTC),temperature\n2024-06-01 22:30,20\n")
    source = job_runs.source_of("hourly", {"window": "1d"}, TableOptions(timezone="Europe/Berlin"))
    outcome = job_runs.run(source, "local", [tmp_path / "t.csv"])
    assert "2024-06-02T00:00:00+02:00" in outcome.result.table().csv()
    assert "as their heading says" in text_of(outcome, "table-option-ignored")


def test_a_sum_of_a_field_that_no_record_has_is_not_just_0(tmp_path):
    job = "Observations().key('device').aggregate(total=('rian', Sum()), n=Count())"
    (tmp_path / "job.py").write_text(f"from birdhouse import *\njob = {job}")
    with pytest.raises(InputError, match=r"'rian'.*did you mean 'rain'"):
        outcome_of(tmp_path, str(tmp_path / "job.py"), "time,device,rain\n1717322400,a,2\n")


def test_sql_says_that_its_buckets_follow_utc_with_a_remedy_that_works(tmp_path):
    (tmp_path / "t.csv").write_text("time,value\n2024-06-01 01:00,1\n2024-06-01 03:00,1\n")
    query = "select count(*) as n from readings group by time_bucket('1 day', time{})"
    utc, local = (
        job_sql.run_sql(query.format(zone), [tmp_path / "t.csv"], TableOptions(timezone="Europe/Berlin"))
        for zone in ("", ", 'Europe/Berlin'")
    )
    assert "time_bucket follows UTC" in text_of(utc, "utc-windows")
    assert (local.diagnostics, [row["n"] for _, row in local.result.rows()]) == ((), [2])


def test_a_cell_that_fails_a_job_is_named_with_its_remedy(tmp_path):
    job = "Observations().where(lambda record: record.value < 0).key('device').aggregate(n=Count())"
    (tmp_path / "job.py").write_text(f"from birdhouse import *\njob = {job}")
    with pytest.raises(InputError, match=r"'err' are not numbers.* use --missing"):
        outcome_of(tmp_path, str(tmp_path / "job.py"), "time,value\n1717322400,3\n1717322401,err\n")


def test_a_row_that_lost_its_century_is_left_out(tmp_path):
    text = "time,temperature\n2024-06-01 10:00,20\n24-06-01 10:01,21\n2024-06-01 10:02,22\n"
    result = outcome_of(tmp_path, "hourly", text).result
    assert ([row["n"] for _, row in result.rows()], result.bad_records) == ([2], 1)


def test_rows_between_two_stray_quotes_are_named(tmp_path):
    notes = ('"6 inch', "ok", 'pipe 6"', "ok")
    text = "time,temperature,note\n" + "".join(f"171732240{n},20,{note}\n" for n, note in enumerate(notes))
    assert "'1717322401,20,ok'" in text_of(outcome_of(tmp_path, "hourly", text), "malformed-row")


def test_a_job_without_parameters_is_not_advised_to_set_one(tmp_path):
    job = "Observations('temperature').key('device').aggregate(n=Count())"
    (tmp_path / "job.py").write_text(f"from birdhouse import *\njob = {job}")
    outcome = outcome_of(tmp_path, str(tmp_path / "job.py"), "time,temperatur\n1717322400,3\n")
    (warning,) = outcome.diagnostics
    assert "Observations('temperatur')" in warning.message


def test_a_file_without_a_unit_beside_one_with_a_unit_is_reported(tmp_path):
    paths = [tmp_path / "a.csv", tmp_path / "b.csv"]
    paths[0].write_text("time,temperature (°F)\n1717322400,68\n", encoding="utf-8")
    paths[1].write_text("time,temperature\n1717322460,20\n")
    outcome = job_runs.run(ready_made("hourly"), "local", paths)
    assert "mixed with values in °F (b.csv)" in text_of(outcome, "mixed-units")


def outcome_of_two(tmp_path, job, headings, values, **options):
    paths = [tmp_path / "a.csv", tmp_path / "b.csv"]
    for n, (path, heading, value) in enumerate(zip(paths, headings, values, strict=True)):
        path.write_text(f"time,{heading}\n{1717322400 + n},{value}\n")
    return job_runs.run(with_table(job, TableOptions(device="x", **options)), "local", paths)


@pytest.mark.parametrize("headings", [("temp_c", "temp_f"), ("Temp_Celsius", "Temp_Fahrenheit")])
@pytest.mark.parametrize("options", [{"kind": "temperature"}, {"columns": "temperature=2"}])
def test_a_unit_of_temperature_may_end_a_heading(tmp_path, headings, options):
    outcome = outcome_of_two(tmp_path, ready_made("hourly"), headings, (20, 68), **options)
    assert [(row["n"], row["mean"]) for _, row in outcome.result.rows()] == [(2, 20)]


def test_one_kind_from_unlike_headings_is_reported(tmp_path):
    job = ready_made("hourly", {"kind": "power"})
    outcome = outcome_of_two(tmp_path, job, ("power_w", "power_kw"), (1500, 1.5), columns="power=2")
    assert "'power_kw' here and from 'power_w' in another file (b.csv)" in text_of(outcome, "mixed-units")


def test_a_file_that_gives_no_reading_is_named(tmp_path):
    outcome = outcome_of_two(tmp_path, ready_made("hourly"), ("temperature", "rain"), (20, 30))
    (warning,) = outcome.diagnostics
    assert warning.code == "no-matching-records"
    assert warning.message.endswith("b.csv; the kinds there are 'rain'")


@pytest.mark.parametrize(
    ("query", "is_mixed"),
    [
        ("Observations().key('device')", True),
        ("Observations().key('device', 'kind')", False),
        ("Observations('humidity').key('device')", False),
        ("Observations().where(lambda r: r.kind == 'humidity').key('device')", False),
    ],
)
@pytest.mark.parametrize("stored", [False, True])
def test_a_mean_over_several_kinds_is_reported(tmp_path, query, is_mixed, stored):
    (tmp_path / "job.py").write_text(f"from birdhouse import *\njob = {query}.aggregate(mean=Mean())")
    row = '{{"device":"a","sequence":1,"kind":"{}","t_event":9,"payload":{{"value":1}}}}\n'
    text = "device,kind,time,value\na,temperature,9,20\na,humidity,9,60\n"
    text = row.format("temperature") + row.format("humidity") if stored else text
    outcome = outcome_of(tmp_path, str(tmp_path / "job.py"), text)
    message = text_of(outcome, "suspect-series" if stored else "mixed-kinds")
    assert ("the kinds 'humidity', 'temperature' without" in message) == is_mixed


def test_an_underscore_makes_no_number(tmp_path):
    outcome = outcome_of(tmp_path, "hourly", "time,temperature\n1,2\n2,4\n3,1_0\n")
    assert [row["mean"] for _, row in outcome.result.rows()] == [3]
    assert outcome.result.bad_records == 1


@pytest.mark.parametrize(("time", "warns"), [("2024-06-01 10:00:00", True), ("2024-06-01T10:00Z", False)])
def test_a_stored_time_without_a_zone_is_reported(tmp_path, time, warns):
    row = '{"device":"a","sequence":9999999999,"kind":"temperature","t_event":9,"payload":%s}\n'
    (tmp_path / "t.jsonl").write_text(row % f'{{"time":"{time}","temperature":5}}')
    outcome = job_runs.run(ready_made("hourly"), "local", [tmp_path / "t.jsonl"])
    assert ("times without a zone in 'time'" in " ".join(outcome.result.facts.suspect_series)) == warns


def test_a_file_that_begins_in_the_repeated_hour_and_goes_on_is_in_its_second_pass(tmp_path):
    text = "time,temperature\n2024-10-27 02:05,5\n2024-10-27 02:45,7\n2024-10-27 03:05,8\n"
    outcome = outcome_of(tmp_path, "hourly", text, timezone="Europe/Berlin")
    assert [row[2:4] for row in outcome.result.table().rows] == [
        ("2024-10-27T02:00:00+01:00", 2),
        ("2024-10-27T03:00:00+01:00", 1),
    ]
    assert "read as the second" in text_of(outcome, "repeated-hour")


@pytest.mark.parametrize(
    ("text", "code", "warning"),
    [
        (
            "Unit: Fahrenheit\n\ntime,temperature\n1717322400,50\n",
            "data-skipped",
            "line 1, 'Unit: Fahrenheit'",
        ),
        ("T1,temperature,T2,rh\n2024-06-01T10:00Z,1,2024-06-01T13:00Z,5\n", "ambiguous-time", "'T2'"),
    ],
)
def test_a_unit_or_a_time_that_is_passed_over_is_reported(tmp_path, text, code, warning):
    assert warning in text_of(outcome_of(tmp_path, "hourly", text), code)


def test_rows_between_stray_quotes_are_found_anywhere_in_a_large_file(tmp_path):
    notes = {31_000: '"lid open', 31_002: 'pipe 2"'}
    rows = (f"{1717322400 + n},20,{notes.get(n, 'nothing to say')}\n" for n in range(60_000))
    outcome = outcome_of(tmp_path, "hourly", "time,temperature,note\n" + "".join(rows))
    assert "'1717353401,20,nothing to say' is inside a quoted cell" in text_of(outcome, "malformed-row")


MEANS = """
from birdhouse import *
from statistics import fmean
def summary(key, values):
    count("calls")
    return {}(list(values))
job = Observations().map(lambda record: [(record.kind, record.value)], summary, summary)
"""


@pytest.mark.parametrize(("function", "warns"), [("fmean", True), ("sum", False), ("max", False)])
def test_a_mean_of_means_is_noticed_where_the_splits_meet(tmp_path, monkeypatch, function, warns):
    monkeypatch.setattr("gateway.mapreduce.inputs.splits.FILE_BYTES_MIN", 1 << 30)  # a task for each file
    (tmp_path / "job.py").write_text(MEANS.format(function))
    outcome = outcome_of_two(tmp_path, job_runs.source_of(str(tmp_path / "job.py")), ("t", "t"), (0, 100))
    counters = outcome.result.counters
    assert (
        any("its combiner makes the result depend" in name for name in outcome.result.facts.misuses) == warns
    )
    assert counters["calls"] <= 3


def test_an_ambiguous_number_is_refused_far_down_too(tmp_path):
    rows = (f"01.06.2024 10:00;{'2.100' if n == 70_000 else 950}\n" for n in range(80_000))
    with pytest.raises(InputError, match=r"'2\.100' can be 2\.1 or 2100"):
        outcome_of(tmp_path, "hourly", "time;temperature\n" + "".join(rows))


def test_a_later_header_in_another_zone_or_below_its_own_preamble_is_not_passed_over(tmp_path):
    def part(top, day):
        return top + "".join(f"2024-06-0{day} 10:{n:02},1\n" for n in range(30))

    with pytest.raises(InputError, match="line 32 starts another table"):
        outcome_of(tmp_path, "hourly", "".join(part(f"Time GMT-0{n}:00,temperature\n", n) for n in (4, 5)))
    text = "".join(part(f"Logger: {n}\ntime,temperature\n", n) for n in (4, 5))
    assert "the header is repeated in line 34" in text_of(
        outcome_of(tmp_path, "hourly", text), "mixed-series"
    )


@pytest.mark.parametrize("call", ["", ".key('kind')", ".window('1h')", ".value('x')"])
def test_what_map_ignores_is_reported(tmp_path, call):
    job = f"Observations(){call}.map(lambda record: [(record.kind, 1)], lambda key, values: sum(values))"
    (tmp_path / "job.py").write_text(f"from birdhouse import *\njob = {job}")
    misuses = outcome_of(tmp_path, str(tmp_path / "job.py"), "time,t\n9,1\n").result.facts.misuses
    assert any(".map() ignores" in name for name in misuses) == bool(call)


@pytest.mark.parametrize(
    ("rows", "warning"),
    [
        (
            ["21.5;1", "21.25;1", "21,25;1", "21,125;1"],
            "'21,125' in the column 'temperature' is read as 21125",
        ),
        (["3.301;50,5", "3.298;51"], "'3.301' in the column 'temperature' is read as 3301"),
        (["3.301;1", "998,5;1"], ""),
    ],
)
def test_thousands_that_their_own_column_does_not_show_are_reported(tmp_path, rows, warning):
    text = "time;temperature;humidity\n" + "".join(f"{1717322400 + n};{row}\n" for n, row in enumerate(rows))
    diagnostics = outcome_of(tmp_path, "hourly", text).diagnostics
    messages = [diagnostic.message for diagnostic in diagnostics if diagnostic.code == "ambiguous-number"]
    assert [message for message in messages if "in the column" in message] == [warning] * bool(warning)


def test_sql_takes_an_offset_and_a_date_of_javascript(tmp_path):
    (tmp_path / "t.csv").write_text(
        "time,t\nSat Jun 01 2024 10:00:00 GMT+0200 (Central European Summer Time),1\n"
    )
    query = "select hour(time), minute(time) from readings"
    outcome = job_sql.run_sql(query, [tmp_path / "t.csv"], TableOptions(timezone="+05:30"))
    assert outcome.result.table().rows == ((13, 30),)


@pytest.mark.parametrize("heading", ["Time (UTC+5.5)", "Time (UTC+05.30)", "time_utc_plus_2", "Time (CET)"])
def test_an_unclear_zone_in_a_heading_asks_and_yields_to_the_option(tmp_path, heading):
    text = f"{heading},temperature\n2024-06-01 10:00,1\n"
    with pytest.raises(InputError, match="is unclear"):
        outcome_of(tmp_path, "hourly", text)
    (row,) = outcome_of(tmp_path, "hourly", text, timezone="Asia/Kolkata").result.table().rows
    assert row[2] == "2024-06-01T10:00:00+05:30"


def test_names_in_digits_stay_apart(tmp_path):
    rows = (f"\0\0a,t,{n},1,8949020000123456789{n},{version}\n" for n, version in ((1, "1.1"), (2, "1.10")))
    (tmp_path / "job.py").write_text(
        "from birdhouse import *\njob = Observations().key('device', 'sim', 'fw').aggregate(n=Count())"
    )
    outcome = outcome_of(
        tmp_path, str(tmp_path / "job.py"), "device,kind,t_event,value,sim,fw\n" + "".join(rows)
    )
    assert outcome.result.table().rows == (
        ("a", "89490200001234567891", "1.1", 1),
        ("a", "89490200001234567892", "1.10", 1),
    )
    query = "select value from readings where sim = '89490200001234567891'"
    assert len(job_sql.run_sql(query, [tmp_path / "t.csv"], TableOptions()).result.table().rows) == 1


def test_a_filter_on_a_field_that_no_record_has_is_reported(tmp_path):
    job = "Observations().where(lambda r: r.fields.get('status') != 'fail').key('kind').aggregate(n=Count())"
    (tmp_path / "job.py").write_text(f"from birdhouse import *\njob = {job}")
    outcome = outcome_of(tmp_path, str(tmp_path / "job.py"), "time,depth,result\n9,1,fail\n")
    assert "the field 'status', which was not found" in text_of(outcome, "field-missing")


def test_one_odd_value_anywhere_in_a_large_file_is_reported(tmp_path):
    odd = {70_001: "-999", 70_003: "ERR"}
    text = "time,temperature\n" + "".join(f"{1717322400 + n},{odd.get(n, 20.5)}\n" for n in range(120_000))
    assert "--not-missing=-999" in text_of(outcome_of(tmp_path, "hourly", text), "error-code")
    outcome = job_sql.run_sql("select avg(value) from readings", [tmp_path / "t.csv"], TableOptions())
    assert "1 of 119,999 values are text" in text_of(outcome, "non-numeric-values")


@pytest.mark.parametrize(("step", "warns"), [("last[0] = record.value", True), ("last.get(0)", False)])
def test_a_mapper_that_keeps_state_is_reported(tmp_path, step, warns):
    mapper = f"last = {{}}\ndef mapper(record):\n    {step}\n    yield record.kind, 1\n"
    job = "job = Observations().map(mapper, lambda key, values: sum(values))"
    (tmp_path / "job.py").write_text(f"from birdhouse import *\n{mapper}{job}")
    misuses = outcome_of(tmp_path, str(tmp_path / "job.py"), "time,t\n9,1\n").result.facts.misuses
    assert any("changes the variable 'last'" in name for name in misuses) == warns


@pytest.mark.parametrize(("kind", "field"), [("level", "humidity"), ("temperature", "retries")])
def test_a_guessed_field_is_named(tmp_path, kind, field):
    row = f'{{"device":"a","sequence":1,"kind":"{kind}","t_event":9,"payload":{{"{field}":3}}}}\n'
    (tmp_path / "t.jsonl").write_text(row)
    outcome = job_runs.run(ready_made("hourly", {"kind": kind}), "local", [tmp_path / "t.jsonl"])
    assert f"takes a value from the field {field!r}" in " ".join(outcome.result.facts.suspect_series)


def test_a_blank_among_several_units_is_reported(tmp_path):
    rows = "a,temperature,1717322400,68,F\na,temperature,1717322460,68,\nb,temperature,1717322400,20,C\n"
    outcome = outcome_of(tmp_path, "hourly", f"device,kind,time,value,unit\n{rows}")
    assert "rows of temperature without a unit are not converted" in text_of(outcome, "mixed-units")


def test_a_stored_sentinel_is_reported(tmp_path):
    (tmp_path / "t.jsonl").write_text(
        '{"device":"a","sequence":1,"kind":"temperature","t_event":9,"payload":-127}'
    )
    outcome = job_runs.run(ready_made("hourly"), "local", [tmp_path / "t.jsonl"])
    assert "has the value -127" in " ".join(outcome.result.facts.suspect_series)


@pytest.mark.parametrize("key", ["device", "kind"])
def test_sql_over_several_kinds_is_reported(tmp_path, key):
    (tmp_path / "t.csv").write_text("time,temperature,humidity\n1717322400,20,50\n")
    query = f"select {key}, avg(value) from readings group by all"
    outcome = job_sql.run_sql(query, [tmp_path / "t.csv"], TableOptions())
    assert bool(text_of(outcome, "mixed-kinds")) == (key == "device")


def test_a_stored_temperature_in_fahrenheit_is_reported(tmp_path):
    row = '{"device":"a","sequence":1,"kind":"temperature","t_event":9,"payload":{"value":68,"unit":"F"}}'
    (tmp_path / "t.jsonl").write_text(row)
    outcome = job_runs.run(ready_made("hourly"), "local", [tmp_path / "t.jsonl"])
    assert "is in '°F' and is not converted" in " ".join(outcome.result.facts.suspect_series)


def test_only_a_job_that_uses_times_hears_about_their_zone(tmp_path):
    path = tmp_path / "t.csv"
    path.write_text("time,temperature\n2024-06-01T00:30,1\n")
    assert not text_of(job_runs.run(ready_made("count"), "local", [path]), "utc-assumed")
    daily = ready_made("count", {"window": "1d"})
    assert text_of(job_runs.run(daily, "local", [path]), "utc-assumed")
    path.write_text("time,temperature\n2024-06-01T00:30+02:00,1\n")
    assert "UTC+02:00" in text_of(job_runs.run(daily, "local", [path]), "local-days")


def test_a_time_weighted_job_may_group_by_the_heading_of_the_device(tmp_path):
    path = tmp_path / "t.csv"
    path.write_text("time,station_ID,pm25\n2024-06-01T00:00Z,a,1\n2024-06-01T00:30Z,a,1\n")
    source = ready_made("resample", {"how": "time_weighted_mean", "value": "pm25", "by": "station_ID"})
    assert [(key[0], row["value"]) for key, row in job_runs.run(source, "local", [path]).result.rows()] == [
        ("a", 1)
    ]
