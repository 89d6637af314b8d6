"""Each command reaches the ether's process. Socket pairs stand in for the TAPs, so no root is needed."""

import socket
import time
from contextlib import ExitStack, contextmanager

import pytest

from tests.underlay.emulation.ether.ether_rig import bare_plan
from tests.underlay.emulation.lab import line
from tests.waiting import PATIENCE_S, until
from underlay.emulation.ether.emulator import Ether
from underlay.emulation.ether.hops import Port
from underlay.errors import RunFailed
from underlay.faults import DuplicateFrames
from underlay.links.link import LinkSpec
from underlay.network import Channel, Device, Network
from underlay.radio.access_rules import Access

pytestmark = pytest.mark.integration

FRAME = bytes(60)


@contextmanager
def ether_on(network, tmp_path):
    """An ether for a link or channel named a-b, and the sockets of a and b."""
    with ExitStack() as stack:
        ports, ends = [], []
        for device in "ab":
            tap, end = map(stack.enter_context, socket.socketpair(type=socket.SOCK_SEQPACKET))
            tap.setblocking(False)
            end.settimeout(PATIENCE_S)
            ports.append(Port(device, "a-b", tap.fileno()))
            ends.append(end)
        ether = Ether.fork(bare_plan(network), ports, tmp_path / "ether.jsonl")
        stack.callback(ether.kill)
        yield ether, *ends


@pytest.fixture
def link(tmp_path):
    with ether_on(line("ab"), tmp_path) as running:
        yield running


def test_commands_change_what_happens_to_frames(link, tmp_path):
    ether, a, b = link

    def send_until(counter, value):
        a.send(FRAME)
        until(lambda: getattr(ether.totals().hops[0], counter) == value)

    ether.use_probe_specs({("a-b", "a"): LinkSpec(loss_ratio=1.0)})
    ether.log_probes()
    send_until("dropped", 1)
    assert [(outcome.source, outcome.target) for outcome in ether.probe_log()] == [("a", "b")]
    ether.capture(tmp_path / "captures")
    ether.start(time.monotonic())
    send_until("written", 1)
    assert b.recv(100) == FRAME
    ether.cut([("a", "b")])
    send_until("cut", 1)
    ether.restore([("a", "b")])
    ether.disturb("a", "b", (DuplicateFrames("a", "b", 1.0),))
    send_until("written", 3)
    ether.reconfigure("a-b", "a", "b", LinkSpec(loss_ratio=1.0))
    send_until("dropped", 2)
    assert ether.stop().ports[0].read == 5
    assert (tmp_path / "captures" / "a-b.pcapng").read_bytes().count(FRAME) == 4


def test_a_contended_channel_starts_at_time_0_whatever_came_before(tmp_path):
    channel = Channel("a-b", LinkSpec(rate_kbps=1000.0), (("a", "b"),), access=Access())
    broadcast = b"\xff" * 60
    with ether_on(Network((Device("a"), Device("b")), (), (channel,)), tmp_path) as (ether, a, b):
        ether.start(time.monotonic() - 3600.0)
        ether.restore([("a", "b")])  # This advances the channel's clock to one hour.
        ether.start(time.monotonic())
        ether.totals()  # The ether has handled the start before it answers.
        a.send(broadcast)
        assert b.recv(100) == broadcast


def test_a_failed_command_reports_its_reason(link, tmp_path):
    (tmp_path / "file").touch()
    with pytest.raises(RunFailed, match=r"the ether failed: .*File exists"):
        link[0].capture(tmp_path / "file")


def test_a_killed_ether_is_reported(link):
    link[0].kill()
    with pytest.raises(RunFailed, match="exited unexpectedly"):
        link[0].totals()
