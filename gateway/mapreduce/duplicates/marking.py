"""Marks the copies in an input before a job reads it, so that every reader and executor leaves them out.

Downloads count once if they have exactly the same rows throughout the period that they share. Each file's
layout then carries the lines to skip. Downloads without an equal row all count. If they agree only in part,
nothing is marked, and the plan has a *doubt* that the user must decide.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from gateway.mapreduce.compute.findings import Findings
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.duplicates.agreement import across_files, within_files
from gateway.mapreduce.duplicates.comparison import compare
from gateway.mapreduce.duplicates.devices import same_logger
from gateway.mapreduce.duplicates.identity import compared_tables
from gateway.mapreduce.duplicates.passes import Survey, Workspace, run_pass
from gateway.mapreduce.duplicates.spans import Overlap, spans_of_files
from gateway.mapreduce.inputs.splits import (
    AmbiguousFile,
    FileSplit,
    InputPlan,
    Selection,
)
from gateway.tables.ambiguity import Choice
from gateway.tables.checking.file_devices import device_column
from gateway.tables.checking.series_rules import as_device
from gateway.tables.copies import EACH_FILE, Copies
from gateway.tables.layout import Layout
from gateway.tables.options import TableOptions
from underlay.errors import RunFailed
from underlay.kernel.temporary import temporary_folder


def may_have_repeats(selection: Selection, findings: Findings) -> bool:
    """Whether the selected records may include a download that their file has twice."""
    # Events are not compared, so only their order tells.
    if findings.repeated or findings.has_unordered_events:
        return True
    # Bounds of time may hide the step back.
    has_events = any(file.layout and file.layout.shape == "events" for file in findings.files)
    has_bounds = (selection.since_s, selection.until_s) != (Selection().since_s, Selection().until_s)
    return has_events and has_bounds


def mark_repeats(plan: InputPlan, cluster: Workspace | None = None) -> InputPlan:
    """Mark the copies among the downloads within each file. Raises JobFailed.

    If the files were compared with each other, that is done again without those rows.
    """
    if plan.has_marked_repeats:
        return plan
    plan = replace(plan, has_marked_repeats=True)
    # Each table is prepared alone, so that all its columns count, even those that another table lacks.
    tables = [
        table._replace(number=number)
        for number, (file, layout) in enumerate(zip(plan.files, plan.layouts, strict=True))
        for table in compared_tables([file], [layout])
    ]
    if not tables:
        return plan
    with _workspace(plan, cluster) as workspace:
        copies, doubt = within_files(tables, workspace, unites=plan.unites_downloads)
    plan = replace(plan, doubtful_repeat=doubt)
    if not copies:
        return plan
    layouts = [
        replace(layout, copies=copies[number]) if layout and number in copies else layout
        for number, layout in enumerate(plan.layouts)
    ]
    was_compared = plan.is_compared
    plan = _marked(replace(plan, layouts=tuple(layouts)), {})
    if was_compared:
        return mark_copies(replace(plan, is_compared=False, files_are_devices=True), cluster)
    return replace(plan, is_compared=False)


def mark_copies(plan: InputPlan, cluster: Workspace | None = None, survey: Survey | None = None) -> InputPlan:
    """Mark the records that another file has too. Raises JobFailed."""
    tables = compared_tables(plan.files, plan.layouts)
    if plan.is_compared or len(tables) < 2:
        return plan
    check_devices(plan, cluster)
    with _workspace(plan, cluster) as workspace:
        spans = spans_of_files(tables, survey or partial(run_pass, workspace=workspace))
        copies, doubt = across_files(tables, spans, workspace, unites=plan.unites_downloads)
    return _marked(replace(plan, has_overlap=bool(Overlap(spans).files), doubtful_overlap=doubt), copies)


def check_devices(plan: InputPlan, cluster: Workspace | None = None) -> None:
    """Raise Ambiguous if files that are read as different devices look like exports of one."""
    if plan.files_are_devices:
        return
    with _workspace(plan, cluster) as workspace:
        pair = same_logger(compared_tables(plan.files, plan.layouts), workspace)
    if pair:
        one, other = pair
        name = one.layout.device_name
        if _own_name(one.layout) == _own_name(other.layout):
            name = _own_name(one.layout)
        choices = [
            Choice("all files are from one device", TableOptions(device=name)),
            Choice("each file is a different device", TableOptions(device=EACH_FILE)),
        ]
        column = device_column({file.file: file.layout for file in plan.files if file.layout})
        if column:
            layout, at = column
            choices.insert(0, as_device(layout, [at]))
        raise AmbiguousFile(
            f"{one.file.name} and {other.file.name} overlap, but have no device column", choices
        )


def check_namesakes(plan: InputPlan, cluster: Workspace | None = None) -> None:
    """`check_devices` for the files of one name, whose devices only their folders tell apart."""
    devices: dict[str, dict[str, None]] = {}
    for layout in plan.layouts:
        if layout and layout.device < 0:
            devices.setdefault(_own_name(layout), {})[layout.device_name] = None
    shared = {name for name, own in devices.items() if len(own) > 1}
    if shared:
        namesakes = plan.only(lambda file: file.layout is not None and _own_name(file.layout) in shared)
        check_devices(namesakes, cluster)


def _own_name(layout: Layout) -> str:
    """The name of a file's device, without folders."""
    return layout.device_name.rpartition("/")[2]


def has_only_readings(plan: InputPlan) -> bool:
    return all(file.layout.shape == "readings" for file in plan.files if file.layout)


def mark_equal_readings(
    plan: InputPlan, layouts: Sequence[Layout | None], cluster: Workspace | None = None
) -> InputPlan:
    """Mark all readings that are equal in `layouts`, even neighbours in one file. Raises JobFailed."""
    check_devices(plan, cluster)
    with _workspace(plan, cluster) as workspace:
        copies = compare(compared_tables(plan.files, layouts), None, workspace).copies
    return _marked(replace(plan, has_marked_repeats=True), copies)


def _marked(plan: InputPlan, copies: dict[int, Copies]) -> InputPlan:
    """Let each file skip its `copies`, and the repeats that its detected layout has."""
    files = []
    for number, (file, detected) in enumerate(zip(plan.files, plan.layouts, strict=True)):
        skipped = copies.get(number)
        if detected and detected.copies:
            skipped = detected.copies.plus(skipped or Copies())
        files.append(_skipping(file, skipped))
    return replace(plan, files=tuple(files), is_compared=True)


def _skipping(file: FileSplit, copies: Copies | None) -> FileSplit:
    layout = file.layout
    if not layout:
        return file
    # A record that has other cells of its row as fields, such as a depth, is a copy only with its row.
    if copies and (not layout.wide or layout.named):
        copies = copies.of_rows()
    return replace(file, layout=replace(layout, copies=copies))


@contextmanager
def _workspace(plan: InputPlan, cluster: Workspace | None) -> Iterator[Workspace]:
    try:
        with temporary_folder("birdhouse-copies-") as folder:
            yield cluster or Workspace(Path(folder), plan.may_fork)
    except (OSError, MemoryError, RunFailed) as error:
        raise JobFailed(f"the input files could not be compared: {error}") from error
