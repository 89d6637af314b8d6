"""`make demo`: compares the architectures on Mininet, or in the simulation where Mininet cannot run."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tools.mininet_access import find_access
from underlay.kernel.system import is_root

COMPARE = (str(Path(sys.executable).with_name("birdhouse")), "compare", "--fabric")


def main() -> int:
    """Run the comparison, and return its exit code."""
    access = find_access()
    if not access.problem:
        if not access.prefix and not is_root():
            print("demo: running Mininet without root (docs/emulation.md#without-root).", flush=True)
        command = [*access.prefix, *COMPARE, "mininet"]
        os.execvp(command[0], command)
    print("demo: Mininet cannot run here, so this runs the simulation.", flush=True)
    status = subprocess.run([*COMPARE, "simulation"], check=False).returncode
    print(f"\ndemo: this was a simulation, because Mininet cannot run here: {access.problem}.")
    print(f"demo: to run it on Mininet, {access.remedy}.")
    return status


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
