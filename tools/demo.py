"""`make demo`: compares the architectures on Mininet, or in the simulation where Mininet cannot run."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

from tools.mininet_access import find_access
from underlay.errors import RunFailed
from underlay.kernel.system import is_root

COMPARE = (str(Path(sys.executable).with_name("birdhouse")), "compare", "--fabric")


def main() -> int:
    """Run the comparison, and return its exit code."""
    access = find_access()
    if not access.problem:
        if not access.prefix and not is_root():
            print("demo: running Mininet without root (docs/failures/emulation.md#without-root).", flush=True)
        status = _run([*access.prefix, *COMPARE, "mininet"])
        if status != RunFailed.exit_code:
            return status
        print("demo: the emulation failed, so this runs the simulation.", flush=True)
        _run([*COMPARE, "simulation"])
        print("\ndemo: this was a simulation, because the emulation failed with the error above.")
        return status
    print("demo: Mininet cannot run here, so this runs the simulation.", flush=True)
    status = _run([*COMPARE, "simulation"])
    print(f"\ndemo: this was a simulation, because Mininet cannot run here: {access.problem}.")
    print(f"demo: to run it on Mininet, {access.remedy}.")
    return status


def _run(command: list[str]) -> int:
    """Wait for a command and return its exit code. When it is stopped, it needs time to keep its runs."""
    with subprocess.Popen(command) as process:
        on_interrupt = signal.signal(signal.SIGINT, signal.SIG_IGN)  # The terminal sends it to both.
        on_termination = signal.signal(signal.SIGTERM, lambda *_: process.terminate())
        try:
            return process.wait()
        finally:
            signal.signal(signal.SIGINT, on_interrupt)
            signal.signal(signal.SIGTERM, on_termination)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
