"""Runs the candidates that `shrinking` proposes.

A candidate still fails if it shows at least one of the original run's failures. If any failure counted, the
search could drift from a lost write to an unrelated missed expectation.

Each result is journalled under a digest of the candidate. The search is deterministic, so after an interrupt
it starts again and finds its earlier steps in the journal. Several candidates run at once, but their results
are taken in the proposed order, and only those that the search reaches count against its budget. The result
therefore does not depend on the number of workers.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from pathlib import Path

import msgspec

from topologies.faults.explicit import with_faults
from topologies.faults.export import timeline_toml
from topologies.running.runner import OnMessage
from topologies.spec.model import Spec
from topologies.spec.network_copy import with_network_copy
from topologies.spec.reader import parse_spec, to_toml
from topologies.spec.tables.faults import FaultSettings
from topologies.studies.campaigns.folder import Shrunk
from topologies.studies.campaigns.journal import PROBES, Journal
from topologies.studies.campaigns.shrinking import Schedule, shrink
from topologies.studies.campaigns.trial import Outcome, Trial, planned_schedule
from underlay.errors import InputError
from underlay.support.pool import Workers
from underlay.wording import counted

PROBES_MAX = {"simulation": 300, "mininet": 30}
"""The most candidates for one schedule, by fabric."""


class Probe(msgspec.Struct, frozen=True):
    """One line of `shrinking.jsonl`."""

    digest: str
    failures: tuple[str, ...]
    sentence: str


class Prober:
    """Shrinks one failing run."""

    def __init__(
        self,
        folder: Path,
        spec: Spec,
        outcome: Outcome,
        pool: Workers,
        run: Callable[[Trial], Outcome],
        say: OnMessage,
    ) -> None:
        self._folder = folder
        self._spec = spec
        self._outcome = outcome
        self._pool = pool
        self._say = say
        self._probe = partial(_probe, run, spec)
        self._journal = Journal(folder / PROBES, Probe)
        self._known = {probe.digest: probe for _, probe in self._journal.scan()}
        self._tried: set[str] = set()
        self._budget = PROBES_MAX[spec.fabric.default]
        self._sentence = outcome.sentence
        self._fault_count = len(outcome.schedule)

    def shrink_to(self, file: str) -> Shrunk:
        """Shrink, and write a spec that replays the result."""
        outcome, spec = self._outcome, self._spec
        # Start from the faults in the run's trace. If they do not fail again, try the planned ones.
        start = self._first_failing([outcome.schedule])
        if start is None:
            start = self._first_failing([planned_schedule(spec)])
        if start is None:
            return self._unshrunk(
                file, "Not shrunk: the run did not fail again with its faults at fixed times."
            )
        faults = shrink(start, self._first_failing, spec.duration_s)
        text = timeline_toml(with_network_copy(_scheduled(spec, faults), Path(), self._folder))
        note = ""
        if len(self._tried) >= self._budget:
            note = f"Stopped after {self._budget} candidates; a smaller schedule may exist."
        return self._written(file, text, start, faults, note)

    def keep_as(self, file: str) -> Shrunk:
        """Write a spec that repeats the run, without trying any candidate."""
        return self._unshrunk(file, "Not shrunk: on Mininet, that needs several faults, some of them random.")

    def _unshrunk(self, file: str, note: str) -> Shrunk:
        text = to_toml(with_network_copy(self._spec, Path(), self._folder))
        return self._written(file, text, self._outcome.schedule, self._outcome.schedule, note)

    def _written(self, file: str, text: str, start: Schedule, faults: Schedule, note: str) -> Shrunk:
        (self._folder / file).write_text(text, encoding="utf-8")
        return Shrunk(
            number=self._outcome.number,
            seed=self._outcome.seed,
            faults_before=len(start),
            faults=tuple(sorted(faults, key=lambda fault: fault["at_s"])),
            sentence=self._sentence,
            note=note,
            file=file,
        )

    def _first_failing(self, candidates: Iterable[Schedule]) -> Schedule | None:
        rest = ((self._digest(candidate), candidate) for candidate in candidates)
        while batch := dict(islice(rest, self._pool.count)):
            for digest, schedule in batch.items():
                if len(self._tried) >= self._budget:
                    return None
                self._tried.add(digest)
                if digest not in self._known:
                    if self._spec.fabric.default == "mininet":
                        self._say(
                            f"  [{len(self._tried)}/{self._budget}] trying {counted(len(schedule), 'fault')}"
                        )
                    # Run the rest of the batch alongside, in case the search needs those results next.
                    self._run_unknown(batch)
                if self._accept_if_failing(schedule, self._known[digest]):
                    return schedule
        return None

    def _accept_if_failing(self, schedule: Schedule, probe: Probe) -> bool:
        """Return whether the candidate shows a failure of the original run. If so, note the progress."""
        if set(probe.failures).isdisjoint(self._outcome.failures):
            return False
        if len(schedule) < self._fault_count:
            self._say(f"  still fails with {len(schedule)} of the faults")
        self._sentence = probe.sentence
        self._fault_count = len(schedule)
        return True

    def _run_unknown(self, batch: dict[str, Schedule]) -> None:
        candidates = [(digest, schedule) for digest, schedule in batch.items() if digest not in self._known]
        for probe in self._pool.unordered(self._probe, candidates):
            self._journal.append(probe)
            self._known[probe.digest] = probe

    def _digest(self, schedule: Schedule) -> str:
        data = msgspec.json.encode((self._outcome.number, schedule), order="sorted")
        return hashlib.blake2b(data, digest_size=12).hexdigest()


def _probe(run: Callable[[Trial], Outcome], spec: Spec, candidate: tuple[str, Schedule]) -> Probe:
    digest, schedule = candidate
    try:
        checked = parse_spec(to_toml(_scheduled(spec, schedule)))
        outcome = run(Trial(number=0, spec=msgspec.structs.replace(checked, protocol=spec.protocol)))
    except (InputError, msgspec.ValidationError) as error:  # such as `for_s` on a fault that has no end
        return Probe(digest, failures=(), sentence=str(error))
    return Probe(digest, outcome.failures, outcome.sentence)


def _scheduled(spec: Spec, schedule: Schedule) -> Spec:
    return with_faults(spec, msgspec.convert(schedule, tuple[FaultSettings, ...]))
