"""Prepares the data for each section of `report.html.j2` and renders it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby
from typing import Any, NamedTuple

from topologies.captures import CaptureAnalysis, protocol_rows
from topologies.formats import exact_seconds, percent, size
from topologies.manifest import Manifest
from topologies.metrics.failed_machines import failed_machine_notes
from topologies.metrics.incidents import incidents_by_run
from topologies.metrics.summary import Summary
from topologies.reporting.answer.contenders import swept_keys
from topologies.reporting.answer.sentences import answer
from topologies.reporting.charts import distributions as charts
from topologies.reporting.charts import network_traffic as drawing
from topologies.reporting.charts import time_charts
from topologies.reporting.charts.motion import motion_charts
from topologies.reporting.charts.palette import Palette
from topologies.reporting.charts.roaming import roaming_charts
from topologies.reporting.fabric_words import dilation_words
from topologies.reporting.grouping import architectures, counted, uncounted, unshared_outages
from topologies.reporting.html import tables as page_tables
from topologies.reporting.html.cards import cards, is_about_storage
from topologies.reporting.html.jobs import Jobs, job_sections
from topologies.reporting.html.ledger import accounts
from topologies.reporting.html.store import store_section
from topologies.reporting.html.templates import render_page
from topologies.reporting.html.verification import verification
from topologies.reporting.rows import left_out, lines
from topologies.reporting.shown_runs import ShownRun
from topologies.reporting.verdicts import CHECK_TITLES, tally, worst_runs

Runs = Sequence[tuple[Manifest, Summary]]
Captures = Mapping[str, CaptureAnalysis]
"""By architecture, for the runs that have captures."""

_OPENING_CHART_PX = 680


def render(shown: Sequence[ShownRun], captures: Captures, jobs: Jobs, warnings: Sequence[str]) -> str:
    """Render the report on one or more runs as HTML.

    Under `--kill`, a mean over different numbers of crashes would describe no real case. So most tables and
    charts take `compared`, the runs with the fewest crashes. "Why" takes `harmed`, those with the most. Only
    the figures among survivors take all runs, as `killed`. Without `--kill`, `killed` is empty and the other
    two are the same.
    """
    runs, rows = [(run.manifest, run.summary) for run in shown], [run.row for run in shown]
    everything = [summary for _, summary in runs]
    numbers = sorted({manifest.kills or 0 for manifest, _ in runs})
    compared, harmed = (
        counted([summary for manifest, summary in runs if (manifest.kills or 0) == k])
        for k in (numbers[0], numbers[-1])
    )
    killed = counted(everything) if numbers[-1] else []
    found = lines(compared, killed=killed)
    manifests = {manifest.architecture: manifest for manifest, _ in reversed(runs)}
    groups = architectures(compared)
    palette = Palette(architectures(everything))
    swept, deadline = swept_keys(rows), exact_seconds(everything[0].run.deadline_s)
    if len({summary.run.deadline_s for summary in everything}) > 1:
        deadline = "each run’s deadline"
    observed = any(summary.delivery.expected or summary.ledger.fates.scheduled for summary in everything)
    opening = _opening_chart(compared, killed) if observed else "load"
    return render_page(
        "reporting/html/report.html.j2",
        everything[0].run.name,
        warnings=warnings,
        run=everything[0].run,
        manifest=runs[0][0],
        seeds=sorted({summary.run.seed for summary in everything}),
        architectures=list(groups),
        palette=palette,
        answer=answer(rows),
        cards=cards(found, compared, numbers[-1]),
        tallies={name: tally(group) for name, group in architectures(everything).items()},
        observed=observed,
        opening=opening,
        network=_network(runs),
        shaded=any(summary.outages or summary.disk_losses for summary in compared),
        unshared=bool(unshared_outages(compared)),
        settings=[f"{key} = {value}" for key, value in rows[0].settings.items() if key not in swept],
        accounts=accounts(harmed),
        k=numbers[-1],
        at_limit=any(row.row.get("limit") for row in rows),
        deadline=deadline,
        simulated=any(summary.run.simulated for summary in everything),
        validity=_worst_validity(everything),
        tally=tally(everything),
        worst_runs=worst_runs(everything),
        check_titles=CHECK_TITLES,
        doubtful=[summary.run for summary in everything if summary.run.validity != "valid"],
        incidents=incidents_by_run(everything),
        dilation=dilation_words(summary.run for summary in everything),
        set_aside=[(summary.run, reason) for summary in everything for reason in summary.run.set_aside],
        casualties=[
            *uncounted(everything),
            *_separated(compared, killed),
            *failed_machine_notes(runs),
            *unshared_outages(compared),
        ],
        left_out=left_out(found),
        load_shown=_shown(summary.load.by_device for summary in compared),
        energy_shown=_shown(summary.energy.by_device for summary in compared),
        charts=_charts(compared, killed, palette, opening, observed=observed),
        store=store_section(compared, palette),
        motion=motion_charts(runs[0][0]),
        roaming=roaming_charts(compared, palette),
        maps=_maps(manifests, groups, palette),
        parts=[(part, list(group)) for part, group in groupby(found, key=lambda line: line.part)],
        failures=page_tables.failures(compared) if observed else [],
        kinds=page_tables.kinds(groups, deadline),
        access=list(page_tables.access_tables(groups)),
        caches=page_tables.caches(groups),
        protocols=(list(captures), protocol_rows(captures)) if captures else None,
        captures_agree=all(analysis.agrees for analysis in captures.values()),
        jobs=job_sections(jobs),
        runs_by_validity=_runs_by_validity(runs),
        links=[verification(manifest) for manifest, _ in runs if manifest.verdict.links],
        health=_health(runs),
        notes=list(dict.fromkeys(note for manifest, _ in runs for note in manifest.notes)),
        commands=list(dict.fromkeys(manifest.command for manifest, _ in runs if manifest.command)),
        versions=runs[0][0].versions,
        chosen=runs[0][0].chosen,
        several=len(everything) > len(groups),
    )


def _separated(compared: Sequence[Summary], killed: Sequence[Summary]) -> list[str]:
    if len(killed) <= len(compared):
        return []
    return [
        "Runs are separated by k, the number of machines that --kill crashed. "
        f"Figures among survivors use all {len(killed)} runs. The answer and “Why” use the largest k. "
        f"The other tables and charts show the {len(compared)} with k = {compared[0].survivors.k}."
    ]


def _opening_chart(compared: Sequence[Summary], killed: Sequence[Summary]) -> str:
    """The key of the chart that shows best what happened."""
    if killed:
        return "survival"
    if is_about_storage(compared):
        return "waits" if any(summary.tier.effects for summary in compared) else "writes"
    ratios = [ratio for summary in compared if (ratio := charts.worst_outage_ratio(summary)) is not None]
    if not ratios:
        return "latency"
    return "delivery" if min(ratios) < 1 else "age"


def _charts(
    compared: list[Summary], killed: list[Summary], palette: Palette, opening: str, *, observed: bool
) -> dict[str, Any]:
    found: dict[str, Any] = {"load": charts.load(compared, palette)}
    if any(summary.energy.by_device for summary in compared):
        found["energy"] = charts.energy(compared, palette)
    if not observed:
        return found
    over_time = {"age": time_charts.age, "delivery": time_charts.delivery}
    if opening == "waits":
        over_time["waits"] = time_charts.write_waits
    elif opening == "writes":
        found["writes"] = charts.write_latency(compared, palette)
    for key, draw in over_time.items():
        found[key] = draw(compared, palette, _OPENING_CHART_PX if key == opening else time_charts.PAGE_PX)
    found["latency"] = charts.latency(compared, palette)
    found["front_latency"] = charts.tradeoff(compared, palette, against="latency")
    if killed:
        harmed = [summary for summary in killed if summary.survivors.k]
        found["front_survival"] = charts.tradeoff(harmed, palette, against="survivability")
        found["survival"] = charts.survival(killed, palette)
    elif any(charts.worst_outage_ratio(summary) is not None for summary in compared):
        found["front_survival"] = charts.tradeoff(compared, palette, against="outages")
    return found


def _shown(rows: Iterable[Iterable[str]]) -> str:
    """The end of a caption, if a chart by device leaves some out."""
    machines = len({device for row in rows for device in row})
    return f"; the highest {charts.ROWS_MAX} of {machines} machines" if machines > charts.ROWS_MAX else ""


class Map(NamedTuple):
    """A drawing of the topology with its caption."""

    architecture: str
    svg: str
    caption: str


def _network(runs: Runs) -> dict[str, Any] | None:
    """The first run's network, unless it is too large to draw. `varies` if other runs have other links."""
    first = runs[0][0]
    if len(first.devices) > drawing.DRAWN_MAX:
        return None
    pairs = [(link.a, link.b) for link in first.links]
    alike = [(run, summary) for run, summary in runs if [(link.a, link.b) for link in run.links] == pairs]
    unkilled = [summary for run, summary in alike if not run.kills]
    return {
        "svg": drawing.network(first, unkilled),
        "varies": len(alike) < len(runs),
        "crashed": any(outage.kind == "crash" for summary in unkilled for outage in summary.outages),
        "storage": any(device.role == "storage" for device in first.devices),
    }


