"""Entry point of the Mininet fabric: starts the supervisor in new namespaces, waits, and cleans up.

SIGINT and SIGTERM end a run and leave nothing. After a SIGKILL the kernel ends all processes, and
`cleanup.clean` removes the files.
"""

from __future__ import annotations

import os
import select
import signal
import socket
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext, suppress
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

import msgspec

from underlay.emulation.run.board_router import Attachment, BoardRouter
from underlay.emulation.run.cleanup import Journal
from underlay.emulation.run.control import add_system_path
from underlay.emulation.run.lending import borrowed
from underlay.emulation.run.messages import Ended, Notice, Started
from underlay.emulation.run.program_disk import refusal, shared_disks, unpack_disks
from underlay.errors import BirdhouseError, InputError, RunFailed, Unavailable
from underlay.faults import SlowDevice, describe
from underlay.hosting.logs import last_lines
from underlay.kernel import disk_image
from underlay.kernel.cgroups import needs_root
from underlay.kernel.dilation import dilate
from underlay.kernel.processes import end_init, fork_init, handling
from underlay.kernel.system import is_root
from underlay.plan import Plan

if TYPE_CHECKING:
    from underlay.emulation.run.forwarding import PortForward
    from underlay.emulation.run.link_emulators import EnforcerName
    from underlay.emulation.run.outward import OutwardPort


class Emulation:
    """Runs plans on Mininet."""

    name = "mininet"

    def run(
        self,
        plan: Plan,
        folder: Path,
        *,
        verify: bool = True,
        pcap: bool = False,
        cli: bool = False,
        enforcer: EnforcerName = "ether",
        ways: Sequence[PortForward] = (),
        outward: Sequence[OutwardPort] = (),
        attach: Sequence[Attachment] = (),
        on_start: Callable[[], None] = lambda: None,
        on_notice: Callable[[str], None] | None = None,
        persistent: bool = False,
        dilation: float = 1.0,
        stop_if_late: bool | Callable[[float, float], bool] = False,
        warmup_s: float = 0.0,
        deadline_s: float = inf,
    ) -> None:
        """Run `plan` and write `trace.jsonl`, `verdict.json`, `logs` and `devices` to `folder`.

        A plan with bounded traces gets no `trace.jsonl`. An infinite one runs until `control.stop`.

        Args:
            verify: probe every link before the run (6 to 15 s). Otherwise the run is `not verified`.
            pcap: also write every link's frames to `captures`.
            cli: open Mininet's command line on this terminal. Leaving it ends the run.
            enforcer: the link emulator to use.
            ways: local ports to forward to devices during the run.
            outward: ports of devices that lead to services outside the emulation.
            attach: interfaces of this machine to put behind devices during the run.
            on_start: called when the run's clock starts.
            on_notice: called with a line for the user, such as a process's death; default: print to stderr.
            persistent: the caller owns `folder`. Devices start from the disks in it, and nothing is removed.
            dilation: run this many times slower than real time (`underlay.kernel.dilation`). Needs the ether.
            stop_if_late: end the run, as invalid, as soon as its lag rules out a valid result, unless it
                is nearly finished. A function decides from `late_ratio` and `pause_ratio` (`verify.health`)
                so far. It is called in a forked process.
            warmup_s: nodes may be late until then.
            deadline_s: that of the observations. A short one lowers the limit for a pause of this machine.

        Raises:
            Unavailable: this machine cannot emulate, or the plan's limits need root.
            RunFailed: the run ended early. `folder` keeps the logs and a file `FAILED`.
        """
        if not is_root():
            _refuse_limits(plan)
        programs = [program for device in plan.devices.values() for program in device.programs]
        if any(program.lose_unsynced_writes for program in programs):
            obstacle = disk_image.obstacle()
            if obstacle:
                raise refusal(obstacle)
        from underlay.emulation.run.layout import Layout
        from underlay.emulation.run.link_emulators import LINK_EMULATORS
        from underlay.emulation.run.outward import supply_sockets
        from underlay.emulation.run.supervisor import Options, Supervisor, supervise
        from underlay.emulation.verify.lateness import pause_limit_s

        emulator = LINK_EMULATORS[enforcer]
        emulator.check_plan(plan, pcap=pcap)
        layout = Layout(folder, plan.trace_bytes_max)
        runner_end, supervisor_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        requests, supplier = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with (
            runner_end,
            supervisor_end,
            requests,
            supplier,
            _ended_by_sigterm(),
            Journal.open() as journal,
            borrowed([attachment.interface for attachment in attach], journal.directory) as namespaces,
        ):
            options = Options(
                emulator,
                verify,
                pcap,
                cli,
                tuple(ways),
                stop_if_late,
                warmup_s,
                tuple(outward),
                pause_limit_s(deadline_s),
                tuple(map(BoardRouter, attach, namespaces, range(len(attach)))),
            )
            journal.record("location", folder)
            if persistent:
                layout.reuse()
                unpack_disks(layout.devices)  # left by a killed run
            else:
                layout.make(journal)
            sys.stdout.flush()
            sys.stderr.flush()

            def main() -> NoReturn:
                runner_end.close()
                dilate(dilation)
                add_system_path()
                supervisor = Supervisor(plan, layout, journal, supervisor_end, supplier, options)
                supervise(supervisor, layout, supervisor_end)
                os._exit(0)

            pid = fork_init(main)
            supervisor_end.close()
            # The stacks close in reverse order, so the run ends before its disks are unpacked.
            with ExitStack() as disks, ExitStack() as running:
                running.callback(end_init, pid)
                if outward:
                    threading.Thread(target=supply_sockets, args=(requests.dup(),), daemon=True).start()
                if any(program.wants_disk for program in programs):
                    disks.enter_context(shared_disks(layout.devices, pid, journal.directory))
                # Ctrl-C belongs to the command that runs in Mininet's command line.
                interrupts = handling(signal.SIGINT, signal.SIG_IGN) if cli else nullcontext()
                with interrupts:
                    _await_end(
                        runner_end, layout.logs / "supervisor.log", on_start, on_notice or _print_notice
                    )
                journal.finish()


