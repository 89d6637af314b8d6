"""A device's process: enters its namespace, runs the driver and talks to the supervisor on a socket pair."""

from __future__ import annotations

import asyncio
import errno
import gc
import os
import select
import socket
import sys
import traceback
from collections.abc import Mapping, Sequence
from contextlib import nullcontext, suppress
from math import inf

import msgspec

from underlay.clock import DeviceClock
from underlay.faults.kinds import SensorFault
from underlay.hosting.device_loop import DiskFailed
from underlay.hosting.dilated_loop import new_loop
from underlay.hosting.disks.wear import WornOut
from underlay.hosting.driver import Driver
from underlay.hosting.host_time import ProcessTimes
from underlay.hosting.incarnation import Incarnation
from underlay.hosting.network_switch import NetworkSwitch
from underlay.hosting.preload import loaded
from underlay.hosting.trace_file import trace_file
from underlay.kernel.dilation import monotonic
from underlay.kernel.namespace import Namespace
from underlay.kernel.processes import (
    CLONE_NEWNET,
    close_all_but,
    default_signals,
    die_with_parent,
    fork,
    join,
    prepare_log,
    set_name,
)
from underlay.kernel.sockets import packet_pair, receive_packet, send_packet
from underlay.kernel.system import skip_syncs
from underlay.store import Damaged
from underlay.tracing.trace import Cause, TraceFile

_DISK_FULL = "stopping because the disk is full: delete data or free space"


class Ready(msgspec.Struct, frozen=True, tag=True):
    """The device has bound its sockets and started its bindings."""

    imported: Sequence[str]
    """The modules that it imported to do so."""


class Failed(msgspec.Struct, frozen=True, tag=True):
    """The device is about to exit with an error."""

    problem: str
    cause: Cause = "error"


class Associate(msgspec.Struct, frozen=True, tag=True):
    """The device changes its access point."""

    access_point: str
    silent_s: float


class SetAwake(msgspec.Struct, frozen=True, tag=True):
    """The device switches its network on or off. After switching it on, it waits for `NetworkUp`."""

    awake: bool


class NetworkUp(msgspec.Struct, frozen=True, tag=True):
    """Tells the device that its links carry frames."""


class Go(msgspec.Struct, frozen=True, tag=True):
    """Tells the device to start its nodes."""

    t0_s: float
    """Monotonic time of the run's start."""


class Hops(msgspec.Struct, frozen=True, tag=True):
    """Gives the device new hop counts to all reachable devices."""

    hops: Mapping[str, int]


class DiskState(msgspec.Struct, frozen=True, tag=True):
    """Tells the device which disk faults are in force."""

    commit_s: float = 0.0
    """A commit takes at least this long."""
    fails: bool = False
    """The next commit fails."""


class ClockState(msgspec.Struct, frozen=True, tag=True):
    """Gives the device the readings of its `SkewedClock`."""

    monotonic: DeviceClock
    step_s: float


class SensorState(msgspec.Struct, frozen=True, tag=True):
    """Tells the device which faults its sensors have."""

    faults: tuple[SensorFault, ...]


class IdleInterfaces(msgspec.Struct, frozen=True, tag=True):
    """Tells the device which interfaces its broadcasts leave out (`underlay.paths.hops.idle_media`)."""

    names: tuple[str, ...]


class StoppedParts(msgspec.Struct, frozen=True, tag=True):
    """Tells the device which of its bindings and nodes a fault keeps down."""

    names: tuple[str, ...]


class WakeAt(msgspec.Struct, frozen=True, tag=True):
    """Tells the device to set a timer for this monotonic time, and to send `Woke` when it fires."""

    due_s: float


class Woke(msgspec.Struct, frozen=True, tag=True):
    """The timer of a `WakeAt` has fired."""

    due_s: float
    fired_s: float
    times: ProcessTimes


class Stop(msgspec.Struct, frozen=True, tag=True):
    """Tells the device to shut down."""


FromDevice = Ready | Failed | Associate | SetAwake | Woke
Condition = DiskState | ClockState | SensorState | IdleInterfaces | StoppedParts
ToDevice = Go | Hops | Condition | Stop | NetworkUp | WakeAt


def fork_device(
    incarnation: Incarnation, namespace: Namespace | None, *keep: int
) -> tuple[int, socket.socket]:
    """Fork a device's process in `namespace` (None: ours). Return its id and its control socket.

    The descriptors in `keep` stay open in it.
    """
    supervisor_end, device_end = packet_pair()
    pid = fork(lambda: _child(incarnation, namespace, device_end, keep))
    device_end.close()
    supervisor_end.setblocking(False)
    return pid, supervisor_end


def send_message(channel: socket.socket, message: FromDevice | ToDevice) -> None:
    """Send one message over the socket pair."""
    send_packet(channel, msgspec.msgpack.encode(message))


def receive_message(channel: socket.socket) -> FromDevice | None:
    """Return the device's next message, or None if it has exited."""
    try:
        data = receive_packet(channel)
    except ConnectionResetError:  # The device left input unread. Its last messages follow this error.
        data = receive_packet(channel)
    return msgspec.msgpack.decode(data, type=FromDevice) if data else None


