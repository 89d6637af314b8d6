"""Scratch space for a worker's splits, map outputs and fetched runs.

It is a folder on Mininet and loopback, and memory in the simulation. A crash loses it, and the coordinator
then reruns the affected map tasks. The worker obtains it from the `@scratch` binding at start.
"""

from __future__ import annotations

import mmap
import os
import shutil
import stat
import struct
from collections.abc import Iterator, MutableSequence
from contextlib import contextmanager, suppress
from functools import partial
from io import BytesIO
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, ClassVar, Protocol

from gateway.mapreduce.compute.isolation import drop_privileges, job_user
from underlay.kernel.system import is_root
from underlay.kernel.users import User, is_mapped
from underlay.messages import Message
from underlay.messages import Protocol as MessageProtocol
from underlay.node import Address, Context, Node
from underlay.support.files import replacing

if TYPE_CHECKING:
    from underlay.plan import BindingHost, BindingPlan

NAME = "@scratch"
PORT = 7095
"""Unused, but every binding needs a port."""
NO_RECORD = -1
"""No record is being processed."""
_NUMBER = struct.Struct("<q")


class Scratch(Protocol):
    """A flat namespace of files. Only the worker chooses the names, so they are not validated."""

    isolated: bool
    """Whether tasks run in separate processes, which may be restricted."""

    def enter(self) -> None:
        """In an isolated task process, change into the scratch folder and drop privileges."""

    @contextmanager
    def writing(self, name: str) -> Iterator[BinaryIO]:
        """Create or replace a file. It becomes visible when the block exits without an error."""

    @contextmanager
    def reading(self, name: str) -> Iterator[BinaryIO]:
        """Open a file. Raises FileNotFoundError."""

    def append(self, name: str, data: bytes) -> None:
        """Append to a file, creating it if necessary."""

    def truncate(self, name: str, size_bytes: int) -> None:
        """Shorten a file."""

    def piece(self, name: str, offset: int, limit_bytes: int) -> tuple[bytes, int]:
        """Return a range of the file and its total size. Raises FileNotFoundError."""

    def remove(self, prefix: str) -> None:
        """Remove all files whose names start with `prefix`."""

    def path(self, name: str) -> Path | None:
        """Return the file's path, or None if it is in memory."""


class MemoryScratch:
    """Files in memory.

    >>> scratch = MemoryScratch()
    >>> with scratch.writing("a") as file:
    ...     _ = file.write(b"123")
    >>> scratch.piece("a", 1, 10)
    (b'23', 3)
    """

    isolated = False

    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}

    def enter(self) -> None:
        pass

    @contextmanager
    def writing(self, name: str) -> Iterator[BinaryIO]:
        file = BytesIO()
        yield file
        self.files[name] = file.getvalue()

    @contextmanager
    def reading(self, name: str) -> Iterator[BinaryIO]:
        yield BytesIO(self._file(name))

    def append(self, name: str, data: bytes) -> None:
        self.files[name] = self.files.get(name, b"") + data

    def truncate(self, name: str, size_bytes: int) -> None:
        self.files[name] = self.files[name][:size_bytes]

    def piece(self, name: str, offset: int, limit_bytes: int) -> tuple[bytes, int]:
        data = self._file(name)
        return data[offset : offset + limit_bytes], len(data)

    def remove(self, prefix: str) -> None:
        for name in [name for name in self.files if name.startswith(prefix)]:
            del self.files[name]

    def path(self, name: str) -> Path | None:
        return None

    def _file(self, name: str) -> bytes:
        if name not in self.files:
            raise FileNotFoundError(name)
        return self.files[name]


class DiskScratch:
    """Files in a folder, which is emptied first. Isolated tasks switch to `user`."""

    def __init__(self, folder: Path, *, isolated: bool = True, user: User | None = None) -> None:
        self.isolated = isolated
        self._folder = folder
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True, exist_ok=True)
        self._user = user
        if user is not None and is_mapped(user):  # `inspect_job` refuses the jobs of an unmapped user.
            os.chown(folder, *user)

    def enter(self) -> None:
        if self.isolated:
            os.chdir(self._folder)  # the job's user may lack access to the parent folders
            self._folder = Path()
            drop_privileges(self._user)

    @contextmanager
    def writing(self, name: str) -> Iterator[BinaryIO]:
        with (
            replacing(self._folder / name, durable=False, partial=self._folder / f"{name}.part") as part,
            open(part, "wb", buffering=1 << 16, opener=_open_plain) as file,
        ):
            yield file

    @contextmanager
    def reading(self, name: str) -> Iterator[BinaryIO]:
        with open(self._folder / name, "rb", buffering=1 << 16, opener=_open_plain) as file:
            yield file

    def append(self, name: str, data: bytes) -> None:
        with open(self._folder / name, "ab", opener=_open_plain) as file:
            file.write(data)

    def truncate(self, name: str, size_bytes: int) -> None:
        with open(self._folder / name, "ab", opener=_open_plain) as file:
            file.truncate(size_bytes)

    def piece(self, name: str, offset: int, limit_bytes: int) -> tuple[bytes, int]:
        with open(self._folder / name, "rb", buffering=0, opener=_open_plain) as file:
            size_bytes = os.fstat(file.fileno()).st_size
            file.seek(offset)
            return file.read(limit_bytes), size_bytes

    def remove(self, prefix: str) -> None:
        for path in sorted(self._folder.iterdir()):
            if path.name.startswith(prefix):
                with suppress(FileNotFoundError):
                    path.unlink()

    def path(self, name: str) -> Path | None:
        return self._folder / name


