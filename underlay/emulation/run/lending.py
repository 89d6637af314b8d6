"""Borrows interfaces of this machine for a run, and returns them however the run ends.

Each interface moves into a new network namespace, where it is called `BORROWED`. A *loan* is a folder beside
the run's journal. It records the interface's name and state, and has two namespaces mounted in it, as with
ip-netns(8): the new one, and the one that the interface came from. They outlive every process, so the
interface is never lost, and nothing outside the new namespace can be mistaken for it.

The runner returns the interfaces. If it is killed, a guard process does. If both are, `cleanup` does.
"""

from __future__ import annotations

import fcntl
import gc
import os
import select
import shutil
import signal
import socket
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

import msgspec

from underlay.emulation.run.spare_interfaces import KEY, find_spare
from underlay.errors import InputError
from underlay.kernel.namespace import Namespace
from underlay.kernel.processes import bind_mount, close_all_but, fork, open_pidfd, set_name, unmount
from underlay.kernel.rtnetlink import NetlinkError, RouteSocket, set_link

BORROWED = "attached"
"""The user's name for an interface may contain any character, so no other program is given it."""
_RECORD, _HOME, _AWAY = "loan.json", "home", "away"


class Loan(msgspec.Struct, frozen=True):
    """What to restore."""

    name: str
    up: bool


@contextmanager
def borrowed(names: Sequence[str], directory: Path) -> Iterator[list[Namespace]]:
    """Yield a namespace for each interface, in which it is down. `directory` is the run's state folder.

    Raises InputError, with all interfaces returned, if one cannot be taken.
    """
    if not names:
        yield []
        return
    with open(open_pidfd(os.getpid()), "rb") as runner:
        guard = fork(lambda: _guard(runner.fileno(), directory))
    try:
        with ExitStack() as stack:
            namespaces = [stack.enter_context(closing(Namespace.open())) for _ in names]
            for number, name in enumerate(names):
                _borrow(name, namespaces[number], directory / f"loan-{number}")
            yield namespaces
    finally:
        return_interfaces(directory)
        os.kill(guard, signal.SIGKILL)
        os.waitpid(guard, 0)


def loans(directory: Path) -> dict[Path, Loan]:
    """The open loans in a run's state folder, by their folders."""
    by_folder = {}
    for record in sorted(directory.glob(f"loan-*/{_RECORD}")):
        # Another process may have just closed the loan. With a torn record, nothing was taken yet.
        with suppress(FileNotFoundError, msgspec.DecodeError):
            by_folder[record.parent] = msgspec.json.decode(record.read_bytes(), type=Loan)
    return by_folder


def return_interfaces(directory: Path) -> list[str]:
    """Close the loans in a run's state folder, and return the names of the interfaces that came back."""
    returned = []
    for folder, loan in loans(directory).items():
        with suppress(FileNotFoundError), (folder / _RECORD).open("rb") as record:
            fcntl.flock(record, fcntl.LOCK_EX)  # The guard and `cleanup` may both be here.
            if os.path.ismount(folder / _AWAY):
                returned += _move_home(loan, folder)
            for mount in (folder / _AWAY, folder / _HOME):
                if os.path.ismount(mount):
                    unmount(mount)
            shutil.rmtree(folder)
    return returned


def _borrow(name: str, namespace: Namespace, folder: Path) -> None:
    spare = find_spare(name)
    folder.mkdir(mode=0o700)
    (folder / _RECORD).write_bytes(msgspec.json.encode(Loan(name, spare.up)))
    for mount, source in ((_HOME, "/proc/thread-self/ns/net"), (_AWAY, f"/proc/self/fd/{namespace.fd}")):
        (folder / mount).touch()
        bind_mount(Path(source), folder / mount)
    try:
        with RouteSocket() as route_socket:
            route_socket.apply([set_link(spare.number, namespace_fd=namespace.fd, name=BORROWED, up=False)])
    except NetlinkError as error:
        raise InputError(f"the kernel cannot move {name}: {error.strerror}", key=KEY) from error


def _move_home(loan: Loan, folder: Path) -> list[str]:
    """Return the interface's name at home, or nothing if it was unplugged or never taken."""
    with (
        closing(Namespace(os.open(folder / _AWAY, os.O_RDONLY))) as away,
        closing(Namespace(os.open(folder / _HOME, os.O_RDONLY))) as home,
    ):
        link = away.links().get(BORROWED)
        if link is None:
            return []
        with home.enter():
            name = _free_name(loan.name)
        away.submit(set_link(link.number, namespace_fd=home.fd, name=name, up=loan.up))
    return [name]


def _free_name(wanted: str) -> str:
    """A newer interface may have taken the name. Then choose `attached0`, or the next that is free."""
    taken = {name for _, name in socket.if_nameindex()}
    names = (wanted, *(f"{BORROWED}{number}" for number in range(len(taken))))
    return next(name for name in names if name not in taken)


def _guard(runner_pidfd: int, directory: Path) -> None:
    os.setsid()  # Signals to the runner's process group must miss the guard.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    set_name("attach-guard")
    gc.disable()  # The runner's garbage would close descriptors whose numbers are in use again.
    close_all_but(runner_pidfd)
    select.select([runner_pidfd], [], [])
    return_interfaces(directory)
