"""The ether on real TAPs: hosts observe the models' decisions, and every frame is counted."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from scapy.utils import RawPcapNgReader

from tests.underlay.emulation.ether.ether_rig import bare_plan, rig
from tests.underlay.emulation.ether.running import SEED, line, radio, running
from tests.waiting import PATIENCE_S, until
from underlay.emulation.ether.emulator import Ether
from underlay.emulation.ether.hops import HopTotals
from underlay.emulation.ether.lag import EtherLag, LagHistogram, LagSummary
from underlay.emulation.ether.messages import Totals
from underlay.emulation.ether.process import EtherProcess
from underlay.errors import RunFailed
from underlay.links.link import LOST, LinkModel, LinkSpec
from underlay.network import link_rng

pytestmark = pytest.mark.linux

WIRE = LinkSpec()
IP_BYTES, UDP_BYTES = 20, 8


def ledger(totals: Totals, source: str, target: str) -> HopTotals:
    (found,) = (hop for hop in totals.hops if (hop.source, hop.target) == (source, target))
    return found


@pytest.mark.emulation
def test_exactly_the_frames_the_model_drops_are_missing(tmp_path: Path) -> None:
    """The receiver misses the frames that the simulation's model, given the same seed, loses, and no
    others."""
    network = line(LinkSpec(delay_ms=1.0, loss_ratio=0.3, burst_frames=3.0))
    frames = 400
    with running(network, tmp_path) as run:
        run.start()
        for number in range(frames):
            run.send("a", "b", number.to_bytes(4))
        seen = {int.from_bytes(payload) for payload in run.received("b")}
        totals = run.ether.stop()
    link = network.links[0]
    model = LinkModel(link.forward, link_rng(SEED, link, "a"))
    passed = {
        number
        for number in range(frames)
        if model.arrival_of(float(number), IP_BYTES + UDP_BYTES + 4) != LOST
    }
    assert seen == passed
    hop = ledger(totals, "a", "b")
    assert (hop.offered, hop.dropped, hop.written, hop.under_way) == (
        frames,
        frames - len(seen),
        len(seen),
        0,
    )


@pytest.mark.emulation
def test_usage_is_what_was_sent(tmp_path: Path) -> None:
    """Usage records add up to the frames and bytes of the run; the Ethernet header does not count, framing
    does."""
    spec = LinkSpec(rate_kbps=1000.0, mtu_bytes=100, overhead_bytes=10)
    with running(
        line(spec), tmp_path, usage_interval_s=0.1, frame_class=lambda packet: packet[-1] == 1
    ) as run:
        run.send("a", "b", b"before the run")
        assert run.received("b") == [b"before the run"]
        run.start()
        for total in (20, 40):
            for number in range(20):
                run.send("a", "b", bytes(171) + bytes([number % 2]))
            assert len(run.received("b")) == 20
            until(lambda total=total: sum(r["frames"] for r in run.records("link-usage")) >= total)
        run.ether.stop()
    usage = run.records("link-usage")
    on_air = IP_BYTES + UDP_BYTES + 172 + 2 * 10
    assert {(record["link"], record["source"], record["target"]) for record in usage} == {("a-b", "a", "b")}
    assert len(usage) > 1
    assert sum(record["frames"] for record in usage) == 40
    assert sum(record["bytes_on_air"] for record in usage) == 40 * on_air
    assert sum(record["data_bytes"] for record in usage) == 20 * on_air
    assert sum(record["airtime_s"] for record in usage) == pytest.approx(40 * on_air * 8e-6)
    assert sum(record["frames"] for record in run.records("ether-lag")) == 40


@pytest.mark.emulation
def test_a_full_queue_drops_the_tail(tmp_path: Path) -> None:
    """Of a burst, the link takes what its queue holds, and loses none of it to what comes later."""
    with running(line(LinkSpec(rate_kbps=10.0, queue_bytes=1000)), tmp_path) as run:
        run.start()
        for number in range(50):
            run.send("a", "b", number.to_bytes(1) * 72)
        seen = [payload[0] for payload in run.received("b")]
        hop = ledger(run.ether.stop(), "a", "b")
    assert seen[:10] == list(range(10))
    # It would take 4 s to send them all: even where the burst was interrupted, the queue was full for most.
    assert seen == sorted(seen)
    assert len(seen) < 50
    assert hop.dropped == 50 - len(seen)


@pytest.mark.emulation
def test_a_cut_is_one_way_and_can_be_undone(tmp_path: Path) -> None:
    with running(line(LinkSpec(delay_ms=5.0)), tmp_path) as run:
        run.start()
        run.ether.cut([("a", "b")])
        run.send("a", "b", b"too late")
        run.send("b", "a", b"other way")
        assert run.received("b") == []
        assert run.received("a") == [b"other way"]
        run.ether.restore([("a", "b")])
        run.send("a", "b", b"mended")
        assert run.received("b") == [b"mended"]
        hop = ledger(run.ether.stop(), "a", "b")
    assert (hop.offered, hop.cut, hop.written, hop.under_way) == (2, 1, 1, 0)
    assert sum(record["cut"] for record in run.records("link-usage")) == 1


@pytest.mark.emulation
def test_a_cut_drops_frames_in_flight(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The ether's own process cuts the hop just after it has scheduled the frame, so there is no race."""
    monkeypatch.setattr(EtherProcess, "_observe", lambda ether, *_: ether.cut([("a", "b")], cut=True))
    with running(line(LinkSpec(delay_ms=5.0)), tmp_path) as run:
        run.start()
        run.ether.log_probes()  # Turns the observer on.
        run.send("a", "b", b"in flight")
        assert run.received("b") == []
        hop = ledger(run.ether.stop(), "a", "b")
    assert (hop.offered, hop.cut, hop.written) == (1, 1, 0)
    usage = run.records("link-usage")
    assert sum(record["frames"] for record in usage) == sum(record["cut"] for record in usage) == 1


