"""Finds the log lines in a job's code. What they read does not change which records the job gets."""

from __future__ import annotations

import dis
from functools import lru_cache
from types import CodeType

LOG_FUNCTIONS = (
    "print",
    "pprint",
    "debug",
    "info",
    "warn",
    "warning",
    "error",
    "exception",
    "log",
    "critical",
)
"""A statement that only calls one of these is a log line."""


@lru_cache(maxsize=256)
def log_offsets(code: CodeType) -> frozenset[int]:
    """The offsets in the bytecode of the arguments of log calls whose result is discarded."""
    steps = list(dis.get_instructions(code))
    skipped: set[int] = set()
    for end, step in enumerate(steps[:-1]):
        call = step.positions
        if not (step.opname.startswith("CALL") and steps[end + 1].opname == "POP_TOP" and call):
            continue
        for other in steps[:end]:
            at = other.positions
            begins_call = at and (at.lineno, at.col_offset) == (call.lineno, call.col_offset)
            if begins_call and other.opname != "LOAD_CONST" and other.argval in LOG_FUNCTIONS:
                skipped.update(range(other.offset, step.offset))
    return frozenset(skipped)
