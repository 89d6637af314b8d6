"""The tables of a user's programs, for all views: figures, gaps at faults, and a plain network's traffic."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from topologies.figures import STATISTICS
from topologies.formats import run_time, seconds
from topologies.metrics.program_figures import FaultGap
from topologies.ranking.contenders import Contender, Criterion, naming, swept_keys
from topologies.reporting.answer.programs import are_plain, criterion, own_figures, points
from topologies.reporting.grouping import fabric_label
from topologies.reporting.rows import PARTIAL, Format, Spread, estimate_range
from topologies.reporting.shown_runs import ShownRun
from topologies.reporting.verdicts import tally
from topologies.reporting.without_sensors import TRAFFIC

_GAPS_MAX = 5
"""How many gaps a short view of several runs, or of a run with sensors, shows."""


class Grid(NamedTuple):
    """A table of plain text. Its first column has the labels."""

    title: str
    headings: Sequence[str]
    rows: Sequence[Sequence[str]]
    notes: Sequence[str] = ()


def first_runs(shown: Sequence[ShownRun]) -> dict[str, ShownRun]:
    """The first run at each point of a sweep, by the point's name."""
    field = points([run.row for run in shown])
    return {point.name: next(run for run in shown if run.row is point.runs[0]) for point in field}


def grids(runs: Sequence[ShownRun], rows_max: int | None = None) -> list[Grid]:
    """The tables that have rows. Beyond `rows_max`, single devices and the shorter gaps are left out."""
    gaps_max = _GAPS_MAX if rows_max and len(runs) > 1 else rows_max
    tables = [figure_grid(runs), fault_grid(runs, gaps_max)]
    if rows_max and len(tables[0].rows) > rows_max:
        tables[0] = figure_grid(runs, by_device=False)
    if are_plain([run.row for run in runs]):
        tables.append(_traffic_grid(runs))
    return [table for table in tables if table.rows]


def plain_facts(runs: Sequence[ShownRun]) -> list[str]:
    """The fabric, length, seeds and validity of a plain network's runs, and any verdict other than safe."""
    seeds = max(point.seeds for point in points([run.row for run in runs]))
    lengths = [run_time(length_s) for length_s in sorted({run.manifest.duration_s for run in runs})]
    states = [run.summary.run.validity.replace("invalid", "INVALID") for run in runs]
    verdicts = tally([run.summary for run in runs])
    validities = [f"{states.count(state)} {state}" for state in dict.fromkeys(states)]
    single = f"seed {runs[0].row.seed}" if len({run.row.seed for run in runs}) == 1 else "one seed each"
    return [
        fabric_label([run.summary for run in runs]),
        " or ".join(lengths),
        f"means of {seeds} seeds" if seeds > 1 else single,
        states[0] if len(validities) == 1 else ", ".join(validities),
        *([] if verdicts == "safe" else [verdicts]),
    ]


def figure_grid(runs: Sequence[ShownRun], *, by_device: bool = True) -> Grid:
    """A row for each figure at each point of a sweep, and for each device if the figure has several."""
    rows = [run.row for run in runs]
    field = points(rows)
    own = own_figures(rows)
    table: list[Sequence[str]] = []
    for figure, devices in own.items():
        parts = ["", *devices] if by_device and len(devices) > 1 else [""]
        for device in parts:
            label = f"{figure} on {device}" if device else figure
            criteria = [criterion(figure, statistic, device) for statistic in STATISTICS]
            if len(field) > 1:
                table.append([label, *[""] * len(criteria)])
            for point in field:
                name = f"  {_name(point, runs)}" if len(field) > 1 else label
                table += _figure_rows(name, point, criteria)
    notes = []
    if any(PARTIAL in cell for _, *cells in table for cell in cells):
        notes.append(f"{PARTIAL} Mean of the runs that have this figure.")
    if field[0].runs[0].k:
        notes.append(f"These are the runs with {field[0].runs[0].k} down.")
    if not by_device and any(len(devices) > 1 for devices in own.values()):
        notes.append("--details shows each device.")
    headings = [label for _, _, label in STATISTICS.values()]
    return Grid("Figures of the programs", ["", *headings], table, notes)


def fault_grid(runs: Sequence[ShownRun], rows_max: int | None = None) -> Grid:
    """A row for each fault of each run and each figure."""
    entries = list(_fault_entries(runs))
    longest = sorted(range(len(entries)), key=lambda n: -entries[n].longest_s)[:rows_max]
    table: list[Sequence[str]] = []
    heading = ""
    for entry in (entries[n] for n in sorted(longest)):
        if entry.heading != heading:
            heading = entry.heading
            table.append([heading, "", ""])
        table.append(entry.row)
    notes = []
    if len(longest) < len(entries):
        notes.append(f"These are the {len(longest)} longest of {len(entries)} gaps. --details shows all.")
    return Grid("Faults", ["", "longest gap", "samples resumed"], table, notes)


