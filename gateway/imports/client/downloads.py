"""Leaves out the downloads that a file of an import has twice, and asks if downloads agree only in part.

The equal readings of different files are sent once, like those of separate imports (`copies`).
"""

from __future__ import annotations

from msgspec.structs import replace

from gateway.mapreduce.duplicates.marking import mark_copies, mark_repeats
from gateway.mapreduce.inputs.splits import AmbiguousFile, BadFile, FileSplit, InputPlan
from gateway.tables.ambiguity import Choice
from gateway.tables.columns.headings import by_spelling
from gateway.tables.detecting.headers import first_rows
from gateway.tables.device_patterns import stem_of
from gateway.tables.options import TableOptions

_ONE_LOG = Choice("they are from one log: equal rows count once", switches=("keep_conflicts",))


def without_repeats(plan: InputPlan, *, keep_conflicts: bool, replaces: bool) -> InputPlan:
    """Mark the copies within each file. Raises BadFile, which may be a question."""
    plan = mark_repeats(replace(plan, unites_downloads=keep_conflicts))
    if keep_conflicts:
        return plan
    doubt = plan.doubt or mark_copies(replace(plan, files_are_devices=True)).doubt
    if not doubt:
        return plan
    if replaces:
        raise BadFile(doubt, hint="import each download as a file of its own, the newest last")
    choices = [_ONE_LOG]
    if not plan.doubt and all(map(_can_name_device, plan.tables)):
        # Unlike `{file}`, these patterns take the place of a column of devices.
        has_own_names = len({stem_of(table.file.name) for table in plan.tables}) == len(plan.tables)
        pattern = "*/{file}" if has_own_names else "{folder}"
        choices.append(Choice("they are different devices: every row counts", TableOptions(device=pattern)))
    else:
        doubt += ".\nIf the rows are separate readings, put them into one file in the order of time"
    raise AmbiguousFile(doubt, choices)


def _can_name_device(table: FileSplit) -> bool:
    """Whether a table has one device, and no column with which `--device` is refused."""
    layout = table.layout
    if not layout or layout.native:
        return False
    places = [at for at in (layout.device, *layout.tags) if at >= 0]
    if by_spelling("device", layout.names, places) >= 0:
        return False
    return len({tuple(row[at] for at in places) for row in first_rows(table.file, layout)}) <= 1
