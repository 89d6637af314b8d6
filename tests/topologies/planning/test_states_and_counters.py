"""States and counters in a run, and replayed files with states or without times."""

import csv
from itertools import pairwise

import pytest
from msgspec.structs import replace

import birdhouse
from edge.sensors.invented import InventedTrack, Quantity
from edge.sensors.values import number_in
from tests.launcher import invoke
from tests.topologies.greenhouse import CO2, SPEC, bad, run_time_s, series, simulated
from topologies.planning.sensing.replays import load_replay
from topologies.spec.model import SensorSettings
from underlay.faults import BadSensor
from underlay.network import Network
from underlay.plan import Plan, absence

RUNNING = {"kind": "running", "curve": "on-off", "period_s": 60}
PARTS = {"kind": "parts", "curve": "counter", "range": [0, 2400], "period_s": 60}
CRASH = {"kind": "crash", "device": "cam1", "at_s": 4000, "for_s": 600}
DOOR = "time,device,door\n2025-03-03T00:00Z,dock,closed\n2025-03-03T00:20Z,dock,Open\n"
MIXED = "time,door,level\n2025-03-03T00:00Z,closed,3\n2025-03-03T00:20Z,open,4\n"
BESIDE_VALUE = MIXED.replace("level", "value")
LONG = "time,kind,value\n2025-03-03T00:00Z,door,open\n2025-03-03T00:00Z,level,4\n"


def replayed(folder, text, **keys):
    """The values by kind, and the replay."""
    (folder / "log.csv").write_text(text)
    replay = load_replay(SensorSettings(file="log.csv", period_s=5, **keys), "sensor[0]", folder)
    values = {
        kind: [value for _, value in first.recording.points(first.kind, first.device)]
        for kind, (first, *_) in replay.series.items()
    }
    return values, replay


@pytest.mark.parametrize(
    ("text", "keys", "expected"),
    [
        (DOOR, {}, {"door": [0, 1]}),
        (DOOR, {"kind": "door"}, {"door": [0, 1]}),
        ("time,a,b\n2025-03-03T00:00Z,on,no\n2025-03-03T00:20Z,off,yes\n", {}, {"a": [1, 0], "b": [0, 1]}),
        (MIXED, {"kind": "door"}, {"door": [0, 1]}),
        (MIXED, {"columns": "door=door,level=level"}, {"door": [0, 1], "level": [3, 4]}),
        (BESIDE_VALUE, {"kind": "door"}, {"door": [0, 1]}),
        (BESIDE_VALUE.replace("door", "Door"), {"kind": "door"}, {"door": [0, 1]}),
        ("value,door\n3,closed\n4,open\n", {"kind": "door"}, {"door": [0, 1]}),
        (LONG, {"kind": "door"}, {"door": [1]}),
        ("time,kind,value\n2025-03-03T00:00Z,set,off\n2025-03-03T00:20Z,set,21\n", {}, {"set": [21]}),
        ("level\n5\n3\n4\n", {}, {"level": [5, 3, 4]}),
        ("a,b\n5,1\n5,2\n", {}, {"a": [5, 5], "b": [1, 2]}),
        ("5\n3\n", {"kind": "level"}, {"level": [5, 3]}),
        ("door\nopen\nclosed\n", {}, {"door": [1, 0]}),
        ("open\nclosed\nopen\n", {"kind": "door"}, {"door": [1, 0, 1]}),
    ],
)
def test_a_file_may_have_states_and_needs_no_times(text, keys, expected, tmp_path):
    values, replay = replayed(tmp_path, text, **keys)
    assert values == expected
    assert {diagnostic.code for diagnostic in replay.diagnostics} <= {"non-numeric-values"}


@pytest.mark.parametrize("text", ["Level (cm),Flow (l/s)\n3.5,1\n4,2\n", "Level (cm)\n3.5\n4\n"])
def test_a_file_without_times_keeps_its_unit(text, tmp_path):
    _, replay = replayed(tmp_path, text)
    assert replay.units["level"] == "cm"


@pytest.mark.parametrize("text", [MIXED, LONG])
def test_states_beside_numbers_are_left_out_with_a_warning(text, tmp_path):
    values, replay = replayed(tmp_path, text)
    assert list(values) == ["level"]
    (warning,) = replay.diagnostics
    assert "the states of door" in warning.message


def test_states_beside_a_column_called_value_are_left_out_with_a_warning(tmp_path):
    values, replay = replayed(tmp_path, BESIDE_VALUE)
    assert values == {"value": [3, 4]}
    (warning,) = replay.diagnostics
    assert "the states of door" in warning.message


@pytest.mark.parametrize("keys", [{"kind": "level"}, {"kind": "door", "columns": "value=value"}])
def test_the_column_value_takes_a_kind_that_names_no_column_or_on_request(keys, tmp_path):
    values, _ = replayed(tmp_path, BESIDE_VALUE, **keys)
    assert values == {keys["kind"]: [3, 4]}


