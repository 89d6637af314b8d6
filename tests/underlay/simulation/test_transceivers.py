"""Sleep, listen windows and cellular connections in the simulation."""

from statistics import fmean

import pytest
from msgspec.structs import replace

from tests.underlay.simulation.actors import Actor, Letter, Note, events, heard, heard_at, says, usage
from tests.underlay.sleepy import MEDIA, pair
from underlay.faults import Crash, Restart
from underlay.links.link import LinkSpec
from underlay.power.energy import Radio
from underlay.simulation import World
from underlay.simulation.scenario import plan_of

every_medium = pytest.mark.parametrize("medium", MEDIA)


def run(network, a, b, faults=(), until_s=100.0, b_answers=None):
    nodes = {"a": {"n": lambda: Actor(a)}, "b": {"n": lambda: Actor(b, b_answers)}}
    world = World(replace(plan_of(nodes, faults=faults, duration_s=until_s), network=network))
    world.run_until(until_s)
    world.finish()
    return world


def wake(ctx):
    ctx.set_awake(True)


def sleep(ctx):
    ctx.set_awake(False)


def steps(*each):
    return lambda ctx: [step(ctx) for step in each]


def connections(world):
    return [record["t"] for record in world.records() if "radio" in record]


def modem():
    return Radio(listen_ratio=0.001, listen_window_s=1.0, tail_s=10.0)


@every_medium
@pytest.mark.parametrize("peer", ["a/n", "*/n"])
def test_a_sleeper_receives_and_pays_only_while_awake(medium, peer):
    calls = {t_s: says(peer, Note(str(t_s))) for t_s in (1, 3, 5)}
    world = run(pair(medium), {2: wake, 4: sleep}, calls)
    alone = run(pair(medium), {2: wake, 4: sleep}, {3: calls[3]})
    assert heard(world, "a/n") == ["3"]
    assert usage(world, "b", "a", "received_s") == pytest.approx(usage(alone, "b", "a", "received_s"))
    assert usage(world, "b", "a", "received_s") > 0
    assert usage(world, "b", "a", "lost") == usage(world, "b", "a", "cut") == 0


def test_a_sleeper_acknowledges_nothing():
    (sender,) = events(run(pair("csma"), {}, {1.1: says("a/n", Note())}), "access-usage")
    assert (sender["source"], sender["retries"], sender["abandoned"]) == ("b", 6, 0)


@every_medium
@pytest.mark.parametrize("peer", ["b/n", "*/n"])
def test_only_what_is_sent_while_awake_leaves(medium, peer):
    burst = steps(wake, lambda ctx: ctx.store.put(b"k", b"v"), says(peer, Note("up"), 3), sleep)
    world = run(pair(medium), {1: says(peer, Note("early")), 2: burst, 3: says(peer, Note("late"))}, {})
    assert heard(world, "b/n") == ["up"] * 3


def test_the_last_segment_leaves_and_is_not_repeated_in_sleep():
    letter = says("b/n", Letter())
    world = run(pair("link"), {1: steps(wake, letter), 2.5: steps(letter, sleep)}, {})
    assert len(heard_at(world, "b/n")) == 2
    assert [record["frames"] for record in events(world, "link-usage") if record["t"] > 2] == [1]


def test_waking_cancels_a_sleep_of_the_same_instant():
    world = run(pair("link"), {1: steps(wake, sleep, wake)}, {2: says("a/n", Note("x"))})
    assert heard(world, "a/n") == ["x"]


def test_a_sleeper_restarts_asleep():
    faults = [(2.0, Crash("a")), (3.0, Restart("a"))]
    calls = {20: says("a/n", Note("asleep")), 40: says("a/n", Note("awake"))}
    assert heard(run(pair("link"), {1: wake, 30: wake}, calls, faults), "a/n") == ["awake"]


@every_medium
@pytest.mark.parametrize(("ratio", "wait_s"), [(1.0, 0.0), (0.1, 0.0), (0.05, 0.05), (0.01, 0.45)])
def test_a_lower_listen_ratio_waits_for_what_the_delay_does_not_cover(medium, ratio, wait_s):
    radio = Radio(listen_ratio=ratio, listen_window_s=0.01, interval_in_delay_s=0.1)
    calls = {n * 0.909: says("a/n", Note()) for n in range(100)}
    world = run(pair(medium, sleeps=False, radio=radio), {}, calls)
    assert fmean(heard_at(world, "a/n")) - fmean(calls) == pytest.approx(0.01 + wait_s, abs=0.006)


