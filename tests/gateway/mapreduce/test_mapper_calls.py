"""Which records a job's code gets, and how often."""

import pytest

from gateway.mapreduce import Job, JobSource, Observations
from gateway.mapreduce.api.job_runs import run
from gateway.mapreduce.model.job import with_table
from tests.gateway.mapreduce.exports import export
from underlay.data.tables.options import TableOptions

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


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("kind_of(Site)", 6),
        ("kind_of(Site); print(record)", 6),
        ("logging.exception('%s', record.kind)", 6),
        ("kind_of(record)", 12),
        ("kind_of(copy.copy(record))", 12),
        ("kind_of(pickle.loads(pickle.dumps(record)))", 12),
        ("kind_of(Site); list(record.fields.values())", 12),
        ("if record.fields['rain'] > 2: kind = record.kind", 12),
    ],
)
def test_a_row_repeats_only_for_code_that_reads_its_readings(tmp_path, statement, expected):
    text = (
        "import copy, logging, pickle\nfrom birdhouse import Job\n"
        "class Site: kind = 'meadow'\ndef kind_of(thing): return thing.kind\n"
        f"def mapper(record):\n    {statement}\n    yield 0, record.fields['rain']\n"
        "job = Job(mapper, lambda _, amounts: sum(amounts))"
    )
    outcome = run(JobSource("j", "j.py", text), "local", written(tmp_path, WEATHER))
    assert list(outcome.result.rows()) == [(0, expected)]


def test_invalid_choices_of_records_are_refused():
    with pytest.raises(ValueError, match='"rows" or "readings"'):
        Job(print, print, records="row")
    with pytest.raises(ValueError, match="cannot select a kind"):
        Observations("rain", records="rows").map(print, print)
