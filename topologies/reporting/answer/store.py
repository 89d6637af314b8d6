"""Words what faults did to the replicated store: lost writes, linearizability and downtime."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from topologies.ranking import contenders as by
from topologies.ranking.contenders import RunRow
from topologies.reporting.answer.clients import only_clients
from topologies.reporting.answer.phrases import span

STORE_NAMES = {"primary-backup": "primary/backup", "paxos": "Paxos", "sharded": "sharded Paxos"}


def store_clauses(runs: Sequence[RunRow]) -> Iterator[str]:
    """A clause for each kind of store. Its ranges cover the runs in which a fault hit the store."""
    hit = [run for run in runs if run.facts.store_was_hit]
    for kind, its_runs in by.grouped(hit, lambda run: run.row["tier_kind"]):
        results = f"{_losses(its_runs)}, {_consistency(its_runs)}, and {_downtime(its_runs)}"
        yield f"the {STORE_NAMES.get(kind, kind)} store {results}"


def _losses(runs: Sequence[RunRow]) -> str:
    counts = [_lost_writes(run.row) for run in runs]
    totals = [sum(filter(None, run_counts)) for run_counts in counts]
    if any(totals):
        amount = span(totals, by.STORAGE_LOST)
        return f"lost {amount} acknowledged {'write' if amount == '1' else 'writes'}"
    unchecked = sum(None in run_counts for run_counts in counts)
    if unchecked:
        return f"could not be checked for lost writes{_in_runs(unchecked, runs)}"
    return "lost no acknowledged writes"


def _lost_writes(row: by.Row) -> list[float | None]:
    """The losses of the gateways and of the clients, where the run has those. None means unchecked."""
    counts = []
    if row.get("tier_kept"):
        counts.append(by.STORAGE_LOST.value(row))
    if row.get("client_calls") is not None:
        counts.append(row.get("client_writes_lost"))
    return counts


def _consistency(runs: Sequence[RunRow]) -> str:
    counts = [run.row.get("not_linearizable") for run in runs]
    if any(counts):
        return f"was not linearizable{_in_runs(sum(map(bool, counts)), runs)}"
    if None in counts:
        return f"is not known to be linearizable{_in_runs(counts.count(None), runs)}"
    if any(run.row.get("stale_read_ratio") for run in runs):
        return "was linearizable except for reads from followers"
    return "was linearizable"


def _downtime(runs: Sequence[RunRow]) -> str:
    times_s = [max(run.row.get("tier_unavailable_s") or 0.0, run.facts.clients_stalled_s) for run in runs]
    if not any(times_s):
        return "had no downtime in the measurement window"
    text = f"was unavailable for {span(times_s, by.STORAGE_DOWN)}"
    stalled = [run.facts for run, time_s in zip(runs, times_s, strict=True) if time_s]
    if all(facts.stalls_were_partial for facts in stalled):
        text = f"was partly unavailable for {span(times_s, by.STORAGE_DOWN)} while its other groups served"
    if any(facts.stalls_awaited_routes for facts in stalled):
        text += ", including route repair (route_convergence_s)"
    from kv.paxos.settings import Settings  # imports all of Paxos

    timeouts_s = [facts.election_timeout_s for facts in stalled if facts.election_timeout_s]
    if max(timeouts_s, default=0.0) > Settings().election_timeout_s:
        text += f", with a timeout of {span(timeouts_s, by.STORAGE_DOWN)} (storage.election_timeout_s)"
    if only_clients(runs) and not any(run.facts.clients_stalled_s for run in runs):
        text += ", which stalled no client"  # so the clients' availability is 100 %
    return text


def _in_runs(count: int, runs: Sequence[RunRow]) -> str:
    return f" in {count} of {len(runs)} runs" if count < len(runs) else ""
