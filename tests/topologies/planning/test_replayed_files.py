"""A file that sensors replay is read once, with progress, and each finding about it is reported once."""

import pytest

import birdhouse
from gateway.tables import replaying
from topologies.planning.sensing.replays import load_replay
from topologies.running import stage_display
from topologies.running.comparison import plan_comparison
from topologies.spec.model import SensorSettings
from underlay.errors import InputError
from underlay.support.stages import Stage, listening

ROWS = [
    f"bed-{n},{1_700_000_000 + row * step_s},{10 + row % 7}.5,{30 + row % 5}.25\n"
    for n, step_s in ((1, 600), (2, 6000))
    for row in range(40)
]


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "beds.csv"
    path.write_text("".join(["device,time,warmth,moisture\n", *ROWS]))
    return path


@pytest.fixture
def spec(file):
    return {
        "duration_s": "3h",
        "network": {"shape": "custom", "hub": "pi"},
        "channel": [{"name": "air", "profile": "wifi-good", "members": ["pi", "bed-1", "bed-2"]}],
        "sensor": [{"file": str(file), "kind": kind, "period_s": 600} for kind in ("warmth", "moisture")],
    }


def replayed(file, kind, **keys):
    sensor = SensorSettings(file=file.name, kind=kind, period_s=600, **keys)
    series, *_ = load_replay(sensor, "sensor[0]", file.parent).series[kind]
    return series.recording.points(series.kind, series.device)


def test_all_sensors_architectures_and_seeds_share_one_pass(spec, file, monkeypatch):
    passes = []
    blocks = replaying.blocks
    monkeypatch.setattr(replaying, "blocks", lambda path, layout: passes.append(path) or blocks(path, layout))
    birdhouse.check(spec)
    assert len(plan_comparison(spec, architectures=["star", "gossip"], seeds=2)) == 4
    assert replayed(file, "warmth")[1] == (1_700_000_600, 11.5)
    assert replayed(file, "moisture")[1] == (1_700_000_600, 31.25)
    assert passes == [file]


def test_other_options_and_a_changed_file_are_read_again(file):
    assert replayed(file, "warmth")[0][1] == 10.5
    assert replayed(file, "warmth", columns="value=moisture")[0][1] == 30.25
    file.write_text(file.read_text().replace(",10.5,", ",9.5,"))
    assert replayed(file, "warmth")[0][1] == 9.5


def test_reading_is_announced_with_its_total(file):
    stages = []
    with listening(stages.append):
        replayed(file, "warmth")
    assert Stage("reading beds.csv", 0, 81) in stages
    assert stages[-1] == Stage("checking the spec")


@pytest.mark.experiment
@pytest.mark.parametrize("command", [birdhouse.run, birdhouse.compare])
def test_a_command_shows_the_reading(command, spec, tmp_path, monkeypatch):
    stages = []
    monkeypatch.setattr(stage_display.StageDisplay, "update", lambda _, stage: stages.append(stage))
    command(spec | {"architectures": ["star"]}, fabric="simulation", out=tmp_path / "out", report=False)
    assert Stage("reading beds.csv", 0, 81) in stages


def test_drift_is_reported_once_with_the_names_of_the_spec(spec):
    (note,) = (note for note in birdhouse.check(spec).diagnostics if note.code == "series-drift")
    assert note.message.endswith("the data of bed-2 ends 24.0 h after that of bed-1")


@pytest.mark.parametrize("columns", ["value=warmth,value=moisture", "value=warmth+moisture"])
def test_several_values_are_refused_with_what_works(file, columns):
    with pytest.raises(InputError, match=r"give each a \[\[sensor\]\] with its `kind`"):
        replayed(file, "warmth", columns=columns)