def test_a_recording_that_was_stored_without_a_column_keeps_its_values(tmp_path):
    _, replay = replayed(tmp_path, BESIDE_VALUE, kind="door")
    stored = replace(replay.series["door"][0].recording, column=None)
    assert [value for _, value in stored.points("door", "log")] == [3, 4]


def test_a_state_does_not_get_the_unit_of_the_value_beside_it(tmp_path):
    text = "time,value,unit,door\n2025-03-03T00:00Z,3,°C,closed\n2025-03-03T00:20Z,4,°C,open\n"
    values, replay = replayed(tmp_path, text, kind="door")
    assert (values, replay.units) == ({"door": [0, 1]}, {"door": ""})


def test_a_kind_that_names_a_column_of_other_words_is_refused(tmp_path):
    with pytest.raises(birdhouse.InputError, match="no numbers or states"):
        replayed(tmp_path, BESIDE_VALUE.replace("open", "ajar").replace("closed", "shut"), kind="door")


def test_other_words_are_refused(tmp_path):
    with pytest.raises(birdhouse.InputError, match="no numbers or states"):
        replayed(tmp_path, DOOR.replace("Open", "ajar"))


def test_a_running_network_refuses_a_mode_that_makes_no_sense():
    sensors = {"numeric_kinds": {"a": ("door", "co2")}, "curves": {"a": {"door": "on-off"}}}
    plan = Plan(seed=1, duration_s=1, network=Network((), ()), devices={}, **sensors)
    assert "its only mode is stuck" in absence(BadSensor("a", "noise", 1), plan)
    assert not absence(BadSensor("a", "noise", 1, "co2"), plan)
    assert not absence(BadSensor("a", "none"), plan)


@pytest.mark.parametrize(
    ("keys", "key", "problem"),
    [
        ({"sensor": [RUNNING | {"range": [0, 5]}]}, "sensor[0].range", "gives 0 or 1"),
        ({"sensor": [PARTS | {"range": [-1, 5]}]}, "sensor[0].range", "increase per hour"),
        ({"sensor": [RUNNING | {"payload_bytes": 3}]}, "sensor[0].curve", "random bytes"),
        ({"sensor": [RUNNING | {"kind": "motion"}]}, "sensor[0].curve", "is no number"),
        ({"fault": [bad("offset", amount=1)]}, "fault[0]", "running of cam1 is on or off"),
        ({"fault": [bad("stuck", amount=2)]}, "fault[0]", "at 0 or 1, not at 2"),
        ({"fault": [bad("noise", amount=2, sensor="parts")]}, "fault[0]", "not noise"),
        ({"fault": [bad("offset", amount=0.5, sensor="parts")]}, "fault[0]", "whole number"),
    ],
)
def test_what_makes_no_sense_is_one_error(keys, key, problem, tmp_path):
    with pytest.raises(birdhouse.InputError, match=problem) as caught:
        simulated(tmp_path, **{"sensor": [RUNNING, PARTS, CO2]} | keys)
    assert caught.value.key == key


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ({"unit": "m³", "range": [0.25, 0.25]}, [0, 0.004, 0.008, 0.012]),
        ({"unit": "kWh", "range": [10, 10]}, [0, 0.1, 0.3, 0.5]),
        ({"unit": "L", "range": [200, 200]}, [0, 3, 6, 10]),
        ({"unit": "L", "range": [0, 0]}, [0, 0, 0, 0]),
        ({"range": [40, 40]}, [0, 0, 1, 2]),
    ],
    ids=["gas", "electricity", "a large rate", "no rate", "no unit"],
)
def test_a_counter_with_a_unit_rises_in_fractions(keys, expected, tmp_path):
    rows = series(simulated(tmp_path, sensor=[PARTS | keys], warmup_s=0), kind="parts")
    assert [row["value"] for row in rows[:4]] == expected


def test_a_counter_with_a_unit_may_be_off_by_a_fraction(tmp_path):
    gas = PARTS | {"unit": "m³", "range": [0.1, 0.4]}
    rows = series(simulated(tmp_path, sensor=[gas], fault=[bad("offset", amount=0.25)]), kind="parts")
    assert {round(row["value"] - row["true_value"], 9) for row in rows} == {0, 0.25}
    with pytest.raises(birdhouse.InputError, match="not noise"):
        simulated(tmp_path / "noise", sensor=[gas], fault=[bad("noise", amount=1)])


def test_bad_states_and_counters_stay_whole(tmp_path):
    faults = [bad("stuck", amount=1, sensor="running"), bad("drift", amount=7.5, sensor="parts")]
    run = simulated(tmp_path, sensor=[RUNNING, PARTS], fault=faults)
    assert {row["value"] for row in series(run, kind="running") if run_time_s(row) > 3600} == {1}
    errors = {row["value"] - row["true_value"] for row in series(run, kind="parts")}
    assert errors == set(range(16))


