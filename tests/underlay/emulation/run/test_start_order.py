"""The order of a start: probes, servers, the clock, and then the other programs."""

import re
from itertools import pairwise
from math import inf

import pytest
from scapy.layers.inet import ICMP, IP, TCP

import birdhouse
from tests.underlay.emulation import lab
from tests.underlay.emulation.run.live import emulated
from topologies.captures import read_analysis
from topologies.packets import read_packets
from underlay.errors import InputError, RunFailed
from underlay.faults import Crash, Pause, Restart, Resume, StartService, StopService
from underlay.plan import ProgramPlan

pytestmark = [pytest.mark.emulation, pytest.mark.patient]

SAYS_WHEN = 'test -e "$BIRDHOUSE_STARTED" && echo running || echo early; exec sleep 1000'
SENT_BYTES = 256 * 1024


def shell(name, device, script, **keys):
    return {"name": name, "devices": device, "argv": ["sh", "-c", script], **keys}


def pair(*programs, **keys):
    network = {"shape": "plain", "hosts": ["a", "b"]}
    return {"network": network, "duration_s": 5, "program": list(programs), **keys}


def timed_lines(log):
    lines = log.read_text().splitlines() if log.exists() else []
    return [(float(time_s), text) for time_s, _, text in (line.partition(" ") for line in lines)]


@pytest.mark.slow
@pytest.mark.needs("iperf3")
class TestAProbedRun:
    @pytest.fixture(scope="class")
    @classmethod
    def result(cls, tmp_path_factory):
        done = {"expected_to_end": True}
        spec = {
            "network": {"shape": "plain"},
            "duration_s": 7,
            "link": [
                {"between": ["a", "b"], "profile": "ideal", "rate_kbps": 2000, "delay_ms": 20},
                # The probes speed this link up.
                {"between": ["b", "slow"], "profile": "ideal", "rate_kbps": 5, "delay_ms": 200},
                {"between": ["b", "cut"], "profile": "ideal"},
            ],
            "program": [
                shell("server", "b", "exec iperf3 -s", ready={"port": 5201}),
                shell("early", "slow", "ping -c 1 b", ready={"log": "1 received"}, **done),
                shell("client", "a", f"iperf3 -c b -n {SENT_BYTES}", **done),
                shell("ping", "cut", "exec ping -i 0.1 b", figures={"number": r"icmp_seq=(\d+) ttl"}),
            ],
            "fault": [{"kind": "link-down", "between": ["b", "cut"], "at_s": 2, "for_s": 2}],
            "fabric": {"dilation": 1},
            "pcap": True,
        }
        return birdhouse.run(spec, fabric="mininet", out=tmp_path_factory.mktemp("probed") / "run")

    def test_a_client_has_its_link_to_itself_from_its_first_packet(self, result):
        packets = read_packets([result.folder / "captures/a-b.pcapng"])
        assert all(TCP in packet for packet in packets)
        assert packets[0][TCP].flags == "S"
        assert packets[0].comment is None

    def test_the_counters_have_the_traffic_of_a_client(self, result):
        analysis = read_analysis(result.folder)
        packets = read_packets([result.folder / "captures/a-b.pcapng"])
        sent = [packet for packet in packets if packet[TCP].dport == 5201 and packet.comment is None]
        (forward,) = (direction for direction in analysis.directions if direction.source == "a")
        assert forward.bytes_counted >= sum(packet[IP].len for packet in sent) > SENT_BYTES / 2
        assert "no frame was carried" not in (result.folder / "verdict.json").read_text()

    def test_packets_before_the_clock_are_captured_but_not_counted(self, result):
        packets = read_packets([result.folder / "captures/b-slow.pcapng"])
        assert [(packet[ICMP].type, packet.comment) for packet in packets] == [
            (8, b"before the clock"),
            (0, b"before the clock"),
        ]
        assert read_analysis(result.folder).agrees

    def test_a_server_finds_the_planned_link_and_not_that_of_the_probes(self, result):
        log = (result.folder / "logs/slow-early.log").read_text()
        assert float(re.search(r"time=([\d.]+) ms", log)[1]) >= 400

    def test_a_cut_is_the_gap_in_a_figure(self, result):
        _, restored_s = lab.Records(result.folder).faults_s()
        ((before, after),) = (
            (this, following)
            for this, following in pairwise(result.samples())
            if following["value"] != this["value"] + 1
        )
        assert after["time_s"] >= round(restored_s, 3)
        gap_s = result.summary.own_figures["number"].statistics.gap_max_s
        assert gap_s == pytest.approx(after["time_s"] - before["time_s"])


