"""Records what a run creates in a journal, so that it can be removed even after a SIGKILL.

Each active run has a state folder with its journal and control socket. A path is recorded before it is
created. The owner is identified by process id, start time and boot id, never by a name pattern. Processes,
interfaces and namespaces need no record, because they end with the runner (`kernel.processes`). Only a
borrowed interface has one, which `lending` keeps in the state folder.

The *runner* is the process that starts a run and waits for it (`fabric`).
"""

from __future__ import annotations

import os
import shutil
import signal
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from time import monotonic, sleep
from types import TracebackType
from typing import Literal

import msgspec

from underlay.emulation.run.lending import return_interfaces
from underlay.emulation.run.ownership import chown_entry_to_sudo_user
from underlay.errors import InputError
from underlay.kernel import cgroups
from underlay.kernel.processes import Identity
from underlay.kernel.users import sudo_caller

FAILED = "FAILED"
"""Name of the file in a run's folder that says why the run failed."""

TEMPORARY = "TEMPORARY"
"""A file of this name marks a `temporary` folder. It holds the name of the journal that may remove it."""

Kind = Literal[
    "runner", "cgroup", "controller", "scratch", "temporary", "output", "log", "folder", "location",
    "finished",
]  # fmt: skip
"""The kinds of journal entry, and what cleanup does with their paths.

- `scratch`, `cgroup`: always removed.
- `controller`: a marker of `kernel.cgroups`. If it exists, it is released once no run needs it.
- `output`: kept if the run finished.
- `log`: kept if the run finished or failed.
- `folder`: removed if it is empty and the run did not finish.
- `temporary`: removed if it still has its `TEMPORARY` file.
- `location` (the run's folder), `runner` (the working directory): only for information.
- `finished`: has no path, and marks the run as finished.
"""


class Entry(msgspec.Struct, frozen=True, omit_defaults=True):
    """One line of a journal."""

    kind: Kind
    path: str = ""
    runner: Identity | None = None
    user: int | None = None
    """User id that started the runner, or that called sudo."""
    pid_namespace: str = ""
    """Where the runner's process id is valid."""


class Leftover(msgspec.Struct, frozen=True):
    """What one killed run left behind."""

    directory: Path
    """Its state folder, for `remove`."""
    paths: tuple[str, ...]
    """The files, folders and control groups that `remove` would delete with their contents."""
    own: bool
    """Whether the calling user started the run, and one of its paths is in or below the current directory."""


class Journal:
    """Records the paths that one run creates, and cleans up when the `with` block ends.

    A finished run keeps its outputs. A failed run keeps its logs and a file `FAILED` with the reason. An
    interrupt or an InputError leaves nothing.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.file = directory / "journal.jsonl"
        self.failed_folder: Path | None = None
        """The folder to write `FAILED` to."""

    @classmethod
    def open(cls) -> Journal:
        """Create a journal owned by this process, and remove the empty control groups of killed runs."""
        runner = Identity.of(os.getpid())
        root = state_directory()
        mode = 0o755 if os.geteuid() == 0 else 0o700  # Root's programs may switch to other users.
        try:
            root.mkdir(mode=mode, parents=True, exist_ok=True)
        except OSError as error:
            problem = f"cannot hold the state of runs: {error.strerror}"
            raise InputError(problem, file=root, hint="set XDG_RUNTIME_DIR to a folder of yours") from error
        _remove_dead_cgroups(root)
        number = 0
        while True:
            # The name identifies the owner, in case it is killed before it writes the first line.
            directory = root / f"{runner.pid}-{runner.started}-{number}"
            try:
                directory.mkdir(mode=mode)
                break
            except FileExistsError:
                number += 1
        journal = cls(directory)
        journal._append(Entry("runner", _working_directory(), runner, _user(), _pid_namespace()))
        return journal

    @property
    def run(self) -> str:
        """Identifies the run on this machine."""
        return self.directory.name

    def record(self, kind: Kind, path: Path) -> None:
        """Record `path`. Call this before creating it."""
        self._append(Entry(kind, str(path.absolute())))

    def make_folder(self, path: Path) -> None:
        """Create and record a run's folder and its missing parents."""
        missing = [folder for folder in (path, *path.parents) if not folder.exists()]
        for folder in reversed(missing):
            self.record("folder", folder)
            folder.mkdir()
            chown_to_sudo_user(folder)
        self.failed_folder = path

    def mark_temporary(self, path: Path) -> None:
        """Remove this folder with the journal, unless its file `TEMPORARY` has been deleted by then."""
        self.record("temporary", path)
        (path / TEMPORARY).write_text(self.run)

    def finish(self) -> None:
        """Mark the run as finished, so that its outputs are kept."""
        self._append(Entry("finished"))

    def __enter__(self) -> Journal:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        failed = isinstance(error, Exception) and not isinstance(error, InputError)
        if failed and self.failed_folder is not None and self.failed_folder.is_dir():
            with suppress(OSError):  # The disk may be full.
                (self.failed_folder / FAILED).write_text(f"{error}\n")
        remove(self.directory, keep_logs=failed)

    def _append(self, entry: Entry) -> None:
        with self.file.open("ab") as file:
            file.write(msgspec.json.encode(entry) + b"\n")


