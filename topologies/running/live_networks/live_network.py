"""The handle on a live network. `live_process` owns its processes, and `topologies.live` creates it.

This runs in the user's process, where `edge`, `gateway` and `kv` may be the user's own modules. So it imports
none of them, not even through `topologies.spec`. The work that needs them is in `live_queries`.
"""

from __future__ import annotations

import inspect
import os
import reprlib
import sys
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from subprocess import CalledProcessError, CompletedProcess
from time import monotonic, sleep
from typing import TYPE_CHECKING, Any, Self, TypeVar
from urllib.error import URLError

from topologies.packets import read_packets
from topologies.running.live_networks.live_records import TRACE_BYTES_MAX, StoredDeadLetter, StoredObservation
from underlay.errors import (
    BirdhouseError,
    FaultWarning,
    InputError,
    RunFailed,
    StoreFailed,
    Unavailable,
    unknown,
)
from underlay.faults.requests import parse_request
from underlay.run_files import capture_files, program_logs
from underlay.tracing.trace import Record, read_written

if TYPE_CHECKING:  # the emulation's modules need Linux, so the methods import them
    from topologies.planning.endpoint import Endpoint
    from topologies.running.live_networks.live_process import Launch, NetworkProcess, Running
    from underlay.emulation.run.control import Injected

POLL_INTERVAL_S = 0.1
LOG_LINES = 40
_PLUGIN = "birdhouse.pytest_plugin"
"""The pytest plugin, which a network notifies when it starts and stops.

Pytest loads the plugin in every project, so the plugin must not import this module to subscribe.
"""
_Value = TypeVar("_Value")


class WaitTimeout(BirdhouseError, TimeoutError):
    """The condition of `LiveNetwork.wait_for` did not hold in time."""


class _Endpoints(dict[str, "Endpoint"]):
    def __missing__(self, name: str) -> Endpoint:
        raise KeyError(f"there is no endpoint {name!r}; this network has {', '.join(self) or 'none'}")


