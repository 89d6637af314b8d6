"""The engine gives a kind one unit, whatever the source of the readings and the form of the job."""

import json
import shlex
from functools import partial

import duckdb
import msgspec
import pytest

import birdhouse
from birdhouse.queries import QueryResult
from edge.observation import Observation, ObservationId
from gateway.ingest.http import answers
from gateway.mapreduce import JobSource
from gateway.mapreduce.api.job_outputs import summary_lines
from gateway.mapreduce.api.job_runs import run
from gateway.mapreduce.compute import key_watch
from gateway.mapreduce.engine.worker import WorkerConfig
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from gateway.sql.job_sql import run_sql
from gateway.tables.options import TableOptions
from tests.gateway.mapreduce.dask_runs import run_on_dask
from tests.gateway.mapreduce.exports import MAY_S, export
from tests.gateway.mapreduce.scene import IMPORT, Scene
from tests.launcher import invoke
from underlay.errors import InputError
from underlay.faults import Crash, Restart
from underlay.support.pool import LOCAL_SCHEDULER

pytestmark = pytest.mark.integration

MEAN = 'Observations("power").key("kind").aggregate(mean=Mean())'
MAPPER = (
    'Observations("power").map(lambda r: [(0, r.value)], lambda _, values: {"mean": fmean(list(values))})'
)
SQL = "select avg(value) as mean from readings"
CONVERT = {"input.unit.*": "convert"}
KEEP = {"input.unit.*": "keep"}
METERS = [(f"m{n}", *((1000, "W") if n == 0 else (1, "kW"))) for n in range(12)]


def job(query, parameters=()):
    return JobSource("j", "j.py", f"{IMPORT}from statistics import fmean\njob = {query}", dict(parameters))


def means(result):
    return [row["mean"] for _, row in result.rows()]


def table(folder, readings):
    rows = (
        f"{name},power,{MAY_S + n},{value},{unit},x,r{name}\n"
        for n, (name, value, unit) in enumerate(readings)
    )
    path = folder / "table.csv"
    path.write_text("device,kind,time,value,unit,site,room\n" + "".join(rows))
    return path


def stored(readings, **options):
    scene = Scene(**options)
    observations = []
    for n, (device, value, unit) in enumerate(readings):
        payload = msgspec.msgpack.encode({"value": value, "unit": unit})
        observations.append(Observation(ObservationId(device, n), "power", MAY_S + n, 0, payload))
    scene.store(observations)
    return scene


def result_of(query, path, parameters=()):
    if query.startswith("select"):
        return run_sql(query, [path], TableOptions(), parameters=dict(parameters)).result
    return run_local(job(query, parameters), [path])


def result_after_question(query, path, parameters):
    """The result with a rule, of code that stops without one."""
    with pytest.raises(InputError, match="does not state who converts"):
        result_of(query, path)
    return result_of(query, path, parameters)


def warns_about_units(query, path, parameters=()):
    if query.startswith("select"):
        outcome = run_sql(query, [path], TableOptions(), parameters=dict(parameters))
    else:
        outcome = run(job(query, parameters), "local", [path])
    return "mixed-units" in [diagnostic.code for diagnostic in outcome.diagnostics]


@pytest.mark.parametrize("write", [table, export])
@pytest.mark.parametrize("query", [MEAN, MAPPER, SQL], ids=["aggregate", "mapper", "sql"])
def test_units_in_a_file_are_converted_or_reported(tmp_path, write, query):
    path = write(tmp_path, [("a", 1000, "W"), ("a", 1, "kW"), ("b", 1, "kW")])
    if (write, query) == (export, MAPPER):
        result = result_after_question(query, path, CONVERT)
    else:
        result = result_of(query, path)
    assert (means(result), result.kind_units) == ([1000], {"power": "W"})
    path = write(tmp_path, [("a", 1000, "W"), ("b", 1, "VA")])
    if query == MEAN:
        with pytest.raises(InputError, match="is in VA and in W"):
            result_of(query, path)
    else:
        assert warns_about_units(query, path)


def test_an_export_takes_the_unit_of_a_table_beside_it(tmp_path):
    result = run_local(job(MEAN), [table(tmp_path, [("a", 1, "kW")]), export(tmp_path, [("b", 1000, "W")])])
    assert (means(result), result.units) == ([1], {"mean": "kW"})


def test_devices_that_stay_apart_may_differ_in_unit(tmp_path):
    path = table(tmp_path, [("a", 1000, "W"), ("b", 1, "VA")])
    both = result_of(MEAN.replace('"kind"', '"device"'), path)
    assert (means(both), both.units) == ([1000, 1], {})
    assert result_of(MEAN.replace('"power"', '"power", "b"'), path).units == {"mean": "VA"}


