"""What the faults of one table did to the jobs and to the store's leaders, in the whole run."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf

from topologies.formats import seconds
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.outage_index import CUTS, stops
from topologies.metrics.records.job_attempts import Attempt, JobHistory
from topologies.metrics.records.roles import Role
from underlay.faults.services import WORKER
from underlay.tracing.trace import NODES
from underlay.wording import abridged_list, counted

_HINDERING = ("slow-device", "degrade", *CUTS)
_LEADING = ("leader", "primary")
_TAKEOVERS_MAX = 3


def outages_during(job: JobHistory, outages: Sequence[Outage], workers: Sequence[str]) -> list[Outage]:
    """The outages that stopped, slowed or cut off a worker or the coordinator while the job ran."""
    return [
        outage
        for outage in outages
        if (stops(outage, NODES) or stops(outage, WORKER) or outage.kind in _HINDERING)
        and _is_among(outage, job.coordinator, workers)
        and outage.start_s <= job.end_s
        and outage.until(inf) > job.start_s
    ]


def repeated_because_of(job: JobHistory, outages: Sequence[Outage]) -> int:
    """The tasks that ran again after one of these outages had hit an attempt that came to nothing."""
    return sum(
        any(_hit(outage, attempt, job) for attempt in job.tasks[task][:-1] for outage in outages)
        for task in job.repeated
    )


def job_clause(job: JobHistory, blamed: int) -> str:
    """How the job went. The fault is `blamed` for that many of its repeated tasks."""
    result = "has no result" if job.duration_s is None else f"took {seconds(job.duration_s)}"
    if len(job.repeated) > blamed:
        result += f", with {counted(len(job.repeated), 'repeated task')} in all"
    return f"the job {job.name} {result}" if blamed else f"the job {job.name} ran meanwhile and {result}"


def takeover_clause(roles: dict[str, list[Role]], outages: Sequence[Outage]) -> str:
    """Who replaced the leaders that these outages hit. Empty if nobody did while they lasted."""
    takeovers = [takeover for outage in outages for takeover in _takeovers(roles, outage)]
    return abridged_list(takeovers, _TAKEOVERS_MAX)


def _is_among(outage: Outage, coordinator: str, workers: Sequence[str]) -> bool:
    """The coordinator's links to other devices than workers do not matter."""
    if any(device in workers for device in outage.devices if device != coordinator):
        return True
    return coordinator in outage.devices and (len(outage.devices) == 1 or outage.kind == "partition")


def _hit(outage: Outage, attempt: Attempt, job: JobHistory) -> bool:
    if attempt.outcome == "cancelled":
        is_concerned = job.coordinator in outage.devices and stops(outage, NODES)
    else:
        is_wasted = attempt.outcome == "overtaken" or bool(attempt.given_up_s)
        is_concerned = is_wasted and attempt.worker in outage.devices
    end_s = max([attempt.end_s, *attempt.given_up_s])
    return is_concerned and outage.start_s <= end_s and outage.until(inf) > attempt.start_s


def _takeovers(roles: dict[str, list[Role]], outage: Outage) -> Iterator[str]:
    if not stops(outage, NODES) and outage.kind not in _HINDERING:
        return
    for host in outage.devices:
        held = {role.group: role for role in roles.get(host, ()) if role.start_s <= outage.start_s}
        for role in held.values():
            if role.name not in _LEADING:
                continue
            successors = [
                (new.start_s, other)
                for other in roles
                for new in roles[other]
                if (new.name, new.group) == (role.name, role.group)
                and outage.start_s < new.start_s <= outage.until(inf)
            ]
            if successors:
                t_s, successor = min(successors)
                yield f"{successor} became {role} after {seconds(t_s - outage.start_s)}"
