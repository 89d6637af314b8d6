"""Which records a job's code gets, and how often."""

import gzip
import re

import pytest

from gateway.mapreduce import Job, JobFailed, JobSource, Observations
from gateway.mapreduce.api.job_runs import run
from gateway.mapreduce.inputs.splits import BadFile
from gateway.mapreduce.loading.objects import object_source
from gateway.mapreduce.model.job import with_table
from gateway.tables.options import TableOptions
from tests.gateway.mapreduce import table_jobs
from tests.gateway.mapreduce.exports import export

pytestmark = pytest.mark.integration

WEATHER = "time,device,temperature,rain\n" + "".join(f"2025-01-01T0{n}:00Z,a,1{n},{n}\n" for n in (1, 2, 3))
METERS = "time,device,kind,value,unit\n2025-01-01T00:00Z,a,power,7,W\n2025-01-01T00:00Z,b,power,3,kW\n"
COUNTING = """
from birdhouse import Job, Observations, Sum

def seen(record):
    with open({log!r}, "a") as log:
        log.write(str(record.value) + " ")
    return record.value

def total(key, values):
    return sum(values)

class OwnSum(Sum):
    pass

rules = dict(units={units!r}, records="readings")
job = {job}
"""
JOBS = {
    "mapper": "Job(lambda r: [(0, seen(r))], total, **rules)",
    "combiner": "Job(lambda r: [(0, seen(r))], total, total, **rules)",
    "own aggregate": "Observations(**rules).value(seen).aggregate(x=OwnSum())",
}


def values_seen(paths, form="combiner", units="convert", parameters=(), **options):
    log = paths[0].with_name("calls")
    text = COUNTING.format(log=str(log), units=units, job=JOBS[form])
    run(with_table(JobSource("j", "j.py", text, dict(parameters)), TableOptions(**options)), "local", paths)
    return sorted(map(float, log.read_text().split()))


def written(folder, *texts):
    paths = [folder / f"{number}.csv" for number in range(len(texts))]
    for path, text in zip(paths, texts, strict=True):
        path.write_text(text)
    return paths


@pytest.mark.parametrize("form", JOBS)
def test_checking_a_job_maps_no_record_again(tmp_path, form):
    assert values_seen(written(tmp_path, WEATHER), form) == [1, 2, 3, 11, 12, 13]


@pytest.mark.parametrize(
    ("unit", "rule", "value"), [("kW", "convert", 3000), ("kW", "keep", 3), ("kW", "", 3000), ("VA", "", 3)]
)
def test_a_table_with_mixed_units_is_mapped_once(tmp_path, unit, rule, value):
    assert values_seen(written(tmp_path, METERS.replace("kW", unit)), units=rule) == sorted([7, value])


def test_overlapping_files_are_mapped_once(tmp_path):
    paths = written(tmp_path, WEATHER, WEATHER + "2025-01-01T04:00Z,a,14,4\n")
    assert values_seen(paths) == [1, 2, 3, 4, 11, 12, 13, 14]


def test_times_without_a_year_are_mapped_once(tmp_path):
    assert values_seen(written(tmp_path, "time,light\nMay 01 10:00,7\n"), time_format="%b %d %H:%M") == [7]


def test_an_export_is_mapped_once_if_its_unit_is_chosen(tmp_path):
    path = export(tmp_path, [("a", 7, "W"), ("b", 3, "kW")])
    assert values_seen([path], parameters={"input.unit.power": "W"}) == [7, 3000]


RAIN = """
from birdhouse import Job
def mapper(record):
    {statement}
    yield {pair}
job = Job(mapper, lambda _, amounts: sum(amounts), {declared})
"""
WITHOUT_EFFECT = [
    "pass",
    "if False: record.fields['rain']",
    "if False: record.text, record.kind, record.value, record.device, record.t_event",
    "note = 'rain'",
    "label = 'RAIN'",
    "print(record.kind, record.value)",
]
LONG = "time,device,kind,value\n2025-01-01T00:00Z,a,rain,2.5\n2025-01-01T01:00Z,a,rain,3.5\n"
ONE_COLUMN = "time,rain\n2025-01-01T00:00Z,2.5\n2025-01-01T01:00Z,3.5\n"
either_form = pytest.mark.parametrize("as_object", [False, True], ids=["file", "object"])