def test_the_coordinator_converts_across_splits():
    scene = stored(METERS)
    state = scene.finished(scene.submit(job(MAPPER)))
    assert (state.state, state.cause) == ("failed", "bad-file")
    assert 'units="convert"' in state.problem
    for source in (job(MEAN), job(MAPPER, CONVERT)):
        state = scene.finished(scene.submit(source))
        assert state.maps > 1
        assert (means(scene.result(state.id)), state.records) == ([1000], 12)
        answer = answers.JobState.of(state)
        assert [diagnostic.code for diagnostic in answer.diagnostics] == ["units-converted"]
        assert answer.counters == {}
        assert answer.result(()).counters == {}
    state = scene.finished(scene.submit(job(MEAN.replace('"power"', '"power", "m[1-9]"'))))
    assert (means(scene.result(state.id)), state.result(()).units) == ([1], {"mean": "kW"})
    assert {task.attempts for task in state.tasks} == {1}


@pytest.mark.parametrize("device", ["gw", "store1"])
def test_a_crash_during_the_conversion_changes_nothing(device):
    scene = stored(METERS, worker=WorkerConfig("", record_cost_s=0.5))
    id_ = scene.submit(job(MEAN))
    scene.until(lambda: bool(scene.coordinator._jobs.get(id_).units), 60, "choosing the unit")
    scene.world.apply(Crash(device))
    scene.run(1)
    scene.world.apply(Restart(device))
    scene.run(1)
    scene.finished(id_)
    assert means(scene.result(id_)) == [1000]


def test_stored_units_that_do_not_convert_stop_only_jobs_that_combine_them():
    scene = stored([("a", 1000, "W"), ("a", 1, "VA")])
    state = scene.finished(scene.submit(ready_made("hourly", {"kind": "power"})))
    assert (state.state, state.cause) == ("failed", "bad-file")
    assert "power is in VA and in W" in state.problem
    for name, parameters in {"age": {}, "count": {}, "hourly": {"kind": "power", "by": "unit"}}.items():
        assert scene.finished(scene.submit(ready_made(name, parameters))).state == "done"


@pytest.mark.parametrize("parameters", [{}, {"value": "Temperature"}])
def test_a_result_shows_its_unit_but_not_in_its_columns(tmp_path, parameters):
    path = tmp_path / "yard.csv"
    path.write_text("time,Temperature (°F)\n2025-01-05T01:00Z,30.2\n2025-01-05T02:00Z,33.8\n", "utf-8")
    outcome = run(ready_made("hourly", parameters), "local", [path])
    result = QueryResult(outcome)
    assert result.units == {"mean": "°F", "min": "°F", "max": "°F"}
    assert result.columns == ("device", "kind", "window", "n", "mean", "min", "max")
    assert "units: mean, min, max in °F" in summary_lines(outcome)
    result.save(tmp_path / "out.parquet")
    with duckdb.connect() as database:
        metadata = database.sql(f"select key, value from parquet_kv_metadata('{tmp_path}/out.parquet')")
        assert json.loads(dict(metadata.fetchall())[b"birdhouse.units"]) == result.units


def test_an_integral_has_its_own_unit(tmp_path):
    path = table(tmp_path, [("a", 1, "kW"), ("a", 1000, "W")])
    result = run_local(ready_made("resample", {"kind": "power", "how": "integral"}), [path])
    assert list(result.units.values()) == ["W·h"]


def mapper(pairs, reduced="fmean(list(values))"):
    return MAPPER.replace("[(0, r.value)]", pairs).replace("fmean(list(values))", reduced)


