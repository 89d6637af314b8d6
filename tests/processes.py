"""Keeps the tests' child processes independent of how pytest was started, and of tests that failed."""

import gc
import os
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

import psutil

OWNER = "BIRDHOUSE_TEST_OWNER"
"""The environment variable that marks a process as started by one test. It also marks an orphan."""

_SHARED = ("multiprocessing.resource_tracker", "multiprocessing.forkserver")
"""Python starts these on first use and keeps them for the tests that follow."""


def reset_signals() -> None:
    """Give every child the default action of each signal that ends a process.

    A shell starts `make test &` with SIGINT and SIGQUIT ignored, and `nohup` ignores SIGHUP. An ignored or
    blocked signal stays so in all descendants, so a test could not interrupt its child. A signal that has a
    handler gets its default action back on exec. A handler that does nothing therefore frees the children,
    and pytest itself still survives the signal. SIGINT gets Python's usual handler, which forks need too.

    Standard input needs no such care: while pytest captures output, it is the null device.
    """
    numbers = (signal.SIGINT, signal.SIGQUIT, signal.SIGHUP, signal.SIGTERM)
    for number in numbers:
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler if number == signal.SIGINT else lambda *_: None)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, (*numbers, signal.SIGALRM, signal.SIGVTALRM))


def end_processes_of(owner: str) -> None:
    """Kill the processes that carry this mark, and their descendants."""
    by_pid: dict[int, psutil.Process] = {}
    for process in psutil.process_iter():
        with suppress(psutil.Error):
            marked = process.pid != os.getpid() and process.environ().get(OWNER) == owner
            if marked and not any(name in word for name in _SHARED for word in process.cmdline()):
                by_pid |= {member.pid: member for member in (process, *process.children(recursive=True))}
    for process in by_pid.values():
        with suppress(psutil.Error):
            process.kill()
    # A `Popen` that nobody waited for warns when it is collected, which would fail some later test.
    for child in gc.get_objects():
        if type(child) is subprocess.Popen and getattr(child, "pid", None) in by_pid:
            with suppress(BrokenPipeError):
                child.__exit__(None, None, None)


def is_alive(pid: int) -> bool:
    """Whether a process may still hold files and ports. A zombie does until its last thread has ended."""
    try:
        status = Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return False
    return "State:\tZ" not in status or "Threads:\t1\n" not in status
