"""Checks a job's plan against the columns that its code really asks for.

The plan comes from the job's syntax (`usage`), which does not show a computed name. Usually that does no
harm, because a record supplies any column (`row_fields`). But a job that names a column may get other
records: one for each row, for example. If a hidden name would have had such an effect, the job stops.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from inspect import currentframe

from gateway.mapreduce.model.inputs import BadFile
from gateway.mapreduce.model.job_code import log_offsets
from gateway.mapreduce.model.records import Record
from underlay.data.tables.layout import Field, Layout
from underlay.data.tables.views import Wanted, columns_called, needs_rows

_ENGINE = ("gateway.", "underlay.")


class Lookups:
    """Watches one map task. `imported` has the layouts of all tables in the store."""

    def __init__(self, wanted: Wanted, imported: Sequence[Layout] = ()) -> None:
        self._wanted = wanted
        self._imported = imported
        self._selects_tables = lru_cache(maxsize=1024)(self._would_select_tables)
        self._contradiction: tuple[str, str] | None = None
        self._absent = ""

    def on_column(self, layout: Layout, field: Field) -> None:
        """The job has asked for a column that its record did not have. `layout` is the job's view."""
        wanted = self._wanted
        if layout.wide and needs_rows(layout.shape, wanted, names_columns=True):
            self.contradict(field.name, "whether a record is a row or a reading")
        # An import has fixed its devices, and time weighting always keeps series apart.
        may_merge_series = not self._imported and not wanted.gaps and layout.shape == "readings"
        if may_merge_series and field.at in layout.added_to_device and "device" in wanted.attributes:
            self.contradict(field.name, "the names of the devices")

    def on_absent(self, name: str) -> None:
        """The job has asked for a name that neither its record nor the record's table has."""
        if self._selects_tables(name) and _is_used_by_job():
            self._absent = name

    def watched(self, records: Iterable[Record], has_output: Callable[[Record], bool]) -> Iterator[Record]:
        """Yield stored records. One that lacks a table's column matters only if the job does not skip it."""
        for record in records:
            self._absent = ""
            yield record
            if self._absent and not self._contradiction and has_output(record):
                self._contradiction = self._absent, "which tables the job reads"

    def contradict(self, name: str, decision: str) -> None:
        """Note that a lookup changes a decision. An exception here could be caught by the job's code."""
        if not self._contradiction and name not in self._wanted.columns and _is_used_by_job():
            self._contradiction = name, decision

    def check(self) -> None:
        """Raise BadFile if the job must state what it reads."""
        if self._contradiction:
            name, decision = self._contradiction
            raise BadFile(
                f"the job reads the column {name!r} without naming it, and that decides {decision}",
                hint=f"add `reads = lambda record: [record.fields[{name!r}]]` to the job's file or function, "
                "and also list record.value and record.kind there if the job uses them",
            )

    def _would_select_tables(self, name: str) -> bool:
        wanted = self._wanted
        if name == "unit" or not needs_rows("readings", wanted, names_columns=True):
            return False
        if any(map(self._is_heading, wanted.columns)):  # unrelated records are already skipped
            return False
        return self._is_heading(name)

    def _is_heading(self, name: str) -> bool:
        return any(columns_called(name, list(layout.names)) for layout in self._imported)


def _is_used_by_job() -> bool:
    """Whether the current lookup comes from the job's code, and not from a log line or the engine."""
    is_in_job = False
    frame = currentframe()
    while frame:
        module = frame.f_globals.get("__name__", "")
        if module.startswith("gateway.mapreduce.compute."):  # the task, which has called the job
            break
        if not module.startswith(_ENGINE):
            if frame.f_lasti in log_offsets(frame.f_code):
                return False
            is_in_job = True
        frame = frame.f_back
    return is_in_job
