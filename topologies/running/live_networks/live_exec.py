"""Runs a command on a device with captured output and a timeout.

`control.execute` forks and enters namespaces, so it runs in a fresh interpreter (`main`).
"""

from __future__ import annotations

import ctypes
import os
import signal
import subprocess
import sys
from contextlib import suppress
from typing import Any

from underlay.emulation.run import control
from underlay.kernel.processes import fork, wait_for_exit
from underlay.own_packages import python_command

_PR_SET_CHILD_SUBREAPER = 36


def run_on_device(
    run: str, device: str, argv: list[str], stdin: str | bytes | None, timeout_s: float | None, text: bool
) -> subprocess.CompletedProcess[Any]:
    """Like `subprocess.run`. A timeout or an interrupt kills the command's process group."""
    with subprocess.Popen(
        python_command(__name__, run, device, os.getcwd(), *argv),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        errors="replace" if text else None,
        start_new_session=True,
    ) as process:
        process.args = argv  # for the text of TimeoutExpired
        try:
            stdout, stderr = process.communicate(stdin, timeout_s)
        finally:
            process.terminate()
    return subprocess.CompletedProcess(argv, process.returncode, stdout, stderr)


def main(run: str, device: str, cwd: str, *argv: str) -> None:
    """Run the command in a process group of its own, and kill that group on SIGTERM."""

    def execute() -> None:
        os.setpgid(0, 0)
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        os._exit(control.execute(device, argv, run, cwd))

    # A PID namespace cannot end while it has a zombie, and a container's process 1 may never reap orphans.
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    awaited = (signal.SIGTERM, signal.SIGCHLD)
    signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
    child = fork(execute)
    os.setpgid(child, child)
    if signal.sigwait(awaited) == signal.SIGCHLD:
        sys.exit(wait_for_exit(child))
    os.killpg(child, signal.SIGKILL)
    # Reap every process of the group. The wait raises when none is left.
    with suppress(ChildProcessError):
        while True:
            os.waitpid(-child, 0)
