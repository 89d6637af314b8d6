"""Dead processes and live faults on Mininet, and disk faults on both fabrics. Tests wait for conditions."""

import sys
from math import inf
from pathlib import Path

import pytest

from tests.needs import skip_or_fail
from tests.underlay.emulation.lab import Broken, Caller, Framed, line, plan
from tests.underlay.emulation.run.live import TALKER, both_fabrics, emulated, output_of
from underlay.emulation.run import control
from underlay.errors import InputError
from underlay.faults import Crash, LinkDown, LoseDisk, Pause, Restart, Resume, RotDisk, SlowDisk
from underlay.faults.requests import parse_request
from underlay.plan import DevicePlan, NodePlan, ProgramPlan, merge_plans

CALLS_B = {"a": lambda: Caller("b/echo", Framed)}


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.parametrize("duration_s", [inf, 3600.0], ids=["up", "run"])
def test_a_killed_process_fails_its_device_until_the_restart(duration_s, tmp_path):
    with emulated(plan(line("ab"), CALLS_B, duration_s, programs={"b": (TALKER,)}), tmp_path) as live:
        live.wait(3, what="FramedAnswer")
        before = live.status("b")
        assert live.kill("b", before["nodes"]) == {"nodes": "the nodes' process was killed by signal 9"}
        acknowledged = len(live.find(what="FramedAnswer"))
        assert not live.apply(Restart("b")).warning
        assert live.wait(2, what="started with")[1]["n"] >= acknowledged
        live.wait_for_more(3, what="FramedAnswer")
        between = live.status("b")
        assert (between["failed"], between["programs"]) == ({}, before["programs"])

        assert list(live.kill("b", before["programs"]["talker"])) == ["talker"]
        live.apply(Restart("b"))
        after = live.status("b")
        assert (after["failed"], after["nodes"]) == ({}, between["nodes"])
        assert after["programs"] != before["programs"]
        assert "nothing to undo" in live.apply(Restart("b")).warning
        assert [r["program"] for r in live.find(cause="killed", status=-9)] == ["nodes", "talker"]
    assert "b: the nodes' process was killed" in (tmp_path / "verdict.json").read_text()


@pytest.mark.emulation
@pytest.mark.patient
def test_an_exception_in_a_network_that_is_up_is_shown_and_spares_the_others(tmp_path):
    with emulated(plan(line("abc"), {**CALLS_B, "c": Broken}, inf), tmp_path) as live:
        live.wait(device="c", cause="error")
        assert "ZeroDivisionError" in live.status("c")["failed"]["nodes"]
        assert "ZeroDivisionError" in control.status(live.run)["events"][-1]["text"]
        live.wait_for_more(2, what="FramedAnswer")


@pytest.mark.emulation
@pytest.mark.patient
def test_the_end_of_a_live_fault_leaves_the_others(tmp_path):
    with emulated(plan(line("abc"), {}, inf), tmp_path) as live:
        lasting = [live.apply(Crash("c"), for_s=1e8).number, live.apply(LinkDown("a", "b")).number]
        for brief in ({"kind": "crash", "device": "c"}, {"kind": "partition", "groups": [["b"]]}):
            live.wait(ends=live.apply(parse_request({**brief, "for_s": 0.1})).number)
        with pytest.raises(InputError, match="for_s"):
            live.apply(Restart("c"), for_s=1.0)
        status = control.status(live.run)
        assert [fault["number"] for fault in status["faults"]] == lasting
        assert (status["cut"], status["devices"]["c"]["up"]) == ([["a", "b"], ["b", "a"]], False)


@pytest.mark.emulation
@pytest.mark.patient
def test_faults_may_hit_a_device_that_is_still_starting(tmp_path):
    verbs = (Crash, Restart, Crash, Restart, Pause, Crash, Restart, Pause, Resume)
    faults = tuple((0.0, verb("b")) for verb in verbs)
    with emulated(plan(line("ab"), CALLS_B, inf, faults=faults), tmp_path) as live:
        live.wait(device="b", incarnation=4)
        live.wait_for_more(2, what="FramedAnswer")