@pytest.mark.emulation
def test_a_reconfigured_link_uses_the_new_spec(tmp_path: Path) -> None:
    """After a degradation the new spec holds, in one direction only."""
    with running(line(WIRE), tmp_path) as run:
        run.start()
        run.ether.reconfigure("a-b", "a", "b", LinkSpec(loss_ratio=1.0))
        run.send("a", "b", b"lost")
        run.send("b", "a", b"passes")
        assert run.received("a") == [b"passes"]
        assert run.received("b") == []
        run.ether.reconfigure("a-b", "a", "b", WIRE)
        run.send("a", "b", b"restored")
        assert run.received("b") == [b"restored"]


@pytest.mark.emulation
@pytest.mark.parametrize("network_of", [line, radio])
def test_a_backlog_drains_when_the_rate_is_restored(tmp_path: Path, network_of) -> None:
    """At the fault's rate, each frame would take over two hours."""
    planned = LinkSpec(rate_kbps=1000.0)
    network = network_of(planned)
    (medium,) = (*network.links, *network.channels)
    payloads = [bytes([number]) for number in range(3)]
    with running(network, tmp_path) as run:
        run.start()
        slow = planned.changed({"rate_kbps": 1e-5})
        run.ether.reconfigure(medium.name, "a", "b", slow)
        for payload in payloads:
            run.send("a", "b", payload)
        until(lambda: run.under_way() == 3)
        run.ether.reconfigure(medium.name, "a", "b", planned)
        assert run.received("b") == payloads


@pytest.mark.emulation
@pytest.mark.parametrize("network_of", [line, radio])
def test_frames_that_are_still_queued_at_the_end_are_not_counted(tmp_path: Path, network_of) -> None:
    """The first frame takes over two hours, so the others start after the run's hour."""
    with running(network_of(LinkSpec(rate_kbps=1e-5)), tmp_path, duration_s=3600.0) as run:
        run.start()
        for _ in range(3):
            run.send("a", "b", b"slow")
        until(lambda: run.under_way() == 3)
        run.ether.stop()
    assert sum(record["frames"] for record in run.records("link-usage")) == 1


@pytest.mark.emulation
def test_a_unicast_on_a_channel_reaches_only_its_addressee(tmp_path: Path) -> None:
    """It is one transmission, and costs receive time at every device in range."""
    with running(radio(LinkSpec(rate_kbps=1000.0)), tmp_path) as run:
        run.start()
        run.send("b", "a", b"for a")
        assert run.received("a") == [b"for a"]
        assert run.received("c") == []
        run.ether.stop()
    usage = {(record["source"], record["target"]): record for record in run.records("link-usage")}
    assert usage.keys() == {("b", "*"), ("b", "a"), ("b", "c")}
    sent = usage["b", "*"]
    assert (sent["frames"], sent["bytes_on_air"]) == (1, IP_BYTES + UDP_BYTES + 5)
    assert usage["b", "c"]["received_s"] == usage["b", "a"]["received_s"] == sent["airtime_s"] > 0.0


@pytest.mark.emulation
def test_a_broadcast_on_a_channel_is_sent_once(tmp_path: Path) -> None:
    """Only the devices in range receive it. A cut affects one receiver."""
    with running(radio(LinkSpec(rate_kbps=1000.0)), tmp_path) as run:
        run.start()
        run.broadcast("b", b"all")
        assert run.received("a") == run.received("c") == [b"all"]
        run.broadcast("a", b"only b")
        assert run.received("b") == [b"only b"]
        assert run.received("c") == []
        run.ether.cut([("b", "c")])
        run.broadcast("b", b"not c")
        assert run.received("a") == [b"not c"]
        assert run.received("c") == []
        run.ether.stop()
    usage = run.records("link-usage")
    assert sum(record["frames"] for record in usage if record["source"] == "b") == 2
    assert sum(record["cut"] for record in usage) == 1


