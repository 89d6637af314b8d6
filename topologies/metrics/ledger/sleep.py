"""Explains the pairs of sleeping sources.

An observation first waits for its device's next connection. If the device slept as planned, that wait is a
reason of its own. If it slept because an attempt had failed, the reason is whatever made that attempt fail.
The network can hold the observation back only once the device is connected, so the usual evidence is sought
from then on.

A *pair* is one observation and one subscriber. A `Case` is a pair that was generated and is not on time
(`flows`). A `Finding` names a cause and its place (`causes`).
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable
from math import inf
from operator import attrgetter
from typing import NamedTuple

from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.causes import ERASURES, Finding, by_fault
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.journeys import Journeys
from topologies.metrics.ledger.outage_index import stops
from topologies.metrics.ledger.totals import Fate
from topologies.metrics.records.sleep import Connection
from underlay.tracing.trace import NODES

Outcome = tuple[Fate, Finding, str]
"""A pair's fate, its reason, and where it waits or was lost."""
Explain = Callable[[Case], Outcome]
_WOKE = attrgetter("woke_s")
_SYMPTOMS = ("unknown", "no-connection")
"""Causes that only show that a connection attempt failed, and not why."""


class _Wait(NamedTuple):
    until_s: float
    """When the device was connected; inf if it never woke again."""
    finding: Finding
    planned: bool


def _with_wait_behind(loss: Finding, wait: _Wait) -> Finding:
    """If a loss followed a wait, name the sleeper's wait as the reason for it."""
    if loss.behind is None:
        return loss
    return loss._replace(behind=wait.finding)