def test_a_program_starts_once_at_its_time_or_when_its_fault_ends(tmp_path):
    def says_when(start_s):
        return (ProgramPlan("p", ("sh", "-c", SAYS_WHEN), start_s=start_s, timed_log=True),)

    programs = {"a": says_when(None), "b": says_when(0.0)} | dict.fromkeys("cdefghi", says_when(1.0))
    faults = (
        # These end before the program's time.
        *((0.1, fault) for fault in (Crash("d"), Pause("e"), StopService("f", "p"))),
        *((0.3, fault) for fault in (Restart("d"), Resume("e"), StartService("f", "p"))),
        # These end after it.
        *((0.5, fault) for fault in (Crash("g"), Pause("h"), StopService("i", "p"))),
        *((1.5, fault) for fault in (Restart("g"), Resume("h"), StartService("i", "p"))),
    )
    earliest_s = dict.fromkeys("ab", 0.0) | dict.fromkeys("cdef", 1.0) | dict.fromkeys("ghi", 1.5)
    logs = {device: tmp_path / "run/logs" / f"{device}-p.log" for device in programs}
    plan = lab.plan(lab.line("abcdefghi"), {}, 1000.0, faults=faults, programs=programs)
    with emulated(plan, tmp_path / "run") as live:
        live.until(lambda: all(map(timed_lines, logs.values())))
    for device, log in logs.items():
        ((time_s, text),) = timed_lines(log)
        assert text == ("early" if device == "a" else "running")
        assert time_s >= earliest_s[device], device


def test_live_counts_on_the_clock_and_does_not_wait_for_a_later_program():
    spec = pair(
        shell("now", "a", SAYS_WHEN),
        shell("soon", "a", SAYS_WHEN, start_s=3),
        shell("late", "a", SAYS_WHEN, start_s=1000, ready={"log": "running"}),
    )
    with birdhouse.live(spec) as net:
        assert net.status()["devices"]["a"]["services"]["now"]["state"] == "ready"
        net.wait_for(lambda: "running" in net.logs("a", "soon"))
        assert net.status()["t_s"] >= 3
        assert net.status()["devices"]["a"]["services"]["late"]["state"] == "waiting"


@pytest.mark.parametrize(("duration_s", "start_s"), [(1000.0, 0.0), (1000.0, 0.3), (inf, 0.0)])
def test_a_command_that_cannot_be_executed_is_one_error(tmp_path, capfd, duration_s, start_s):
    missing = ProgramPlan("missing", ("/no/such/program",), expected_to_end=True, start_s=start_s)
    plan = lab.plan(lab.line("ab"), {}, duration_s, programs={"a": (missing,), "b": (missing,)})
    with pytest.raises(InputError, match="cannot start '/no/such/program' on a"):
        lab.run(plan, tmp_path / "run")
    assert not capfd.readouterr().err


@pytest.mark.slow
def test_a_check_that_fails_names_the_programs_that_have_not_started(tmp_path):
    spec = pair(
        shell("database", "a", SAYS_WHEN),
        shell("web", "b", SAYS_WHEN, ready={"port": 4000, "timeout_s": 0.1}),
        fabric={"dilation": 1},
    )
    with pytest.raises(RunFailed, match=r"(?s)web is not ready.*Not started yet: database.*a `ready` too"):
        birdhouse.run(spec, fabric="mininet", out=tmp_path / "run")
