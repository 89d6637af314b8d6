"""The supervisor's handle on a device: boots, crashes, pauses and stops its processes, and reports exits.

One process, named `NODES`, runs all of the device's nodes. Each program, such as a broker, is a further
process, and a `Service` tracks its readiness and restarts. A *deferred* program first starts on request,
after the run has begun (`ProgramPlan.deferred`). A program with `start_s` is *waiting* until that time, and
no restart of its device or service starts it earlier.

A device boots in three steps, so that each process finds what it connects to: the brokers, then the other
programs, then the nodes. No step blocks while it waits, because one event loop serves all machines.

Only a process that ends by itself is reported to the `Watcher`. So a fault first stops watching a process,
and then kills it.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Collection, Sequence
from typing import Any, Protocol

from underlay.emulation.run.board_router import BoardRouter
from underlay.emulation.run.nodes_process import NodesProcess, cause_of
from underlay.emulation.run.outward import OutwardRelay
from underlay.emulation.run.processor import Processor
from underlay.emulation.run.program_clock import ProgramClock
from underlay.emulation.run.program_faults import ProgramFaults
from underlay.emulation.run.programs import Program
from underlay.emulation.run.service import POLL_INTERVAL_S, Service
from underlay.emulation.verify.lateness import WakeRequest
from underlay.errors import InputError, RunFailed
from underlay.hosting.disks.opening import lose, rot
from underlay.hosting.disks.wear import wear_file
from underlay.hosting.host_time import ProcessTimes
from underlay.hosting.incarnation import Incarnation
from underlay.hosting.process import (
    Associate,
    Condition,
    Failed,
    FromDevice,
    Go,
    Hops,
    NetworkUp,
    Ready,
    SetAwake,
    Stop,
    StoppedParts,
    WakeAt,
    Woke,
)
from underlay.kernel.dilation import monotonic
from underlay.kernel.namespace import end_processes, signal_processes
from underlay.kernel.processes import open_pidfd
from underlay.kernel.reactor import Reactor
from underlay.kernel.sock_diag import destroy_sockets
from underlay.tracing.trace import NODES, Cause, ProcessEnded

CANNOT_START = 127
"""The exit status that a shell gives a command it cannot find."""


class Watcher(Protocol):
    """Receives the events of machines."""

    def ended(self, machine: Machine, event: ProcessEnded) -> None:
        """A process ended by itself."""

    def failed(self, machine: Machine, problem: str) -> None:
        """The nodes raised an exception."""

    def not_ready(self, machine: Machine, program: Program, problem: str) -> None:
        """A program that the boot waits for does not serve."""

    def cannot_start(self, error: InputError) -> None:
        """A program's command has never been executed, and cannot be."""

    def restarted(self, machine: Machine, program: str) -> None:
        """A program's restart policy is about to start it again."""

    def warn(self, machine: Machine, problem: str) -> None:
        """Something went wrong that does not fail the run."""

    def booted(self, machine: Machine) -> None:
        """The programs serve and the nodes' sockets are bound."""

    def associate(self, machine: Machine, access_point: str, silent_s: float) -> None:
        """A station changes its access point."""

    def set_awake(self, machine: Machine, awake: bool) -> None:
        """A sleeper switches its network on or off."""


