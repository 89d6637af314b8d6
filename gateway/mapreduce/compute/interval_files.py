"""Finds out whether the times in a job's files end intervals, and how long these are.

The length is clear if it is the most frequent step of every series, and all other steps are its multiples:
these are missing rows. The answer travels with the job, as `INTERVAL_PARAMETER`.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence

from msgspec.structs import replace

from gateway.mapreduce.compute.files import records_of_table
from gateway.mapreduce.inputs.intervals import ends_intervals, marked_series, selects
from gateway.mapreduce.inputs.splits import (
    AmbiguousFile,
    BadFile,
    FileSplit,
    InputPlan,
    Selection,
    as_bad_file,
)
from gateway.mapreduce.loading.job_loading import load, takes_parameter
from gateway.mapreduce.loading.usage import wanted_of
from gateway.mapreduce.model.interval_ends import (
    DATES,
    NO_LENGTH,
    adds_up,
    depends_on_intervals,
    mixed_error,
    needs_length,
    unstated_error,
)
from gateway.mapreduce.model.job import INTERVAL_PARAMETER, Job, JobSource
from gateway.tables.ambiguity import Choice
from gateway.tables.checking.implied_intervals import implied_interval_s
from gateway.tables.columns.views import Wanted
from gateway.tables.detecting.headers import first_rows
from gateway.tables.parsing.rows import time_cell
from gateway.tables.parsing.times import is_date

_SHORTEST_DAY_S = 23 * 3600


def with_file_intervals(source: JobSource, plan: InputPlan) -> JobSource:
    """Add `INTERVAL_PARAMETER` if the job needs it. Raises BadFile if the user must state the interval."""
    files = _ending_files(source, plan)
    if not files:
        return source
    job = load(source)
    selection = Selection(job.source.kind, job.source.device)
    if any(_may_have_dates(file, selection) for file in files):
        raise _question(source, DATES, "1d")
    length_s = 0.0
    if needs_length(job):
        series = _steps_s(files, selection)
        usual_steps_s = sorted({steps_s.most_common(1)[0][0] for steps_s in series})
        if not usual_steps_s:
            raise unstated_error(NO_LENGTH)
        length_s = usual_steps_s[0]
        if len(usual_steps_s) > 1 or any(step_s % length_s for steps_s in series for step_s in steps_s):
            length = f"{length_s:g}s" if length_s % 60 else f"{length_s / 60:g}min"
            raise _question(source, NO_LENGTH, length)
    return replace(source, parameters={**source.parameters, INTERVAL_PARAMETER: length_s})


def check_intervals(source: JobSource, plan: InputPlan) -> None:
    """Raise BadFile if a job that has not passed `with_file_intervals` would misplace its readings."""
    if _ending_files(source, plan):
        raise unstated_error("each time is the end of an interval")


def _ending_files(source: JobSource, plan: InputPlan) -> list[FileSplit]:
    """The files whose times end intervals, if that matters. Raises BadFile if the job selects others too."""
    job = load(source)
    if not depends_on_intervals(job):
        return []
    with as_bad_file():
        has_ends = [_has_ends(file, job) for file in plan.tables]
    if not any(has_ends):
        return []
    wanted = wanted_of(source, job)
    ending, others = [], []
    for file, ends in zip(plan.tables, has_ends, strict=True):
        assert file.layout
        if ends and file.layout.has_payloads and not ends_intervals(file.layout):
            marks = _selected_marks(file, wanted)
        else:
            marks = {ends} if next(records_of_table(file, job.source), None) else set()
        if True in marks:
            ending.append(file)
        if False in marks:
            others.append(file)
    if ending and others:
        raise mixed_error(f"all readings in {others[0].name}" if others[0] in ending else others[0].name)
    return ending


def _has_ends(file: FileSplit, job: Job) -> bool:
    assert file.layout
    if ends_intervals(file.layout) or marked_series(file.file, file.layout):
        return True
    return adds_up(job) and implied_interval_s(file.file, file.layout) is not None


def _selected_marks(export: FileSplit, wanted: Wanted) -> set[bool]:
    """For the series that the job selects from an export: whether they are marked."""
    layout = export.layout
    assert layout
    aliases = [(name, kind) for kind, name in layout.kind_aliases.items()]
    aliases += [(name, kind) for kind, names in layout.value_aliases.items() for name in names]
    as_stored = replace(export, layout=replace(layout, kind_aliases={}, value_aliases={}))
    series = dict.fromkeys(
        (record.device, record.kind) for record in records_of_table(as_stored, Selection())
    )
    marked = set(marked_series(export.file, layout))
    return {(device, kind) in marked for device, kind in series if selects(wanted, aliases, [kind], [device])}


def _may_have_dates(file: FileSplit, selection: Selection) -> bool:
    """Whether the times lack a time of day. An export does not show that, so daily readings may."""
    layout = file.layout
    assert layout
    if layout.has_payloads and not ends_intervals(layout):
        return any(min(steps_s) >= _SHORTEST_DAY_S for steps_s in _steps_s([file], selection))
    if len(layout.time) > 1:
        return False
    cells = [time_cell(row, layout) for row in first_rows(file.file, layout)]
    return any(map(is_date, cells)) and not any(":" in cell for cell in cells)


def _steps_s(files: Sequence[FileSplit], selection: Selection) -> list[Counter[float]]:
    """For each series with several times, how often each step between them occurs."""
    steps_s = defaultdict[tuple[str, str], Counter[float]](Counter)
    last_s: dict[tuple[str, str], float] = {}
    for file in files:
        for record in records_of_table(file, selection):
            series = record.device, record.kind
            step_s = abs(record.t_event - last_s.get(series, record.t_event))
            last_s[series] = record.t_event
            if step_s:
                steps_s[series][step_s] += 1
    return list(steps_s.values())


def _question(source: JobSource, problem: str, length: str) -> BadFile:
    if not takes_parameter(source, "interval_end"):
        return unstated_error(problem)
    choices = [
        Choice(f"a value is for the {length} before its time", parameters={"interval_end": length}),
        Choice(f"a value is for the {length} from its time on", parameters={"interval_start": length}),
    ]
    return AmbiguousFile(problem, choices)
