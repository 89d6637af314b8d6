"""Prepares the data for each section of `report.html.j2` and renders it."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Sequence
from itertools import chain, groupby
from os.path import relpath
from pathlib import Path
from typing import Any, NamedTuple

from topologies.captures import protocol_rows, read_analysis
from topologies.formats import exact_seconds, link_count, percent
from topologies.manifest import Manifest
from topologies.metrics.summary import Summary
from topologies.ranking.contenders import BYTES, Criterion, swept_keys
from topologies.reporting import late_runs, without_sensors
from topologies.reporting.answer.decision import Headline, decide
from topologies.reporting.answer.programs import are_plain
from topologies.reporting.answer.result import main_criterion
from topologies.reporting.answer.sentences import opens_with_storage
from topologies.reporting.charts import distributions as charts
from topologies.reporting.charts import network_traffic as drawing
from topologies.reporting.charts import time_charts
from topologies.reporting.charts.motion import motion_charts
from topologies.reporting.charts.palette import Palette
from topologies.reporting.charts.roaming import roaming_charts
from topologies.reporting.diagnostics import diagnostics_of
from topologies.reporting.grouping import architectures, counted, fabric_label, unshared_outages
from topologies.reporting.html import tables
from topologies.reporting.html.batteries import batteries
from topologies.reporting.html.jobs import job_sections
from topologies.reporting.html.key_table import is_about_storage, key_table
from topologies.reporting.html.ledger import accounts, fault_rows
from topologies.reporting.html.programs import programs_section
from topologies.reporting.html.ranking import ranking
from topologies.reporting.html.store import store_section
from topologies.reporting.html.sweep import sweep_charts, sweep_table
from topologies.reporting.html.templates import render_page
from topologies.reporting.html.verification import verification
from topologies.reporting.playback.excerpts import Excerpts
from topologies.reporting.playback.section import playback_section
from topologies.reporting.program_tables import plain_facts
from topologies.reporting.robustness import robustness_of
from topologies.reporting.rows import Line, left_out, lines, without_batteries
from topologies.reporting.shown_runs import ShownRun, cards_of_runs, labels_of, states_power
from topologies.reporting.sweep import Sweep
from topologies.reporting.time_lines import job_charts, store_charts
from topologies.reporting.tuning import FOLDER, LIMIT, is_worth_tuning, tuning_of
from topologies.reporting.verdicts import CHECK_TITLES, tally, unmet_expectations, worst_runs, worst_state
from underlay.diagnostics import Diagnostic
from underlay.support.garbage_collection import rare_collections
from underlay.wording import abridged_list, size

Runs = Sequence[tuple[Manifest, Summary]]
Values = dict[str, Any]
"""Variables of the template."""

_CARDS_MAX = 8
_OPENING_CHART_PX = 680
_VALIDITIES_BEST_FIRST = ("valid", "not verified", "late", "invalid")


def render(
    shown: Sequence[ShownRun],
    warnings: Sequence[Diagnostic],
    folder: Path = Path(),
    figure: str | None = None,
    excerpts: Excerpts | None = None,
) -> str:
    """Render the report on one or more runs as HTML, for a file in `folder`."""
    excerpts = {} if excerpts is None else excerpts
    everything = [run.summary for run in shown]
    palette = Palette(architectures(everything))
    rows = [run.row for run in shown]
    with rare_collections():  # importing matplotlib and drawing create many long-lived objects
        sweep = sweep_charts(Sweep(rows, figure)) if swept_keys(rows) else None
        playback = playback_section(shown, excerpts)
        programs = programs_section(shown)
        lanes = _time_lines(shown, excerpts)
        if are_plain(rows):
            template = "plain"
            validities = _runs_by_validity([(run.manifest, run.summary) for run in shown])
            values = {"facts": plain_facts(shown), "runs_by_validity": validities}
        elif without_sensors.applies(everything):
            template = "without_sensors"
            values = _sensorless_results(everything, palette, power_is_stated=states_power(shown))
        elif sweep and len({row.name for row in rows}) > 1:
            template = "sweep"
            values = sweep_table(shown, folder)
        else:
            template = "report"
            values = _setup(shown) | _results(shown, palette) | _verification(shown) | _tuning(shown, folder)
    page = render_page(
        f"reporting/html/{template}.html.j2",
        shown[0].manifest.heading,
        palette=palette,
        sweep=sweep,
        playback=playback,
        programs=programs,
        fabric=fabric_label(everything),
        answer=without_sensors.answer_to(shown, figure),
        diagnostics=diagnostics_of(shown, warnings),
        cards=cards_of_runs(shown),
        cards_max=_CARDS_MAX,
        abridged_list=abridged_list,
        robustness=robustness_of(shown),
        everything=everything,
        by_architecture=architectures(everything),
        tally=tally,
        worst_state=worst_state,
        worst_runs=worst_runs(everything),
        unmet=unmet_expectations(everything),
        has_violation=_has_violation(everything),
        check_titles=CHECK_TITLES,
        commands=list(dict.fromkeys(run.manifest.command for run in shown if run.manifest.command)),
        **lanes,
        **values,
    )
    return labels_of(shown).in_html(page)


def _time_lines(shown: Sequence[ShownRun], excerpts: Excerpts) -> Values:
    """A time line comes first if the answer is about its subject, and otherwise in that subject's section."""
    summaries = [run.summary for run in shown]
    charts = store_charts(shown, excerpts=excerpts)
    store = [(chart.title, chart.svgs(f"store{n}")) for n, chart in enumerate(charts)]
    changed = any(run.changes for run in summaries)
    network_was_hit = any(run.row.facts.network_was_hit for run in shown)
    is_first = (changed and not network_was_hit) or is_about_storage(summaries)
    if store and not is_first:
        is_first = without_sensors.applies(summaries) or opens_with_storage([run.row for run in shown])
    jobs: dict[str, list[tuple[str, dict[str, str]]]] = {}
    for n, (name, chart) in enumerate(job_charts(shown, excerpts=excerpts)):
        jobs.setdefault(name, []).append((chart.title, chart.svgs(f"job-lanes{n}")))
    costs = [cost for run in summaries for cost in run.fault_costs]
    job_is_first = any(cost.repeated_tasks for cost in costs) and not any(cost.missed for cost in costs)
    first_jobs = list(chain(*jobs.values())) if job_is_first else []
    first_store = store if is_first else []
    store_leads = changed or any(run.tier.unavailable_s for run in summaries)
    return {
        "first_lanes": first_store + first_jobs if store_leads else first_jobs + first_store,
        "has_job_lanes": bool(jobs),
        "job_lanes": {} if job_is_first else jobs,
        "store_lanes": [] if is_first else store,
        "has_store_lanes": bool(store),
    }


