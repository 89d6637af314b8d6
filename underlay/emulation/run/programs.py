"""Runs external programs, such as a broker, in a device's namespace.

A program's folder survives a crash of the device, so its planned files are written only once. Programs run as
root, which lets them use ports below 1024 and raw sockets. `program_access` serves those that drop root.
"""

from __future__ import annotations

import os
import shutil
import signal
import socket
import stat
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from random import Random
from subprocess import DEVNULL, Popen
from typing import Any

from underlay import ipv6
from underlay.emulation.run.ownership import restore_owners
from underlay.emulation.run.pipes import Terminal, new_input, shared_file, started_file
from underlay.emulation.run.program_access import alias_of, mount_alias
from underlay.emulation.run.program_clock import ProgramClock, hanging_executable, preloading
from underlay.emulation.run.program_disk import ProgramDisk
from underlay.emulation.run.timed_logs import TimedLogs, without_stamps
from underlay.errors import InputError
from underlay.hosting.logs import first_and_last_lines
from underlay.kernel import dilation
from underlay.kernel.processes import hostname
from underlay.kernel.system import is_root, search_path
from underlay.plan import ProgramPlan, expand_placeholders

_BLOCK_BYTES = 1 << 16


class Program:
    """A program on the Mininet host `host`, across restarts. Creates `folder`; output goes to `log`."""

    def __init__(
        self,
        plan: ProgramPlan,
        host: Any,
        ip: str,
        folder: Path,
        log: Path,
        run: str,
        neighbours: Sequence[str],
        disk: ProgramDisk | None = None,
        clock: ProgramClock | None = None,
        timed_logs: TimedLogs | None = None,
    ) -> None:
        self.built_in = plan.dilated is not None
        """Whether it is one of Birdhouse's brokers, and not the user's."""
        self.clock = clock
        if plan.dilated and dilation.factor() > 1:
            self.plan = plan.dilated(dilation.factor())
        else:
            self.plan = plan
        self.log = log
        self.log_offset = 0
        """Where the output of its latest start begins."""
        self._timed_logs = timed_logs
        self._timed_output = timed_logs.add(log) if timed_logs else None
        self.process: Popen[bytes] | None = None
        self._host = host
        self._ip = ip
        self.folder = disk.files if disk else folder
        self._run = run
        self._neighbours = neighbours
        self.disk = disk
        self.kept_unsynced_writes = False
        """Whether a crash kept unsynced writes, because the program wanted a disk image and had none."""
        self.terminal = Terminal(log) if plan.pipe == "output" else None
        self.disk_lost = False
        """If true, the next start resets the folder to the planned files."""
        self._has_alias = False
        # Without root there is no other user to switch to, and the built-in brokers never switch.
        if run and is_root() and not self.built_in:
            self._use_alias(folder)
        self._write_files()

    @property
    def running(self) -> bool:
        return self.process is not None and self.process.returncode is None

    @property
    def disk_failed(self) -> bool:
        return self.disk is not None and self.disk.failed

    @property
    def has_timed_log(self) -> bool:
        return self._timed_logs is not None

    def start(self) -> int:
        """Start the program and return its process id. Raises InputError if it cannot be executed."""
        if self.disk_lost and not self.disk_failed:
            self.disk_lost = False
            shutil.rmtree(self.folder)
            self._write_files()
        self.process = None
        if self._timed_logs:
            self._timed_logs.flush(end_line_of=self.log)
        with self.log.open("ab") as log, ExitStack() as cleanup:
            self.log_offset = log.tell()
            stderr = log.fileno() if self._timed_output is None else self._timed_output
            stdout = self.terminal.writer if self.terminal else stderr
            stdin = DEVNULL
            if self.plan.pipe == "input":
                stdin = new_input(shared_file(self._run, self._host.name, self.plan.name))
                cleanup.callback(os.close, stdin)
            self.process = self.spawn(self.plan.argv, stdin, stdout, stderr)
        return self.process.pid

    def spawn(self, command: Sequence[str], stdin: int, stdout: int, stderr: int) -> Popen[bytes]:
        """Start a command with the program's device, folder and environment. Raises InputError."""
        argv = [self._expand(word) for word in command]
        environment = {
            **os.environ,
            "PATH": search_path(),
            "BIRDHOUSE_DEVICE": self._host.name,
            "BIRDHOUSE_IP": self._ip,
            "BIRDHOUSE_NEIGHBOURS": " ".join(self._neighbours),
            "BIRDHOUSE_DILATION": f"{dilation.factor():g}",
            "BIRDHOUSE_DIR": str(self.folder),
            "BIRDHOUSE_STARTED": str(started_file(self._run)),
        }
        # Only the built-in brokers have `dilated`, so this is for the user's programs.
        if self.plan.dilated is None:
            environment["PYTHONUNBUFFERED"] = "1"
        if self.has_timed_log:
            environment["TERM"] = "dumb"  # The output is a terminal, but colours would spoil the log.
        for name, value in self.plan.environment.items():
            environment[name] = self._expand(value)
        if self.clock is not None and not self.would_hang(command):
            environment = preloading(environment, self.clock.environment())
        try:
            with hostname(self._host.name):
                process: Popen[bytes] = self._host.popen(
                    argv, stdin=stdin, stdout=stdout, stderr=stderr, env=environment, cwd=self.folder
                )
        except OSError as problem:
            raise InputError(
                f"cannot start {argv[0]!r} on {self._host.name}: {problem.strerror}", key=self.plan.name
            ) from problem
        return process

    def would_hang(self, command: Sequence[str]) -> bool:
        """Whether libfaketime would hang the command, and so must not be preloaded.

        `faketime = true` skips this check for the program's own command.
        """
        if self.plan.faketime and command == self.plan.argv:
            return False
        path = self._expand(self.plan.environment.get("PATH", search_path()))
        return hanging_executable([self._expand(word) for word in command], path) is not None

    def accepts(self, port: int) -> bool:
        """Whether the device accepts connections on the port. A local connect needs no wait."""
        ips = dict.fromkeys((self._ip, "127.0.0.1"), socket.AF_INET)
        if self._host.has_ipv6:
            ips |= dict.fromkeys((ipv6.address_of(self._ip), "::1"), socket.AF_INET6)
        for ip, family in ips.items():
            with self._host.namespace.socket(
                family, kind=socket.SOCK_STREAM | socket.SOCK_NONBLOCK
            ) as attempt:
                attempt.connect_ex((ip, port))
                with suppress(OSError):  # refused, or not finished
                    if attempt.getpeername() != attempt.getsockname():  # TCP can connect to itself
                        return True
        return False

    def kill(self) -> None:
        """Kill what is left of the program's process group, and wait for the program's exit."""
        if self.process is not None:
            kill_group(self.process)
            self.process = None

    def on_crash(self) -> None:
        """Discard unread output and unsynced writes. The device's processes must have ended."""
        if self.terminal is not None:
            self.terminal.discard()
        if self.disk is not None:
            self.disk.crash()
        elif self.plan.wants_disk and any(self.folder.glob("*")):
            self.kept_unsynced_writes = True

    def stored_files(self) -> list[Path]:
        """The non-empty files in the program's folder, without links, which may lead outside it."""
        files = []
        for folder, _, names in os.walk(self.folder):
            for name in names:
                with suppress(OSError):  # The program has just deleted it.
                    details = os.lstat(Path(folder, name))
                    is_plain_file = stat.S_ISREG(details.st_mode) and details.st_nlink == 1
                    if is_plain_file and details.st_size > 0:
                        files.append(Path(folder, name))
        return sorted(files)

    def rot(self, chance: int) -> bool:
        """Flip one stored bit, chosen by `chance`. Return False if no file could be changed."""
        random = Random(chance)
        files = self.stored_files()
        random.shuffle(files)
        for path in files:
            with (
                suppress(OSError),
                open(os.open(path, os.O_RDWR | os.O_NOFOLLOW), "r+b", buffering=0) as file,
            ):
                offset = random.randrange(max(1, _used_bytes(file.fileno())))
                byte = os.pread(file.fileno(), 1, offset)
                if byte:
                    bit = 1 << random.randrange(8)
                    os.pwrite(file.fileno(), bytes([byte[0] ^ bit]), offset)
                    os.fsync(file.fileno())  # A crash must not repair it.
                    return True
        return False

    def ended(self) -> int:
        """Wait for the exit, and return the status or the negated signal number."""
        assert self.process is not None
        status = self.process.wait()
        if self._timed_logs:
            self._timed_logs.flush()
        return status

    def output_excerpt(self) -> tuple[str, ...]:
        """The first and last lines that it has printed since its latest start, without their times."""
        if not self._timed_logs:
            return first_and_last_lines(self.log, self.log_offset)
        self._timed_logs.flush()
        return first_and_last_lines(self.log, self.log_offset, clean=without_stamps)

    def _use_alias(self, folder: Path) -> None:
        """Give the program a path to its folder that also works after it has dropped root."""
        if self.disk is None and folder.is_symlink():  # Other users may be able to reach its target.
            return
        if not mount_alias(folder.parent, self._run):
            return
        self._has_alias = True
        if self.disk is None:
            self.folder = alias_of(folder.parent) / folder.name
        else:
            self.folder = self.disk.mount_alias()
        restore_owners(self.folder)

    def _write_files(self) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        # A folder with data keeps the permissions that its program chose.
        if self._has_alias and not any(self.folder.iterdir()):
            self.folder.chmod(0o777)
        for name, text in self.plan.files.items():
            target = self.folder / name
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_text(self._expand(text))
        for name, content in {**self.plan.binary_files, **self.plan.make_files()}.items():
            (self.folder / name).write_bytes(content)
        if self.disk is not None:
            self.disk.sync()

    def _expand(self, text: str) -> str:
        return expand_placeholders(text, self.folder, self._ip)


def kill_group(leader: Popen[bytes]) -> None:
    """Kill a process group, whose leader may have exited, and wait for the leader."""
    with suppress(ProcessLookupError):
        os.killpg(leader.pid, signal.SIGKILL)
    leader.wait()


def _used_bytes(fd: int) -> int:
    """The size of a file without the zeros at its end, which databases allocate in advance."""
    for start in reversed(range(0, os.fstat(fd).st_size, _BLOCK_BYTES)):
        block = os.pread(fd, _BLOCK_BYTES, start)
        zeros = bytes(len(block))
        if block != zeros:
            return start + len(block.rstrip(b"\0"))
    return 0