def fault_notes(runs: Sequence[ShownRun]) -> Iterator[str]:
    """The longest gaps of `fault_grid`, for a view that has no room for another table."""
    entries = sorted(_fault_entries(runs), key=lambda entry: -entry.longest_s)
    for entry in entries[:_GAPS_MAX]:
        label, gap, end = entry.row
        yield f"{entry.heading}, {label.strip()}: longest gap {gap}, {_as_clause(end)}"
    if entries[_GAPS_MAX:]:
        yield f"The report has {len(entries) - _GAPS_MAX} more gaps during faults."


def _as_clause(cell: str) -> str:
    return f"resumed {cell}" if cell.startswith("after") else cell


class _FaultEntry(NamedTuple):
    heading: str
    """Names the figure and the run."""
    row: Sequence[str]
    longest_s: float


def _fault_entries(runs: Sequence[ShownRun]) -> Iterator[_FaultEntry]:
    name_of = naming([run.row for run in runs])
    several_names = len({name_of(run.row) for run in runs}) > 1
    several_seeds = len({run.row.seed for run in runs}) > 1
    for run in runs:
        which = ""
        if several_names:
            which += f", {name_of(run.row)}"
        if several_seeds:
            which += f", seed {run.row.seed}"
        if run.row.k:
            which += f", {run.row.k} down"
        if run.row.invalid:
            which += " (INVALID)"
        for name, figure in run.summary.own_figures.items():
            if figure.statistics.count:  # Otherwise the answer says that there are none.
                for gap in figure.faults:
                    row = [f"  {gap.outage.label}", *_gap_cells(gap)]
                    yield _FaultEntry(name + which, row, gap.gap_max_s or 0.0)


def _gap_cells(gap: FaultGap) -> list[str]:
    if gap.gap_max_s is None:
        return ["–", "no samples then"]
    if not gap.interrupted:
        return [seconds(gap.gap_max_s), "no interruption"]
    length = seconds(gap.gap_max_s) + (f" on {gap.series}" if gap.series else "")
    if gap.resumed_after_s is None:
        return [f"≥ {length}", "did not resume"]
    return [length, f"after {seconds(gap.resumed_after_s)}"]


def _traffic_grid(runs: Sequence[ShownRun]) -> Grid:
    field = points([run.row for run in runs])
    table: list[Sequence[str]] = []
    shown = {
        heading: figure
        for heading, figure in TRAFFIC.items()
        if heading != "dropped by faults" or any(figure.of(run.summary) for run in runs)
    }
    for point in field:
        summaries = [run.summary for run in runs if any(run.row is member for member in point.runs)]
        cells = [(Spread.of(map(figure.of, summaries)), figure.unit.format) for figure in shown.values()]
        table += _rows(_name(point, runs) if len(field) > 1 else "all links", cells)
    return Grid("Traffic", ["", *shown], table)


def _name(point: Contender, runs: Sequence[ShownRun]) -> str:
    rows = [run.row for run in runs]
    name = naming(rows)(point.runs[0]) if swept_keys(rows) else point.name
    return f"{name} (INVALID)" if point.runs[0].invalid else name


def _figure_rows(label: str, point: Contender, criteria: Sequence[Criterion]) -> list[Sequence[str]]:
    count, *others = criteria
    if not point.mean(count):
        return [[label, "none", *["–"] * len(others)]]
    spreads = [Spread.of(figure.value(run.row) for run in point.runs) for figure in criteria]
    return _rows(label, [(spread, figure.format) for spread, figure in zip(spreads, criteria, strict=True)])


def _rows(label: str, cells: Sequence[tuple[Spread | None, Format]]) -> list[Sequence[str]]:
    """A row of means and, if the seeds differ, one of their intervals."""
    means, intervals = [], []
    for spread, format_ in cells:
        if spread is None:
            means.append("–")
            intervals.append("")
            continue
        estimate = spread.estimate()
        means.append(format_(estimate.mean) + (PARTIAL if spread.missing else ""))
        intervals.append(estimate_range(estimate, format_) if estimate.low < estimate.high else "")
    indent = label.removesuffix(label.lstrip())
    return [[label, *means], [f"{indent}  95 % CI", *intervals]] if any(intervals) else [[label, *means]]