def _has_violation(summaries: Sequence[Summary]) -> bool:
    """Whether a guarantee was broken or an expectation was not met."""
    for run in worst_runs(summaries):
        if run.verdict.state == "broken" or not all(met for met, _ in run.expectations):
            return True
    return False


def _sensorless_results(everything: Sequence[Summary], palette: Palette, *, power_is_stated: bool) -> Values:
    rows = without_sensors.lines(everything)
    return {
        "store": store_section(counted(everything), palette),
        "parts": _by_section(rows if power_is_stated else without_batteries(rows)),
        "counted": without_sensors.counted_time(everything[0]),
    }


def _tuning(shown: Sequence[ShownRun], page_folder: Path) -> Values:
    tuned = shown[0].folder.parent / FOLDER
    page = tuned / "report.html"
    return {
        "tuning": tuning_of(shown),
        "tuning_limit": LIMIT,
        "tuned_link": Path(relpath(page, page_folder)).as_posix() if page.exists() else "",
        "tuned_command": shlex.join(["birdhouse", "report", str(tuned)]),
        "worth_tuning": is_worth_tuning(shown),
    }


def _setup(shown: Sequence[ShownRun]) -> Values:
    first = shown[0]
    swept = swept_keys([run.row for run in shown])
    return {
        "run": first.summary.run,
        "manifest": first.manifest,
        "link_count": _link_count(first.manifest),
        "seeds": sorted({run.row.seed for run in shown}),
        "settings": [f"{key} = {value}" for key, value in first.row.settings.items() if key not in swept],
        "simulated": any(run.summary.run.simulated for run in shown),
        "network": _network([(run.manifest, run.summary) for run in shown]),
        "motion": motion_charts(first.manifest),
    }


