"""Finds the words that start this installation of Birdhouse, for commands that the user should copy."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

from underlay.kernel.users import sudo_caller


def launcher() -> tuple[str, ...]:
    """`birdhouse` if the shell finds that, else its full path. Begins with `sudo` if this process did."""
    script = Path(sys.executable).with_name("birdhouse")
    on_path = shutil.which("birdhouse")
    path = str(script) if script.exists() else on_path or "birdhouse"
    if sudo_caller():
        return ("sudo", path)  # sudo resets the PATH.
    if on_path and Path(on_path).resolve() == Path(path).resolve():
        return ("birdhouse",)
    return (path,)
