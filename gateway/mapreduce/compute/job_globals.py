"""Detects a mapper that keeps state in the job file's global variables.

That is a mistake, because workers and splits do not share those variables.
"""

from __future__ import annotations

import sys
from collections import deque

from gateway.mapreduce.loading.job_loading import module_name
from gateway.mapreduce.model.job import JobSource

_COPIED_MAX = 1000
"""Of a larger container only the length is compared."""


class JobGlobals:
    """A snapshot of the module-level variables of a loaded job."""

    def __init__(self, source: JobSource) -> None:
        module = sys.modules.get(module_name(source))
        self._variables = vars(module) if module else {}
        self._before = self._states()

    def misuses(self) -> dict[str, int]:
        """Report the first variable that has changed since the snapshot, for `Facts.misuses`."""
        for name, state in self._states().items():
            if name in self._before and self._before[name] != state:
                problem = (
                    f"its mapper changes the variable {name!r:.24}, which splits and reducers do not share"
                )
                return {problem: 1}
        return {}

    def _states(self) -> dict[str, object]:
        return {name: _state(value) for name, value in self._variables.items() if not name.startswith("__")}


def _state(value: object) -> object:
    if isinstance(value, dict | list | set | deque):
        return len(value) if len(value) > _COPIED_MAX else repr(value)
    if not isinstance(value, int | float | str | tuple | None):
        return None
    return repr(value)
