"""Batteries, clocks, services, processors and worn disks, seen from outside on both fabrics."""

from math import inf
from pathlib import Path

import msgspec
import pytest

from tests.needs import skip_or_fail
from tests.underlay.emulation.lab import Caller, Datagram, Echo, Framed, Noted, line, plan
from tests.underlay.emulation.run.live import both_fabrics, emulated
from tests.underlay.simulation.actors import (
    Actor,
    Letter,
    LocalMessage,
    Note,
    actor,
    events,
    heard,
    heard_at,
    says,
)
from underlay.clock import DeviceClock, SkewedClock
from underlay.errors import InputError
from underlay.faults import (
    CorruptFrames,
    Crash,
    EmptyBattery,
    LoseDisk,
    Pause,
    Recharge,
    Restart,
    Resume,
    SkewClock,
    SlowDevice,
    StartService,
    StopService,
    inverse_of,
)
from underlay.faults.requests import parse_request, resolve
from underlay.faults.state import NetworkState
from underlay.links.link import LinkSpec
from underlay.node import Work
from underlay.plan import ProgramPlan
from underlay.power.device_usage import PAGE_BYTES, Drive
from underlay.simulation import World
from underlay.simulation.scenario import plan_of

replace = msgspec.structs.replace


def equipped(given, name, **hardware):
    devices = tuple(replace(d, **hardware) if d.name == name else d for d in given.network.devices)
    return replace(given, network=replace(given.network, devices=devices))


class Watch(Echo):
    """Notes its time of day minus its time since the start, and the latter, in ms."""

    def on_message(self, ctx, sender, message):
        ctx.emit(Noted("epoch", "", round((ctx.unix_now - ctx.now) * 1e3)))
        ctx.emit(Noted("now", "", round(ctx.now * 1e3)))
        ctx.emit(Noted("stamp", "", round((ctx.now + ctx.clock_step_s) * 1e3)))


@both_fabrics
def test_an_empty_battery_outlasts_a_restart(fabric, tmp_path):
    run_plan = plan(
        line("abc"), {"a": lambda: Caller("c/echo")}, inf, usage_interval_s=0.1, route_convergence_s=None
    )
    with fabric(run_plan, tmp_path) as live:
        live.wait(device="b", incarnation=1)
        live.apply(EmptyBattery("b"))
        assert "use recharge" in live.apply(Restart("b")).warning
        lost = live.next_cut("a", "b")
        live.apply(Recharge("b"))
        live.next_delivered("a", "c")
        live.wait(device="b", incarnation=2)
        assert not lost & set(live.numbers("Datagram", "c"))


@both_fabrics
def test_a_clock_drifts_is_wrong_and_is_right_again(fabric, tmp_path):
    with fabric(plan(line("ab"), {"a": lambda: Caller("b/echo"), "b": Watch}, inf), tmp_path) as live:

        def error_s():
            last = live.wait(what="stamp")[-1]
            return last["n"] / 1e3 - last["t"]

        def days_ahead():
            return round((live.wait(what="epoch")[-1]["n"] - epoch_ms) / 86_400e3)

        epoch_ms = live.wait(what="epoch")[0]["n"]
        live.apply(SkewClock("b", drift_ppm=1e6))
        live.until(lambda: error_s() > 0.5)
        for verb in (SkewClock("b", offset_s=-86_400.0), Crash("b"), Restart("b")):
            live.apply(verb)
        live.until(lambda: days_ahead() == -1 and error_s() < -86_000)
        live.apply(SkewClock("b"))
        live.until(lambda: days_ahead() == 0 and abs(error_s()) < 0.05)
        readings = live.numbers("now", "b")
        assert readings == sorted(readings)


