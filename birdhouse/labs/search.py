"""Tries the seeds of one test of a lab, and reports the first failure to pytest."""

from __future__ import annotations

import os
import shlex
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context
from pathlib import Path
from types import TracebackType
from zlib import crc32

import pytest

from birdhouse.labs.explanation import chain_to, explanation, messages
from birdhouse.labs.shrinking import MakeTrial, Shrunk, outcome, outcome_in_limits, shrunk
from birdhouse.labs.stalls import repeating, states
from birdhouse.labs.trial import Failure, Trial, load_solution
from birdhouse.labs.watchdog import Overrun
from underlay.node import device_of
from underlay.races import Schedule

NOT_REPEATABLE = """This failure did not repeat in a new process, so the command below may not show it again.
A node must not use the real clock (use ctx.now) or the module random (use ctx.rng). It must not call hash,
iterate over a set of strings (use sorted), or keep state in a global or class variable."""


class Lab:
    """Connects a lab's `trial` to pytest. The command line's `option` can replace the `starter` file."""

    def __init__(self, trial: type[Trial], starter: Path, option: str = "--solution") -> None:
        self._trial = trial
        self._starter = str(starter)
        self._option = option

    def add_options(self, parser: pytest.Parser) -> None:
        """The labs of one pytest command share their options."""
        group = parser.getgroup("lab")
        known = [name for option in group.options for name in option.names()]
        if self._option not in known:
            group.addoption(self._option, action="append", metavar="FILE", help="the file with the solution")
        if not known:
            group.addoption("--seed", type=int, help="run only this seed")
            group.addoption("--seeds", type=int, help="run this many seeds in each test")
            group.addoption(
                "--messages", metavar="TOPIC", help="print a failure's messages about this, or all"
            )

    def path(self, request: pytest.FixtureRequest) -> str:
        """The file of the solution."""
        paths: list[str] = request.config.getoption(self._option) or [self._starter]
        if len(paths) > 1:
            pytest.exit(f"{self._option} takes one file; run pytest once for each solution", returncode=2)
        if not Path(paths[0]).is_file():
            pytest.exit(f"{self._option}: there is no file {paths[0]}", returncode=2)
        return paths[0]

    def explore(self, request: pytest.FixtureRequest, *faults: str, seeds: int) -> None:
        """Fail at the first seed that breaks the solution."""
        __tracebackhide__ = True
        options = request.config.option
        path = self.path(request)
        load_solution(path)
        make = partial(self._trial, path, faults)
        command = ["pytest", f"{os.path.relpath(request.path)}::{request.node.name}"]
        if path != self._starter:
            command.append(f"{self._option}={path}")
        repeat = f"To repeat it: {shlex.join(command)} --seed"
        if options.seed is not None:  # It may be under a debugger, which a second process lacks.
            _run_and_report(make, shrunk(make, options.seed), f"{repeat} {options.seed}", options.messages)
            return
        for seed in range(1, 1 + (options.seeds or seeds)):
            trial = make(Schedule(seed), ())
            try:
                if not outcome(trial):
                    continue
            except Overrun as overrun:
                raise Overrun(f"{overrun.msg}\n{repeat} {seed}") from None
            with ProcessPoolExecutor(1, get_context("spawn")) as pool:
                repeats = pool.submit(_digest_of_run, make, seed).result() == _digest(trial)
            if repeats:
                _run_and_report(make, shrunk(make, seed), f"{repeat} {seed}", options.messages)
            ending = [NOT_REPEATABLE, f"{repeat} {seed}"]
            if trial.error:
                trial.error.add_note("\n".join(ending))
                raise trial.error
            failure = trial.failure()
            assert failure is not None
            _fail([*explanation(trial, failure, stopped_early=False), *ending])


def _run_and_report(make: MakeTrial, small: Shrunk, repeat: str, topic: str | None) -> None:
    __tracebackhide__ = True
    trial = make(small.schedule, small.omitted)
    try:
        with trial.limits():
            trial.run()
    except Exception as error:
        if hasattr(trial, "world"):
            arrived = [sent for sent in trial.world.messages if trial.now in sent.arrivals_s]
            events = [*trial.clues(), *chain_to(arrived[-1] if arrived else None)]
            raised = Failure(f"That happened at {trial.now:.3f} s.", (), trial.now, events)
            listed = messages(trial, topic, raised) if topic else ()
            error.add_note(
                "\n".join([*listed, *explanation(trial, raised, stopped_early=small.stopped_early)])
            )
        error.add_note(f"{repeat} --pdb")
        raise error.with_traceback(_from_solution(error, trial)) from None
    failure = trial.failure()
    if failure is None:
        return
    lines = list(explanation(trial, failure, stopped_early=small.stopped_early))
    if failure.is_stall:
        lines += [*repeating(trial), *states(trial)]
    if topic:  # pytest's summary quotes the first line
        _fail([failure.headline, *messages(trial, topic, failure), "", *lines, repeat])
    _fail([*lines, f"{repeat} --messages {failure.topic}"])


def _from_solution(error: Exception, trial: Trial) -> TracebackType | None:
    """The traceback without the frames of the harness that called the solution."""
    frames = error.__traceback__
    while frames and frames.tb_frame.f_code.co_filename != trial.solution.__file__:
        frames = frames.tb_next
    return frames or error.__traceback__


def _fail(lines: Sequence[str]) -> None:
    __tracebackhide__ = True
    pytest.fail("\n".join(lines), pytrace=False)


def _digest(trial: Trial) -> int:
    """A checksum of a failed trial: of its proof, the times of all messages, and what clients got."""
    sents = trial.world.messages if hasattr(trial, "world") else ()
    failure = None if trial.error else trial.failure()
    course = [(sent.sender, sent.receiver, sent.arrivals_s) for sent in sents]
    replies = [sent.message for sent in sents if device_of(sent.receiver) not in trial.servers]
    return crc32(repr((course, replies, failure.proof if failure else ())).encode())


def _digest_of_run(make: MakeTrial, seed: int) -> int | None:
    """None if the trial passes or is stopped this time."""
    trial = make(Schedule(seed), ())
    return _digest(trial) if outcome_in_limits(trial) else None
