"""A dilated run has the times of the experiment, and the kernel's timers are as many times longer."""

import json
import sys
from statistics import median

import pytest

from tests.underlay.emulation.lab import Caller, Records, line, plan
from underlay.emulation.run.fabric import Emulation
from underlay.faults import Crash
from underlay.links.link import LinkSpec
from underlay.plan import ProgramPlan

pytestmark = [pytest.mark.emulation, pytest.mark.patient]

READ_TIMERS = """
import json, os, socket, struct, time

def timeout_s(address):
    connection = socket.socket()
    connection.setblocking(False)
    connection.connect_ex(address)
    time.sleep(2)
    state, rto_us = struct.unpack_from("B7xI", connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 12))
    return state, rto_us / 1e6

server = socket.create_server(("", 9000))
found = {"factor": os.environ["BIRDHOUSE_DILATION"]}
if os.environ["BIRDHOUSE_DEVICE"] == "a":
    found |= {"open": timeout_s(("b", 9000)), "silent": timeout_s(("c", 9000))}
    json.dump(found, open("found.json", "w"))
time.sleep(1000)
"""
ESTABLISHED, SYN_SENT = 1, 2


def test_delays_timers_faults_and_tcp_follow_the_factor(tmp_path):
    command = (sys.executable, "-c", READ_TIMERS)
    after_the_crash = ProgramPlan("timers", command, start_s=0.75)
    run_plan = plan(
        line("abc", LinkSpec(delay_ms=40)),
        {"a": lambda: Caller("b/echo", period_s=0.2)},
        3.0,
        faults=((0.5, Crash("c")),),
        programs={"a": (after_the_crash,), "b": (ProgramPlan("timers", command),)},
        route_convergence_s=0.1,
    )
    Emulation().run(run_plan, tmp_path, verify=False, dilation=4)
    records = Records(tmp_path)
    sent_s = {record["n"]: record["t"] for record in records.noted("sent", "a")}
    assert 12 <= len(sent_s) <= 15
    delays_s = [record["t"] - sent_s[record["n"]] for record in records.noted("Datagram", "b")]
    assert 0.04 <= min(delays_s) <= median(delays_s) < 0.08
    assert 0.5 <= records.faults_s()[0] < 1.5
    observed = json.loads((tmp_path / "devices/a/timers/found.json").read_text())
    assert observed["factor"] == "4"
    # RFC 6298 after one sample of 4 x 80 ms: that sample, and twice as much again, but at least 4 x 200 ms.
    assert observed["open"][0] == ESTABLISHED
    assert observed["open"][1] >= 0.32 + 0.8
    assert observed["silent"][0] == SYN_SENT, "b has no route to c, and does not say so"
    assert observed["silent"][1] == 4.0


@pytest.mark.parametrize(
    ("late_from_s", "wanted", "stopped"),
    [(0.0, True, True), (0.0, False, False), (2.4, True, False)],
    ids=["another attempt fits", "none fits", "nearly finished"],
)
def test_a_late_run_is_stopped_only_early_and_on_request(tmp_path, monkeypatch, late_from_s, wanted, stopped):
    monkeypatch.setattr("underlay.emulation.run.supervisor.beyond_repair", lambda *_: True)
    run_plan = plan(line("ab", LinkSpec()), {}, 3.0)
    Emulation().run(run_plan, tmp_path, verify=False, stop_if_late=lambda *_: wanted, warmup_s=late_from_s)
    assert ("stopped_s" in json.loads((tmp_path / "verdict.json").read_text())["health"]) == stopped
