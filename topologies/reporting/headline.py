"""Generates the report's opening: a headline and a paragraph for each architecture or storage tier."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import fmean
from typing import NamedTuple

from topologies.metrics.comparison import (
    Spread,
    age,
    architectures,
    count,
    describe_outage,
    effect_of,
    or_infinity,
    percent,
    seconds,
    shared_outages,
    shared_storage_outages,
    size,
    span,
    tier_effect_of,
    tier_kinds,
    with_article,
)
from topologies.metrics.outages import Outage, OutageEffect, overlapping
from topologies.metrics.summary import Summary
from topologies.metrics.survivability import survivability


class Paragraph(NamedTuple):
    """The paragraph about one architecture."""

    architecture: str
    text: str


class Opening(NamedTuple):
    """The text at the top of the report."""

    headline: str
    paragraphs: list[Paragraph]
    cost: str | None


def opening_text(compared: Sequence[Summary], killed: Sequence[Summary] = ()) -> Opening:
    """Write the opening for one or more runs. `killed` holds all runs of `--kill`."""
    outage = most_decisive_outage(compared)
    groups = architectures(compared)
    if _is_about_storage(compared):
        headline = _storage_headline(compared)
        paragraphs = [Paragraph(name, _storage_paragraph(runs)) for name, runs in groups.items()]
        return Opening(headline, paragraphs, None)
    if outage is not None:
        headline = _outage_headline(compared, outage)
        paragraphs = [Paragraph(name, _outage_paragraph(runs, outage)) for name, runs in groups.items()]
    elif killed:
        headline, paragraphs = _survivors_headline(killed), []
    else:
        headline, paragraphs = _delivery_headline(compared), []
        paragraphs = [
            Paragraph(name, _roaming_paragraph(runs))
            for name, runs in groups.items()
            if any(run.roaming.handovers for run in runs)
        ]
    return Opening(headline + _lost_in_storage(compared), paragraphs, _cost(compared))


def most_decisive_outage(summaries: Sequence[Summary]) -> Outage | None:
    """Select the shared outage with the widest delivery gap between architectures, then the most harmful."""
    found = shared_outages(summaries)

    def missed(outage: Outage) -> int:
        windows = [effect_of(run, outage).during for run in summaries]
        return sum(window.expected - window.on_time for window in windows)

    return max(found, key=lambda outage: (_gap(summaries, outage), missed(outage)), default=None)


def _roaming_paragraph(runs: Sequence[Summary]) -> str:
    silence_s = max(run.roaming.silence_max_s or 0.0 for run in runs)
    pause_s = max(run.roaming.pause_max_s or 0.0 for run in runs)
    paused = f", and observations paused for up to {seconds(pause_s)}" if pause_s else ""
    silent = f"silent for up to {seconds(silence_s)}" if silence_s else "never silent"
    return f"At handovers, the link was {silent}{paused}."


def _lost_in_storage(summaries: Sequence[Summary]) -> str:
    shares = [run.tier.lost / run.tier.given for run in summaries if run.tier.lost and run.tier.given]
    if not shares:
        return ""
    up_to = "up to " if shares != [shares[0]] * len(summaries) else ""
    return f" Storage lost {up_to}{percent(max(shares))} of the observations that arrived."


def _gap(summaries: Sequence[Summary], outage: Outage) -> float:
    ratios = [spread.mean for _, spread in _during(summaries, outage)]
    return max(ratios) - min(ratios) if ratios else 0.0


def _during(summaries: Sequence[Summary], outage: Outage) -> list[tuple[str, Spread]]:
    """Rank the architectures by on-time delivery during the outage, best first."""
    found = []
    for name, runs in architectures(summaries).items():
        ratios = [ratio for run in runs if (ratio := effect_of(run, outage).during.ratio) is not None]
        if ratios:
            found.append((name, Spread(tuple(ratios))))
    return sorted(found, key=lambda item: -item[1].mean)


def _outage_headline(summaries: Sequence[Summary], outage: Outage) -> str:
    ranked = _during(summaries, outage)
    lasted = f" for {seconds(outage.end_s - outage.start_s)}" if outage.end_s is not None else ""
    when = f"While {describe_outage(outage)}{lasted}"
    others = overlapping(outage, shared_outages(summaries))
    if others:
        when += f", overlapping {'another failure' if len(others) == 1 else f'{len(others)} other failures'}"
    if not ranked:
        return f"{when}, nothing was observed."
    return f"{when}, {_ranking(ranked, _what(summaries), seconds(summaries[0].run.deadline_s))}."


def _survivors_headline(summaries: Sequence[Summary]) -> str:
    curves = survivability(summaries)
    if not curves:
        return "No surviving machine observed anything."
    most = max(point.k for curve in curves for point in curve.points)
    ranked = [(c.architecture, Spread(p.ratios, p.weights)) for c in curves for p in c.points if p.k == most]
    ranked.sort(key=lambda item: -item[1].mean)
    machines = "one machine" if most == 1 else f"{most} machines"
    deadline = seconds(summaries[0].run.deadline_s)
    text = f"With {machines} permanently down, {_ranking(ranked, 'the survivors’ observations', deadline)}."
    bounds = sorted(p.reachable_ratio for c in curves for p in c.points if p.k == most)
    if bounds[0] == 1:
        return text
    reachable = " to ".join(dict.fromkeys((percent(bounds[0]), percent(bounds[-1]))))
    return f"{text} Reachable at all: {reachable}."


def _delivery_headline(summaries: Sequence[Summary]) -> str:
    ranked = [
        (name, Spread(tuple(ratios)))
        for name, runs in architectures(summaries).items()
        if (ratios := [run.delivery.ratio for run in runs if run.delivery.ratio is not None])
    ]
    if not ranked:
        return "Nothing was observed."
    ranked.sort(key=lambda item: -item[1].mean)
    text = _ranking(ranked, _what(summaries), seconds(summaries[0].run.deadline_s))
    failed = any(run.outages or run.disk_losses or run.dead_letters for run in summaries)
    return f"{text[0].upper()}{text[1:]}{'' if failed else ', and nothing failed'}."


def _ranking(ranked: Sequence[tuple[str, Spread]], what: str, deadline: str) -> str:
    (first, best), *others = ranked
    alike = [name for name, spread in ranked if percent(spread.mean) == percent(best.mean)]
    verb = f"delivered {percent(best.mean)} of {what} within {deadline}"
    if len(alike) == len(ranked) > 1:
        return f"{_listed(alike)} each {verb}"
    rest = [_listed([f"{name} {percent(spread.mean)}" for name, spread in others])] if others else []
    return ", ".join([f"{first} {verb}", *rest])


def _what(summaries: Sequence[Summary]) -> str:
    return "the observations" if summaries[0].run.subscribers == "storage" else "the expected copies"


def _outage_paragraph(runs: Sequence[Summary], outage: Outage) -> str:
    """Counts are sums over the seeds."""
    found = [effect_of(run, outage) for run in runs]
    expected, through, recovered, late, lost = (
        sum(values)
        for values in zip(
            *((e.during.expected, e.through, e.recovered, e.recovered_late, e.lost) for e in found),
            strict=True,
        )
    )
    things = "observations" if runs[0].run.subscribers == "storage" else "copies"
    over = f" in {len(runs)} runs" if len(runs) > 1 else ""
    after = _after(outage)
    if not expected:
        return "nothing was observed during the outage."
    sentence = f"{_of(through, expected)} {things} made during the outage{over} arrived before {after}"
    if outage.end_s is not None and recovered:
        tardy = f"{_so_many(late, recovered)} too late" if late else "in time"
        sentence += f"; {recovered} {_were(recovered)} recovered afterwards, {tardy}"
    elif outage.end_s is not None and lost:
        sentence += "; nothing was recovered afterwards"
    if in_storage := sum(run.tier.lost or 0 for run in runs):
        sentence += f"; {lost} never arrived." if lost else "."
        sentence += f" Over the whole run, storage lost {in_storage} that had arrived."
    else:
        sentence += f"; {lost} {_were(lost)} permanently lost." if lost else "; nothing was lost."
    return f"{sentence} {_age(found)} {_recovery(found, outage)}".strip()


def _after(outage: Outage) -> str:
    if outage.end_s is None:
        return "the end"
    return f"{with_article(outage.subject)} came back" if outage.kind == "crash" else "it was repaired"


def _age(found: Sequence[OutageEffect]) -> str:
    during = [e.during.age_mean_s for e in found if e.during.age_mean_s is not None]
    before = [e.before.age_mean_s for e in found if e.before.age_mean_s is not None]
    peaks = [e.during.age_peak_s for e in found if e.during.age_peak_s is not None]
    if not during or not before:
        return ""
    now, then = sum(during) / len(during), sum(before) / len(before)
    return (
        f"The sink’s newest data was {age(now)} old on average and {age(max(peaks))} at worst; "
        f"before the outage, the average was {age(then)}."
    )


def _recovery(found: Sequence[OutageEffect], outage: Outage) -> str:
    if any(effect.recovery.state == "not back" for effect in found):
        return "Delivery within the deadline did not recover before the sensors stopped."
    times = [effect.recovery.after_s for effect in found if effect.recovery.after_s is not None]
    if len(times) < len(found):
        return ""
    worst = max(times)
    if worst == 0:
        unharmed = all(effect.during.ratio == 1.0 for effect in found)
        return f"Delivery within the deadline {'never fell' if unharmed else 'hardly fell'}."
    return f"Delivery within the deadline was normal again {seconds(worst)} after the failure."


def _cost(summaries: Sequence[Summary]) -> str | None:
    """Describe the cheapest and the most expensive architecture by bytes on air."""
    costs = {}
    for name, runs in architectures(summaries).items():
        values = [
            run.traffic.bytes_per_delivered for run in runs if run.traffic.bytes_per_delivered is not None
        ]
        if values:
            costs[name] = sum(values) / len(values)
    if len(costs) < 2:
        return None
    (least, low), *_, (most, high) = sorted(costs.items(), key=lambda item: item[1])
    if not low or high / low < 1.05:
        return f"The cost was similar: about {size(low)} on air for each delivered observation."
    superlative = "cheaper" if len(costs) == 2 else "cheapest"
    return (
        f"{least.capitalize()} was the {superlative}, with {size(low)} on air for each delivered observation"
        f"; {most} put {high / low:.1f} times as much on air, {size(high)}."
    )


def _listed(words: Sequence[str]) -> str:
    return words[0] if len(words) == 1 else f"{', '.join(words[:-1])} and {words[-1]}"


def _of(part: int, whole: int) -> str:
    if part == whole:
        return f"all {whole}"
    return f"{part} of the {whole}" if part else f"none of the {whole}"


def _so_many(part: int, whole: int) -> str:
    return "all of them" if part == whole else f"{count(part)} of them"


def _were(n: int) -> str:
    return "was" if n == 1 else "were"


def _is_about_storage(summaries: Sequence[Summary]) -> bool:
    """Whether the runs differ in their storage tiers, or only storage failed."""
    several = len(tier_kinds(summaries)) > 1
    return several or (bool(shared_storage_outages(summaries)) and not any(s.effects for s in summaries))


def _storage_headline(summaries: Sequence[Summary]) -> str:
    groups = architectures(summaries)
    down_s = {name: fmean(run.tier.unavailable_s for run in runs) for name, runs in groups.items()}
    ranking = ", ".join(f"{name} {seconds(down_s[name])}" for name in sorted(down_s, key=down_s.__getitem__))
    failures = len(shared_storage_outages(summaries))
    times = "once" if failures == 1 else f"{failures} times"
    when = f"Storage failed {times}" if failures else "Storage did not fail"
    return f"{when}. Time unavailable: {ranking}. {_durability(summaries)}"


def _storage_paragraph(runs: Sequence[Summary]) -> str:
    """Counts are sums over the seeds."""
    given, kept = sum(run.tier.given for run in runs), sum(run.tier.kept for run in runs)
    share = "All" if kept == given else f"{kept} of"
    p50_s = fmean(or_infinity(run.tier.p50_s) for run in runs)
    p99_s = fmean(or_infinity(run.tier.p99_s) for run in runs)
    text = (
        f"{share} {given} observations that reached the sink were stored, half of them within "
        f"{seconds(p50_s)} and 99 % within {seconds(p99_s)}. {_durability(runs)}"
    )

    def wait_s(outage: Outage) -> float:
        return max(or_infinity(tier_effect_of(run, outage).longest_s) for run in runs)

    worst = max(shared_storage_outages(runs), key=wait_s, default=None)
    if worst is None or not wait_s(worst):
        return text
    when = f"while {describe_outage(worst)}, {span(worst)}"
    return f"{text} The longest wait during a failure was {seconds(wait_s(worst))}, {when}."


def _durability(runs: Sequence[Summary]) -> str:
    checked = [run.tier.lost for run in runs if run.tier.lost is not None]
    if not checked:
        return "The acknowledged observations were not read back."
    lost = sum(checked)
    return f"{lost or 'No'} acknowledged {'observations were' if lost > 1 else 'observation was'} lost."
