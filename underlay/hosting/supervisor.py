"""Keeps a service's processes running, for `birdhouse serve` and `birdhouse kv serve`.

The supervisor restarts processes that exit, bounds their logs, and follows changes of the configuration. It
restarts changed processes one at a time, so that groups of replicas keep their majorities. A subclass says
which processes should run.
"""

from __future__ import annotations

import signal
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from time import monotonic
from typing import Generic, TypeVar

from underlay.errors import InputError, RunFailed
from underlay.hosting.disks.log_file import free_bytes
from underlay.hosting.logs import trim
from underlay.hosting.loopback import Ended, LocalDevices, Site
from underlay.kernel.system import allocate
from underlay.retry import RetryPolicy

Say = Callable[[str], None]
Config = TypeVar("Config")
"""The settings that a process reads only when it starts."""

POLL_S = 0.25
"""Polling interval for the configuration."""
_RESPAWN = RetryPolicy(floor_s=1.0, ceiling_s=30.0)
"""Delay before a respawn. It doubles each time."""
STEADY_S = 60.0
"""Uptime after which the respawn delay is reset."""
LOG_BYTES_MAX = 4 << 20
"""Size at which a process's `log` replaces its `log.1`."""

BALLAST_BYTES = 4 << 20
RELEASE_BYTES = 512 << 10
"""The ballast, a file that reserves disk space, is deleted when less than this is free."""
SPARE_BYTES = 4 * BALLAST_BYTES
"""The ballast is created when more than this is free."""


