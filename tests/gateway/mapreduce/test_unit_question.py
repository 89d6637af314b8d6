"""Code that reads a kind in several convertible units must state who converts them."""

import re
import shlex

import msgspec
import pytest

from gateway.mapreduce import JobSource
from gateway.mapreduce.compute.requests import MapRequest
from gateway.mapreduce.compute.scratch import MemoryScratch
from gateway.mapreduce.compute.tasks import map_task
from gateway.mapreduce.engine.job_state import JobLog, JobRun
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.facts import Facts, unit_targets
from gateway.mapreduce.inputs.splits import BadFile, plan_inputs
from gateway.mapreduce.inputs.units import Watch
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.loading.job_input import expected_input
from gateway.sql.job_sql import run_sql
from gateway.tables.options import TableOptions
from tests.gateway.mapreduce.exports import MAY_S, export
from tests.launcher import invoke

pytestmark = pytest.mark.integration

QUESTION = "power is in W and in kW, and the (job|query) does not state who converts"
TOTAL = "Job(lambda r: [(0, r.value)], lambda _, values: {{'x': sum(values)}}, {rule})"
OTHER_KINDS = [
    ("a", "rain", '{"value": 4, "unit": "mm", "wind": 30}'),
    ("a", "motion", '{"value": 1}'),
    ("b", "motion", '{"value": 1}'),
]


@pytest.fixture
def path(tmp_path):
    path = export(tmp_path, [("a", 1000, "W"), ("b", 3, "kW")])
    with path.open("a") as file:
        for device, kind, payload in OTHER_KINDS:
            head = f'"device": "{device}", "sequence": 9, "kind": "{kind}", "t_event": {MAY_S + 9}'
            print(f'{{{head}, "payload": {payload}}}', file=file)
    return path


def job(expression):
    return JobSource("j", "j.py", f"from birdhouse import Job, Observations, Sum\njob = {expression}\n")


def cells(result, column="x"):
    return [row[result.table().columns.index(column)] for row in result.table().rows]


def last_number(command):
    return float(invoke(command).stdout.split()[-1].split(",")[-1])


def test_a_job_prints_both_choices_as_lines_and_options_that_work(path):
    file = path.with_name("j.py")
    file.write_text(job(TOTAL.format(rule="")).text)
    command = ["job", "run", str(file), "--input", str(path), "--format", "csv"]
    stopped = invoke(command)
    assert stopped.exit_code == 2
    choices = re.findall(r"""(units="\w+") +(--set '\S+')""", stopped.stderr)
    for (line, option), total in zip(choices, (4006, 1009), strict=True):
        assert last_number([*command, *shlex.split(option)]) == total
        assert cells(run_local(job(TOTAL.format(rule=line)), [path])) == [total]


def test_a_query_prints_both_choices_as_options_that_work(path):
    command = ["job", "sql", "select sum(2 * value) from readings", "--input", str(path), "--format", "csv"]
    stopped = invoke(command)
    assert stopped.exit_code == 2
    options = re.findall(r"--set '\S+'", stopped.stderr)
    assert [last_number([*command, *shlex.split(option)]) for option in options] == [8012, 2018]


def test_code_gets_no_invented_values_before_it_stops(path):
    log = path.with_name("seen")
    mapper = f"lambda r: [(0, print(r.value, file=open({str(log)!r}, 'a')))]"
    with pytest.raises(BadFile, match=QUESTION):
        run_local(job(f"Observations('power').map({mapper}, lambda _, values: 0)"), [path])
    assert set(log.read_text().split()) == {"1000", "3"}


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("Observations('power').aggregate(x=Sum())", [4000]),
        ("Observations('power').key('unit').aggregate(x=Sum())", [1000, 3]),
        ("Observations('power', 'b').value(lambda r: r.value).aggregate(x=Sum())", [3]),
        ("Observations().where(lambda r: r.kind == 'rain').aggregate(x=Sum())", [4]),
        ("Observations().where(lambda r: r.fields['wind'] > 20).aggregate(x=Sum())", [4]),
        ("Job(lambda r: [(0, 1)], lambda _, ones: {'x': sum(ones)})", [5]),
    ],
)
def test_a_job_runs_if_no_code_takes_the_mixed_values(path, expression, expected):
    assert cells(run_local(job(expression), [path])) == expected


