"""Which records a job's code gets, and how often."""

import re

import pytest

from gateway.mapreduce import Job, JobSource, Observations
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
import copy, enum, logging, pickle, sys
from birdhouse import Job
class Site: kind = 'meadow'
class Sky(enum.Enum): WET = 1
def kind_of(thing): return thing.kind
def mapper(record, sky=Sky.WET):
    {statement}
    yield 0, record.fields['rain']
job = Job(mapper, lambda _, amounts: sum(amounts), {records})
"""
READS_READINGS = [
    "assert record.kind",
    "assert record.value is not None",
    "print(record.kind)",
    "logging.debug('%s', record.value)",
    "sys.stderr.write(record.kind)",
    "if record.fields['rain'] > 2: kind = record.kind",
    "kind_of(record)",
    "kind_of(copy.copy(record))",
    "kind_of(pickle.loads(pickle.dumps(record)))",
    "getattr(record, 'KIND'.lower())",
    "try: 1 / (not kind_of(record))\n    except Exception: pass",
]


def rain(paths, statement, records="", *, as_object=False):
    text = RAIN.format(statement=statement, records=records)
    source = JobSource("j", "j.py", text)
    if as_object:
        variables = {"__name__": "__main__"}
        exec(text, variables)
        source = object_source(variables["job"], {})
    ((_, total),) = run(source, "local", paths).result.rows()
    return total


@pytest.mark.parametrize("as_object", [False, True], ids=["file", "object"])
@pytest.mark.parametrize("statement", READS_READINGS)
def test_a_job_that_reads_columns_and_readings_must_state_its_records(tmp_path, statement, as_object):
    paths = written(tmp_path, WEATHER)
    with pytest.raises(BadFile, match="each row has several readings") as stop:
        rain(paths, statement, as_object=as_object)
    choices = re.findall(r'records="\w+"', str(stop.value))
    assert [rain(paths, statement, choice, as_object=as_object) for choice in choices] == [6, 12]


@pytest.mark.parametrize(
    "statement",
    [
        "pass",
        "kind_of(Site)",
        "assert sky.value",
        "kind_of(Site); list(record.fields.values())",
        "print(record, [record], record.device, record.fields)",
        "assert record.device and record.t_event and copy.copy(record)",
    ],
)
def test_a_job_that_reads_only_columns_gets_each_row_once(tmp_path, statement):
    assert rain(written(tmp_path, WEATHER), statement) == 6


@pytest.mark.parametrize(
    ("statement", "by_default"),
    [("pass", 6), ("assert record.kind", 6), ("assert record.fields['rain']", 3)],
)
def test_a_count_that_states_its_records_does_not_depend_on_an_assert(tmp_path, statement, by_default):
    def count(records):
        text = RAIN.replace("record.fields['rain']", "1").format(statement=statement, records=records)
        ((_, total),) = run(JobSource("j", "j.py", text), "local", written(tmp_path, WEATHER)).result.rows()
        return total

    assert list(map(count, ["", 'records="rows"', 'records="readings"'])) == [by_default, 3, 6]


@pytest.mark.parametrize("as_object", [False, True], ids=["file", "object"])
@pytest.mark.parametrize("statement", ["assert record.kind", "print(record.kind, record.value)"])
@pytest.mark.parametrize(
    "table",
    [
        "time,rain\n2025-01-01T00:00Z,2.5\n2025-01-01T01:00Z,3.5\n",
        "time,device,kind,value,rain\n2025-01-01T00:00Z,a,wind,7,2.5\n2025-01-01T01:00Z,a,wind,9,3.5\n",
    ],
    ids=["one column", "long"],
)
def test_rows_with_one_reading_need_no_records(tmp_path, table, statement, as_object):
    assert rain(written(tmp_path, table), statement, as_object=as_object) == 6


@pytest.mark.parametrize(
    "job",
    [
        "Observations().aggregate(rain=('rain', Sum()), all=Sum())",
        "Observations().where(lambda r: r.fields['rain'] > 1).aggregate(x=Sum())",
        "Observations().where(lambda r: r.kind).aggregate(x=('rain', Sum()))",
        "Observations().value(lambda r: r.kind and r.fields['RAIN'.lower()]).aggregate(x=Sum())",
        "lambda name='rain': Observations().value(lambda r: r.kind and r.fields[name]).aggregate(x=Sum())",
    ],
)
def test_a_query_that_mixes_columns_and_readings_stops(tmp_path, job):
    with pytest.raises(BadFile, match='records="rows"'):
        table_jobs.run(job, {}, written(tmp_path, WEATHER))


@pytest.mark.parametrize(
    ("job", "expected"),
    [
        ("Observations('temperature').where(lambda r: r.fields['rain'] > 1).aggregate(x=Sum())", [25]),
        ("Observations().where(lambda r: r.kind == 'rain').aggregate(x=Sum())", [6]),
        ("Observations().where(lambda r: r.fields.get('unit') or r.kind).aggregate(x=Sum())", [42]),
        ("Observations().key('rain').aggregate(x=Max())", [11, 12, 13]),
    ],
)
def test_a_query_with_one_meaning_needs_no_records(tmp_path, job, expected):
    outcome = table_jobs.run(job, {}, written(tmp_path, WEATHER))
    assert sorted(x for (x,) in table_jobs.totals(outcome)) == expected


def test_invalid_choices_of_records_are_refused():
    with pytest.raises(ValueError, match='"rows" or "readings"'):
        Job(print, print, records="row")
    with pytest.raises(ValueError, match="cannot select a kind"):
        Observations("rain", records="rows").map(print, print)
