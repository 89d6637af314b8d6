"""A sleeper joins the network only when its protocol sends, and equal work costs the same as in `offload`."""

from itertools import product

import pytest

import birdhouse

pytestmark = pytest.mark.experiment

FILTER = """
from birdhouse import Dissemination, Message, Observation, Options

class FilterOptions(Options):
    work_s: float = 0.0
    every: int = 0

class Data(Message):
    observation: Observation

class Filter(Dissemination):
    options: FilterOptions

    def on_start(self, ctx):
        self.free_s = 0.0
        ctx.set_timer("tick", 7)

    def on_observation(self, ctx, observation):
        self.free_s = max(self.free_s, ctx.now) + self.options.work_s
        ctx.set_timer(observation, self.free_s - ctx.now)

    def on_timer(self, ctx, key):
        if key == "tick":
            ctx.set_timer("tick", 7)
        elif self.options.every and key.id.sequence % self.options.every == 0:
            ctx.send(ctx.sinks[0], Data(key))
        else:
            ctx.finish(key.id)

    def on_message(self, ctx, sender, message):
        ctx.deliver(message.observation)
"""
SLEEPS = {"plain": True, "batch": {"batch": 3}, "schedule": {"interval_s": 500}}
CASES = list(product(SLEEPS, ["wifi-good", "lorawan-sf7", "lte-m"], ["temperature", "motion"]))


@pytest.fixture
def run(tmp_path):
    (file := tmp_path / "filter.py").write_text(FILTER)

    def run(sleep, link, kind, architecture="filter", *, device=None, **options):
        spec = {
            "duration_s": "6h",
            "deadline_s": "1h",
            "architectures": [str(file) if architecture == "filter" else architecture],
            "network": {"shape": "star", "birdhouses": 1, "relays": 0},
            "links": {"radio": {"profile": link, "loss_ratio": 0}},
            "sensor": [{"kind": kind, "period_s": 200}],
            "device": [{"devices": "cam1", "profile": "esp32", "sleep": SLEEPS[sleep]} | (device or {})],
            architecture: options,
        }
        out = tmp_path / str(len(list(tmp_path.iterdir())))
        return birdhouse.run(spec, fabric="simulation", out=out, report=False)

    return run


def count(run, event):
    return sum(record["event"] == event for record in run.trace())


def energy(run):
    return run.summary.energy.by_device["cam1"]


@pytest.mark.parametrize("case", CASES, ids="-".join)
def test_work_that_sends_nothing_never_joins_and_costs_as_much_as_offload(run, case):
    own = run(*case, work_s=0.5)
    offload = run(*case, "offload", at="sensor", work_s=0.5)
    assert count(own, "woke") == count(offload, "woke") == 0
    assert (energy(own).transmit_j, energy(own).listen_j, energy(own).parts_j["connect"]) == (0, 0, 0)
    assert energy(own).mean_w == pytest.approx(energy(offload).mean_w, rel=0.01)
    assert own.summary.row["latency_p50_s"] == pytest.approx(offload.summary.row["latency_p50_s"], abs=1e-3)


@pytest.mark.parametrize("case", CASES, ids="-".join)
def test_a_filter_joins_at_most_once_for_each_message_and_each_batch(run, case):
    filtered = run(*case, work_s=0.5, every=5)
    batch = 3 if case[0] == "batch" else 1
    sent = count(filtered, "generated") - count(filtered, "finished")
    assert 0 < count(filtered, "woke") <= min(sent, -(-count(filtered, "generated") // batch))
    assert count(filtered, "delivered") == sent


@pytest.mark.parametrize("kind", ["temperature", "motion"])
def test_a_filter_that_sends_a_fifth_pays_for_a_fifth_of_the_connections(run, kind):
    """Motions come at random, so their power is projected from their expected rate."""
    connections_w = energy(run("plain", "wifi-good", "temperature", every=1)).parts_w["connect"]
    filtered = run("plain", "wifi-good", kind, every=5)
    assert energy(filtered).parts_w["connect"] == pytest.approx(connections_w / 5, rel=0.1)


def camera(modem):
    """Its attach costs so much that standby is cheaper if it sends every observation."""
    return {
        "profile": "esp32-cam",
        "battery_mah": 3000,
        "power": {"sleep_ma": 0.05},
        "radio": {"modem": modem},
    }


@pytest.mark.parametrize("every", [0, 1, 2, 10])
@pytest.mark.parametrize("kind", ["temperature", "motion"])
@pytest.mark.parametrize("sleep", SLEEPS)
def test_an_automatic_modem_is_never_much_worse_than_the_better_mode(run, sleep, kind, every):
    auto, off, standby = (
        energy(run(sleep, "lte", kind, device=camera(modem), work_s=0.5, every=every))
        for modem in ("auto", "off", "standby")
    )
    # Once, it spends some minutes in standby before it knows that its connections are rare.
    learning_j = standby.parts_w["radio_asleep"] * 900
    assert auto.total_j <= 1.1 * min(off.total_j, standby.total_j) + learning_j
    assert auto.mean_w == pytest.approx(min(off.mean_w, standby.mean_w), rel=0.1)


@pytest.mark.parametrize("kind", ["temperature", "motion"])
def test_a_protocol_that_sends_everything_keeps_the_planned_mode(run, kind):
    auto, standby = (
        run("plain", "lte", kind, device=camera(modem), work_s=0.5, every=1) for modem in ("auto", "standby")
    )
    assert count(auto, "modem-off") == 0
    assert energy(auto).parts_j == energy(standby).parts_j


def test_offload_switches_its_modem_off_as_a_users_protocol_does(run):
    own = run("plain", "lte", "temperature", device=camera("auto"), work_s=0.5)
    offload = run("plain", "lte", "temperature", "offload", device=camera("auto"), at="sensor", work_s=0.5)
    assert count(own, "modem-off") == count(offload, "modem-off") == 1
    assert energy(own).mean_w == pytest.approx(energy(offload).mean_w, rel=0.01)