def _link_count(manifest: Manifest) -> str:
    """A manifest lists each pair of radios on a channel as a link, under the channel's name."""
    links = [link for link in manifest.links if not link.channel]
    channels = {link.name for link in manifest.links if link.channel}
    return link_count(len(links), len(manifest.links) - len(links), len(channels))


def _results(shown: Sequence[ShownRun], palette: Palette) -> Values:
    """The values for the tables and charts.

    Under `--kill`, a mean over different numbers of crashes would describe no real case.
    So most tables and charts use `compared`, the runs with the fewest crashes, and "Why" uses those with the
    most. Only the figures among survivors use all runs, as `killed`, which is empty without `--kill`.
    """
    everything = [run.summary for run in shown]
    runs_by_kills: dict[int, list[Summary]] = {}
    for run in shown:
        runs_by_kills.setdefault(run.manifest.kills or 0, []).append(run.summary)
    most_kills = max(runs_by_kills)
    fewest_kills = min(runs_by_kills)
    compared = counted(runs_by_kills[fewest_kills])
    killed = counted(everything) if most_kills else []
    power_is_stated = states_power(shown)
    metrics = lines(compared, killed=killed)
    if not power_is_stated:
        metrics = without_batteries(metrics)
    groups = architectures(compared)
    deadline = _deadline_text(everything)
    observed = any(summary.delivery.expected or summary.ledger.fates.scheduled for summary in everything)
    headline = decide([run.row for run in shown])
    subject = main_criterion(headline)
    opening = _opening_chart(compared, killed, headline, subject) if observed else "load"
    drawings = _charts(compared, killed, palette, opening, observed=observed)
    if opening == "deciding":
        names = {run.row.name: run.summary.run.architecture for run in shown}
        drawings[opening] = ranking(headline.field, subject, palette, names)
    return {
        "architectures": list(groups),
        "several": len(everything) > len(groups),
        "k": most_kills,
        "deadline": deadline,
        "observed": observed,
        "finishes": any(summary.finished for summary in everything),
        "key_table": key_table(metrics, compared, most_kills, power_is_stated=power_is_stated),
        "accounts": accounts(counted(runs_by_kills[most_kills])),
        "fault_rows": fault_rows(counted(runs_by_kills[most_kills])),
        "saturated": any(summary.main_limit for summary in everything),
        "scope": [*_note_on_kills(compared, killed), *unshared_outages(compared)],
        "opening": opening,
        "charts": drawings,
        "deciding_caption": _deciding_caption(subject, headline),
        **_caption_values(compared),
        "store": store_section(compared, palette),
        # `reversed` lets the first run of each name win, here and for the maps below.
        "batteries": batteries(
            groups, {run.name: run.folder for run in reversed(shown)}, power_is_stated=power_is_stated
        ),
        "roaming": roaming_charts(compared, palette),
        "maps": _maps({run.name: run.manifest for run in reversed(shown)}, groups, palette),
        "parts": _by_section(metrics),
        "left_out": left_out(metrics),
        "failures": tables.failures(compared) if observed else [],
        "kinds": tables.kinds(groups, deadline),
        "access": list(tables.access_tables(groups)),
        "caches": tables.caches(groups),
        "jobs": job_sections([(run.name, run.jobs()) for run in shown], labels_of(shown)),
    }


def _deadline_text(summaries: Sequence[Summary]) -> str:
    first = summaries[0].run.deadlines
    if any(summary.run.deadlines != first for summary in summaries):
        return "each run’s deadline"
    return first.text(exact_seconds, in_sentence=True)