class Terminated(KeyboardInterrupt):
    """Raised on SIGTERM, so that it triggers the same cleanup as Ctrl-C."""


_KINDS: dict[str, type[BirdhouseError]] = {"InputError": InputError, "Unavailable": Unavailable}


def _refuse_limits(plan: Plan) -> None:
    for device in plan.network.devices:
        if device.cpu_share or device.memory_mb:
            key = "cpu_share" if device.cpu_share else "memory_mb"
            raise needs_root(f"the limit of {device.name}", f"device.{key}")
    for timed in plan.faults:
        if isinstance(timed.fault, SlowDevice):
            raise needs_root(describe(timed.fault), "fault")


def _print_notice(text: str) -> None:
    print(f"birdhouse: {text}", file=sys.stderr, flush=True)


def _await_end(
    channel: socket.socket, log: Path, on_start: Callable[[], None], on_notice: Callable[[str], None]
) -> None:
    """Wait for the supervisor's result, and raise the error that it reports."""
    while True:
        select.select([channel], [], [])
        data = channel.recv(1 << 20)
        if not data:
            raise RunFailed("\n".join(("the supervisor exited unexpectedly:", *last_lines(log))))
        match msgspec.json.decode(data, type=Started | Notice | Ended):
            case Started():
                on_start()
            case Notice(text):
                with suppress(OSError):  # a closed terminal must not end the network
                    on_notice(text)
            case Ended(str(error_class), problem):
                error_type = _KINDS.get(error_class, RunFailed)
                raise error_type(problem)
            case Ended():
                return


def _ended_by_sigterm() -> AbstractContextManager[None]:
    """Turn SIGTERM into an exception, so that cleanup runs. Only the main thread can handle signals."""

    def terminate(_number: int, _frame: object) -> NoReturn:
        raise Terminated("SIGTERM")

    is_main = threading.current_thread() is threading.main_thread()
    if is_main:
        return handling(signal.SIGTERM, terminate)
    return nullcontext()
