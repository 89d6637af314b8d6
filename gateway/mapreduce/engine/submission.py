"""Validates a submitted job and creates its log entry.

*Copies* are records that the input has twice. The files are compared so that each such record counts
once (`gateway.mapreduce.duplicates`).
"""

from __future__ import annotations

import os

import msgspec

from gateway.mapreduce.compute.isolation import drop_privileges
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.engine.job_state import JobLog
from gateway.mapreduce.engine.messages import Submit
from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.mapreduce.inputs.splits import BadFile, FileGroup, FileSplit, plan_inputs, split_files
from gateway.mapreduce.loading.job_input import expected_input
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.planning import plan_job, plan_repeats
from gateway.tables.opening.locations import input_path
from gateway.tables.opening.s3 import S3Path
from underlay.kernel.users import NOBODY, User, is_mapped
from underlay.messages import Message

INSPECTION_COST_S = 0.01
PROMPT_BYTES_MAX = 4 << 20
"""Larger inputs are searched for copies after the reply, so that the client's request does not time out."""


class Loaded(Message, frozen=True, array_like=True, tag=380):
    """The settings found in a job file, or an error. Sent by `@run`."""

    transport = "local"
    number: int
    problem: str = ""
    reduces: int = 1
    key_names: tuple[str, ...] = ()
    window_s: float = 0.0
    bad_records_max: int = 0
    deadline_s: float = 0.0
    slots: tuple[tuple[int, int], ...] = ()
    keys: bytes | KeyRanges = b""
    splits: tuple[FileSplit | FileGroup, ...] = ()
    """Empty if the job reads the store, or if its files have yet to be compared."""
    timezone: str = ""
    column_types: dict[str, str] = msgspec.field(default_factory=dict)
    bad_input: bool = False
    """Whether the problem is a `BadFile`."""


def inspect_job(
    number: int,
    submit: Submit,
    split_bytes: int,
    user: User | None,
    has_store: bool,
    *,
    is_urgent: bool = True,
) -> Loaded:
    """Execute a job file and split its input files. This runs user code, so call it through `ctx.run`.

    With a `user`, the process must be a dedicated one, because it switches to that user. `is_urgent` means
    that a client is waiting. An input of large tables is then only
    validated; a later call examines and splits the files.
    """
    if not has_store and not submit.paths:
        return Loaded(number, "there is no storage tier here, so the job needs input files")
    if user is not None and not is_mapped(user):
        problem = f"jobs must not run as root, and this user namespace has no user {user.uid}"
        return Loaded(number, f"{problem} (start Birdhouse outside it, or as an ordinary user)")
    drop_privileges(user)
    paths = list(map(input_path, submit.paths))
    if user == NOBODY:
        local_paths = [path for path in paths if not isinstance(path, S3Path)]
        unreadable = [path for path in local_paths if not os.access(path, os.R_OK)]
        if unreadable:
            problem = f"{unreadable[0]}: this network runs jobs as the user nobody, who cannot read the file"
            hint = "let all users read it and its folders, or use --executor local"
            return Loaded(number, f"{problem} ({hint})")
    try:
        job = load(submit.source)
        splits = []
        if paths:
            plan = plan_inputs(paths, expected_input(submit.source))
            is_slow = bool(plan.tables) and plan.work_bytes > PROMPT_BYTES_MAX
            split_later = is_urgent and is_slow
            if not split_later:
                # `ctx.run` has closed uvloop's descriptors. A fork would close their numbers again.
                plan = msgspec.structs.replace(plan, may_fork=False)
                plan = plan_repeats(submit.source, plan_job(submit.source, plan))
                splits = split_files(plan, split_bytes)
    except JobFailed as error:
        return Loaded(number, str(error), bad_input=isinstance(error, BadFile))
    return Loaded(
        number=number,
        problem="",
        reduces=job.reduces,
        key_names=job.key_names,
        window_s=job.window_s,
        bad_records_max=job.failed_records_max,
        deadline_s=float(job.deadline_s),
        slots=job.source.slots,
        # An experiment's job scans whole slots, because replaying a stored run needs the same messages.
        keys=job.source.pattern if submit.trace else job.key_ranges,
        splits=tuple(splits),
        timezone=job.timezone,
        column_types=dict(job.column_types),
    )


def new_log_entry(id_: str, submit: Submit, loaded: Loaded, now: float) -> JobLog:
    return JobLog(
        id=id_,
        source=submit.source,
        paths=submit.paths,
        state="planning",
        problem="",
        submitted_s=now,
        ended_s=0.0,
        **{name: getattr(loaded, name) for name in _COPIED_FIELDS},
        trace=submit.trace,
    )


_COPIED_FIELDS = tuple(
    name
    for name in Loaded.__struct_fields__
    if name in JobLog.__struct_fields__ and name not in ("problem", "splits")
)