def sums(paths, pair, declared="", statement="pass", *, as_object=False):
    text = RAIN.format(statement=statement, pair=pair, declared=declared)
    source = JobSource("j", "j.py", text)
    if as_object:
        variables = {"__name__": "__main__"}
        exec(text, variables)
        source = object_source(variables["job"], {})
    return dict(run(source, "local", paths).result.rows())


def offered_lines(paths, pair, declared="", **options):
    with pytest.raises(BadFile, match="to its Job") as stop:
        sums(paths, pair, declared, **options)
    return re.findall(r"(?m)^  (\S+)", str(stop.value))


@either_form
def test_a_job_with_functions_must_choose_between_rows_and_readings(tmp_path, as_object):
    paths, pair = written(tmp_path, WEATHER), "0, record.fields['rain']"
    lines = offered_lines(paths, pair, as_object=as_object)
    assert [sums(paths, pair, line, as_object=as_object) for line in lines] == [{0: 6}, {0: 12}]


@pytest.mark.parametrize("statement", WITHOUT_EFFECT)
@pytest.mark.parametrize(
    ("pair", "declared", "expected"),
    [
        ("0, 1", 'records="rows"', {0: 3}),
        ("0, 1", 'kinds=["rain"]', {0: 6}),
        ("record.kind, 1", 'kinds=["rain"]', {"rain": 3, "temperature": 3}),
        ("','.join(record.fields), 1", 'kinds=["rain"]', {"value": 6}),
        ("','.join(record.fields), 1", 'records="rows"', {"temperature,rain": 3}),
    ],
)
def test_code_without_effect_changes_no_result(tmp_path, statement, pair, declared, expected):
    assert sums(written(tmp_path, WEATHER), pair, declared, statement) == expected


@either_form
@pytest.mark.parametrize("table", [WEATHER, LONG, ONE_COLUMN], ids=["wide", "long", "one column"])
@pytest.mark.parametrize("key", ["wet", "rain"])
def test_a_loosely_spelled_kind_must_be_declared(tmp_path, table, key, as_object):
    paths, pair = written(tmp_path, table), f"{key!r}, record.value * (record.kind == 'Rain')"
    line, *_ = offered_lines(paths, pair, 'records="readings"', as_object=as_object)
    assert line == 'kinds=["Rain"]'
    assert sums(paths, pair, line, as_object=as_object) == {key: 6}


def test_a_label_that_resembles_a_kind_does_not_rename_it(tmp_path):
    paths, options = written(tmp_path, ONE_COLUMN), {"statement": "label = 'RAIN'"}
    *_, line = offered_lines(paths, "record.kind, 1", **options)
    assert sums(paths, "record.kind, 1", line, **options) == {"rain": 2}


def test_numbers_without_a_kind_are_temperatures_only_if_the_job_declares_it(tmp_path):
    table = LONG.replace("device,kind,value", "entity_id,state").replace("a,rain", "sensor.hut_temperature")
    paths, pair = (
        written(tmp_path, table),
        "record.kind, record.kind == 'temperature'",
    )
    assert [sums(paths, pair, line) for line in offered_lines(paths, pair)] == [
        {"temperature": 2},
        {"state": 0},
    ]


@either_form
@pytest.mark.parametrize("table", [ONE_COLUMN, LONG.replace("value", "rain").replace(",rain,2", ",wind,2")])
def test_rows_with_one_reading_need_no_records(tmp_path, table, as_object):
    pair = "0, (record.value + record.fields['rain']) / 2"
    assert sums(written(tmp_path, table), pair, as_object=as_object) == {0: 6}


@pytest.mark.parametrize(
    ("name", "pair", "line", "expected"),
    [
        ("log.tsv", "0, len(record.text.split())", 'records="lines"', 6),
        ("log.txt", "0, record.value", 'records="readings"', 6),
    ],
)
def test_a_job_that_does_not_follow_the_suffix_must_say_so(tmp_path, name, pair, line, expected):
    (path := tmp_path / name).write_text(ONE_COLUMN.replace(",", "\t"))
    with pytest.raises(JobFailed, match=line):
        sums([path], pair)
    assert sums([path], pair, line) == {0: expected}


def test_a_function_that_converts_a_column_itself_is_offered_the_files_units(tmp_path):
    paths = written(tmp_path, *(f"time,Temp ({unit})\n2025-01-01T00:00Z,50\n" for unit in ("°C", "°F")))
    pair = "record.device, record.fields.get('Temp (°F)', 0)"
    for declared in ('records="rows"', 'records="rows", columns=["Temp (°F)"]'):
        assert offered_lines(paths, pair, declared)[0] == 'units="keep"'
        assert sums(paths, pair, f'{declared}, units="keep"') == {"0": 0, "1": 50}


