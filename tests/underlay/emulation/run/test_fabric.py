"""Runs on Mininet: messages, faults, programs and failures. Tests wait for conditions, not for times."""

from __future__ import annotations

import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.underlay.emulation.lab import (
    EVERYBODY,
    WIRE,
    Broken,
    Caller,
    Framed,
    Records,
    channel,
    line,
    plan,
    run,
)
from tests.underlay.emulation.run.live import emulated
from underlay.emulation.run import control
from underlay.emulation.run.cleanup import FAILED
from underlay.errors import InputError, RunFailed
from underlay.faults import (
    Crash,
    Degrade,
    FailDisk,
    Heal,
    LoseDisk,
    OneWayCut,
    Partition,
    Pause,
    Restart,
    Resume,
    SlowDisk,
)
from underlay.hosting import streams
from underlay.kernel.processes import mount_tmpfs, run_to_end, unshare_mounts
from underlay.links.link import LinkSpec
from underlay.network import Device, Link, Network
from underlay.plan import ProgramPlan

pytestmark = [pytest.mark.emulation, pytest.mark.patient]

LONG_S = 3600.0
"""The duration of a run that the test stops."""

LISTEN = """
import socket
server = socket.create_server(("", 8000))
while True:
    peer, _ = server.accept()
    print(peer.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16), flush=True)
"""
SHOW_CONGESTION_CONTROL = """
import socket, time
while (link := socket.socket()).connect_ex(("a", 8000)):
    time.sleep(0.05)
print(link.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16))
"""


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    return tmp_path / "run"


def test_a_run_ends_after_its_duration_with_one_ordered_trace(folder: Path) -> None:
    with ThreadPoolExecutor() as pool:  # A run must also work outside the main thread.
        records = pool.submit(run, plan(line("abc"), {"a": lambda: Caller("c/echo")}, 1.5), folder).result()

    assert records.all[0]["event"] == "run-started"
    assert records.all[-1]["event"] == "run-ended"
    assert records.all[-1]["t"] >= 1.5
    assert [r["t"] for r in records.all] == sorted(r["t"] for r in records.all)
    assert not (folder / "shards").exists()


def test_planned_faults_are_applied_in_order_and_not_early(folder: Path) -> None:
    faults = ((0.3, Crash("b")), (0.6, Restart("b")))
    with emulated(plan(line("ab"), {}, LONG_S, faults=faults), folder) as live:
        live.wait(device="b", incarnation=2)
    crashed_s, restarted_s = Records(folder).faults_s()
    assert crashed_s >= 0.3
    assert restarted_s >= 0.6


def test_messages_cross_three_hops_both_ways_by_datagram_and_by_stream(folder: Path) -> None:
    nodes = {"a": lambda: Caller("d/echo"), "b": lambda: Caller("d/echo", Framed)}
    with emulated(plan(line("abcd"), nodes, LONG_S), folder) as live:
        live.wait(5, what="Answer")
        live.wait(5, what="FramedAnswer")
        sent = live.wait(event="messages-sent", device="a", message="Datagram")[0]
    records = Records(folder)

    assert {r["peer"] for r in records.noted("Datagram", "d")} == {"a/echo"}
    assert records.numbers("Answer", "a")[:5] == records.numbers("FramedAnswer", "b")[:5] == [1, 2, 3, 4, 5]
    assert sent["hops"] == 3 * sent["count"]
    assert {(r["source"], r["target"]) for r in records.of("link-usage")} >= {("a", "b"), ("d", "c")}


@pytest.mark.parametrize(
    ("network", "transmissions"), [(line("abc"), 2), (channel("abc"), 1)], ids=["links", "channel"]
)
def test_a_broadcast_reaches_every_neighbour(network: Network, transmissions: int, folder: Path) -> None:
    """It takes one copy per link, but one transmission for a whole channel."""
    with emulated(plan(network, {"b": lambda: Caller(EVERYBODY)}, LONG_S), folder) as live:
        for device in "ac":
            assert [r["n"] for r in live.wait(3, what="Datagram", device=device)[:3]] == [1, 2, 3]
        counted = live.wait(event="messages-sent", device="b", message="Datagram")[0]
    records = Records(folder)

    assert not records.noted("Datagram", "b")
    assert counted["count"] == transmissions * sum(r["t"] < counted["t"] for r in records.noted("sent", "b"))