def test_a_ready_made_job_with_code_gets_converted_values(path):
    assert cells(run_local(ready_made("join", {"readings": "power"}), [path]), "value") == [1000, 3000]
    assert sum(cells(run_local(ready_made("age"), [path]), "readings")) == 5


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("select max(value) x from readings where kind = 'power'", 3000),
        ("select 2 * count(*) x from readings", 10),
        ("select count(*) x from readings where unit = 'kW'", 1),
        ("select sum(if(value > 1, value, 0)) x from readings where kind = 'rain'", 4),
        ("select sum(2 * value) x from readings where kind in ('rain', 'motion');", 12),
        ("select sum(2 * value) x from readings where kind <> 'power' and value > 1", 8),
        ("with wet as (from readings where kind like 'r%') select a.value * b.value x from wet a, wet b", 16),
        ('select sum(2 * "payload.value") x from source', 2018),
        ("select sum(2 * value) x from readings where kind = 'rain' or device = 'b'", 16),
        ("select sum(value) x from readings where device = 'b' and value > 2", 3),
        ("select max(2 * value) x from readings where device not like 'b%'", 2000),
        ("select sum(1000 * value) x from readings where unit = 'kW'", 3000),
    ],
)
def test_a_query_runs_if_it_calculates_with_no_mixed_values(path, query, expected):
    assert cells(run_sql(query, [path], TableOptions()).result) == [expected]


@pytest.mark.parametrize(
    "query",
    [
        "select count(*) from readings where value > 2000",
        "select sum(2 * value) from readings where device in ('a', 'b')",
        "select sum(value) from readings where device = 'b' or value > 2000",
        "select a.value - b.value from readings a, readings b where a.device = 'a' and b.device = 'b'",
        "select sum(2 * value) from readings where kind = 'pow' || 'er'",
        "select device from readings order by 2 * value limit 1",
        "select * from readings where unit is not null",
        "select r.value * p.value from readings r, readings p where r.kind = 'rain' and p.kind = 'power'",
        "select max(2 * r.value) from readings r, source",
        "create table t as from readings; select max(2 * value) from t",
    ],
)
def test_a_query_stops_if_it_may_calculate_with_mixed_values(path, query):
    with pytest.raises(BadFile, match=QUESTION):
        run_sql(query, [path], TableOptions())


def test_a_query_stops_if_its_device_has_changed_the_unit(tmp_path):
    path = export(tmp_path, [("a", 1000, "W"), ("b", 500, "W"), ("b", 3, "kW")])
    with pytest.raises(BadFile, match=QUESTION):
        run_sql("select sum(2 * value) from readings where device = 'b'", [path], TableOptions())


def released_facts(**report):
    """The facts of a job without a rule, as release 0.11.0 wrote them."""
    return {"units": {"payloads": {"power": {"W": 1, "kW": 1}}, "converts": "if-alike", **report}}


def test_a_stored_log_of_a_job_without_a_rule_opens():
    running = ["j", ["j", "j.py", "", {}], [], "running", "", 0, 0, 1, ["key"], 0, 100, 600]
    log = msgspec.convert(running, JobLog)
    summary = JobRun(log).summary() | {"facts": released_facts()}
    stored = msgspec.msgpack.encode(msgspec.structs.replace(log, state="done", summary=summary))
    state = JobRun(msgspec.msgpack.decode(stored, type=JobLog)).state(0)
    assert state.facts.units.units_of("power") == ["W", "kW"]


def test_the_trials_of_a_released_worker_decide_nothing():
    use = {"scales": [7], "destinations": [], "varies": False, "needs_origin": False}
    facts = msgspec.convert(released_facts(uses={"power": {"W": use, "kW": use}}), Facts)
    with pytest.raises(BadFile, match=QUESTION):
        unit_targets("j", [facts])


@pytest.mark.parametrize("source", [job(TOTAL.format(rule="")), ready_made("join", {"readings": "power"})])
def test_a_released_coordinator_gets_the_question_instead_of_trials(path, source):
    (split,) = plan_inputs([path], expected_input(source)).splits()
    watch = msgspec.msgpack.decode(msgspec.msgpack.encode({}), type=Watch)
    mapped = map_task(MapRequest(source, split, "m", units=(("power", watch),)), MemoryScratch())
    assert mapped.bad_file
    assert "power is in several units" in mapped.failure