DUAL_STACK = """
import signal, socket, time
while (client := socket.socket(socket.AF_INET6)).connect_ex(("::ffff:" + socket.gethostbyname("a"), 7000)):
    time.sleep(0.05)
open("connected", "w").close()
signal.pause()
"""


@pytest.mark.emulation
@pytest.mark.patient
def test_a_crash_destroys_dual_stack_connections(tmp_path):
    if not Path("/proc/net/tcp6").exists():
        skip_or_fail("a kernel with IPv6")
    programs = {"b": (ProgramPlan("client", (sys.executable, "-c", DUAL_STACK)),)}
    with emulated(plan(line("ab"), {}, inf, programs=programs), tmp_path) as live:
        live.until((tmp_path / "devices/b/client/connected").exists)
        live.apply(Crash("b"))
        assert output_of(live.run, "b", "cat", "/proc/net/tcp6")[1].splitlines()[1:] == []


@pytest.mark.emulation
@pytest.mark.patient
def test_a_lost_disk_takes_the_files_of_programs(tmp_path):
    with emulated(plan(line("ab"), {}, inf, programs={"b": (TALKER,)}), tmp_path) as live:
        file = tmp_path / "devices/b/talker/state"
        file.touch()
        for verb in (Crash, Restart, LoseDisk, Crash):
            live.apply(verb("b"))
        assert file.exists()
        live.apply(Restart("b"))
        assert not file.exists()


@both_fabrics
def test_a_rotten_disk_keeps_its_nodes_down_until_it_is_replaced(fabric, tmp_path):
    with fabric(plan(line("ab"), {"a": lambda: Caller("b/echo")}, 3600.0), tmp_path) as live:
        live.wait(10, what="Answer")
        live.apply(RotDisk("b"))
        live.wait_for_more(3, what="Answer")
        live.apply(Crash("b"))
        for count in (1, 2):
            live.apply(Restart("b"))
            live.wait(count, device="b", cause="disk-damaged")
        live.apply(LoseDisk("b"))
        live.apply(Restart("b"))
        assert [r["n"] for r in live.wait(2, what="started with")] == [0, 0]
        live.wait_for_more(2, what="Answer")


@both_fabrics
def test_a_slow_disk_delays_only_what_follows_a_write(fabric, tmp_path):
    """b's commit outlasts the test. Its handlers still run, and its other node still sends."""
    run_plan = plan(line("abc"), CALLS_B, inf)
    other = NodePlan("other", lambda: Caller("c/echo"), 7001)
    run_plan.devices["b"] = merge_plans(run_plan.devices["b"], DevicePlan(nodes=(other,)))
    with fabric(run_plan, tmp_path) as live:
        for verb in (Crash("a"), Crash("b"), SlowDisk("b", commit_ms=600_000.0)):
            live.apply(verb)
        answered = live.find(what="FramedAnswer")
        live.apply(Restart("b"))
        live.apply(Restart("a"))
        live.wait_for_more(5, device="b", what="Framed")
        live.wait_for_more(5, device="b", what="Answer")
        assert live.find(what="FramedAnswer") == answered


@both_fabrics
@pytest.mark.parametrize("slow", [SlowDisk("b", commit_ms=300.0), SlowDisk("b", 300.0)], ids=["ms", "factor"])
def test_no_answer_leaves_before_its_slow_commit_and_none_is_lost(fabric, slow, tmp_path):
    """Only a lower bound is asserted, which no load can break."""
    with fabric(plan(line("ab"), CALLS_B, inf), tmp_path) as live:
        for verb in (Crash("a"), Crash("b"), slow):
            live.apply(verb)
        heard, answered = (len(live.find(what=what)) for what in ("Framed", "FramedAnswer"))
        live.apply(Restart("b"))
        live.apply(Restart("a"))
        live.wait(answered + 5, what="FramedAnswer")
        live.apply(SlowDisk("b"))
        answers = live.wait(answered + 15, what="FramedAnswer")[answered:]
        pairs = list(zip(live.find(what="Framed")[heard:], answers, strict=False))
        assert all(request["n"] == answer["n"] for request, answer in pairs)
        assert min(answer["t"] - request["t"] for request, answer in pairs[:5]) >= 0.3