def test_a_crash_is_silent_and_a_restart_finds_what_was_durable(folder: Path) -> None:
    nodes = {"a": lambda: Caller("c/echo", Framed)}
    with emulated(plan(line("abc"), nodes, LONG_S, route_convergence_s=None), folder) as live:
        live.wait(3, what="FramedAnswer")
        live.apply(Crash("c"))
        heard = live.numbers("Framed", "c")
        live.next_sent("a")
        assert not live.find(what="down"), "only the restarted device resets the connection"
        live.apply(Restart("c"))
        live.wait(what="down", device="a")
        live.wait_for_more(1, what="FramedAnswer")
    records = Records(folder)

    first, second = records.numbers("started with", "c")
    assert first == 0
    # An answered request was durable. The crash may have preceded the commit of a received one.
    assert len(set(heard) & set(records.numbers("FramedAnswer", "a"))) <= second <= len(heard)
    assert [r["incarnation"] for r in records.of("node-started", "c")] == [1, 2]


def test_a_failing_disk_ends_the_nodes_and_not_the_run_and_a_lost_one_is_empty(folder: Path) -> None:
    with emulated(plan(line("ab"), {"a": lambda: Caller("b/echo", Framed)}, LONG_S), folder) as live:
        live.apply(SlowDisk("b", 2.0))
        live.wait(what="FramedAnswer")
        live.apply(FailDisk("b"))
        live.wait(event="process-ended")
        live.wait(what="down", device="a")
        live.apply(Restart("b"))
        live.wait_for_more(1, what="FramedAnswer")
        for verb in (LoseDisk, Crash, Restart):
            live.apply(verb("b"))
        assert [start["n"] > 0 for start in live.wait(3, what="started with")] == [False, True, False]
    records = Records(folder)

    (ended,) = records.of("process-ended")
    assert (ended["device"], ended["program"]) == ("b", "nodes")
    assert [r["incarnation"] for r in records.of("node-started", "b")] == [1, 2, 3]