async def _open_driver(incarnation: Incarnation, trace: TraceFile | None) -> Driver:
    """Create and open a driver. Any unhandled exception in the running loop will fail it."""
    loop = asyncio.get_running_loop()
    driver = Driver(incarnation, loop, trace)
    loop.set_exception_handler(
        lambda _, context: driver.fail(context.get("exception") or RuntimeError(context["message"]))
    )
    await driver.open()
    return driver


def _child(
    incarnation: Incarnation, namespace: Namespace | None, channel: socket.socket, keep: Sequence[int]
) -> None:
    die_with_parent()
    default_signals()
    os.setsid()
    prepare_log(incarnation.log)
    if namespace is not None:
        join(namespace.fd, CLONE_NEWNET)
    # Inherited descriptors would keep the links of other devices alive.
    close_all_but(channel.fileno(), *keep)
    set_name(f"bh-{incarnation.device}")
    if incarnation.run is not None and incarnation.duration_s < inf:
        # In an experiment a crash is SIGKILL, and `DiskState` gives the time of a commit.
        skip_syncs()
    # Never closed: a loop that failed may wait for its sockets for ever, and the process ends anyway.
    runner = asyncio.Runner(loop_factory=new_loop)
    try:
        incarnation.store.parent.mkdir(parents=True, exist_ok=True)
        path = incarnation.trace
        opened_trace = trace_file(path, incarnation.trace_bytes_max) if path else nullcontext()
        with opened_trace as trace:
            runner.run(_serve(incarnation, channel, trace))
    except Exception as error:
        # A full disk is not a bug, so it gets no traceback.
        disk_is_full = isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT)
        problem = _DISK_FULL if disk_is_full else f"{type(error).__name__}: {error}"
        with suppress(OSError):  # the log may be on that disk
            if disk_is_full:
                print(problem, file=sys.stderr, flush=True)
            else:
                traceback.print_exc()
        send_message(channel, Failed(problem, _cause(error)))
        os._exit(1)


def _cause(error: Exception) -> Cause:
    if isinstance(error, DiskFailed):
        return "disk-failed"
    if isinstance(error, WornOut):
        return "disk-worn-out"
    if isinstance(error, Damaged):
        return "disk-damaged"
    return "error"


def _next_command(channel: socket.socket) -> ToDevice:
    data = receive_packet(channel)
    return msgspec.msgpack.decode(data, type=ToDevice) if data else Stop()


def _commands_until_up(channel: socket.socket) -> list[ToDevice]:
    """Block until the network is up or the run ends, and return all commands that came."""
    commands: list[ToDevice] = []
    poll = select.poll()
    poll.register(channel, select.POLLIN)
    while True:
        poll.poll()
        command = _next_command(channel)
        commands.append(command)
        if isinstance(command, NetworkUp | Stop):
            return commands


async def _serve(incarnation: Incarnation, channel: socket.socket, trace: TraceFile | None) -> None:
    inherited_modules = loaded()
    driver = await _open_driver(incarnation, trace)
    driver.associate = lambda name, silent_s: send_message(channel, Associate(name, silent_s))
    gc.freeze()  # Scanning the start-up objects would cause pauses.
    stopped = asyncio.Event()

    def read_command() -> None:
        with suppress(BlockingIOError):  # `switch_network` has taken the message.
            on_command(_next_command(channel))

    def switch_network(awake: bool) -> None:
        send_message(channel, SetAwake(awake))
        if awake and not stopped.is_set():
            for command in _commands_until_up(channel):
                driver.loop.call_soon(on_command, command)

    def report_wake_up(due_s: float, _token: int) -> None:
        with suppress(BlockingIOError):
            send_message(channel, Woke(due_s, monotonic(), ProcessTimes.of(os.getpid())))

    def on_command(command: ToDevice) -> None:
        match command:
            case Go(t0_s):
                driver.start(t0_s)
            case Hops(hops):
                driver.hops = hops
            case DiskState(commit_s, fails):
                driver.disturb_disk(commit_s, fails)
            case ClockState(clock, step_s):
                driver.set_clock(clock, step_s)
            case SensorState(faults):
                driver.sensor_faults = faults
            case IdleInterfaces(names):
                driver.idle_interfaces = names
            case StoppedParts(names):
                driver.keep_down(names)
            case WakeAt(due_s):
                driver.timers.set(("wake",), max(0.0, due_s - monotonic()), report_wake_up, due_s)
            case Stop():
                stopped.set()

    switch = NetworkSwitch(driver.loop, switch_network)
    for context in driver.nodes.values():
        context.switch = switch
    channel.setblocking(False)
    driver.loop.add_reader(channel, read_command)
    send_message(channel, Ready(sorted(loaded() - inherited_modules)))
    try:
        waiting = driver.loop.create_task(stopped.wait())
        await asyncio.wait((waiting, driver.failure), return_when=asyncio.FIRST_COMPLETED)
        if driver.failure.done():
            driver.failure.result()  # raises the handler's exception
        await driver.close()
    finally:
        driver.loop.remove_reader(channel)
