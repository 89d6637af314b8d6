"""The choice of the dilation factor, and the attempts of a run that falls behind."""

import pytest

import topologies
from topologies.manifest import EmulationValidity
from topologies.planning.building import build_experiment
from topologies.planning.plan import build_plan
from topologies.running import dilation
from topologies.running.live_networks.live import keep_up
from topologies.spec.reader import parse_spec
from underlay.errors import InputError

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
VALID = EmulationValidity("valid", "")


def planned(text="", **settings):
    spec = parse_spec(SMALL + text, list(settings.items()))
    return spec, build_plan(build_experiment(spec, spec.architectures[0]))


@pytest.fixture
def attempts(tmp_path, monkeypatch):
    """The factors tried on a machine that needs `needed`."""

    def attempts(text="", *, needed=1, repeat=True, **settings):
        monkeypatch.setattr(dilation, "worker_count", lambda: 2)
        (tmp_path / "spec.toml").touch()
        tried = []

        def attempt(factor, may_stop):
            tried.append((factor, may_stop))
            (tmp_path / "logs").mkdir()
            late = EmulationValidity("invalid", "late", health={"late_ratio": needed / factor}, late=True)
            return VALID if factor >= needed else late

        kept = dilation.emulate(*planned(text, **settings), tmp_path, attempt, lambda _: None, repeat=repeat)
        assert (kept.factor, len(kept.set_aside)) == (tried[-1][0], len(tried) - 1)
        assert (tmp_path / "spec.toml").exists()
        assert kept.validity == VALID or not tried[-1][1], "an attempt that counts is never stopped early"
        return [factor for factor, _ in tried]

    return attempts


def test_a_small_run_on_a_quiet_machine_is_in_real_time(attempts):
    assert attempts() == [1]


def test_a_load_that_fits_the_cores_tries_real_time_first(attempts, monkeypatch):
    monkeypatch.setattr(
        dilation, "typical_load", lambda *_: dilation.Load(messages=1800, frames=2000, devices=22)
    )
    assert attempts(needed=1.2) == [1, 2]


def test_a_heavy_load_gets_a_factor_at_once(attempts):
    (factor,) = attempts(**{"sensor.0.period_s": 0.001, "duration_s": 5})
    assert factor > 1


@pytest.mark.parametrize("needed", [1.1, 5, 20, 64])
def test_a_run_that_falls_behind_ends_valid_in_a_few_attempts(attempts, needed):
    tried = attempts(needed=needed)
    assert tried[-2] < needed <= tried[-1] <= 2 * needed
    assert len(tried) <= 4


def test_the_hosts_delay_gives_the_next_factor_in_one_step(tmp_path):
    slow = EmulationValidity("invalid", "slow", health={"late_ratio": 7, "host_delay_ratio": 7}, late=True)
    outcomes = iter([slow, VALID])
    kept = dilation.emulate(*planned(), tmp_path, lambda *_: next(outcomes), lambda _: None, repeat=True)
    assert kept.factor == 8


def test_the_limit_ends_the_attempts(attempts):
    assert attempts(needed=1000) == [1, 4, 16, 64]


@pytest.mark.parametrize(
    ("text", "options", "factor"),
    [
        ("fabric.dilation = 2.5", {}, 2.5),
        (PROGRAM, {}, 1),
        (PROGRAM + "\nfabric.dilation = 3", {}, 3),
        ('fabric.enforcer = "netem"', {}, 1),
        ("", {"repeat": False}, 1),
    ],
)
def test_one_attempt_where_the_factor_is_not_ours_to_choose(attempts, text, options, factor):
    assert attempts(text, needed=10, **options) == [factor]


def test_a_small_cpu_share_limits_the_factor(attempts):
    assert attempts('device = [{ devices = "cam1", cpu_share = 0.006 }]', needed=50) == [1, 4, 6]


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
    spec, plan = planned()
    load = dilation.typical_load(plan, *spec.counted_s)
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