@pytest.mark.parametrize("times_out", [True, False], ids=["within the run", "later"])
def test_without_a_restart_the_peer_learns_of_a_crash_by_a_timeout_only(
    times_out: bool, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(streams, "USER_TIMEOUT_MS", 1200 if times_out else 600_000)
    nodes = {"a": lambda: Caller("c/echo", Framed)}
    with emulated(plan(line("abc"), nodes, LONG_S, route_convergence_s=None), folder) as live:
        live.wait(what="FramedAnswer")
        live.apply(Crash("c"))
        sent = live.next_sent("a")
        if times_out:
            live.wait(what="down", device="a")
        else:
            live.wait_for_more(25, what="sent")
            assert not live.find(what="down")
        assert sent.isdisjoint(live.numbers("FramedAnswer", "a"))


@pytest.mark.parametrize("convergence_s", [None, 0.5], ids=["fixed routes", "converging routes"])
def test_a_crashed_device_forwards_nothing_until_routes_lead_around_it(convergence_s, folder: Path) -> None:
    slow = LinkSpec(rate_kbps=10_000, delay_ms=30)
    ends = (("a", "b", WIRE), ("b", "c", WIRE), ("a", "d", slow), ("d", "c", slow))
    ring = Network(tuple(Device(n) for n in "abcd"), tuple(Link(a, b, spec, spec) for a, b, spec in ends))
    nodes = {"a": lambda: Caller("c/echo", period_s=0.05)}
    run_plan = plan(ring, nodes, LONG_S, route_convergence_s=convergence_s, usage_interval_s=0.1)
    with emulated(run_plan, folder) as live:
        live.next_delivered("a", "c")
        live.apply(Crash("b"))
        if convergence_s is None:
            assert live.next_cut("a", "b").isdisjoint(live.numbers("Datagram", "c"))
        else:
            (crashed,), (changed,) = live.wait(event="fault-applied"), live.wait(event="routes-changed")
            assert changed["t"] >= crashed["t"] + convergence_s
            live.next_delivered("a", "c")


def test_cuts_partitions_and_degraded_links_act_and_heal(folder: Path) -> None:
    """Both devices send to each other over a lossless link."""
    nodes = {"a": lambda: Caller("b/echo", period_s=0.05), "b": lambda: Caller("a/echo", period_s=0.05)}
    run_plan = plan(line("ab"), nodes, LONG_S, route_convergence_s=None, usage_interval_s=0.1)
    with emulated(run_plan, folder) as live:

        def round_trips_s():
            sent = live.next_delivered("a", "a", "Answer")
            times_s = {(r["what"], r["n"]): r["t"] for r in live.find(event="noted", device="a")}
            return [times_s["Answer", n] - times_s["sent", n] for n in sent]

        live.apply(OneWayCut("b", "a"))
        lost_from_b = live.next_cut("b", "a")
        live.next_delivered("a", "b")
        live.apply(Heal())
        live.next_delivered("b", "a")
        live.apply(Partition((("a",), ("b",))))
        lost_from_a = live.next_cut("a", "b")
        lost_from_b |= live.next_cut("b", "a")
        live.apply(Heal())
        live.until(lambda: min(round_trips_s()) < 0.4)
        live.apply(Degrade("a", "b", {"delay_ms": 200.0}))
        assert min(round_trips_s()) >= 0.4
    records = Records(folder)

    assert [r["fault"]["fault"] for r in records.of("fault-applied")] == [
        "one-way-cut", "heal", "partition", "heal", "degrade",
    ]  # fmt: skip
    assert lost_from_a.isdisjoint(records.numbers("Datagram", "b"))
    assert lost_from_b.isdisjoint(records.numbers("Datagram", "a"))


@pytest.mark.parametrize("injected", [False, True], ids=["planned", "injected"])
def test_a_backlog_is_sent_when_its_degrade_ends(folder: Path, injected: bool) -> None:
    """At the fault's rate, one datagram would block the link for over an hour."""
    crawl = Degrade("a", "b", {"rate_kbps": 1e-5})
    faults = () if injected else ((0.5, crawl), (1.5, Degrade("a", "b")))
    nodes = {"a": lambda: Caller("b/echo", period_s=0.05)}
    with emulated(plan(line("ab"), nodes, LONG_S, faults=faults), folder) as live:
        if injected:
            control.inject(crawl, live.run, for_s=1.0)
        live.until(lambda: len(live.find(event="fault-applied")) == 2)
        live.next_delivered("a", "b")


def test_a_paused_device_answers_late_but_loses_nothing(folder: Path) -> None:
    with emulated(plan(line("ab"), {"a": lambda: Caller("b/echo")}, LONG_S), folder) as live:
        live.wait(what="Answer")
        live.apply(Pause("b"))
        assert live.next_sent("a").isdisjoint(live.numbers("Answer", "a"))
        live.apply(Resume("b"))
        live.next_delivered("a", "a", "Answer")
        answers = live.numbers("Answer", "a")
    assert answers == list(range(1, len(answers) + 1))


SERVER = """
import pathlib, socket, sys, time
starts = pathlib.Path(sys.argv[1]) / "starts"
starts.write_text((starts.read_text() if starts.exists() else "") + "x")
print("serving as", sys.argv[2], starts.read_text(), flush=True)
with socket.create_server((sys.argv[2], 8000)) as server:
    while True:
        server.accept()
"""


def test_a_program_serves_before_nodes_start_and_its_folder_survives_a_crash(folder: Path) -> None:
    server = ProgramPlan(
        "server", (sys.executable, "{dir}/server.py", "{dir}", "{ip}"), {"server.py": SERVER}, ready_port=8000
    )
    with emulated(plan(line("ab"), {}, LONG_S, programs={"b": (server,)}), folder) as live:
        live.apply(Crash("b"))
        live.apply(Restart("b"))
        live.wait(device="b", incarnation=2)

    lines = (folder / "logs" / "b-server.log").read_text().split("\n")
    assert [text.split()[-1] for text in lines if text] == ["x", "xx"]
    assert (folder / "devices" / "b" / "server" / "starts").read_text() == "xx"


def test_every_device_speaks_the_tcp_that_the_simulation_models(folder: Path) -> None:
    show = ProgramPlan("show", (sys.executable, "-c", SHOW_CONGESTION_CONTROL), expected_to_end=True)
    server = ProgramPlan("server", (sys.executable, "-c", LISTEN), ready_port=8000)
    with emulated(plan(line("abc"), {}, LONG_S, programs={"a": (server,), "c": (show,)}), folder) as live:
        show_log, server_log = folder / "logs" / "c-show.log", folder / "logs" / "a-server.log"
        assert "cubic" in live.until(show_log.read_text)
        live.until(lambda: "cubic" in server_log.read_text())


def test_a_program_that_ends_by_itself_is_reported_with_its_last_lines(folder: Path) -> None:
    dying = ProgramPlan("dying", ("/bin/sh", "-c", "echo I cannot go on; exit 7"))
    with emulated(plan(line("ab"), {}, LONG_S, programs={"a": (dying,)}), folder) as live:
        (ended,) = live.wait(event="process-ended", device="a")

    assert (ended["program"], ended["status"], ended["last_lines"]) == ("dying", 7, ["I cannot go on"])
    assert "dying" not in (folder / "verdict.json").read_text(), "it is no limit of the emulator"


def test_a_program_that_does_not_exist_is_wrong_input(folder: Path) -> None:
    missing = ProgramPlan("missing", ("/no/such/program",))
    with pytest.raises(InputError, match="/no/such/program"):
        run(plan(line("ab"), {}, 1.0, programs={"a": (missing,)}), folder)
    assert not folder.exists()


def test_a_handler_that_raises_fails_the_run_and_keeps_the_logs(folder: Path) -> None:
    with pytest.raises(RunFailed, match="this node is broken on purpose"):
        run(plan(line("ab"), {"b": Broken}, LONG_S), folder)

    assert "ZeroDivisionError" in (folder / "logs" / "b.log").read_text()
    assert "broken on purpose" in (folder / FAILED).read_text()
    assert sorted(path.name for path in folder.iterdir()) == [FAILED, "logs"]


def test_two_runs_side_by_side_do_not_disturb_each_other(tmp_path: Path) -> None:
    run_plan = plan(line("abc"), {"a": lambda: Caller("c/echo")}, LONG_S)
    with emulated(run_plan, tmp_path / "one") as one, emulated(run_plan, tmp_path / "two") as two:
        for live in (one, two):
            live.wait_for_more(8, what="Answer")
            answers = live.numbers("Answer", "a")
            assert answers == list(range(1, len(answers) + 1))


def test_a_full_disk_is_one_clear_error(tmp_path: Path) -> None:
    """The run's folder is on a tiny file system, which only a child of this test ever sees."""
    small = tmp_path / "small"
    small.mkdir()
    said_by, says = os.pipe()
    pid = os.fork()
    if pid == 0:
        run_to_end(lambda: _fill_the_disk(small, says))
    os.close(says)
    with open(said_by) as pipe:
        message = pipe.read()
    os.waitpid(pid, 0)

    assert message.startswith("RunFailed: the disk is full"), message


def _fill_the_disk(small: Path, says: int) -> None:
    unshare_mounts()
    mount_tmpfs(small, 256 * 1024)
    nodes = {device: (lambda: Caller(EVERYBODY, period_s=0.001)) for device in "abc"}
    try:
        run(plan(line("abc"), nodes, 600.0), small / "run")
        outcome = "no error"
    except Exception as error:
        outcome = f"{type(error).__name__}: {error}"
    os.write(says, outcome.encode())
