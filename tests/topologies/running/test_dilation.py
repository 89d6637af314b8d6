"""The first dilation factor, and what a command keeps of a run that falls behind."""

import msgspec
import pytest

import topologies
from topologies.manifest import EmulationValidity, FabricChoice
from topologies.planning.building import build_experiment
from topologies.planning.plan import build_plan
from topologies.running import first_dilation
from topologies.running.live_networks.live import keep_up
from topologies.spec.reader import parse_spec
from underlay.errors import InputError, RunFailed
from underlay.simulation import Simulation

pytestmark = pytest.mark.integration

SMALL = """
duration_s = 10
warmup_s = 2
deadline_s = 2
architectures = ["unconfirmed"]
network = { shape = "line", birdhouses = 2, relays = 0 }
links.radio = { profile = "wifi-good", loss_ratio = 0 }
sensor = [{ kind = "temperature", period_s = 0.05 }]
"""
PROGRAM = 'program = [{ name = "mine", devices = "cam1", argv = ["sleep", "99"] }]'


def experiment_of(text="", **settings):
    spec = parse_spec(SMALL + text, list(settings.items()))
    return build_experiment(spec, spec.architectures[0])


@pytest.fixture
def factors(monkeypatch):
    monkeypatch.setattr(first_dilation, "worker_count", lambda: 2)
    return lambda text="", **settings: first_dilation.planned_run(experiment_of(text, **settings)).factors


def test_a_small_run_starts_in_real_time(factors):
    assert factors()[0] == 1


def test_a_load_that_fits_the_cores_tries_real_time_first(factors, monkeypatch):
    load = first_dilation.Load(messages=1800, frames=2000, devices=22)
    monkeypatch.setattr(first_dilation, "typical_load", lambda *_: load)
    assert factors()[0] == 1


def test_a_heavy_load_gets_a_factor_at_once(factors):
    assert factors(**{"sensor.0.period_s": 0.001, "duration_s": 5})[0] > 1


@pytest.mark.parametrize(
    ("architecture", "rate_kbps", "dilated"),
    [("caching", 20_000, True), ("caching", 1000, False), ("star", 20_000, False)],
    ids=["blocks on a fast link", "the link is slower than the nodes", "the kernel splits the picture"],
)
def test_the_first_factor_allows_for_bursts(factors, architecture, rate_kbps, dilated):
    sensor = {"kind": "photograph", "payload_bytes": 30_000, "period_s": 1, "devices": "cam1"}
    settings = {"architectures": [architecture], "sensor": [sensor], "links.radio.rate_kbps": rate_kbps}
    assert (factors(**settings)[0] > 1) == dilated


@pytest.mark.parametrize(
    ("text", "factor"),
    [
        ("fabric.dilation = 2.5", 2.5),
        (PROGRAM, 1),
        (PROGRAM + "\nfabric.dilation = 3", 3),
        ('fabric.enforcer = "netem"', 1),
    ],
)
def test_there_is_one_factor_where_it_is_not_ours_to_choose(factors, text, factor):
    assert factors(text) == (factor,)


def test_a_small_cpu_share_limits_the_factor(factors):
    assert factors('device = [{ devices = "cam1", cpu_share = 0.006 }]')[-1] == 6


@pytest.mark.linux
@pytest.mark.parametrize("error", [KeyboardInterrupt(), RunFailed("the ether died")], ids=repr)
@pytest.mark.parametrize(("command", "dilation"), [("run", "auto"), ("compare", "auto"), ("compare", 1)])
def test_a_finished_attempt_is_kept_if_the_next_is_stopped(tmp_path, monkeypatch, command, dilation, error):
    late = EmulationValidity("invalid", "too slow", health={"late_ratio": 2.5}, late=True)
    verdicts = [late]

    def emulate(_self, plan, folder, **_options):
        if not verdicts:
            (folder / "trace.jsonl").write_text("half a line")
            raise error
        Simulation().run(plan, folder)
        (folder / "verdict.json").write_bytes(msgspec.json.encode(verdicts.pop()))

    monkeypatch.setattr("underlay.emulation.run.fabric.Emulation.run", emulate)
    chosen = FabricChoice("mininet", "ether", "mininet", "")
    for module in ("comparison", "single_experiment"):
        monkeypatch.setattr(f"topologies.running.{module}.choose_fabric", lambda *_, **__: chosen)
    (spec := tmp_path / "small.toml").write_text(SMALL)
    with pytest.raises(type(error)):
        getattr(topologies, command)(spec, settings={"fabric.dilation": dilation}, out=tmp_path / "out")
    kept = topologies.load(tmp_path / "out")
    run = kept if command == "run" else kept.runs[0]
    assert (run.manifest.verdict, run.manifest.dilation, run.manifest.dilation_needed) == (late, 1, 4)
    assert run.summary.row["delivery_ratio"] == 1


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ('fabric = { dilation = 2, enforcer = "netem" }', "netem runs only in real time"),
        ('fabric.dilation = 8\ndevice = [{ devices = "cam1", cpu_share = 0.004 }]', "at most 4"),
        ("fabric.dilation = 0.5", "fabric.dilation"),
        ('fabric.dilation = "fast"', "a number or 'auto'"),
    ],
)
def test_an_impossible_factor_is_refused(tmp_path, text, words):
    (spec := tmp_path / "spec.toml").write_text(SMALL + text)
    with pytest.raises(InputError, match=words):
        topologies.check(spec)


def test_kept_data_cannot_be_dilated(tmp_path):
    experiment = build_experiment(parse_spec(SMALL + "fabric.dilation = 2"), "unconfirmed")
    with pytest.raises(InputError, match="--dir"):
        keep_up(experiment, "ether", cli=False, say=print, keep=tmp_path / "kept")
    assert not (tmp_path / "kept").exists()


def test_the_load_is_that_of_the_readings():
    """Twenty readings a second from each birdhouse cross two and three links."""
    experiment = experiment_of()
    load = first_dilation.typical_load(build_plan(experiment), *experiment.spec.counted_s)
    assert (load.messages, load.frames) == (pytest.approx(40, abs=3), pytest.approx(100, abs=8))


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.slow
def test_a_dask_worker_makes_a_dilated_run_with_the_simulations_result(tmp_path):
    from distributed import LocalCluster

    (spec := tmp_path / "small.toml").write_text(SMALL + "fabric.dilation = 2")
    options = {"seeds": 1, "report": False, "settings": {"duration_s": 6, "sensor.0.period_s": 0.25}}
    local = {"host": "127.0.0.1", "dashboard_address": "127.0.0.1:0"}
    with LocalCluster(n_workers=1, threads_per_worker=1, **local) as cluster:
        address = cluster.scheduler_address
        (row,) = topologies.campaign(
            spec, fabric="mininet", scheduler=address, out=tmp_path / "m", **options
        ).table()
    (simulated,) = topologies.campaign(spec, workers=1, out=tmp_path / "s", **options).table()
    assert (row["fabric"], row["dilation"], row["delivery_ratio"]) == ("mininet", 2, 1)
    assert row["observations"] == pytest.approx(simulated["observations"], abs=2)