@pytest.mark.emulation
def test_captures_hold_every_frame_and_mark_the_lost(tmp_path: Path) -> None:
    """Frames in the file are those offered; those that did not arrive say why."""
    with running(line(LinkSpec(loss_ratio=0.5), WIRE), tmp_path) as run:
        run.start()
        run.ether.capture(tmp_path / "pcap")
        for number in range(100):
            run.send("a", "b", number.to_bytes(1))
        arrived = len(run.received("b"))
        run.ether.cut([("a", "b")])
        run.send("a", "b", b"cut")
        run.send("b", "a", b"back")
        assert run.received("a") == [b"back"]
        run.ether.stop()
    with RawPcapNgReader(str(tmp_path / "pcap" / "a-b.pcapng")) as reader:
        # scapy's types know only the first version of its metadata.
        read: Iterator[tuple[bytes, Any]] = iter(reader)
        frames = [(frame, meta.comments or [], meta.ifname) for frame, meta in read]
    forward = [(frame, comments) for frame, comments, interface in frames if interface == b"a -> b"]
    assert [frame[-1] for frame, _ in forward[:100]] == list(range(100))
    assert sum(comments == [b"lost on the air"] for _, comments in forward) == 100 - arrived
    assert forward[100][0].endswith(b"cut")
    assert forward[100][1] == [b"cut by a fault"]
    assert [interface for frame, _, interface in frames if frame.endswith(b"back")] == [b"b -> a"]
    assert (tmp_path / "pcap" / "b-c.pcapng").exists()


@pytest.mark.emulation
def test_a_dead_ether_is_reported(tmp_path: Path) -> None:
    """A command to a killed ether raises an error."""
    with running(line(WIRE), tmp_path) as run:
        os.kill(run.ether.pid, signal.SIGKILL)
        with pytest.raises(RunFailed, match="exited unexpectedly"):
            run.start()


@pytest.mark.emulation
def test_a_full_disk_is_reported() -> None:
    """An ether that cannot write its records says why, at the latest when it is stopped."""
    with rig(line(WIRE)) as built:
        ether = Ether.fork(
            bare_plan(built.network, SEED, usage_interval_s=3600.0), built.ports, Path("/dev/full")
        )
        try:
            ether.start(time.monotonic())
            end = built.namespaces["a"].socket()
            end.sendto(b"x", (built.ip["b"], 7000))
            end.close()
            until(lambda: ledger(ether.totals(), "a", "b").written == 1)
            with pytest.raises(RunFailed, match="No space left on device"):
                ether.stop()
        finally:
            ether.kill()


@pytest.mark.emulation
def test_the_ether_ends_when_the_runner_is_gone(tmp_path: Path) -> None:
    """No ether outlives a runner that was killed."""
    with rig(line(WIRE)) as built:
        reader, writer = os.pipe()
        runner = os.fork()
        if runner == 0:
            ether = Ether.fork(bare_plan(built.network, SEED), built.ports, tmp_path / "ether.jsonl")
            os.write(writer, ether.pid.to_bytes(4))
            signal.pause()
        ether_pid = os.pidfd_open(int.from_bytes(os.read(reader, 4)))
        os.close(reader)
        os.close(writer)
        os.kill(runner, signal.SIGKILL)
        os.waitpid(runner, 0)
        try:
            assert ended(ether_pid, PATIENCE_S)
        finally:
            os.close(ether_pid)


def ended(pidfd: int, wait_s: float) -> bool:
    import select

    poll = select.poll()
    poll.register(pidfd, select.POLLIN)
    return bool(poll.poll(wait_s * 1e3))


def test_lag_percentiles_count_every_frame() -> None:
    """Percentiles of an interval and in total; resolution 10 us, rounded up."""
    lag = LagHistogram()
    lag.current.update({4: 99, 200: 1})
    assert lag.end_interval() == LagSummary(frames=100, p50_ms=0.05, p99_ms=0.05, max_ms=2.01)
    lag.current[300] = 100
    assert lag.total() == LagSummary(frames=200, p50_ms=2.01, p99_ms=3.01, max_ms=3.01)
    lag.clear()
    assert lag.total().frames == 0


def test_the_event_of_lag_has_its_documented_name() -> None:
    """Reports look for `ether-lag`."""
    assert EtherLag.__struct_config__.tag == "ether-lag"