def _caption_values(compared: Sequence[Summary]) -> Values:
    """What the captions and legends say about their charts."""
    return {
        "shaded": any(summary.outages or summary.disk_losses for summary in compared),
        "unshared": bool(unshared_outages(compared)),
        "load_shown": _note_on_omitted_devices(summary.load.by_device for summary in compared),
        "energy_shown": _note_on_omitted_devices(summary.energy.by_device for summary in compared),
    }


def _verification(shown: Sequence[ShownRun]) -> Values:
    runs = [(run.manifest, run.summary) for run in shown]
    captures = {}
    for run in shown:
        analysis = read_analysis(run.folder)
        if analysis is not None:
            captures[run.name] = analysis
    validities = [
        run.summary.run.validity if run.summary.run.tolerated_lateness_s is None else "late" for run in shown
    ]
    return {
        # The page shows the worst validity of any run.
        "validity": max(validities, key=_VALIDITIES_BEST_FIRST.index),
        "set_aside": [(summary.run, reason) for _, summary in runs for reason in summary.run.set_aside],
        "late_caution": late_runs.caution([run.manifest for run in shown]),
        "late_remedies": late_runs.remedies([run.manifest for run in shown]),
        "runs_by_validity": _runs_by_validity(runs),
        "links": [verification(manifest) for manifest, _ in runs if manifest.verdict.links],
        "health": _health(runs),
        "protocols": (list(captures), protocol_rows(captures)) if captures else None,
        "captures_agree": all(analysis.agrees for analysis in captures.values()),
    }


def _by_section(rows: Sequence[Line]) -> list[tuple[str, list[Line]]]:
    return [(part, list(group)) for part, group in groupby(rows, key=lambda line: line.part)]


def _note_on_kills(compared: Sequence[Summary], killed: Sequence[Summary]) -> list[str]:
    if len(killed) <= len(compared):
        return []
    return [
        "Runs are separated by k, the number of machines that --kill crashed. "
        f"Figures among survivors use all {len(killed)} runs. The answer and “Why” use the largest k. "
        f"The other tables and charts show the {len(compared)} with k = {compared[0].survivors.k}."
    ]


def _opening_chart(
    compared: Sequence[Summary], killed: Sequence[Summary], headline: Headline, subject: Criterion
) -> str:
    """The key of the chart that shows what the headline is about. `subject` is its main criterion."""
    if killed:
        return "survival"
    if is_about_storage(compared):
        return "waits" if any(summary.tier.effects for summary in compared) else "writes"
    if subject is not headline.rate:
        return "deciding"
    if headline.ranks and headline.rate.differs([1.0, headline.ranks[-1].mean]):
        return "delivery"
    # Nearly everything was on time, so only an outage makes the on-time rate worth a chart.
    ratios = [ratio for ratio in map(charts.worst_outage_ratio, compared) if ratio is not None]
    if not ratios:
        return "latency"
    return "delivery" if min(ratios) < 1 else "age"


def _deciding_caption(subject: Criterion, headline: Headline) -> tuple[str, str]:
    """The title and the caption of the bar chart of `subject`."""
    sentences = ["More is better." if subject.more_is_better else "Less is better."]
    if subject is BYTES:
        sentences.insert(0, "Bytes on air per delivered observation.")
    if any(contender.seeds > 1 for contender in headline.field):
        sentences.append("Bars are means over the seeds, with 95 % confidence intervals.")
    return subject.noun[0].upper() + subject.noun[1:], " ".join(sentences)


