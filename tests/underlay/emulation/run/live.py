"""Drives a running network by waiting for conditions, so that a stall of the machine changes no result."""

import os
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.underlay.emulation.lab import Records
from underlay.emulation.run import control
from underlay.emulation.run.fabric import Emulation
from underlay.kernel.processes import die_with_parent, run_to_end
from underlay.plan import Plan, ProgramPlan
from underlay.simulation import World
from underlay.tracing.trace import read_trace


class Live:
    """A running network on either fabric."""

    def __init__(self, apply, records, step, run=None):
        self.apply, self._records, self._step, self.run = apply, records, step, run

    def until(self, condition):
        for _ in range(900):
            if found := condition():
                return found
            self._step(0.05)
        pytest.fail("the condition never held")

    def find(self, **fields):
        return sorted((r for r in self._records() if fields.items() <= r.items()), key=lambda r: r["t"])

    def wait(self, count=1, **fields):
        self.until(lambda: len(self.find(**fields)) >= count)
        return self.find(**fields)

    def wait_for_more(self, count, **fields):
        self.wait(len(self.find(**fields)) + count, **fields)

    def numbers(self, what, device):
        return [record["n"] for record in self.find(what=what, device=device)]

    def next_sent(self, device):
        """Three numbers that the device's `Caller` sends during this call. It traces each before sending."""
        count = len(self.numbers("sent", device))
        self.wait(count + 4, what="sent", device=device)
        return set(self.numbers("sent", device)[count : count + 3])

    def next_cut(self, source, target):
        """Like `next_sent`, but also waits until the hop has reported cut frames twice since."""
        sent = self.next_sent(source)

        def reports():
            return sum(
                bool(r.get("cut")) for r in self.find(event="link-usage", source=source, target=target)
            )

        count = reports()
        self.until(lambda: reports() >= count + 2)
        return sent

    def next_delivered(self, source, target, what="Datagram"):
        """Like `next_sent`, but also waits until `target` has noted all three."""
        sent = self.next_sent(source)
        self.until(lambda: sent <= set(self.numbers(what, target)))
        return sent

    def status(self, device):
        return control.status(self.run)["devices"][device]

    def kill(self, device, pid):
        assert control.execute(device, ("sh", "-c", f"kill -9 {pid:d}"), self.run) == 0
        return self.until(lambda: self.status(device)["failed"])


@contextmanager
def emulated(given, folder):
    def records():
        return [record for shard in folder.glob("shards/*.jsonl") for record in read_trace(shard)]

    with kept_up(given, folder) as run:
        yield Live(lambda fault, **more: control.inject(fault, run, **more), records, time.sleep, run)


@contextmanager
def simulated(given, _folder):
    world = World(given)
    yield Live(world.apply, world.records, lambda step_s: world.run_until(world.now + step_s))


TALKER = ProgramPlan("talker", ("/bin/sh", "-c", "echo I am $BIRDHOUSE_DEVICE; exec sleep 1000"))


@contextmanager
def kept_up(given: Plan, folder: Path) -> Iterator[str]:
    """Runs a plan in a child; its run's name. The run must end cleanly when it is stopped."""
    says, tells = os.pipe()
    sys.stdout.flush()
    pid = os.fork()
    if pid == 0:
        run_to_end(lambda: _keep_up(given, folder, tells))
    os.close(tells)
    try:
        assert os.read(says, 1), "the run did not start"
        (run,) = (run for run in control.runs() if run.startswith(f"{pid}-"))
        yield run
        control.stop(run)
    except BaseException:
        os.kill(pid, signal.SIGKILL)
        raise
    finally:
        _, ended = os.waitpid(pid, 0)
        os.close(says)
    assert ended == 0
    assert Records(folder).all[-1]["event"] == "run-ended"
    assert run not in control.runs()


def _keep_up(given: Plan, folder: Path, tells: int) -> None:
    die_with_parent()

    def started() -> None:
        os.write(tells, b"!")

    Emulation().run(given, folder, verify=False, on_start=started)


def output_of(run: str, device: str, *argv: str) -> tuple[int, str]:
    """A command's exit status and what it printed."""
    says, tells = os.pipe()
    sys.stdout.flush()
    stdout = os.dup(1)
    os.dup2(tells, 1)
    try:
        status = control.execute(device, argv, run)
    finally:
        os.dup2(stdout, 1)
        os.close(stdout)
        os.close(tells)
    with open(says) as pipe:
        return status, pipe.read()


both_fabrics = pytest.mark.parametrize(
    "fabric", [simulated, pytest.param(emulated, marks=[pytest.mark.emulation, pytest.mark.patient])]
)
