"""Devices as local processes: communication, durability, disk faults and cleanup."""

from __future__ import annotations

import errno
import os
import signal
import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from pkgutil import resolve_name
from time import monotonic, sleep, time

import msgspec
import pytest

from tests.addresses import own_addresses
from tests.underlay.emulation.lab import Broken, Echo, Framed, FramedAnswer
from underlay.errors import RunFailed
from underlay.hosting.disks.opening import lose, rot
from underlay.hosting.loopback import LocalDevices, Site
from underlay.hosting.process import DiskState
from underlay.hosting.streams import Hello
from underlay.kernel.processes import Identity
from underlay.messages import Message
from underlay.node import Context, Node
from underlay.plan import DevicePlan, NodePlan
from underlay.tracing.trace import read_trace

pytestmark = pytest.mark.integration

PORT = 7000


class Relay(Echo):
    """Forwards requests to `peer` and passes its answers back. Request 0 gets its clock's reading."""

    def __init__(self, peer: str) -> None:
        self._peer = peer
        self._askers: list[str] = []

    def on_message(self, ctx: Context, sender: str, message: Message) -> None:
        if isinstance(message, Framed):
            if message.n == 0:
                ctx.send(sender, FramedAnswer(int(ctx.now)))
                return
            self._askers.append(sender)
            ctx.send(self._peer, message)
        elif isinstance(message, FramedAnswer):
            ctx.send(self._askers.pop(0), message)


class Timekeeper(Echo):
    """Starts slowly, and records its clock between two readings of Unix time."""

    def __init__(self, made_in_s: float = 0.0) -> None:
        sleep(made_in_s)

    def on_message(self, ctx: Context, sender: str, message: Message) -> None:
        times = time(), ctx.now, time()
        ctx.send(sender, FramedAnswer(int(times[0] - 1e-3 <= times[1] <= times[2] + 1e-3)))


class Counter(Echo):
    """Answers with the number of requests so far, across restarts."""

    def on_message(self, ctx: Context, sender: str, message: Message) -> None:
        heard = int(ctx.store.get(b"heard") or b"0") + 1
        ctx.store.put(b"heard", b"%d" % heard)
        ctx.send(sender, FramedAnswer(heard))