class Machine:
    """The processes of one device, in the namespace of the Mininet host `host`.

    `make_incarnation(n)` describes the n-th start. It is None if the device has no nodes or bindings.
    """

    def __init__(
        self,
        name: str,
        host: Any,
        make_incarnation: Callable[[int], Incarnation] | None,
        programs: list[Program],
        processor: Processor,
        clock: ProgramClock,
        reactor: Reactor,
        watcher: Watcher,
    ) -> None:
        self.name = name
        self.host = host
        self.programs = programs
        self.processor = processor
        self._nodes = NodesProcess(reactor, self._on_message)
        self.program_faults = ProgramFaults(programs, host.namespace, clock, self._own_pids)
        self.outward: OutwardRelay | None = None
        self.board_routers: list[BoardRouter] = []
        self.incarnation = 0
        self.up = False
        self.paused = False
        self.failures: dict[str, str] = {}
        """A sentence for each process that died and has not been started again."""
        self.imported: Sequence[str] = ()
        """The modules that the nodes' process imported while it started."""
        self._make_incarnation = make_incarnation
        self._reactor = reactor
        self._watcher = watcher
        self._services = {program.plan.name: Service(program, reactor, self) for program in programs}
        self._deferred = [program.plan.name for program in programs if program.plan.deferred]
        self._deferring = True
        self.waiting = [program.plan.name for program in programs if program.plan.start_s is not None]
        """The programs whose `start_s` has not come."""
        self._start_problems: dict[str, str] = {}
        """By program: why it was not ready in time, or why it failed and will not be restarted."""
        self._pidfds: dict[int, str] = {}
        """The name of each watched process, by a descriptor that becomes readable when it exits."""
        self._run_has_begun = False
        self._powering_on = False
        """Whether the boot has yet to start the nodes."""
        self._conditions: dict[type, Condition] = {}
        self._kept_down: tuple[str, ...] = ()
        """The processes and bindings that must not start, because of a fault or the end of the run."""
        self._disk_lost = False
        self._nodes_are_ready = False
        self._wake_request: WakeRequest | None = None

    # -------------------------------------------------------------------------------------------------- power

    def power_on(self, then: Callable[[], None]) -> None:
        """First step of booting: start the brokers (`ready_port`), and call `then` once they serve."""
        self.up = True
        self.paused = False
        self._powering_on = True
        self.incarnation += 1
        for router in self.board_routers:
            router.set_forwarding(on=True)
        for service in self._services.values():
            if service.program.plan.ready_port is not None:
                self._start_program(service)

        def on_serving() -> None:
            self._open_outward_ports()  # In the next step, programs of other devices may connect.
            then()

        self._await_programs(on_serving, self.incarnation)

    def start_programs(self, then: Callable[[], None]) -> None:
        """Second step: start the other programs, and call `then` once the required ones are ready."""
        self._start_stopped()
        self._await_programs(then, self.incarnation)

    def start_on_time(self, name: str) -> None:
        """Start a program at its `start_s`. If a fault holds the device or the service, its end does so."""
        self.waiting.remove(name)
        if self.up and not self.paused and not self._powering_on:
            self._start_program(self._services[name])

    def start_nodes(self) -> None:
        """Last step: fork the nodes' process, which leads to `Watcher.booted`."""
        self._powering_on = False
        if self._make_incarnation is None or NODES in self._kept_down:
            self._watcher.booted(self)
            return
        incarnation = self._make_incarnation(self.incarnation)
        if self._disk_lost:
            lose(incarnation.store)
            wear_file(incarnation.store).unlink(missing_ok=True)
        self._disk_lost = False
        self._nodes_are_ready = False
        self._wake_request = None
        pid = self._nodes.start(incarnation, self.host.namespace)
        self.processor.add(pid)
        self._watch(pid, lambda: self._ended(self._nodes.ended()), NODES)
        self._nodes.listen()
        for condition in self._conditions.values():
            self._nodes.send(condition)

    def start_deferred(self) -> list[str]:
        """Start the deferred programs, once. Return those that are still starting. Raises RunFailed."""
        if self._deferring:
            self._deferring = False
            if self.up:
                self.revive(self._deferred)
        awaited = [name for name in self._deferred if not self._services[name].program.plan.start_s]
        for name in awaited:
            if name in self._start_problems:
                raise RunFailed(f"{self.name}: {self._start_problems[name]}")
        starting = []
        for name in awaited:
            service = self._services[name]
            is_starting = service.awaited or service.settling
            if is_starting and not self.holds(service):
                starting.append(service.name)
        return starting

    def revive(self, names: Collection[str]) -> None:
        """Start dead processes again; the others are left alone."""
        for name in names:
            self.failures.pop(name, None)
        for service in self._services.values():
            if service.name in names:
                self._start_program(service)
        if NODES in names and not self._powering_on:
            self.incarnation += 1
            self.start_nodes()
        if self.paused:
            self.pause()

    def go(self, t0_s: float) -> None:
        """Start the nodes."""
        self._run_has_begun = True
        self._nodes.send(Go(t0_s))

    def time_wake_up(self, due_s: float, on_lag: Callable[[float], None]) -> bool:
        """Measure one wake-up of the nodes, unless one is pending or the experiment itself may delay it."""
        if self.pid is None or not self._nodes_are_ready or self._wake_request is not None:
            return False
        if self.paused or self.processor.was_limited(due_s, due_s):
            return False
        self._wake_request = WakeRequest(due_s, ProcessTimes.of(self.pid), on_lag)
        self._nodes.send(WakeAt(due_s))
        return True

    def set_hops(self, hops: dict[str, int]) -> None:
        """Send new hop counts to the nodes' process."""
        self._nodes.send(Hops(hops))

    def set_condition(self, condition: Condition) -> None:
        """Tell the nodes' process about a condition, in this incarnation and later ones."""
        if condition != self._conditions.get(type(condition)):
            self._conditions[type(condition)] = condition
            self._nodes.send(condition)

    def keep_down(self, providers: tuple[str, ...]) -> None:
        """Stop the listed processes, bindings and nodes, and restart those that are no longer listed.

        `underlay.faults.services` defines the providers.
        """
        # A process that had died by itself stays down.
        released = [name for name in self._kept_down if name not in providers and name not in self.failures]
        self._kept_down = providers
        self.set_condition(StoppedParts(providers))
        for pidfd, name in list(self._pidfds.items()):
            if name in providers:
                self._unwatch(pidfd)
                with self.processor.unlimited(), self.program_faults.undelayed():
                    self._kill(name)
        if self.up:
            self.revive(released)

    def lose_disk(self) -> None:
        """Mark the disk as lost, so that each process finds no stored data at its next start."""
        self._disk_lost = True
        for program in self.programs:
            program.disk_lost = True

    def fail_program_disks(self) -> None:
        for program in self.programs:
            if program.disk is not None:
                program.disk.fail()

    def repair_program_disks(self) -> list[str]:
        """Remount the failed disks, and return the names of their programs.

        These programs are killed, because their open files would stay broken.
        """
        names = [program.plan.name for program in self.programs if program.disk_failed]
        for pidfd, name in list(self._pidfds.items()):
            if name in names:
                self._unwatch(pidfd)
        for name in names:
            with self.processor.unlimited(), self.program_faults.undelayed():
                self._kill(name)
            self._services[name].program.on_crash()
        return names

    def rot_disk(self, chance: int) -> None:
        """Flip one bit of the nodes' store, chosen by `chance`."""
        if self._make_incarnation is not None:
            rot(self._make_incarnation(self.incarnation).store, chance)

    def crash(self) -> None:
        """Power off: kill every process in the namespace and destroy its sockets.

        Cut the links first, or the peers will receive FIN or RST.
        """
        for router in self.board_routers:
            router.set_forwarding(on=False)
        self._unwatch_all()
        self._nodes.send_signal(signal.SIGKILL)
        with self.processor.unlimited(), self.program_faults.undelayed():
            for service in self._services.values():
                service.on_stop()
            end_processes([self.host.namespace])
            self._reap()
        destroy_sockets(self.host.namespace)
        for program in self.programs:
            program.on_crash()
        self.up = self.paused = False
        self.failures.clear()

    def pause(self) -> None:
        """Suspend the processes. The device's network stack keeps running."""
        self._nodes.send_signal(signal.SIGSTOP)
        signal_processes([self.host.namespace], signal.SIGSTOP)
        self.paused = True
        self._wake_request = None

    def resume(self) -> None:
        self._nodes.send_signal(signal.SIGCONT)
        signal_processes([self.host.namespace], signal.SIGCONT)
        self.paused = False
        if not self._powering_on:
            self._start_stopped()  # A `start_s` may have passed.

    def stop(self) -> None:
        """Ask the nodes to shut down. `running` becomes false when they have."""
        self._kept_down = (*self._kept_down, *self._services)  # No program starts any more.
        if self.paused:
            self.resume()
        self.processor.set_share(None)
        self.program_faults.slow_disk(None)
        self._nodes.send(Stop())

    @property
    def pid(self) -> int | None:
        """The id of the nodes' process, if it lives."""
        return self._nodes.pid

    @property
    def running(self) -> bool:
        """Whether the nodes' process lives."""
        return self.pid is not None

    def program_output(self) -> tuple[int, ...]:
        """The descriptors for the output that the nodes read, and for its program's log."""
        for program in self.programs:
            if program.terminal is not None:
                return program.terminal.reader, program.terminal.log
        return ()

    def status(self) -> dict[str, object]:
        """Return the device's entry in the run's status."""
        pids: dict[str, int | None] = {}
        for program in self.programs:
            pids[program.plan.name] = program.process.pid if program.process else None
        services: dict[str, dict[str, object]] = {}
        for name, service in self._services.items():
            state: str = "stopped" if name in self._kept_down else service.state
            if name in self.waiting:
                state = "waiting"
            services[name] = {"state": state, "restarts": service.restarts}
        return {
            "up": self.up,
            "paused": self.paused,
            "failed": dict(self.failures),
            "incarnation": self.incarnation,
            "nodes": self.pid,
            "programs": pids,
            "services": services,
        }

    # ---------------------------------------------------------------------------------------- `service.Owner`

    def holds(self, service: Service) -> bool:
        return self.paused or service.name in self._kept_down

    def restart(self, service: Service) -> None:
        self._watcher.restarted(self, service.name)
        self.revive([service.name])

    def timed_out(self, service: Service, problem: str) -> None:
        message = _with_output(service.program, problem)
        self._start_problems[service.name] = message
        if self._is_required(service):
            self._watcher.not_ready(self, service.program, message)
        else:
            self._watcher.warn(self, message)

    # ----------------------------------------------------------------------------------------------- plumbing

    def _own_pids(self) -> list[int | None]:
        return [self.pid, self.outward.pid if self.outward else None]

    def _open_outward_ports(self) -> None:
        if self.outward is None:
            return
        try:
            self.outward.start(self.host.namespace)
        except InputError as error:
            if not self._run_has_begun:
                raise
            self._watcher.warn(self, str(error))

    def _is_required(self, service: Service) -> bool:
        """Whether booting waits for this service.

        Once the run has begun, it waits only for brokers: a fault may keep a user's program from being ready.
        """
        return not self._run_has_begun or service.program.plan.ready_port is not None

    def _await_programs(self, then: Callable[[], None], incarnation: int) -> None:
        if incarnation != self.incarnation or not self.up:
            return  # crashed meanwhile
        waiting = any(service.awaited and self._is_required(service) for service in self._services.values())
        # An architecture's programs have no check, and need a moment to bind and connect.
        settling = not self._run_has_begun and any(service.settling for service in self._services.values())
        if self.paused or waiting or settling:
            self._reactor.at(monotonic() + POLL_INTERVAL_S, lambda: self._await_programs(then, incarnation))
        else:
            then()

    def _start_stopped(self) -> None:
        for service in self._services.values():
            if service.state == "stopped":
                self._start_program(service)

    def _start_program(self, service: Service) -> None:
        still_deferred = self._deferring and service.name in self._deferred
        if service.name in self._kept_down or service.name in self.waiting or still_deferred:
            return
        try:
            pid = service.program.start()
        except InputError as error:
            if not self._run_has_begun:
                raise
            if not service.has_run:
                self._watcher.cannot_start(error)
            self._start_problems[service.name] = error.problem
            service.on_exit(CANNOT_START, failed=True)
            self._ended(ProcessEnded(service.name, CANNOT_START, (error.problem,), "error"))
            return
        self.program_faults.on_start(pid)
        service.on_start()
        self.processor.add(pid)
        self._watch(pid, lambda: self._program_ended(service), service.name)

    def _on_message(self, message: FromDevice) -> None:
        match message:
            case Ready(imported):
                self.imported = imported
                self._nodes_are_ready = True
                self._watcher.booted(self)
            case Associate(access_point, silent_s):
                self._watcher.associate(self, access_point, silent_s)
            case SetAwake(awake):
                self._watcher.set_awake(self, awake)
                if awake:
                    self._nodes.send(NetworkUp())
            case Failed(cause="error", problem=problem):
                self._watcher.failed(self, problem)
            case Woke():
                self._on_woke(message)

    def _on_woke(self, woke: Woke) -> None:
        request = self._wake_request
        if request is None or request.due_s != woke.due_s:
            return  # A pause cancelled it.
        self._wake_request = None
        if not self.processor.was_limited(woke.due_s, woke.fired_s):
            request.on_lag(request.lag_s(woke.fired_s, woke.times))

    def _program_ended(self, service: Service) -> None:
        """Classify a program's exit, and report it as a failed start or as the end of a process."""
        program = service.program
        code = program.ended()
        if program.plan.expected_to_end:
            finished = code >= 0  # A negative code means a signal.
        else:
            has_restart_policy = program.plan.restart != "no"
            finished = has_restart_policy and code == 0
        never_ready = service.on_exit(code, failed=not finished)
        if service.state == "failed":
            hint = "" if code else ", but does not have expected_to_end = true"
            self._start_problems[service.name] = _with_output(program, f"ended with status {code}{hint}")
        if never_ready and not self._run_has_begun:
            problem = f"ended with status {code} before it was ready"
            self._watcher.not_ready(self, program, _with_output(program, problem))
            return
        cause: Cause
        if finished:
            cause = "finished"
        elif program.disk_failed:
            cause = "disk-failed"
        else:
            cause = cause_of(code)
        lines = program.output_excerpt()
        self._ended(ProcessEnded(service.name, code, lines, cause))

    def _ended(self, event: ProcessEnded) -> None:
        if event.cause != "finished":
            self.failures[event.program] = _describe_exit(event)
        self._watcher.ended(self, event)

    def _kill(self, name: str) -> None:
        if name == NODES and self.pid is not None:
            self._nodes.kill()
        else:
            self._services[name].on_stop()
            self._services[name].program.kill()

    def _watch(self, pid: int, on_exit: Callable[[], None], name: str) -> None:
        pidfd = open_pidfd(pid)
        self._pidfds[pidfd] = name

        def on_readable() -> None:
            self._unwatch(pidfd)
            on_exit()

        self._reactor.watch(pidfd, on_readable)

    def _unwatch(self, pidfd: int) -> None:
        self._reactor.unwatch(pidfd)
        os.close(pidfd)
        del self._pidfds[pidfd]

    def _unwatch_all(self) -> None:
        for pidfd in list(self._pidfds):
            self._unwatch(pidfd)
        self._nodes.close_channel()

    def _reap(self) -> None:
        self._nodes.reap()
        if self.outward is not None:
            self.outward.reap()
        for program in self.programs:
            if program.process is not None:
                program.ended()


def _with_output(program: Program, problem: str) -> str:
    lines = program.output_excerpt()
    ending = "Its output:" if lines else "It has printed nothing."
    return "\n  ".join((f"the program {program.plan.name} {problem}. {ending}", *lines))


def _describe_exit(event: ProcessEnded) -> str:
    if event.program == NODES:
        who = "the nodes' process"
    else:
        who = f"the program {event.program}"
    match event.cause:
        case "killed":
            return f"{who} was killed by signal {-event.status}"
        case "disk-failed":
            return f"{who} ended because a commit failed"
        case "disk-worn-out":
            return f"{who} ended because its disk is worn out; lose-disk and restart replace it"
        case "disk-damaged":
            return f"{who} ended because its disk is damaged; lose-disk and restart start it empty"
    if event.last_lines:
        last = f"; its last line: {event.last_lines[-1][:200]}"
    else:
        last = ""
    return f"{who} ended by itself with status {event.status}{last}"
