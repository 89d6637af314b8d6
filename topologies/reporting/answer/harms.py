"""Words the bad news that opens an answer: harms, such as lost data, and runs that were excluded.

`decision` finds the harms. A clause here says what went wrong, for which contenders, and why.
"""

from __future__ import annotations

from collections.abc import Sequence
from statistics import mode

from topologies.ranking.contenders import Contender, RunRow, runs_of, swept_keys
from topologies.reporting.answer.decision import (
    OUTAGES,
    OVERLOADS,
    Harm,
    Headline,
)
from topologies.reporting.answer.phrases import because, in_contenders, mean_of_each, means
from underlay.wording import listed

BROKEN_PROMISES = {
    "lost": "acknowledged data was lost",
    "stored_twice": "data was stored twice",
    "out_of_order": "data was stored out of order",
    "stale": "a cache served stale data",
    "not_linearizable": "the store was not linearizable",
    "not_recovered": "service did not recover",
}
"""By column of `summary.csv`."""
_STORAGE_PROMISES = ("lost", "stored_twice", "out_of_order", "not_linearizable")
_HARMS = {
    Harm.LOST: "storage lost {} delivered observations",
    Harm.WRITES_LOST: "the store lost {} acknowledged writes",
    Harm.NOTHING_STORED: "nothing was stored",
    Harm.OVER_BUDGET: "the load cannot last: it exceeds the duty cycle's budget",
    Harm.UNAVAILABLE: "storage was available only {} of the time",
    Harm.UNAVAILABLE_TO_CLIENTS: "the store was available to clients only {} of the time",
    Harm.STORED_LATE: "most observations were stored late",
}


def harms_and_exclusions(headline: Headline, rows: Sequence[RunRow]) -> list[str]:
    """One clause for each harm, and one for the invalid runs, if any."""
    clauses = [_harm(harm, affected, headline) for harm, affected in headline.harmed.items()]
    invalid = [run.name for run in rows if run.invalid]
    if invalid:
        text = f"excluded as INVALID: {len(invalid)} of {len(rows)} runs ({listed(sorted(set(invalid)))})"
        position = 1 if Harm.BROKEN in headline.harmed else 0  # only a violated guarantee is worse news
        clauses.insert(position, text)
    return clauses


def storage_harms(headline: Headline) -> list[str]:
    """Those clauses of `harms_and_exclusions` that are about storage."""
    clauses = []
    for harm, affected in headline.harmed.items():
        is_storage = harm not in OVERLOADS
        if harm is Harm.BROKEN:
            is_storage = any(run.row.get(key) for run in runs_of(affected) for key in _STORAGE_PROMISES)
        if is_storage:
            clauses.append(_harm(harm, affected, headline))
    return clauses


def _harm(harm: Harm, affected: Sequence[Contender], headline: Headline) -> str:
    """What went wrong, for whom, and why."""
    criterion = harm.value
    if harm in OUTAGES:
        affected = [contender.with_victims(headline.victim_count) for contender in affected]
        runs = runs_of(affected)
    else:
        runs = [run for run in runs_of(affected) if criterion.value(run.row)]
    where = in_contenders(affected, headline.field)
    how_often = ""
    if len(runs) < len(runs_of(affected)):
        how_often = f" in {len(runs)} of {len(runs_of(affected))} runs"
    if harm is Harm.OVERLOADED:
        return _overload(affected, runs, how_often)
    where += how_often
    if harm is Harm.BROKEN:
        return _violation(runs, where)
    harmed_contenders: list[Contender] = []
    for contender in affected:
        harmed_runs = [run for run in contender.runs if run in runs]
        harmed_contenders.append(Contender(contender.name, harmed_runs))
    amount = means(harmed_contenders, criterion)
    text = _HARMS[harm].format(amount)
    of_each = mean_of_each(harmed_contenders, criterion)
    if len(of_each) > 1 and not swept_keys(runs):
        where = f" ({', '.join(of_each)}){how_often}"
    if amount == "1":
        text = text.removesuffix("s")
    return because(text + where, [_cause_of(harm, run) for run in runs])


def _overload(affected: Sequence[Contender], runs: Sequence[RunRow], how_often: str) -> str:
    verb = "is" if len(affected) == 1 else "are"
    text = f"{listed([contender.name for contender in affected])} {verb} overloaded{how_often}"
    cause = mode(run.row["overload"] for run in runs)
    having_it = [
        contender for contender in affected if any(run.row.get("overload") == cause for run in contender.runs)
    ]
    return f"{text}: {cause}{in_contenders(having_it, affected)}"


def _violation(runs: Sequence[RunRow], where: str) -> str:
    text = f"a guarantee was violated{where}"
    for column, violation in BROKEN_PROMISES.items():
        if any(run.row.get(column) for run in runs):
            text += f": {violation}"
            break
    causes = [run.facts.broken_brief for run in runs if run.facts.broken_brief]
    if causes:
        text += f" ({mode(causes)})"
    return text


def _cause_of(harm: Harm, run: RunRow) -> str:
    if harm in (Harm.LOST, Harm.WRITES_LOST):
        return run.facts.loss_reason
    if harm is Harm.UNAVAILABLE_TO_CLIENTS:
        return run.row.get("client_reason") or ""
    if harm is Harm.UNAVAILABLE:
        return run.stall_reason
    return run.storage_reason