@pytest.mark.parametrize(("selected", "compared"), [("Rain", "rain"), ("*", "r.a.i.n")])
def test_a_comparison_that_cannot_match_stops(tmp_path, selected, compared):
    job = f"Observations({selected!r}).where(lambda r: r.kind == {compared!r}).aggregate(x=Sum())"
    with pytest.raises(BadFile, match="but the kind is spelled"):
        table_jobs.run(job, {}, written(tmp_path, LONG))


def test_a_column_that_is_read_on_request_is_not_reported_as_missing(tmp_path):
    paths = written(tmp_path, "time,rain,sky\n2025-01-01T00:00Z,2,grey\n2025-01-01T01:00Z,3,blue\n")
    job = "Observations('rain').where(lambda r: r.fields.get('sky') == 'grey').aggregate(x=Sum())"
    outcome = table_jobs.run(job, {}, paths)
    assert (table_jobs.totals(outcome), outcome.diagnostics) == ([(2,)], ())


@pytest.mark.parametrize(("read", "units"), [("fields['wind']", {}), ("value", {"row": ("°C",)})])
def test_the_unit_of_a_rows_first_number_is_reported_only_if_it_is_read(tmp_path, read, units):
    paths = written(tmp_path, "time,Temp (°C),wind\n2025-01-01T00:00Z,2,30\n")
    job = f"Job(lambda r: [(0, r.{read})], lambda _, each: sum(each), records='rows')"
    report = table_jobs.run(job, {}, paths).result.facts.units
    assert (report.tables if report else {}) == units


@pytest.mark.parametrize(("heading", "name"), [("seq", "sequence"), ("t_gen", "t_gen")])
def test_only_a_declaration_leaves_out_a_row_with_an_unreadable_attribute(tmp_path, heading, name):
    rows = [f"{1700000000 + n},a,rain,{'x' if n == 150 else 1700000000 + n},1\n" for n in range(200)]
    paths = written(tmp_path, "".join([f"time,device,kind,{heading},value\n", *rows]))
    dead_code = f"if False: record.{name}"
    assert sums(paths, "0, record.value") == {0: 200}
    (line,) = offered_lines(paths, "0, record.value", statement=dead_code)
    for statement in ("pass", dead_code):
        assert sums(paths, "0, record.value", line, statement) == {0: 199}


def test_compressed_text_gives_lines(tmp_path):
    (path := tmp_path / "song.txt.gz").write_bytes(gzip.compress(b"the wren sings\nand so do I\n"))
    assert sums([path], "0, len(record.text.split())") == {0: 7}


@pytest.mark.parametrize(
    "job",
    [
        "Observations().aggregate(rain=('rain', Sum()), all=Sum())",
        "Observations().where(lambda r: r.fields['rain'] > 1).aggregate(x=Sum())",
        "Observations().where(lambda r: r.kind).aggregate(x=('rain', Sum()))",
        "Observations().value(lambda r: r.kind and r.fields['RAIN'.lower()]).aggregate(x=Sum())",
    ],
)
def test_a_query_that_mixes_columns_and_readings_stops(tmp_path, job):
    with pytest.raises(BadFile, match='records="rows"'):
        table_jobs.run(job, {}, written(tmp_path, WEATHER))


@pytest.mark.parametrize(
    ("job", "expected"),
    [
        ("Observations('temperature').where(lambda r: r.fields['rain'] > 1).aggregate(x=Sum())", [25]),
        ("Observations(kinds=['rain']).where(lambda r: r.kind == 'rain').aggregate(x=Sum())", [6]),
        ("Observations().where(lambda r: r.value > 1).key('kind').aggregate(x=Sum())", [5, 36]),
        ("Observations().key('rain').aggregate(x=Max())", [11, 12, 13]),
    ],
)
def test_a_query_with_one_meaning_needs_no_records(tmp_path, job, expected):
    outcome = table_jobs.run(job, {}, written(tmp_path, WEATHER))
    assert sorted(x for (x,) in table_jobs.totals(outcome)) == expected


def test_invalid_choices_of_records_are_refused():
    with pytest.raises(ValueError, match='"rows", "readings" or "lines"'):
        Job(print, print, records="row")
    with pytest.raises(TypeError, match="kinds must be a list"):
        Job(print, print, kinds="rain")
    with pytest.raises(ValueError, match="cannot select a kind"):
        Observations("rain", records="rows").map(print, print)
