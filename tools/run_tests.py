"""Runs stages of the tests, each with the privileges that it needs, and ends with one line of totals.

`tests/stages.py` says which tests a stage has. A stage that fails does not stop the later ones.
`stage_results` keeps the durations and the failures, which `--failed` repeats.
CI starts as root, and sets AS_USER to the words that run a command as an ordinary user.
"""

from __future__ import annotations

import argparse
import json
import os
import shlex
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Literal

from tools import stage_results
from tools.mininet_access import find_access, sudo_prefix
from underlay.kernel.system import cores, is_root

_PYTEST_INTERRUPTED = 2


@dataclass(frozen=True)
class Stage:
    """How to run one stage."""

    title: str
    privileges: Literal["user", "mininet", "root"]
    workers: int
    """The number of processes beside pytest's own. With none, that runs the tests itself."""
    folder: str = "tests"


# Each worker holds all tests in memory, and takes the same time to collect them.
_WORKERS = min(cores(), 8)
STAGES = {
    "short-mininet": Stage("each architecture and `up` on Mininet", "mininet", 3, "tests/end_to_end"),
    "short": Stage("unit tests, and each component end to end", "user", _WORKERS),
    # Tests of real processes wait for a third of their time.
    "user": Stage("real processes and clients, and the manual", "user", _WORKERS * 3 // 2),
    "root": Stage("tests that need root, side by side", "root", 3),
    "compute": Stage("whole experiments and extra seeds", "user", _WORKERS),
    "alone": Stage("tests on Mininet that need the machine to themselves", "root", 0),
    "long": Stage("long tests and further seeds, which CI leaves out", "user", _WORKERS),
    "long-alone": Stage("further cases on Mininet, which CI leaves out", "root", 0),
}
_WAITING_STAGES = ("user", "root")
"""Their tests often wait for real processes, and do not mind other work on the machine."""


class Session:
    """Runs stages and counts their outcomes. `scratch` receives the files that pytest writes for it."""

    def __init__(self, scratch: Path, *, only_failed: bool) -> None:
        self._only_failed = only_failed
        self.totals: Counter[str] = Counter()
        self.notes: list[str] = []
        self.durations_s: dict[str, float] = {}
        self._scratch = scratch
        self._index = scratch / "index.json"

    def run(self, name: str) -> None:
        """Run one stage. Raises KeyboardInterrupt if the user interrupted it."""
        announce(name)
        with started(self._command(name)) as pytest:
            self._count(name, pytest.wait())

    def run_all(self, names: Collection[str]) -> None:
        """Run these stages in the order of `STAGES`."""
        beside_compute = [name for name in _WAITING_STAGES if name in names and "compute" in names]
        for name in STAGES:
            if name == "compute" and beside_compute:
                self._run_compute_beside(beside_compute)
            elif name in names and name not in beside_compute:
                self.run(name)

    def _run_compute_beside(self, names: list[str]) -> None:
        """Give `compute` the processor time that these stages leave unused.

        Its tests start no process and run in virtual time, so they can wait whenever a core is needed.
        Idle priority would be too low: it stops a test for as long as the others use all cores.
        """
        output = self._scratch / "compute.log"
        with output.open("wb") as log, started(["nice", *self._command("compute")], log) as pytest:
            try:
                for name in names:
                    self.run(name)
            except KeyboardInterrupt:
                pytest.send_signal(signal.SIGINT)
                raise
            announce("compute")
            self._count("compute", pytest.wait())
        print(output.read_text(errors="replace"), end="")

    def _command(self, name: str) -> list[str]:
        stage = STAGES[name]
        command = [*self._prefix(stage), sys.executable, "-m", "pytest", "--quiet"]
        command += [f"--junitxml={self._scratch / name}.xml", "--dist=worksteal", f"-n{stage.workers}"]
        command.append("--continue-on-collection-errors")  # These would look like Ctrl-C.
        if stage.privileges != "user":
            # Root must leave no cache in the checkout.
            command = ["env", "PYTHONDONTWRITEBYTECODE=1", *command]
            command += ["-p", "no:cacheprovider", "-p", "no:hypothesispytest"]
        if self._only_failed and (tests := stage_results.failures(name)):
            return [*command, *tests]
        command.append(f"--stage={name}")
        if self._index.exists():
            return [*command, *json.loads(self._index.read_text())[name]]
        if name == "user":  # This stage has to collect all tests anyway.
            command.append(f"--stage-index={self._index}")
        return [*command, stage.folder]

    def _prefix(self, stage: Stage) -> tuple[str, ...]:
        if stage.privileges == "user":
            return user_prefix()
        if stage.privileges == "root":
            return sudo_prefix()
        access = find_access()
        if access.problem:
            self.notes.append(f"skipped the tests on Mininet, which cannot run here: {access.problem}.")
            self.notes.append(f"to run them, {access.remedy}.")
        return access.prefix

    def _count(self, name: str, status: int) -> None:
        # sudo may give its command a terminal of its own. Then only that command gets Ctrl-C.
        if status == _PYTEST_INTERRUPTED:
            raise KeyboardInterrupt
        result = stage_results.read(self._scratch / f"{name}.xml")
        outcomes = Counter[str](test.outcome for test in result.tests)
        if status != 0 and not outcomes["failed"]:
            outcomes["failed"] = 1
            self.notes.append(f"pytest exited with {status} in the stage {name}, which counts as a failure.")
        self.totals.update(outcomes)
        self.durations_s[name] = result.duration_s
        stage_results.keep_failures(name, result, passed=not outcomes["failed"])
        if not self._only_failed:
            stage_results.keep_durations(name, result)


def user_prefix() -> tuple[str, ...]:
    """The words that give up root's privileges, in CI and after `sudo make`."""
    if "AS_USER" in os.environ:
        return tuple(shlex.split(os.environ["AS_USER"]))
    owner = Path.cwd().stat().st_uid
    if is_root() and owner != 0 and os.environ.get("SUDO_UID") == str(owner):
        return ("sudo", "-H", "-u", f"#{owner}", "env", f"CI={os.environ.get('CI', '')}")
    return ()


def announce(name: str) -> None:
    print(f"\ntest: {STAGES[name].title}", flush=True)


@contextmanager
def started(command: list[str], output: BinaryIO | None = None) -> Iterator[subprocess.Popen[bytes]]:
    """Start a command, and wait for it at the end. It gets Ctrl-C too, and must finish its clean-up."""
    process = subprocess.Popen(command, stdout=output, stderr=output)
    try:
        yield process
    finally:
        process.wait()


def main() -> int:
    """Run the stages that the command line names, and return 1 if a test failed."""
    parser = argparse.ArgumentParser(prog="python -m tools.run_tests", description=__doc__)
    parser.add_argument("stages", nargs="+", choices=list(STAGES))
    parser.add_argument("--failed", action="store_true", help="repeat what failed in each stage's last run")
    arguments = parser.parse_args()
    names = arguments.stages
    if arguments.failed:
        names = [name for name in names if stage_results.failures(name) is not None]
    with tempfile.TemporaryDirectory(prefix="birdhouse-tests-") as scratch:
        if user_prefix():
            os.chmod(scratch, 0o1777)
        session = Session(Path(scratch), only_failed=arguments.failed)
        session.run_all(names)
    print()
    if not arguments.failed:
        times = ", ".join(f"{name} {duration_s:.0f} s" for name, duration_s in session.durations_s.items())
        print(f"time: {times}; {stage_results.FOLDER} has each test's")
    for note in session.notes:
        print(f"test: {note}")
    totals = session.totals
    if totals["failed"]:
        print("repeat only the failures with: make test-failed")
    print(f"total: {totals['passed']} passed, {totals['failed']} failed, {totals['skipped']} skipped")
    return 1 if totals["failed"] else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