class Caller:
    """A program outside the network."""

    def __init__(self, ip: str) -> None:
        self._socket = socket.create_connection((ip, PORT), timeout=10.0)
        self._send(msgspec.msgpack.encode(Hello("")))

    def ask(self, n: int) -> int:
        self._send(Echo.protocol.encode(Framed(n)))
        (length,) = struct.unpack("!I", self._read(4))
        answer = Echo.protocol.decode(self._read(length))
        assert isinstance(answer, FramedAnswer)
        return answer.n

    def ask_until_reset(self) -> None:
        with suppress(ConnectionError):
            while True:
                self.ask(0)

    def close(self) -> None:
        self._socket.close()

    def _send(self, data: bytes) -> None:
        self._socket.sendall(struct.pack("!I", len(data)) + data)

    def _read(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            part = self._socket.recv(size - len(data))
            if not part:
                raise ConnectionResetError
            data += part
        return data


@pytest.fixture
def site(tmp_path: Path) -> Callable[..., Site]:
    """Makes a site of devices with one node `echo` each, at addresses of this process's own."""

    def make(trace_bytes_max: int | None = None, **nodes: Callable[[], Node]) -> Site:
        devices = {name: DevicePlan(nodes=(NodePlan("echo", node, PORT),)) for name, node in nodes.items()}
        return Site(tmp_path, devices, own_addresses(devices), trace_bytes_max)

    return make


@pytest.fixture
def call() -> Iterator[Callable[[str], Caller]]:
    made: list[Caller] = []

    def to(ip: str) -> Caller:
        made.append(Caller(ip))
        return made[-1]

    yield to
    for caller in made:
        caller.close()


def test_devices_find_each_other_and_show_unix_time(
    site: Callable[..., Site], call: Callable[[str], Caller]
) -> None:
    here = site(front=partial(Relay, "back/echo"), back=Counter)
    with LocalDevices(here) as hosts:
        hosts.start()
        caller = call(here.addresses["front"])
        assert [caller.ask(1), caller.ask(1)] == [1, 2]
        assert abs(caller.ask(0) - time()) < 60.0
        assert not (here.folder / "front" / "trace.jsonl").exists()


def stalling_once(clock):
    """A clock whose first reader loses the processor just after the reading."""
    stalls_s = [0.05]

    def read():
        reading = clock()
        sleep(stalls_s.pop() if stalls_s else 0.0)
        return reading

    return read


@pytest.mark.parametrize("clock", ["loopback.time", "device_loop.uptime_s"])
def test_clocks_agree_however_long_devices_take_to_start(site, call, monkeypatch, clock):
    target = f"underlay.hosting.{clock}"
    monkeypatch.setattr(target, stalling_once(resolve_name(target)))
    place = site(quick=Timekeeper, slow=partial(Timekeeper, 0.1))
    with LocalDevices(place) as hosts:
        hosts.start()
        assert call(place.addresses["quick"]).ask(1) == 1
        assert call(place.addresses["slow"]).ask(1) == 1


def test_durable_data_survives_a_kill_and_incarnations_count_up(
    site: Callable[..., Site], call: Callable[[str], Caller]
) -> None:
    here = site(trace_bytes_max=1_000_000, a=Counter)
    with LocalDevices(here) as hosts:
        for incarnation in (1, 2, 3):
            hosts.start("a")
            assert call(here.addresses["a"]).ask(1) == incarnation
            hosts.kill("a")
        lose(here.store("a"))
        hosts.start("a")
        assert call(here.addresses["a"]).ask(1) == 1
    records = read_trace(here.folder / "a" / "trace.jsonl")
    assert [r["incarnation"] for r in records if r["event"] == "node-started"] == [1, 2, 3, 4]


def test_stop_and_kill_leave_no_process(site: Callable[..., Site]) -> None:
    here = site(a=Echo, b=Echo)
    with LocalDevices(here) as hosts:
        hosts.start()
        lives = [Identity.of(hosts.pid(device)) for device in hosts.running]
        hosts.stop("a")
        assert hosts.running == ("b",)
    assert not any(incarnation.alive for incarnation in lives)


def test_processes_do_not_outlive_their_parent(site: Callable[..., Site]) -> None:
    here = site(a=Echo)
    read_end, write_end = os.pipe()
    pid = os.fork()
    if pid == 0:
        hosts = LocalDevices(here)
        hosts.start()
        os.write(write_end, b"%d" % hosts.pid("a"))
        signal.pause()
        os._exit(0)
    incarnation = Identity.of(int(os.read(read_end, 20)))
    os.kill(pid, signal.SIGKILL)
    os.waitpid(pid, 0)
    patience_s = monotonic() + 10.0
    while incarnation.alive:
        assert monotonic() < patience_s
        sleep(0.01)
    os.close(read_end)
    os.close(write_end)


def test_a_failed_start_reports_the_reason(site: Callable[..., Site]) -> None:
    here = site(a=Echo)
    with (
        socket.create_server((here.addresses["a"], PORT)),
        LocalDevices(here) as hosts,
        pytest.raises(RunFailed, match=r"a does not start: OSError.*in use"),
    ):
        hosts.start()


def test_a_process_that_ends_by_itself_is_noticed(site: Callable[..., Site]) -> None:
    here = site(a=Broken, b=Echo)
    with LocalDevices(here) as hosts:
        hosts.start()
        (ended,) = hosts.ended(wait_s=10.0)
        assert (ended.device, ended.status) == ("a", 1)
        assert "this node is broken on purpose" in ended.last_lines[-1]
        assert hosts.running == ("b",)


class OutOfSpace(Broken):
    def on_start(self, ctx: Context) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def test_a_full_disk_ends_the_process_with_one_line(site: Callable[..., Site]) -> None:
    with LocalDevices(site(a=OutOfSpace)) as hosts:
        hosts.start()
        (ended,) = hosts.ended(wait_s=10.0)
        assert list(ended.last_lines) == ["stopping because the disk is full: delete data or free space"]


def test_a_failing_disk_ends_the_process_and_keeps_acknowledged_writes(
    site: Callable[..., Site], call: Callable[[str], Caller]
) -> None:
    here = site(a=Counter)
    with LocalDevices(here) as hosts:
        hosts.start()
        caller = call(here.addresses["a"])
        hosts.disturb_disk("a", DiskState(commit_s=0.003))
        assert [caller.ask(0), caller.ask(0)] == [1, 2]
        hosts.disturb_disk("a", DiskState(fails=True))
        caller.ask_until_reset()
        (ended,) = hosts.ended(wait_s=10.0)
        assert "DiskFailed" in ended.last_lines[-1]
        hosts.start()
        assert call(here.addresses["a"]).ask(0) > 2


def test_a_rotten_disk_is_noticed_by_whoever_reads_it(
    site: Callable[..., Site], call: Callable[[str], Caller]
) -> None:
    here = site(a=Counter)
    with LocalDevices(here) as hosts:
        hosts.start()
        assert call(here.addresses["a"]).ask(0) == 1
        hosts.kill("a")
        rot(here.store("a"), 12345)
        hosts.start()
        with pytest.raises(ConnectionError):
            call(here.addresses["a"]).ask(0)
        (ended,) = hosts.ended(wait_s=10.0)
        assert "Damaged" in ended.last_lines[-1]


def test_a_paused_process_answers_when_it_goes_on(
    site: Callable[..., Site], call: Callable[[str], Caller]
) -> None:
    here = site(a=Counter)
    with LocalDevices(here) as hosts:
        hosts.start()
        caller = call(here.addresses["a"])
        assert caller.ask(1) == 1
        os.kill(hosts.pid("a"), signal.SIGSTOP)
        os.kill(hosts.pid("a"), signal.SIGCONT)
        assert caller.ask(1) == 2


def test_a_trace_keeps_the_recent_past_only(site: Callable[..., Site], call: Callable[[str], Caller]) -> None:
    here = site(trace_bytes_max=2000, a=Echo)
    with LocalDevices(here) as hosts:
        hosts.start()
        caller = call(here.addresses["a"])
        for n in range(100):
            caller.ask(n)
        hosts.stop()
    recent = here.folder / "a" / "trace.jsonl"
    assert recent.stat().st_size <= 2000
    before = recent.with_name("trace.jsonl.1")
    assert before.stat().st_size <= 2000
    numbers = [r["n"] for path in (before, recent) for r in read_trace(path) if r["event"] == "noted"]
    assert numbers == list(range(numbers[0], 100))