def test_the_end_of_a_drift_restores_the_planned_clock():
    planned = DeviceClock(2.0, 100.0, 600.0)
    clock = SkewedClock(planned)
    clock.skew(10.0, 5.0, 1e5)
    assert clock.monotonic.read(20.0) + clock.step_s == pytest.approx(planned.read(20.0) + 6.0)
    clock.skew(20.0, 0.0, 0.0)
    assert clock.monotonic.read(99.0) + clock.step_s == pytest.approx(planned.read(99.0))


@both_fabrics
def test_stopped_nodes_refuse_connections_while_their_host_forwards(fabric, tmp_path):
    callers = {"a": lambda: Caller("c/echo"), "c": lambda: Caller("b/echo", Framed)}
    with fabric(plan(line("abc"), callers, inf, route_convergence_s=None), tmp_path) as live:
        answered = len(live.wait(2, what="FramedAnswer"))
        for verb in (StopService("b", "nodes"), Crash("b"), Restart("b")):
            live.apply(verb)
        live.wait_for_more(3, what="down", device="c")
        live.next_delivered("a", "c")
        assert len(live.numbers("started with", "b")) == 1
        live.apply(StartService("b", "nodes"))
        live.wait_for_more(2, what="FramedAnswer")
        assert live.numbers("started with", "b")[1] >= answered
        assert not live.find(event="process-ended")


@both_fabrics
def test_a_card_wears_out_after_its_pages_and_stays_so_until_it_is_replaced(fabric, tmp_path):
    class OneByOne(Echo):
        def on_start(self, ctx):
            super().on_start(ctx)
            ctx.when_durable(Datagram(0))

        def on_message(self, ctx, sender, message):
            ctx.store.put(b"heard", b"%d" % (message.n + 1))
            ctx.when_durable(Datagram(message.n + 1))

    run_plan = equipped(
        plan(line("ab"), {"b": OneByOne}, inf), "b", drive=Drive("sd-card", 20.0, 5 * PAGE_BYTES)
    )
    with fabric(run_plan, tmp_path) as live:
        assert live.wait(cause="disk-worn-out")[0]["t"] >= 5 * 0.02
        for count, verb in enumerate((Crash, Crash, LoseDisk, Crash), 2):
            live.apply(verb("b"))
            live.apply(Restart("b"))
            live.wait(count, cause="disk-worn-out")
        assert live.numbers("started with", "b") == [0, 5, 5, 0, 5]


@pytest.mark.emulation
def test_the_kernel_throttles_a_slow_device(tmp_path):
    spinner = ProgramPlan("spinner", ("/bin/sh", "-c", "while :; do :; done"))
    with emulated(
        plan(line("ab"), {}, inf, programs={"b": (spinner,)}, usage_interval_s=0.2), tmp_path
    ) as live:
        with pytest.raises(InputError, match="b runs nodes, spinner"):
            live.apply(StopService("b", "broker"))
        try:
            live.apply(SlowDevice("b", 0.01))
        except InputError as error:
            if "cannot create a control group" not in str(error):
                raise
            skip_or_fail("writable control groups")
        (group,) = Path("/sys/fs/cgroup").glob(f"**/birdhouse-{live.run}/b")
        live.until(lambda: "nr_throttled 0" not in (group / "cpu.stat").read_text())
        count = len(live.find(event="device-usage", device="b")) + 1
        # Unscaled, its CPU time would need 100 s to reach this.
        live.until(lambda: sum(r["busy_s"] for r in live.find(event="device-usage", device="b")[count:]) > 1)
        live.apply(SlowDevice("b"))
        quota = next(filter(Path.exists, (group / "cpu.max", group / "cpu.cfs_quota_us")))
        assert quota.read_text().split()[0] in ("max", "-1")


def flooded(message, *faults, **hardware):
    """a sends b 1000 messages a second, from 1 s to 5 s."""
    script = {1 + n / 1000: says("b/x", message(n)) for n in range(4000)}
    devices = {"a": {"x": lambda: Actor(script)}, "b": {"x": Actor}}
    world = World(equipped(plan_of(devices, [("a", "b")], link=LinkSpec(), faults=faults), "b", **hardware))
    world.run_until(60.0)
    return world