def test_a_file_without_times_gets_those_of_the_run(tmp_path):
    (tmp_path / "log.csv").write_text("level\n5\n3\n4\n")
    sensor = {"file": str(tmp_path / "log.csv"), "period_s": 300}
    rows = series(simulated(tmp_path / "run", sensor=[sensor]), kind="level")
    assert [row["value"] for row in rows[:5]] == [5, 3, 4, 5, 3]
    assert {round(run_time_s(b) - run_time_s(a)) for a, b in pairwise(rows)} == {300}
    assert 0 <= run_time_s(rows[0]) < 600


def test_replayed_states_can_only_be_stuck(tmp_path):
    (tmp_path / "log.csv").write_text(DOOR)
    sensor = {"file": str(tmp_path / "log.csv"), "period_s": 300}
    with pytest.raises(birdhouse.InputError, match="door of cam1 is on or off"):
        birdhouse.check(SPEC | {"sensor": [sensor], "fault": [bad("noise", amount=1)]})


@pytest.fixture(scope="module")
def press(tmp_path_factory):
    steady = PARTS | {"range": [120, 120]}
    return simulated(tmp_path_factory.mktemp("press"), sensor=[RUNNING, steady], fault=[CRASH])


def test_a_counter_resumes_after_a_restart(press):
    rows = series(press, kind="parts")
    assert [row["true_value"] for row in rows] == [2 * k for k in range(len(rows))]
    assert sum(row["value"] != row["true_value"] for row in rows) == 10


@pytest.mark.integration
def test_jobs_give_the_parts_made_and_the_time_on(press):
    def second_hour(kind, how):
        parameters = {"kind": kind, "how": how, "window": "1h", "device": "cam2"}
        row = birdhouse.query("resample", press.folder, parameters=parameters, truth=True).rows[1]
        assert row["value"] == row["true_value"]
        return row["value"]

    states = [row["value"] for row in series(press, "cam2", "running") if 3600 <= run_time_s(row) < 7200]
    assert second_hour("parts", "increase") == pytest.approx(120)
    assert second_hour("running", "time_on") == pytest.approx(sum(states) / 60, abs=1 / 60)


@pytest.mark.integration
def test_sql_compares_with_the_truth(press):
    query = "select device, count(*) n from readings where kind = 'parts' group by all"
    result = invoke(["job", "sql", query, "--input", str(press.folder), "--truth", "--format", "csv"])
    rows = csv.DictReader(result.stdout.splitlines())
    assert {row["device"]: int(row["true_n"]) - int(row["n"]) for row in rows} == {"cam1": 10, "cam2": 0}


def test_readings_have_the_latency_to_the_sink(tmp_path):
    """Each reading of the delayed device takes two seconds longer."""
    slow = {"kind": "degrade", "between": ["cam2", "hub"], "changes": {"delay_ms": 2000}, "at_s": 0}
    run = simulated(tmp_path, sensor=[CO2], fault=[CRASH, slow])
    assert {round(row["latency_s"]) for row in series(run, "cam2")} == {2}
    for row in series(run, "cam1"):
        assert row["latency_s"] is None if row["fate"] == "never_made" else 0 <= row["latency_s"] < 0.5


@pytest.mark.parametrize(("high", "warns"), [(0.005, True), (5, False)])
def test_the_answer_names_a_counter_that_would_stay_at_0(high, warns):
    lamp = {"kind": "energy", "curve": "counter", "range": [high, high], "period_s": 300}
    facts = birdhouse.check({"duration_s": "2d", "sensor": [lamp]}).cards[0].facts
    assert any(fact.decides for fact in facts if fact.default_key == "sensor.unit") == warns


def test_equal_bounds_give_a_constant():
    track = InventedTrack(Quantity(4.75, 4.75, "W"), seed=1, kind="power", device="lamp")
    assert {number_in(track.sample(k, 60).payload) for k in range(50)} == {4.75}


@pytest.mark.parametrize("drift_ppm", [-10_000, 0, 10_000])
def test_counts_and_data_times_follow_true_time_on_a_drifting_clock(tmp_path, drift_ppm):
    gas = {"kind": "gas", "unit": "m³", "curve": "counter", "range": [0.6, 0.6], "period_s": 300}
    device = {"devices": "cam1", "drift_ppm": drift_ppm, "clock_offset_s": 50}
    run = simulated(tmp_path, sensor=[gas], device=[device])
    first, *_, last = rows = series(run, kind="gas")
    true_s = (len(rows) - 1) * 300 / (1 + drift_ppm * 1e-6)
    assert run_time_s(last) - run_time_s(first) == pytest.approx(true_s, abs=0.002)
    assert last["value"] - first["value"] == pytest.approx(0.6 * true_s / 3600, abs=0.0011)


def test_a_slow_clock_has_no_readings_that_are_due_after_the_run(tmp_path):
    gas = {"kind": "gas", "unit": "m³", "curve": "counter", "period_s": 60}
    run = simulated(
        tmp_path, sensor=[gas], device=[{"devices": "cam1", "drift_ppm": -100_000, "clock_offset_s": 50}]
    )
    rows = series(run, kind="gas")
    duration_s = run.manifest.duration_s
    assert duration_s - 60 / 0.9 <= run_time_s(rows[-1]) < duration_s
    assert all(row["value"] is not None for row in rows[:-1])