@pytest.mark.parametrize("write", [table, export])
@pytest.mark.parametrize(
    ("query", "expected"),
    [
        (f"{SQL} group by unit order by 1", [2, 1000]),
        (mapper("[(0, r.value * (500 if r.fields['unit'] == 'VA' else 1))]"), [1000]),
        (MEAN.replace(".key", ".where(lambda r: r.device != 'b').key"), [1000]),
        (MEAN.replace('"kind"', '"site"'), None),
        (MEAN.replace('"kind"', '"room"'), [1000, 2]),
    ],
)
def test_units_that_do_not_convert_may_be_kept_apart(tmp_path, write, query, expected):
    path = write(tmp_path, [("a", 1000, "W"), ("b", 2, "VA")])
    if expected:
        assert means(result_of(query, path)) == expected
    else:
        with pytest.raises(InputError, match="is in VA and in W"):
            result_of(query, path)


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        (mapper("[(r.device, r.value)]"), [1000, 3000, 5]),
        (mapper("[(f'{r.device} {r.value}', 1)]", "float(_.split()[1])"), [1000, 3000, 5]),
        (mapper("[(0, r.value)] if r.device != 'c' else []"), [2000]),
        (mapper("[(0, (r.device, r.t_event, r.value))]", "sum(v[2] for v in values)"), [4005]),
        (mapper("[(0, 1)] if r.value > 500 else []", "sum(values)"), [2]),
        (MEAN.replace(".key", ".where(lambda r: r.value > 500).key"), [2000]),
        (f"{SQL} where device in ('a', 'b') and value > 0", [2000]),
        ("select sum(value) as mean, max(if(device = 'a', 1 + 1, 0)) from readings", [4005]),
        ("select device, value as mean from readings where value > 500", [1000, 3000]),
        ("select count(*) as mean from readings where value > 2000", [1]),
    ],
)
def test_code_gets_a_table_converted_and_an_export_on_request(tmp_path, query, expected):
    readings = [("a", 1000, "W"), ("b", 3, "kW"), ("c", 5, "W")]
    assert means(result_of(query, table(tmp_path, readings))) == expected
    assert means(result_after_question(query, export(tmp_path, readings), CONVERT)) == expected


@pytest.mark.parametrize("query", [MAPPER, SQL])
def test_units_that_are_kept_warn(tmp_path, query):
    assert warns_about_units(query, export(tmp_path, METERS[:3]), KEEP)


@pytest.mark.parametrize("parameters", [{"fill": "linear"}, {"how": "integral"}])
def test_values_may_not_be_carried_across_a_change_of_unit(tmp_path, parameters):
    source = ready_made("resample", {"kind": "power", "window": "1s", **parameters})
    with pytest.raises(InputError, match="is in VA and in W"):
        run_local(source, [export(tmp_path, [("a", 1000, "W"), ("a", 1, "VA")])])


def test_more_keys_than_a_task_reports_stop_only_if_they_mix(monkeypatch):
    monkeypatch.setattr(key_watch, "KEYS_MAX", 4)
    scene = stored([("a", 1, "W")] * 31 + [("a", 1, "VA")] * 31)
    for window, state in (("1s", "done"), ("2s", "failed")):
        assert (
            scene.finished(scene.submit(ready_made("hourly", {"kind": "power", "window": window}))).state
            == state
        )


@pytest.mark.slow
def test_dask_watches_converts_and_stops(tmp_path):
    import distributed

    own = mapper("[(0, r.value * (1000 if r.device == 'm1' else 1))]")
    with distributed.LocalCluster(
        n_workers=1,
        threads_per_worker=1,
        host="127.0.0.1",
        dashboard_address=None,
        scheduler_kwargs=LOCAL_SCHEDULER,
        local_directory=str(tmp_path),
    ) as cluster:
        on_dask = partial(run_on_dask, scheduler=cluster.scheduler_address, split_bytes=100)
        for source in (job(MAPPER, CONVERT), job(own, KEEP)):
            assert means(on_dask(source, [export(tmp_path, METERS[:2])])) == [1000]
        with pytest.raises(InputError, match="does not state who converts"):
            on_dask(job(MAPPER), [export(tmp_path, METERS[:2])])
        with pytest.raises(InputError, match="is in VA and in W"):
            on_dask(job(MEAN), [export(tmp_path, [("a", 1000, "W"), ("b", 1, "VA")])])


def test_a_conversion_in_a_module_is_applied_once(tmp_path, monkeypatch):
    (tmp_path / "meters.py").write_text("watts = lambda r: r.value * (1000 if r.device == 'b' else 1)\n")
    monkeypatch.syspath_prepend(tmp_path)
    path = export(tmp_path, [("a", 1000, "W"), ("b", 1, "kW")])
    query = mapper("[(0, watts(r))]") + "\nfrom meters import watts"
    assert means(result_after_question(query, path, KEEP)) == [1000]


def test_a_unit_may_change_between_windows_that_stay_apart(tmp_path):
    path, parameters = export(tmp_path, [("a", 5, "W"), ("a", 7, "VA")]), {"kind": "power", "window": "1s"}
    assert means(run_local(ready_made("hourly", parameters), [path])) == [5, 7]
    with pytest.raises(InputError, match="is in VA and in W"):
        run_local(ready_made("hourly", parameters | {"fill": "linear"}), [path])


def test_code_needs_no_rule_if_a_unit_is_chosen(tmp_path):
    path = export(tmp_path, METERS[:2])
    assert means(result_after_question(MAPPER, path, {"input.unit.power": "kW"})) == [1]


