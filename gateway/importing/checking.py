"""Reads and checks an import's files as the input of a job, so that both accept the same tables."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from gateway import rules
from gateway.importing.losses import check_losses
from gateway.mapreduce.aggregates import Count
from gateway.mapreduce.compute.examination import examine
from gateway.mapreduce.model.inputs import BadFile, FileSplit, plan_inputs
from gateway.mapreduce.model.job import SAME_INSTANT_PARAMETER, Job, JobSource, expected_input, with_table
from gateway.mapreduce.model.query import Observations
from gateway.mapreduce.output.diagnosis import diagnose
from gateway.mapreduce.output.results import Result
from underlay.data.meaning import QUANTITIES, is_one_of
from underlay.data.rules import COLUMN_GUESSED, DUPLICATES, NON_NUMERIC, YEAR_GUESSED
from underlay.data.tables.locations import InputName
from underlay.data.tables.options import TableOptions
from underlay.data.tables.schema import embedded
from underlay.data.tables.survey import about_duplicates
from underlay.data.tables.views import as_rows
from underlay.diagnostics import Diagnostic


def job() -> Job:
    """A job that selects every reading and tells all series apart. It is never run."""
    return Observations().key("device", "kind").aggregate(n=Count())


class InputFiles:
    """The files of one import; `tables` has one split for each. Raises BadFile."""

    def __init__(self, names: Sequence[InputName], options: TableOptions, *, keep_conflicts: bool) -> None:
        if not names:
            raise BadFile("there are no files to import")
        text = f"from {__name__} import job\n"
        source = JobSource(
            "import", "import.py", text, {SAME_INSTANT_PARAMETER: "keep"} if keep_conflicts else {}
        )
        self._source = with_table(source, embedded(options))
        self.options = options
        plan = plan_inputs(names, expected_input(self._source))
        self._plan = replace(plan, files=tuple(map(_as_stored, plan.files)))
        self.tables = self._plan.tables
        check_losses(self.tables, options)
        for table in self.tables:
            for each in table.layout.diagnostics if table.layout else ():
                if each.code == YEAR_GUESSED.code:  # a second import would not replace the wrong dates
                    raise BadFile(f"{each.message}. {each.hint}", file=table.name)

    def diagnostics(self, readings: int) -> Iterator[Diagnostic]:
        """Examine all rows. Raises BadFile if the files mix two series."""
        findings = examine(self._source, self._plan.splits())
        result = Result((), 0.0, (), readings, findings=findings)
        found = diagnose(self._source, self._plan, result, keep_flag="--keep-conflicts")
        if all(table.layout and table.layout.shape == "events" for table in self.tables):
            yield from (each for each in found if each.code not in (DUPLICATES.code, NON_NUMERIC.code))
            return
        yield from (each for each in found if each.code != DUPLICATES.code)
        if findings.repeated_within_files:  # the overlap between files is stored once
            yield about_duplicates(findings.repeated_within_files)
        texts = findings.tally.texts
        if texts and all(each.code != NON_NUMERIC.code for each in found):
            hint = "They are stored as text. If they mean no reading, use --missing."
            yield NON_NUMERIC(f"{texts:,} of {readings:,} values are text", hint)
        yield from self._unnamed_kinds()

    def _unnamed_kinds(self) -> Iterator[Diagnostic]:
        """A job takes such a table for the kind that it selects. An import cannot know that kind."""
        files: dict[str, list[str]] = {}
        for table in () if self.options.kind else self.tables:
            layout = table.layout
            kind = layout.kind_name if layout and not layout.native and layout.shape == "readings" else ""
            if kind and not is_one_of(kind, QUANTITIES):
                files.setdefault(kind, []).append(table.name)
        for kind, names in files.items():
            others = f" in this file and {len(names) - 1:,} more" if names[1:] else ""
            problem = f"there is no kind column{others}, so the readings get the kind {kind!r}"
            yield rules.UNNAMED_KIND(problem, "Name it, as with --kind temperature.", file=names[0])


def _as_stored(table: FileSplit) -> FileSplit:
    """An event log is stored by row, with all its columns, so it does not matter which is its value."""
    layout = table.layout
    if not layout or layout.shape != "events":
        return table
    return replace(table, layout=as_rows(layout).noting(replacing=COLUMN_GUESSED))