class Supervisor(ABC, Generic[Config]):
    """Starts, watches and stops the processes of one site. `say` receives progress messages."""

    def __init__(self, site: Site, say: Say) -> None:
        self.processes = LocalDevices(site)
        self.say = say
        self._configs: dict[str, Config] = {}
        """The configuration with which each process last started, including those that have exited."""
        self._began_s: dict[str, float] = {}
        self._pause_s: dict[str, float] = {}
        self._due_s: dict[str, float] = {}
        """Scheduled respawn times."""

    @property
    def site(self) -> Site:
        return self.processes.site

    def run(self) -> None:
        """Supervise until interrupted, or until no process is wanted. Raises RunFailed or InputError."""
        with self.processes:
            try:
                self._start_all()
                self.on_started()
                while self.wanted():
                    self.step()
            except KeyboardInterrupt:
                self.on_interrupted()
            self.processes.stop()

    def step(self) -> None:
        """Wait up to `poll_s` for an exit, and do what is due."""
        for ended in self.processes.ended(self.poll_s()):
            self.on_ended(ended)
        for name in self.processes.running:
            self._manage_space(name)
        due_names = [name for name, due_s in self._due_s.items() if due_s <= monotonic()]
        for name in due_names:
            if self._try_to_start(name):
                self.say(f"{name} starts again: process {self.processes.pid(name)}")
                self.on_respawned(name)
        site = self.reload()
        if site is not None:
            self.processes.site = site
            self._reconcile(self.wanted())

    def restart(self, name: str, while_stopped: Callable[[], None] = lambda: None) -> bool:
        """Stop a process if it runs, and start it. Return whether it has started."""
        self._stop(name)
        while_stopped()
        started = self._try_to_start(name)
        if started:
            self.say(f"  process {self.processes.pid(name)}")
        return started

    @abstractmethod
    def wanted(self) -> Mapping[str, Config]:
        """The processes that should run now."""

    @abstractmethod
    def reload(self) -> Site | None:
        """Read the configuration again and return its site, or return None if it has not changed."""

    @abstractmethod
    def check_ports(self) -> None:
        """Raise InputError if a port is taken. Called while no process runs."""

    def poll_s(self) -> float:
        """The time until the next step, unless a process exits."""
        return POLL_S

    def outdated(self, had: Config, now: Config) -> bool:
        """Whether this change needs a restart."""
        return had != now

    def acquire(self, name: str) -> None:
        """Called before a start. May raise RunFailed, or InputError if another supervisor runs it."""

    def release(self, name: str) -> None:
        """Called when a process has ended or has failed to start."""

    def on_started(self) -> None:
        """Called once, after the first start of all processes."""

    def on_interrupted(self) -> None:
        self.say("stopping")

    def on_ended(self, ended: Ended) -> None:
        headline = f"{ended.device} has ended: {_exit_reason(ended.status)}"
        self._on_failed(ended.device, headline, *(f"  {line}" for line in ended.last_lines))

    def on_down(self, name: str) -> None:
        """Schedule the respawn of a process that has exited or has failed to start."""
        steady = monotonic() - self._began_s[name] > STEADY_S
        if steady or name not in self._pause_s:
            pause_s = _RESPAWN.floor_s
        else:
            pause_s = _RESPAWN.backed_off_s(self._pause_s[name], failures=1)
        self._pause_s[name] = pause_s
        self._due_s[name] = monotonic() + pause_s

    def on_respawned(self, name: str) -> None:
        """Called after a respawn."""

    def on_added(self, name: str) -> None:
        self.say(f"{name} is new")

    def on_removed(self, name: str) -> None:
        self.say(f"{name} was removed")

    def on_reconfigured(self, name: str, had: Config) -> None:
        """Called after a restart with a new configuration. The next process restarts when this returns."""

    def cannot_start(self, name: str, error: OSError) -> RunFailed:
        return RunFailed(f"{name} does not start: {self.site.folder / name}: {error.strerror}")

    def _start_all(self) -> None:
        """Start all wanted processes.

        If some fail, continue with the others. If all fail, raise RunFailed.
        """
        try:
            self._start(*self.wanted())
        except RunFailed:
            if len(self.wanted()) == 1:
                raise
            for name in self.processes.running:  # they still wait for the common start
                self.processes.kill(name)
            self.check_ports()  # another service may have started at the same time
            failures = {}
            for name in self.wanted():
                try:
                    self._start(name)
                except RunFailed as error:
                    failures[name] = error
            if not self.processes.running:
                raise
            for name, failure in failures.items():
                self._on_failed(name, str(failure))

    def _start(self, *names: str) -> None:
        wanted = self.wanted()
        for name in names:
            self._began_s[name] = monotonic()
            self._due_s.pop(name, None)
            self.acquire(name)
            self._manage_space(name)
            self._configs[name] = wanted[name]
        try:
            self.processes.start(*names)
        except OSError as error:
            # Processes start in order, so the first one that is not running caused the error.
            not_running = [name for name in names if name not in self.processes.running]
            failed = not_running[0] if not_running else names[0]
            raise self.cannot_start(failed, error) from error

    def _try_to_start(self, name: str) -> bool:
        """Start a process, and treat a failure like an exit."""
        try:
            self._start(name)
        except RunFailed as error:
            self._on_failed(name, str(error))
        except InputError as error:  # another supervisor runs it
            self.say(str(error))
        return name in self.processes.running

    def _stop(self, name: str) -> None:
        if name in self.processes.running:
            self.processes.stop(name)
            self.release(name)

    def _on_failed(self, name: str, *lines: str) -> None:
        for line in lines:
            self.say(line)
        self.release(name)
        self.on_down(name)

    def _reconcile(self, wanted: Mapping[str, Config]) -> None:
        """Stop removed processes, start added ones, and restart those whose configuration is outdated."""
        # Retry failed processes at once, because the new configuration may fix them.
        self._due_s = {name: monotonic() for name in self._due_s if name in wanted}
        removed_names = [name for name in self._configs if name not in wanted]
        for name in removed_names:
            self._stop(name)
            del self._configs[name]
            self.on_removed(name)
        for name in wanted:
            if name not in self._configs:
                self.on_added(name)
                self.restart(name)
        for name, config in wanted.items():
            if name not in self.processes.running:
                continue
            old_config = self._configs[name]
            if self.outdated(old_config, config):
                self.say(f"{name} restarts because its configuration changed")
                if self.restart(name):
                    self.on_reconfigured(name, old_config)

    def _manage_space(self, name: str) -> None:
        """Trim a process's log and adjust its ballast. Ignore disk errors, which the process reports."""
        with suppress(OSError):
            trim(self.site.log(name), LOG_BYTES_MAX)
        with suppress(OSError):
            _adjust_ballast(self.site.folder / name)


def _exit_reason(status: int) -> str:
    """Describe a child's exit. Real-time signals have no names.

    >>> _exit_reason(1), _exit_reason(-9), _exit_reason(-35)
    ('exit status 1', 'killed by SIGKILL', 'killed by signal 35')
    """
    if status >= 0:
        return f"exit status {status}"
    try:
        return f"killed by {signal.Signals(-status).name}"
    except ValueError:
        return f"killed by signal {-status}"


def _adjust_ballast(folder: Path) -> None:
    """Create or delete the ballast in a device's folder.

    The ballast holds back space for the day when another program fills the disk. A host needs a little space
    to start and to elect a leader, even if it then serves only reads.
    """
    path = folder / "ballast"
    left_bytes = free_bytes(str(folder))
    if left_bytes < RELEASE_BYTES:
        path.unlink(missing_ok=True)
    elif left_bytes > SPARE_BYTES:
        is_complete = path.exists() and path.stat().st_size == BALLAST_BYTES
        if not is_complete:
            with path.open("wb") as file:
                allocate(file.fileno(), 0, BALLAST_BYTES)