class LiveNetwork:
    """A network on Mininet that runs during a `with` block. `live` creates it, and threads may share it.

    Once the network has ended, its methods raise RunFailed. The logs stay readable until the block ends.
    """

    def __init__(self, launch: Launch, timeout_s: float) -> None:
        self._launch = launch
        self._timeout_s = timeout_s
        self._started: NetworkProcess | None = None
        self._programs: dict[str, list[str]] = {}
        self._run_in_use = ""
        """The network's id from a successful start until `stop`. Empty otherwise."""

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> Self:
        """Start the network and wait until it is ready. Use this and `stop` where `with` does not fit."""
        from topologies.running.live_networks.live_process import NetworkProcess

        __tracebackhide__ = True
        if self._started is not None:
            raise InputError("this network has been started before", hint="call birdhouse.live again")
        deadline_s = monotonic() + self._timeout_s
        self._started = NetworkProcess(self._launch)
        try:
            plugin = sys.modules.get(_PLUGIN)
            if plugin:
                plugin.on_network_start(self)
            self._await_start(self._not_ready, deadline_s)
            problem = self.status()["unenforced_limits"]
            if problem:
                raise Unavailable(problem, hint="remove the limits, or see `birdhouse doctor`")
            self._await_start(self._start_programs, deadline_s)
            self._programs = {
                name: list(device_status["programs"])
                for name, device_status in self.status()["devices"].items()
            }
            self._run_in_use = self.id
        except BaseException:
            self.stop()
            raise
        return self

    def stop(self) -> None:
        """End all processes, and delete the data unless `keep` was given. A second call does nothing.

        Issues a RuntimeWarning for each process that failed and each outward destination that was not
        reached, and a FaultWarning for each fault that did not take full effect. A plain network raises
        RunFailed for a fault that it missed.
        """
        run = self._run_in_use
        self._run_in_use = ""
        try:
            plugin = sys.modules.get(_PLUGIN)
            if plugin:
                plugin.on_network_stop(self)
            if run:
                for failure in (*self._failures(), *_outward_problems(run)):
                    warnings.warn(failure, RuntimeWarning, stacklevel=2)
                for problem in self._incomplete_faults(run):
                    warnings.warn(problem, FaultWarning, stacklevel=2)
        finally:
            if self._started is not None:
                self._started.close()

    @property
    def id(self) -> str:
        """Selects this network in `birdhouse exec --run ID`, `logs` and `fault`."""
        return self._running.id

    @property
    def folder(self) -> Path:
        """Holds `logs/`, and the devices' disks in `devices/`."""
        return self._process.folder

    @property
    def endpoints(self) -> dict[str, Endpoint]:
        """The forwarded ports by name, such as `http` and `mqtt`. Each has a `local_port` on 127.0.0.1."""
        return _Endpoints({endpoint.name: endpoint for endpoint in self._running.endpoints})

    def exec(
        self,
        device: str,
        command: Sequence[str | os.PathLike[str]],
        *,
        input: str | bytes | None = None,  # noqa: A002 (as in subprocess.run)
        timeout: float | None = 60.0,
        check: bool = False,
        text: bool = True,
    ) -> CompletedProcess[Any]:
        """Run a command on a device, and capture its output. Arguments and errors are as in `subprocess.run`.

        As in a shell, the status is 127 for an unknown command, and 128 plus the number for a signal.
        Raises InputError if the device has crashed.
        """
        from topologies.running.live_networks.live_exec import run_on_device

        __tracebackhide__ = True
        run = self.id
        self._check_device(device)
        if isinstance(command, str | os.PathLike) or not command:
            hint = 'such as ["ping", "-c1", "hub"] or ["sh", "-c", "..."]'
            raise InputError("must be a list of arguments", key="command", hint=hint)
        # The input must be a str exactly if `text` is true.
        if input is not None and isinstance(input, str) != text:
            raise InputError("must be str, or bytes with text=False", key="input")
        if not self.status()["devices"][device]["up"]:
            hint = 'end its fault first, with "restart" or "recharge"'
            raise InputError(f"cannot run a command on {device}, because it has no power", hint=hint)
        result = run_on_device(run, device, list(map(str, command)), input, timeout, text)
        if result.returncode:
            self.status()  # raises if the command failed because the network ended
            if check:
                error = CalledProcessError(result.returncode, result.args, result.stdout, result.stderr)
                error.add_note(f"on {device}: {result.stderr or result.stdout}")
                raise error
        return result

    def fault(self, kind: str, **keys: Any) -> Injected:
        """Inject or end a fault now. `keys` are those of a spec's `[[fault]]`, without `at_s`.

        If it cannot take effect, this issues a FaultWarning. A plain network raises InputError instead.
        """
        from underlay.emulation.run import control

        request = parse_request({"kind": kind, **keys})
        try:
            injection = control.inject(request, self.id)
        except InputError:
            self.status()  # raises if the network has ended
            raise
        if injection.warning:
            warnings.warn(injection.warning, FaultWarning, stacklevel=2)
        return injection

    def status(self) -> dict[str, Any]:
        """The network's time `t_s`, its active `faults`, and its `devices` with their processes."""
        from underlay.emulation.run import control

        run = self.id
        try:
            return control.status(run)
        except InputError as error:
            raise RunFailed("the network ended unexpectedly") from error

    def logs(self, device: str, program: str | None = None) -> str:
        """The output of all processes of a device, or of one program."""
        from underlay.hosting.logs import files_of

        if not self.folder.exists():
            raise RunFailed("the network has been stopped, and its logs were deleted")
        self._check_device(device)
        programs = self._programs[device]
        if program is not None and program not in programs:
            raise unknown("program", program, programs, device)
        logs = program_logs(device, programs)
        names = [logs[program]] if program else [f"{device}.log", *logs.values()]
        return "".join(_read(file) for name in names for file in files_of(self.folder / "logs" / name))

    def log_tails(self, lines: int = LOG_LINES) -> dict[str, str]:
        """The last lines of each log that is not empty, by file name. `birdhouse.log` lists failures.

        The entry `events` has the recent faults, and why the sink last rejected a message.
        """
        from underlay.hosting.logs import files_of

        logs = [self._process.log, *sorted(self.folder.glob("logs/*.log"))]
        texts = {log.name: "".join(map(_read, files_of(log))) for log in logs}
        with suppress(BirdhouseError):  # the network may have ended
            events = [f"{event['t']:.1f} s: {event['text']}" for event in self.status()["events"]]
            texts["events"] = "\n".join([*events, *self._rejections()])
        return {name: "\n".join(text.splitlines()[-lines:]) for name, text in texts.items() if text}

    def observations(self, device: str | None = None, kind: str | None = None) -> list[StoredObservation]:
        """Return all stored observations, or those of one device or kind.

        They are sorted by device, kind, `t_event` and sequence.

        Raises StoreFailed if a fault makes them unreadable.
        """
        return list(self._ask("observations", device, kind))

    def dead_letters(self) -> list[StoredDeadLetter]:
        """Return the input that was acknowledged but invalid or unreadable, in full and oldest first.

        Raises StoreFailed if a fault makes it unreadable.
        """
        return list(self._ask("dead_letters"))

    def packets(self, *devices: str) -> Any:
        """The frames captured so far, oldest first, as a scapy `PacketList`. It needs `pcap`.

        One device selects its links and channels, and two select those between them. A frame's `sniffed_on`
        names its hop, such as `cam1 -> hub`. A frame that did not arrive has the reason as its `comment`.
        """
        __tracebackhide__ = True
        captured = self._running.captured
        if captured is None:
            raise InputError("this network captures no packets", hint="start it with pcap=True")
        for device in devices:
            self._check_device(device)
        media = [name for name, members in captured.items() if all(device in members for device in devices)]
        if len(devices) > 1 and not media:
            raise InputError(f"no link joins {' and '.join(devices)}", hint="name only one of them")
        files = capture_files(captured)
        return read_packets([self.folder / "captures" / files[medium] for medium in media])

    def log_files(self) -> dict[str, Path]:
        """The logs and captures, by names such as `logs/hub.log`. Copy them before the network stops."""
        files = sorted([*self.folder.glob("logs/*"), *self.folder.glob("captures/*")])
        names = {str(file.relative_to(self.folder)): file for file in files}
        return {self._process.log.name: self._process.log, **names}

    def wait_for(
        self, condition: Callable[[], _Value | None], timeout_s: float = 30.0, what: str = ""
    ) -> _Value:
        """Call `condition` until it returns a true value, and return that value.

        AssertionError, ConnectionError, TimeoutError, URLError and StoreFailed count as false.
        Raises WaitTimeout, which names `what` or else quotes the condition.
        Raises RunFailed as soon as the network has ended.
        """
        __tracebackhide__ = True
        if not callable(condition):
            raise InputError("must be a function", key="condition", hint="such as lambda: net.observations()")
        deadline_s = monotonic() + timeout_s
        while True:
            self._process.poll()
            try:
                value = condition()
                if value:
                    return value
                outcome = f"returned {reprlib.repr(value)}"
                cause = None
            except (AssertionError, ConnectionError, TimeoutError, URLError, StoreFailed) as error:
                outcome = f"raised {type(error).__name__}: {error}"
                cause = error
            if monotonic() >= deadline_s:
                summary = f"timed out after {timeout_s:g} s waiting for {what or _source(condition)}"
                lines = (summary, f"the last call {outcome}", *_problems(self.status()), *self._rejections())
                raise WaitTimeout("\n  ".join(lines)) from cause
            sleep(POLL_INTERVAL_S)

    @property
    def _process(self) -> NetworkProcess:
        if self._started is None:
            raise InputError("the network has not been started", hint="with birdhouse.live(spec) as net:")
        return self._started

    @property
    def _running(self) -> Running:
        running = self._process.poll()
        if running is None:
            raise RunFailed("the network is still starting")
        return running

    def _await_start(self, pending: Callable[[], str], deadline_s: float) -> None:
        """Poll `pending`, which says what is still awaited, until it returns an empty text."""
        __tracebackhide__ = True
        while problem := pending():
            if monotonic() > deadline_s:
                error = RunFailed(f"the network was not ready within {self._timeout_s:g} s: {problem}")
                for name, tail in self.log_tails().items():
                    error.add_note(f"==> {name} <==\n{tail}")
                raise error
            sleep(POLL_INTERVAL_S)

    def _start_programs(self) -> str:
        """Start the spec's programs, once. Return what they still wait for."""
        from underlay.emulation.run import control

        __tracebackhide__ = True
        try:
            return ", ".join(f"{program} is still starting" for program in control.start_deferred(self.id))
        except InputError as error:
            raise RunFailed(error.problem) from None

    def _not_ready(self) -> str:
        """What the start is waiting for; empty once the network can store readings."""
        __tracebackhide__ = True
        running = self._process.poll()
        if running is None:
            return "devices are still starting"
        problem = self._ask("unready_gateway")
        if problem:
            return str(problem)
        subscribed_brokers: set[str] = set()
        for sink in running.sinks:
            subscribed_brokers.update(record["broker"] for record in self._traced("mqtt-subscribed", sink))
        waiting_brokers = [broker for broker in running.brokers if broker not in subscribed_brokers]
        return ", ".join(f"no sink has subscribed at {broker}" for broker in waiting_brokers)

    def _rejections(self) -> Iterator[str]:
        """Describe the messages that the sink rejected.

        A broker acknowledges a message that the sink then rejects, so its sender cannot tell.
        """
        for sink in self._running.sinks:
            rejected = self._traced("dead-lettered", sink)
            if rejected:
                yield f"last message that {sink} rejected: {rejected[-1]['reason']}"

    def _failures(self) -> list[str]:
        """Describe the last failure of each process.

        An exit with status 0, or one that a fault caused, is not a failure.
        """
        texts_by_process: dict[str, str] = {}
        for record in self._traced("process-ended"):
            if record["cause"] in ("error", "killed") and record["status"]:
                name = f"{record['device']}: {record['program']}"
                summary = f"{name} ended unexpectedly with status {record['status']}"
                texts_by_process[name] = "\n  ".join([summary, *record.get("last_lines", ())])
        return list(texts_by_process.values())

    def _incomplete_faults(self, run: str) -> Iterator[str]:
        from underlay.emulation.run import control
        from underlay.kernel.disk_image import obstacle

        try:
            status = control.status(run)
        except BirdhouseError:  # the network has ended
            return
        if status["plain"] and status["missed_faults"]:
            raise RunFailed("\n".join(status["missed_faults"]))
        yield from status["missed_faults"]
        yield from status["incomplete_power_cuts"]
        if status["unenforced_limits"]:
            yield status["unenforced_limits"]
        programs = ", ".join(status["kept_unsynced_writes"])
        if programs:
            yield (
                f"a crash kept the unsynced writes of {programs}, because {obstacle()} "
                "(set lose_unsynced_writes = false to accept that)"
            )

    def _traced(self, event: str, device: str | None = None) -> list[Record]:
        """The recent events of one kind in the trace of a device, or else of the supervisor."""
        from underlay.emulation.run.layout import Layout
        from underlay.hosting.trace_file import rotated_path

        layout = Layout(self.folder, TRACE_BYTES_MAX)
        shard = layout.shard(device, 0) if device else layout.run_shard
        records: list[Record] = []
        for path in (rotated_path(shard), shard):
            with suppress(FileNotFoundError, InputError):  # being rotated, or torn by a crash
                records.extend(record for record in read_written(path) if record["event"] == event)
        return records

    def _ask(self, query: str, *arguments: object) -> Any:
        return self._process.ask(self._running, query, *arguments)

    def _check_device(self, device: str) -> None:
        if device not in self._programs:
            raise unknown("device", device, self._programs)


def _outward_problems(run: str) -> Iterator[str]:
    from underlay.emulation.run import control

    with suppress(BirdhouseError):  # the network may have ended
        yield from control.status(run)["outward_problems"]


def _read(log: Path) -> str:
    return log.read_text(encoding="utf-8", errors="replace")


def _source(condition: Callable[[], object]) -> str:
    """A function's name, or the line that contains a lambda."""
    name = getattr(condition, "__name__", repr(condition))
    try:
        if name == "<lambda>":
            return f"`{' '.join(inspect.getsource(condition).split())}`"
        return name
    except OSError:
        return "the condition"


def _problems(status: dict[str, Any]) -> Iterator[str]:
    for fault in status["faults"]:
        yield f"active fault: {fault['text']}"
    yield from status["missed_faults"]
    for name, device in status["devices"].items():
        for failure in device["failed"].values():
            yield f"{name}: {failure}"