def state_directory() -> Path:
    """Return the directory of active runs: `/run/birdhouse` for root."""
    if os.geteuid() == 0:
        return Path("/run/birdhouse")
    runtime = os.environ.get("XDG_RUNTIME_DIR")
    if runtime and os.path.exists(runtime) and not os.access(runtime, os.W_OK):
        runtime = None  # After `su`, the variable may still name another user's folder.
    if not runtime:
        runtime = os.path.expanduser("~/.local/state")
    return Path(runtime) / "birdhouse"


def clean() -> list[str]:
    """Remove the leftovers of all killed runs, and return the removed paths."""
    return [path for leftover in leftovers() for path in remove(leftover.directory)]


def leftovers() -> list[Leftover]:
    """List the killed runs of this machine."""
    remains = []
    for directory in sorted(state_directory().glob("*")):
        if directory.is_dir() and not in_use(directory):
            entries = list(_entries(directory))
            unwanted = _unwanted(directory, entries, keep_logs=False)
            paths = tuple(entry.path for entry in unwanted if os.path.lexists(entry.path))
            remains.append(Leftover(directory, paths, _is_own(entries)))
    return remains


def location(run: str) -> str:
    """The folder of a run in progress; empty if it is not known."""
    for entry in _entries(state_directory() / run):
        if entry.kind == "location":
            return entry.path
    return ""


def remove(directory: Path, *, keep_logs: bool = False) -> list[str]:
    """Remove what a journal records and then the journal; returns the paths that were still there."""
    return_interfaces(directory)
    entries = list(_entries(directory))
    finished = any(entry.kind == "finished" for entry in entries)
    unwanted = set(_unwanted(directory, entries, keep_logs))
    removed: list[str] = []
    # Newest first, so that a folder's contents are removed before the folder.
    for entry in reversed(entries):
        path = Path(entry.path)
        if entry.kind == "cgroup":
            gone = _remove_cgroup(path)
        elif entry in unwanted:
            gone = _remove_tree(path)
        elif entry.kind == "folder" and not finished:
            gone = _remove_empty(path)
        else:
            gone = False
        if entry.kind in ("folder", "output", "log") and path.exists():
            chown_to_sudo_user(path)
        if gone:
            removed.append(str(path))
    removed += _release_controllers(entries)
    shutil.rmtree(directory, ignore_errors=True)
    return removed


def chown_to_sudo_user(path: Path) -> None:
    """Under sudo, recursively give `path` to the user who called sudo."""
    if sudo_caller() is None:
        return
    if path.is_dir() and not path.is_symlink():
        paths = [path, *path.rglob("*")]
    else:
        paths = [path]
    for entry in paths:
        chown_entry_to_sudo_user(entry)