def _maps(manifests: dict[str, Manifest], groups: dict[str, list[Summary]], palette: Palette) -> list[Map]:
    if any(len(manifest.devices) > drawing.DRAWN_MAX for manifest in manifests.values()):
        return []
    carried = {name: drawing.carried(group) for name, group in groups.items()}
    most = max((amount for links in carried.values() for amount in links.values()), default=0.0)
    found = []
    for name, group in groups.items():
        total = sum(carried[name].values())
        caption = "Nothing was sent."
        if total:
            link, amount = max(carried[name].items(), key=lambda item: item[1])
            share = percent(amount / total)
            caption = f"{size(total)} in total; {link} carried the most, {size(amount)} or {share}."
        svg = drawing.topology(manifests[name], group, most, palette)
        found.append(Map(name, svg, caption))
    return found


def _runs_by_validity(runs: Runs) -> dict[tuple[str, str], list[str]]:
    """The names of the runs, such as `star, seed 1`, by their validity and its reason."""
    found: dict[tuple[str, str], list[str]] = {}
    for manifest, _ in runs:
        key = (manifest.verdict.validity, manifest.verdict.reason)
        found.setdefault(key, []).append(f"{manifest.architecture}, seed {manifest.seed}")
    return {key: ["all runs"] for key in found} if len(found) == 1 and len(runs) > 1 else found


def _health(runs: Runs) -> list[tuple[str, list[str]]]:
    found = []
    for manifest, summary in runs:
        health = summary.health
        facts = [f"{name.replace('_', ' ')} {_cell(value)}" for name, value in health.verified.items()]
        facts += [f"{health.slow_handlers} slow handlers"] if health.slow_handlers else []
        facts += [f"{health.malformed} malformed messages dropped"] if health.malformed else []
        facts += health.ended_processes
        if facts:
            found.append((f"{manifest.architecture}, seed {manifest.seed}", facts))
    return found


def _cell(value: Any) -> str:
    match value:
        case None:
            return "–"
        case bool():
            return "yes" if value else "no"
        case float():
            return f"{value:.4g}"
        case list() | tuple():
            return ", ".join(_cell(each) for each in value)
        case dict():
            return ", ".join(f"{key} {_cell(each)}" for key, each in value.items())
    return str(value)


def _worst_validity(summaries: Sequence[Summary]) -> str:
    found = {summary.run.validity for summary in summaries}
    return next(each for each in ("invalid", "not verified", "valid") if each in found)
