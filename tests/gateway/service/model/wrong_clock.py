"""Runs a Python module with a time of day that a test can set."""

import runpy
import sys
import time
from pathlib import Path


def with_clock(file: Path, command: tuple[str, ...]) -> tuple[str, ...]:
    """Wrap a command of the form `python -m module`. Its clock has the error that `set_error` gives."""
    python, _, *module_and_arguments = command
    return python, "-m", __name__, str(file), *module_and_arguments


def set_error(file: Path, error_s: int) -> None:
    """The number is a link's target, so that it changes atomically and is cheap to read."""
    new = file.with_suffix(".new")
    new.symlink_to(str(error_s))
    new.replace(file)


def _main(file: Path, module: str) -> None:
    real_time = time.time
    time.time = lambda: real_time() + int(file.readlink().name)
    runpy.run_module(module, run_name="__main__")


if __name__ == "__main__":
    _main(Path(sys.argv.pop(1)), sys.argv.pop(1))