def test_a_named_column_has_the_unit_of_its_heading(tmp_path):
    paths = [tmp_path / "W.csv", tmp_path / "VA.csv"]
    for value, path in enumerate(paths):
        path.write_text(f"time,Volts,Power ({path.stem})\n{MAY_S},230,{value}\n")
    assert means(run_local(ready_made("hourly", {"value": "Power"}), paths)) == [1, 0]
    with pytest.raises(InputError, match="is in VA and in W"):
        run_local(ready_made("hourly", {"value": "Power", "by": "kind"}), paths)


def test_a_job_object_can_keep_its_own_conversion(tmp_path):
    path, factors = export(tmp_path, [("a", 1000, "W"), ("b", 1, "kW")]), {"a": 1, "b": 1000}
    total = birdhouse.Observations().map(lambda r: [(0, r.value * factors[r.device])], lambda _, v: sum(v))
    with pytest.raises(InputError, match="does not state who converts"):
        birdhouse.query(total, path)
    assert birdhouse.query(total, path, parameters=KEEP).rows[0]["value"] == 2000


def test_an_aggregate_may_not_mix_the_units_of_different_splits():
    scene = stored([(device, value, unit.replace("kW", "VA")) for device, value, unit in METERS])
    state = scene.finished(scene.submit(job(MEAN)))
    assert "is in VA and in W" in state.problem


def test_a_split_may_have_more_kinds_than_a_small_message_holds():
    scene, payload = Scene(), msgspec.msgpack.encode({"value": 2, "unit": "W"})
    scene.store([Observation(ObservationId("a", n), f"k{n:060}", MAY_S, 0, payload) for n in range(1200)])
    state = scene.finished(scene.submit(job('Observations().key("device").aggregate(mean=Mean())')))
    assert (state.maps, means(scene.result(state.id))) == (1, [2])


CALIBRATED = "r.value * {'m0': 1, 'm1': 1.01}[r.device]"


@pytest.mark.parametrize(
    "query",
    [
        mapper(f"[(0, {CALIBRATED})]"),
        MEAN.replace(".key", f".value(lambda r: {CALIBRATED}).key"),
        "select avg(value * if(device = 'm1', 1.01, 1)) as mean from readings",
    ],
)
def test_a_calibration_stops_with_a_flag_that_works(tmp_path, query):
    command = ["sql", query]
    if not query.startswith("select"):
        (tmp_path / "j.py").write_text(job(query).text)
        command = ["run", str(tmp_path / "j.py")]
    command = ["job", *command, "--input", str(export(tmp_path, METERS[:2])), "--format", "csv"]
    flag = "--set 'input.unit.*=convert'"
    assert flag in " ".join(invoke(command).stderr.split())
    last_row = invoke([*command, *shlex.split(flag)]).stdout.split()[-1]
    assert float(last_row.split(",")[-1]) == 1005


@pytest.mark.parametrize(
    ("rule", "unit", "values"),
    [("convert", "kW", {7, 3, 3000}), ("keep", "kW", {7, 3}), ("keep", "VA", {7, 3}), ("", "W", {7, 3})],
)
def test_code_sees_only_real_values_with_a_rule_or_one_unit(tmp_path, rule, unit, values):
    log = tmp_path / "seen"
    noting = (
        f"\ndef noted(value):\n    with open({str(log)!r}, 'a') as f: print(value, file=f)\n    return value"
    )
    query = mapper("[(0, noted(r.value))]").replace('"power"', f'"power", units={rule!r}') + noting
    result_of(query, export(tmp_path, [("a", 7, "W"), ("b", 3, unit)]))
    assert set(map(float, log.read_text().split())) == values


@pytest.mark.parametrize(("rule", "problem"), [("convert", "cannot convert"), ("kep", "convert or keep")])
def test_a_rule_that_cannot_be_followed_is_refused(tmp_path, rule, problem):
    path, parameters = export(tmp_path, [("a", 7, "W"), ("b", 3, "VA")]), {"input.unit.*": rule}
    with pytest.raises(InputError, match=problem):
        run_local(job(MAPPER, parameters), [path])
    if rule == "convert":  # the query may select one unit
        assert warns_about_units(SQL, path, parameters)
    else:
        with pytest.raises(InputError, match=problem):
            run_sql(SQL, [path], TableOptions(), parameters=parameters)


def test_keep_as_a_parameter_converts_a_table_only_for_jobs_as_released(tmp_path):
    path, parameters = table(tmp_path, METERS[:2]), {"input.unit.*": "keep"}
    assert means(run_local(job(MAPPER, parameters), [path])) == [1000]
    assert means(run_sql(SQL, [path], TableOptions(), parameters=parameters).result) == [500.5]