def _open_plain(path: str, flags: int) -> int:
    """Open a file. As root, refuse links and anything but regular files.

    The worker may be root, while the folder belongs to the job's user. Through a link, a job could make the
    worker read or write any file of the machine.
    """
    if not is_root():
        return os.open(path, flags, 0o666)
    # Truncate only after the check. `O_NONBLOCK` keeps a pipe from blocking the call.
    safe_flags = (flags & ~os.O_TRUNC) | os.O_NOFOLLOW | os.O_NONBLOCK
    fd = os.open(path, safe_flags, 0o644)
    status = os.fstat(fd)
    if not stat.S_ISREG(status.st_mode) or status.st_nlink > 1:
        os.close(fd)
        raise PermissionError(f"{path} is not a regular scratch file")
    if flags & os.O_TRUNC:
        os.ftruncate(fd, 0)
    if flags & os.O_CREAT:
        os.fchmod(fd, 0o644)  # The job must read it, whatever root's umask is.
    return fd


@contextmanager
def progress_buffer(path: Path | None) -> Iterator[MutableSequence[int]]:
    """Yield a one-element buffer for the index of the record that a task is working on.

    The buffer is a memory-mapped file. A write costs about 50 ns, so it is done for every record. The file
    outlives the process, and so identifies the record that caused a crash.
    """
    if path is None:
        yield [NO_RECORD]
        return
    with open(path, "w+b") as file:
        file.write(_NUMBER.pack(NO_RECORD))
        file.flush()
        with (
            mmap.mmap(file.fileno(), _NUMBER.size) as memory,
            memoryview(memory) as view,
            view.cast("q") as numbers,
        ):
            yield numbers  # type: ignore[misc]  # a view of numbers is as good as a list of them


def read_progress(path: Path | None) -> int:
    """Read the last recorded index, or `NO_RECORD`."""
    if path is None:
        return NO_RECORD
    try:
        with open(path, "rb", opener=_open_plain) as file:
            data = file.read(_NUMBER.size + 1)
    except OSError:
        return NO_RECORD
    if len(data) == _NUMBER.size:
        return int(_NUMBER.unpack(data)[0])
    return NO_RECORD


class AskScratch(Message, frozen=True, array_like=True, tag=390):
    """Asks `@scratch` for the scratch folder. The reply is `ScratchIs`."""

    transport = "local"


class ScratchIs(Message, frozen=True, array_like=True, tag=391):
    """The scratch folder. An empty string means memory."""

    transport = "local"
    folder: str
    user: User | None = None
    """The user that a job's processes switch to."""

    def open(self) -> Scratch:
        """Create an empty scratch space."""
        if self.folder:
            return DiskScratch(Path(self.folder), user=self.user)
        return MemoryScratch()


class ScratchModel(Node):
    """The simulated binding, which always selects memory."""

    protocol: ClassVar[MessageProtocol] = MessageProtocol("scratch")

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        ctx.send(sender, ScratchIs(""))


class ScratchBinding:
    """The real binding, which selects a folder next to the device's disk."""

    def __init__(self, allow_root: bool = True) -> None:
        self._user = job_user(allow_root)
        self._folders: dict[Path, None] = {}

    async def start(self, host: BindingHost) -> None:
        self._host = host

    def send(self, node: str, message: Message) -> None:
        folder = self._host.folder / "scratch" / node
        self._folders[folder] = None
        self._host.deliver(node, ScratchIs(str(folder), self._user))

    async def close(self) -> None:
        """Remove the files. After a crash, the next start does so."""
        for folder in self._folders:
            shutil.rmtree(folder, ignore_errors=True)


def scratch_binding(*, allow_root: bool = True) -> BindingPlan:
    """Plan the binding for a device that runs a worker or the coordinator. See also `job_user`."""
    from underlay.plan import BindingPlan  # noqa: PLC0415 - a job over files needs no plan

    return BindingPlan(NAME, ScratchModel, partial(ScratchBinding, allow_root), PORT)