class SleepCauses:
    """Adds the wait for a connection to the reasons of pairs.

    Attributes:
        only_slept: the observations that missed their deadline although nothing failed.
    """

    def __init__(self, journeys: Journeys) -> None:
        self._journeys = journeys
        self._trace = journeys.trace
        devices = self._trace.manifest.devices
        self._modem_off = {device.name for device in devices if device.power and device.power.modem_off}
        self._failures: dict[tuple[str, float], Finding] = {}
        self.only_slept: set[str] = set()

    def outcome(self, case: Case, explain: Explain) -> Outcome:
        """Decide a pair's fate and reason.

        `explain` gives the outcome of a pair whose source is connected.
        """
        if case.source not in self._trace.schedule.sleepers:
            return explain(case)
        ready_s = self._ready_s(case)
        if ready_s - case.made_s > case.deadline_s / 2:
            return explain(case)
        case = case._replace(made_s=ready_s)
        fate, finding, place = self._of_sleeper(case, explain)
        attempts = self._trace.sleep.connections[case.source]
        index = bisect_right(attempts, case.made_s, key=attrgetter("slept_s"))
        # If the first attempt to send it failed, replace a mere symptom with the cause of that failure.
        if finding.cause in _SYMPTOMS and index < len(attempts):
            first = attempts[index]
            if first.backoff_s and first.slept_s < case.arrived_s:
                finding = self._failure(case, first)
        return fate, finding, place

    def _ready_s(self, case: Case) -> float:
        """When an observation began to wait for a connection, after any work on it. inf if it never did."""
        trace = self._trace
        worker, result_to = trace.schedule.work_routes.get(case.source, ("", ""))
        if worker == case.source:
            return inf if result_to == worker else trace.worked_s.get(case.id, inf)
        track = trace.sightings.tracks.get(case.id)
        if track is None:
            return case.made_s
        if case.source in track.held_s:
            sent_s = track.reached_s[case.source] + track.held_s[case.source]
            return sent_s if case.id in trace.worked_s else case.made_s
        finished_on, finished_s = trace.finished.get(case.id, ("", inf))
        connections = trace.sleep.connections[case.source]
        index = bisect_left(connections, case.made_s, key=_WOKE)
        woke_s = connections[index].woke_s if index < len(connections) else inf
        return inf if finished_on == case.source and finished_s < woke_s else case.made_s

    def _of_sleeper(self, case: Case, explain: Explain) -> Outcome:
        """Decide whether a sleeper's wait or the network is to blame for a miss.

        An observation first waits for its source to connect, and then travels. The wait is decisive if it
        used up the deadline, or took at least as long as the travel. `explain` judges the travel.
        """
        wait = self._wait(case)
        if wait is None:
            return explain(case)
        interrupted = self._interrupted(case, wait, explain)
        if interrupted:
            return interrupted
        deadline_s = case.deadline_s
        end_s = self._trace.manifest.duration_s
        waited_s = wait.until_s - case.made_s
        travelled_s = min(case.arrived_s, end_s) - wait.until_s
        decisive = waited_s >= min(deadline_s, travelled_s)
        outcome: Outcome
        if decisive and case.arrived_s < inf:
            outcome = "late", wait.finding, ""
        elif wait.until_s < end_s:
            outcome = explain(case._replace(made_s=wait.until_s))
        else:
            outcome = explain(case)
            travel_fate, _, _ = outcome
            if travel_fate != "no_path" and not self._failure_of_source(case, end_s):
                outcome = "under_way", wait.finding, case.source
        fate, finding, place = outcome
        # Planned sleep alone outlasted both the deadline and the measurement window.
        if wait.planned and wait.until_s >= self._settled_s(case) and fate != "no_path":
            self.only_slept.add(case.id)
        # It was already late from sleeping when it was lost, so the loss is only mentioned as a sequel.
        slept_past_deadline = wait.planned and waited_s >= deadline_s
        if fate == "lost" and slept_past_deadline and finding.cause not in ERASURES:
            return fate, wait.finding.followed_by(finding), place
        if fate not in ("late", "under_way"):
            return outcome
        travel_explains_miss = finding.cause != "unknown" or travelled_s > deadline_s
        if not decisive and travel_explains_miss:
            return outcome
        if decisive and wait.planned and travelled_s <= deadline_s:
            self.only_slept.add(case.id)
        return fate, wait.finding, place

    def _interrupted(self, case: Case, wait: _Wait, explain: Explain) -> Outcome | None:
        """The outcome if the source dropped the observation, or failed, before it could connect."""
        drops = self._trace.copies.drops.get(case.id, ())
        if any(
            drop.reason in ("buffer-full", "evicted", "discarded") and drop.t_s < wait.until_s
            for drop in drops
        ):
            fate, finding, place = explain(case)
            return fate, _with_wait_behind(finding, wait), place
        outage = self._failure_of_source(case, min(wait.until_s, self._settled_s(case)))
        if outage is None:
            return None
        fate, finding, place = explain(case)
        if fate not in ("late", "under_way"):
            return fate, _with_wait_behind(finding, wait), place
        if outage.start_s < case.made_s + case.deadline_s:
            return fate, by_fault(outage), place
        return fate, wait.finding, place

    def _settled_s(self, case: Case) -> float:
        """The later of the pair's deadline and the window's end. Later events cannot change availability."""
        return max(case.made_s + case.deadline_s, self._trace.manifest.stop_s)

    def _failure_of_source(self, case: Case, until_s: float) -> Outage | None:
        during = self._journeys.routes.outage_index.at(case.source).during(case.made_s, until_s)
        return min(
            (outage for outage in during if stops(outage, NODES)), key=attrgetter("start_s"), default=None
        )

    def _wait(self, case: Case) -> _Wait | None:
        """An observation's wait for a connection. None if its source was connected already."""
        source = case.source
        sleeper = self._trace.schedule.sleepers[source]
        connections = self._trace.sleep.connections[source]

        def established_s(connection: Connection) -> float:
            return connection.woke_s + (connection.attach_s or sleeper.connect_s)

        # Find the first connection that was not yet established when the observation was generated.
        index = bisect_right(connections, case.made_s - 1e-6, key=established_s)
        following = connections[index] if index < len(connections) else Connection(inf, "")
        until_s = established_s(following)
        if index:
            last = connections[index - 1]
            if case.made_s < last.slept_s:
                return None
            if case.made_s < last.slept_s + last.backoff_s:
                return _Wait(until_s, self._failure(case, last), planned=False)
        woke_at_once = following.woke_s - case.made_s <= sleeper.connect_s
        defers_sending = sleeper.batches or sleeper.scheduled
        woke_for_batch = sleeper.batches and following.cause == "observation"
        if woke_at_once or not defers_sending:
            finding = Finding("waking", source, keys=("deadline_s", "device.sleep"))
            if source in self._modem_off or following.attach_s:
                finding = finding.with_keys("device.radio.modem")
        elif sleeper.scheduled and not woke_for_batch:
            finding = Finding("sleep-schedule", source, keys=("device.sleep.interval_s", "deadline_s"))
        else:
            finding = Finding("sleep-batch", source, keys=("device.sleep.batch", "deadline_s"))
        return _Wait(until_s, finding, planned=True)

    def _failure(self, case: Case, attempt: Connection) -> Finding:
        """Why an attempt failed."""
        key = case.source, attempt.woke_s
        if key not in self._failures:
            start_s = max(attempt.woke_s, attempt.slept_s - case.deadline_s)
            finding = self._journeys.held_back(case._replace(made_s=start_s), attempt.slept_s)
            if finding.cause in _SYMPTOMS:
                finding = Finding("backoff", case.source, keys=("device.sleep.timeout_s",))
            self._failures[key] = finding._replace(keys=(*finding.keys, "device.sleep.backoff_max_s"))
        return self._failures[key]