def _charts(
    compared: list[Summary], killed: list[Summary], palette: Palette, opening: str, *, observed: bool
) -> dict[str, Any]:
    drawings: dict[str, Any] = {"load": charts.load(compared, palette)}
    if any(not node.unmetered for summary in compared for node in summary.energy.by_device.values()):
        drawings["energy"] = charts.energy(compared, palette)
    if not observed:
        return drawings
    over_time = {"age": time_charts.age, "delivery": time_charts.delivery}
    if opening == "waits":
        over_time["waits"] = time_charts.write_waits
    elif opening == "writes":
        drawings["writes"] = charts.write_latency(compared, palette)
    for key, draw in over_time.items():
        width_px = _OPENING_CHART_PX if key == opening else time_charts.PAGE_PX
        drawings[key] = draw(compared, palette, width_px)
    drawings["latency"] = charts.latency(compared, palette)
    kinds = charts.charted_kinds(compared)
    if len(kinds) > 1:
        drawings["kinds"] = {
            kind: charts.latency(compared, palette, kind, n) for n, kind in enumerate(kinds, 1)
        }
    drawings["front_latency"] = charts.tradeoff(compared, palette, against="latency")
    if killed:
        harmed = [summary for summary in killed if summary.survivors.k]
        drawings["front_survival"] = charts.tradeoff(harmed, palette, against="survivability")
        drawings["survival"] = charts.survival(killed, palette)
    elif any(charts.worst_outage_ratio(summary) is not None for summary in compared):
        drawings["front_survival"] = charts.tradeoff(compared, palette, against="outages")
    return drawings


def _note_on_omitted_devices(rows: Iterable[Iterable[str]]) -> str:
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
    first, _ = runs[0]
    if len(first.devices) > drawing.DRAWN_MAX:
        return None
    first_ends = _link_ends(first)
    alike = [(manifest, summary) for manifest, summary in runs if _link_ends(manifest) == first_ends]
    unkilled = [summary for manifest, summary in alike if not manifest.kills]
    return {
        "svg": drawing.network(first, unkilled),
        "varies": len(alike) < len(runs),
        "crashed": any(outage.kind == "crash" for summary in unkilled for outage in summary.outages),
        "storage": any(device.role == "storage" for device in first.devices),
    }


def _link_ends(manifest: Manifest) -> list[tuple[str, str]]:
    return [(link.a, link.b) for link in manifest.links]


def _maps(manifests: dict[str, Manifest], groups: dict[str, list[Summary]], palette: Palette) -> list[Map]:
    if any(len(manifest.devices) > drawing.DRAWN_MAX for manifest in manifests.values()):
        return []
    carried = {name: drawing.carried(group) for name, group in groups.items()}
    most_bytes = max((amount for links in carried.values() for amount in links.values()), default=0.0)
    maps = []
    for name, group in groups.items():
        total = sum(carried[name].values())
        caption = "Nothing was sent."
        if total:
            link, amount = max(carried[name].items(), key=lambda item: item[1])
            share = percent(amount / total)
            caption = f"{size(total)} in total; {link} carried the most, {size(amount)} or {share}."
        svg = drawing.topology(manifests[name], group, most_bytes, palette)
        maps.append(Map(name, svg, caption))
    return maps


def _runs_by_validity(runs: Runs) -> dict[tuple[str, str], list[str]]:
    """The names of the runs, such as `star, seed 1`, by their validity and its reason."""
    names: dict[tuple[str, str], list[str]] = {}
    for manifest, _ in runs:
        key = (manifest.verdict.validity, manifest.verdict.reason)
        names.setdefault(key, []).append(f"{manifest.architecture}, seed {manifest.seed}")
    if len(names) == 1 and len(runs) > 1:
        return {key: ["all runs"] for key in names}
    return names


def _health(runs: Runs) -> list[tuple[str, list[str]]]:
    rows = []
    for manifest, summary in runs:
        health = summary.health
        facts = [f"{name.replace('_', ' ')} {_cell(value)}" for name, value in health.verified.items()]
        if health.slow_handlers:
            facts.append(f"{health.slow_handlers} slow handlers")
        if health.malformed:
            facts.append(f"{health.malformed} malformed messages dropped")
        facts += health.ended_processes
        if facts:
            rows.append((f"{manifest.architecture}, seed {manifest.seed}", facts))
    return rows


def _cell(value: Any) -> str:
    match value:
        case None:
            return "–"
        case bool():
            return "yes" if value else "no"
        case float():
            return f"{value:.4g}"
        case list() | tuple():
            return ", ".join(_cell(item) for item in value)
        case dict():
            return ", ".join(f"{key} {_cell(item)}" for key, item in value.items())
    return str(value)