def test_a_saturated_device_serves_at_its_rate_and_overflows():
    slow = (2.0, SlowDevice("b", 0.01)), (4.0, SlowDevice("b"))
    world = flooded(lambda n: Note(str(n)), *slow, message_cpu_ms=0.1)
    times_s, usage = heard_at(world, "b/x"), {r["t"]: r for r in events(world, "device-usage")}
    rates = [2 * sum(t <= t_s < t + 0.5 for t_s in times_s) for t in (1.5, 3.5, 4.5)]
    assert rates == pytest.approx([1000, 100, 1000], abs=2)
    assert [usage[t]["busy_s"] for t in (2, 4)] == pytest.approx([0.1, 1.0], abs=0.001)
    assert sum(r.get("dropped", 0) for r in usage.values()) == 4000 - len(times_s) > 1000


def test_a_saturated_device_keeps_a_stream_in_order_across_a_pause():
    world = flooded(Letter, (2.0, Pause("b")), (3.0, Resume("b")), message_cpu_ms=5.0)
    assert [letter.number for *_, letter in actor(world, "b/x").heard] == list(range(4000))
    assert not [t_s for t_s in heard_at(world, "b/x") if 2.0 < t_s < 3.0]
    assert heard_at(world, "b/x")[-1] == pytest.approx(22.0, abs=0.3)


def test_running_work_follows_the_share():
    script = {0.0: lambda ctx: ctx.run("w", Work(LocalMessage, cost_s=3.0))}
    faults = [(1.0, SlowDevice("a", 0.1)), (11.0, SlowDevice("a"))]
    world = World(plan_of({"a": {"x": lambda: Actor(script)}}, faults=faults))
    world.run_until(60.0)
    assert heard_at(world, "a/x") == [pytest.approx(12.0)]


def test_an_answer_survives_a_commit_that_ends_while_its_request_waits():
    devices = {
        "a": {"x": lambda: Actor({1.2: says("b/x", Note("hello"))})},
        "b": {
            "x": lambda: Actor({1.0: lambda ctx: ctx.store.put(b"k", b"v")}, lambda ctx, *to: ctx.send(*to))
        },
    }
    world = World(
        plan_of(devices, [("a", "b")], faults=[(1.1, Pause("b")), (2.0, Resume("b"))], disk_sync_ms=500)
    )
    world.run_until(3.0)
    assert heard(world, "a/x") == ["hello"]


@pytest.mark.parametrize(
    ("older", "newer", "read", "expected"),
    [
        (SlowDevice("a", 0.1), SlowDevice("a", 0.9), lambda s: s.cpu_share("a", 0.5), [0.5, 0.1, 0.5]),
        (SkewClock("a", 1, 2), SkewClock("a", 3), lambda s: s.skew("a"), [(3, 2), (1, 2), (0, 0)]),
        (EmptyBattery("a"), Crash("a"), lambda s: s.down, [("a",), ("a",), ()]),
        (StopService("a", "x"), StopService("a", "x"), lambda s: s.stopped("a"), [("x",), ("x",), ()]),
        (
            CorruptFrames("a", "b", 0.1),
            CorruptFrames("b", "a", 0.2),
            lambda s: [fault.ratio for fault in s.frame_faults("a", "b")],
            [[0.2], [0.1], []],
        ),
    ],
)
def test_the_end_of_a_fault_leaves_an_older_one(older, newer, read, expected):
    state = NetworkState()
    changes = [state.apply(older), state.apply(newer)]
    seen = [read(state)]
    for change in reversed(changes):
        state.apply(inverse_of(change.fault), ends=change.number)
        seen.append(read(state))
    assert seen == expected
    for verb in (older, inverse_of(older)):
        assert resolve(parse_request(msgspec.to_builtins(verb)), line("ab")) == verb