def in_use(directory: Path) -> bool:
    """Whether the runner that owns this state folder is alive."""
    for entry in _entries(directory):
        if entry.kind == "runner" and entry.runner is not None:
            return entry.runner.alive
    # The journal does not name its runner yet. The folder's name does: PID-STARTED-NUMBER.
    pid, _, rest = directory.name.partition("-")
    started, _, _ = rest.partition("-")
    if not (pid.isdigit() and started.isdigit()):
        return True  # Not created by Birdhouse, so it must not be removed.
    try:
        return Identity.of(int(pid)).started == int(started)
    except ProcessLookupError:
        return False


def _remove_dead_cgroups(root: Path) -> None:
    """Remove the empty control groups that dead runners recorded. Their files are left for `clean`."""
    for directory in root.glob("*"):
        with suppress(OSError):
            entries = list(_entries(directory))
            # From another PID namespace, a live runner looks dead.
            if entries and entries[0].pid_namespace == _pid_namespace() and not in_use(directory):
                for entry in reversed(entries):
                    if entry.kind == "cgroup":
                        _remove_empty(Path(entry.path))
                _release_controllers(entries)


def _release_controllers(entries: list[Entry]) -> list[str]:
    """Disable the controllers that runs have enabled, and return the removed markers.

    The run's groups must be gone. The newest entry comes first, because the kernel disables from below.
    """
    markers = [entry.path for entry in reversed(entries) if entry.kind == "controller"]
    return [marker for marker in markers if cgroups.release(Path(marker))]


def _pid_namespace() -> str:
    try:
        return os.readlink("/proc/self/ns/pid")
    except OSError:  # The kernel has no PID namespaces.
        return "none"


def _unwanted(directory: Path, entries: list[Entry], keep_logs: bool) -> list[Entry]:
    """The entries of the journal in `directory` whose paths must be deleted with their contents."""
    kinds = {"scratch", "cgroup"}
    finished = any(entry.kind == "finished" for entry in entries)
    if not finished:
        kinds.add("output")
        if not keep_logs:
            kinds.add("log")
    return [entry for entry in entries if entry.kind in kinds or _is_still_temporary(entry, directory.name)]


def _is_still_temporary(entry: Entry, run: str) -> bool:
    """Whether the entry is a temporary folder whose `TEMPORARY` file names this run."""
    if entry.kind != "temporary":
        return False
    try:
        return Path(entry.path, TEMPORARY).read_text() == run
    except OSError:
        return False


def _is_own(entries: list[Entry]) -> bool:
    if any(entry.user not in (None, _user()) for entry in entries):
        return False
    here = _working_directory()
    paths = [Path(entry.path) for entry in entries if entry.path]
    return not paths or any(path.is_relative_to(here) for path in paths)


def _user() -> int:
    caller = sudo_caller()
    if caller:
        return caller.uid
    return os.getuid()


def _working_directory() -> str:
    try:
        return os.getcwd()
    except FileNotFoundError:  # it was deleted
        return os.devnull


def _entries(directory: Path) -> Iterator[Entry]:
    with suppress(FileNotFoundError), (directory / "journal.jsonl").open("rb") as file:
        for line in file:
            with suppress(msgspec.DecodeError):  # The last line may be torn.
                yield msgspec.json.decode(line, type=Entry)


def _remove_tree(path: Path) -> bool:
    if not path.exists() and not path.is_symlink():
        return False
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path, ignore_errors=True)
    else:
        path.unlink(missing_ok=True)
    return True


def _remove_empty(path: Path) -> bool:
    try:
        path.rmdir()
    except OSError:
        return False
    return True


def _remove_cgroup(path: Path) -> bool:
    """Kill a control group's processes and remove the group. Returns whether it was removed.

    Retries for 5 s, because the kernel may still list dead processes.
    """
    deadline_s = monotonic() + 5.0
    while path.is_dir():
        with suppress(OSError):
            path.rmdir()
            return True
        if monotonic() > deadline_s:
            return False
        with suppress(OSError):
            for pid in (path / "cgroup.procs").read_text().split():
                os.kill(int(pid), signal.SIGKILL)
        sleep(0.02)
    return False
