"""`python -m tools.time_limit SECONDS COMMAND...` stops a command that takes too long.

Under sudo it runs as root, because an ordinary user may be unable to signal the command. timeout(1) would
pass on the terminal's Ctrl-C, so the command would get it twice.
"""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Sequence

TIMED_OUT = 124
"""The exit code of timeout(1)."""
GRACE_S = 15.0
"""A stopped command has this long to keep its finished work."""


def run(command: Sequence[str], limit_s: float | None = None) -> int:
    """Wait for a command and return its exit code. Ctrl-C and SIGTERM stop the command, and not the wait."""
    with subprocess.Popen(command) as process:
        on_interrupt = signal.signal(signal.SIGINT, signal.SIG_IGN)  # The terminal sends it to both.
        on_termination = signal.signal(signal.SIGTERM, lambda *_: process.terminate())
        try:
            status = process.wait(limit_s)
        except subprocess.TimeoutExpired:
            _stop(process)
            return TIMED_OUT
        finally:
            signal.signal(signal.SIGINT, on_interrupt)
            signal.signal(signal.SIGTERM, on_termination)
    return status if status >= 0 else 128 - status  # A shell reports a fatal signal so.


def _stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    try:
        process.wait(GRACE_S)
    except subprocess.TimeoutExpired:
        process.kill()


if __name__ == "__main__":
    sys.exit(run(sys.argv[2:], float(sys.argv[1])))