@every_medium
def test_packets_in_both_directions_keep_a_modem_connected(medium):
    up = says("b/n", Note())
    world = run(pair(medium, sleeps=False, radio=modem()), {20: up, 60: up}, {28: says("a/n", Note())})
    assert connections(world) == pytest.approx([20, 38, 60, 70], abs=0.02)


def test_an_uplink_fetches_what_waits_for_an_idle_modem():
    world = run(
        pair("link", sleeps=False, radio=modem()), {21: says("b/n", Note())}, {20: says("a/n", Note())}
    )
    assert heard_at(world, "a/n") == [21]


@pytest.mark.parametrize(("faults", "released_s"), [([], 30), ([(24.0, Crash("a"))], 24)])
def test_the_tail_outlasts_sleep_but_not_a_crash(faults, released_s):
    script = {20: steps(wake, says("b/n", Note()), sleep)}
    world = run(pair("link", radio=modem()), script, {22: says("a/n", Note())}, faults)
    assert connections(world) == pytest.approx([20, released_s], abs=0.02)


@pytest.mark.parametrize("medium", ["link", "queue", "class A"])
def test_a_lorawan_sleeper_pays_for_its_windows_and_gets_one_packet_in_them(medium):
    script = {1: wake, 10: says("b/n", Note())}
    world = run(pair(medium, profile="lorawan-sf7"), script, {5: says("a/n", Note(), 2)})
    assert heard_at(world, "a/n") == pytest.approx([11], abs=0.02)
    assert usage(world, "a", "a", "received_s") == pytest.approx(2 * 6 * 1.024e-3)


@pytest.mark.parametrize("medium", ["link", "queue", "class A"])
def test_a_lorawan_sleeper_misses_only_packets_from_before_it_woke(medium):
    calls = {2: says("a/n", Note("old")), 4: says("a/n", Note("asleep")), 6: says("a/n", Note("new"))}
    script = {1: wake, 3: sleep, 5: wake, 10: says("b/n", Note())}
    assert heard(run(pair(medium, profile="lorawan-sf7"), script, calls), "a/n") == ["new"]


@every_medium
def test_the_board_waits_once_for_a_burst(medium):
    world = run(pair(medium), {1: steps(wake, says("b/n", Note("x" * 900), 5), sleep)}, {})
    sent_s = heard_at(world, "b/n")[-1] - 0.01
    assert [record["t"] for record in events(world, "radio-wait")] == pytest.approx([1, sent_s], abs=1e-3)


@pytest.mark.parametrize("medium", ["link", "queue", "class A"])
@pytest.mark.parametrize(
    ("sleep_s", "faults", "wait"), [(2, [], [2, 3.007]), (2, [(2.5, Crash("a"))], [2, 2.5]), (4, [], [])]
)
def test_the_board_waits_for_the_rest_of_its_receive_windows(medium, sleep_s, faults, wait):
    script = {1: steps(wake, says("b/n", Note())), sleep_s: sleep}
    world = run(pair(medium, profile="lorawan-sf7"), script, {}, faults)
    assert [record["t"] for record in events(world, "radio-wait")] == pytest.approx(wait, abs=1e-3)


@pytest.mark.parametrize("medium", ["link", "queue", "class A"])
def test_a_sleeper_listens_after_a_frame_that_the_duty_cycle_held_back(medium):
    """The second frame leaves about 50 s after the device has gone to sleep. Then it is deaf again."""
    slow = LinkSpec(rate_kbps=1.0, delay_ms=10.0, duty_cycle_ratio=0.01, duty_cycle_period_s=0)
    fast = LinkSpec(rate_kbps=1.0, delay_ms=10.0)
    network = pair(medium, profile="lorawan-sf7")
    network = replace(
        network,
        links=tuple(replace(link, forward=slow, backward=fast) for link in network.links),
        channels=tuple(replace(channel, spec=slow, duty_cycle_ratio=0.01) for channel in network.channels),
    )
    a = {1: steps(wake, says("b/n", Note("first")), says("b/n", Note("second"))), 5: sleep}

    def answer(ctx, sender, message):
        if message == Note("second"):
            ctx.send(sender, Note("answer"))

    world = run(network, a, {200: says("a/n", Note("too late"))}, until_s=300.0, b_answers=answer)
    assert heard(world, "a/n") == ["answer"]
    assert heard_at(world, "a/n")[0] > 20
