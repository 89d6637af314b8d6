"""Reads and checks an import's files as the input of a job, so that both accept the same tables."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from gateway import rules
from gateway.mapreduce.aggregates import Count
from gateway.mapreduce.compute.examination import examine
from gateway.mapreduce.model.inputs import BadFile, FileSplit, split_files
from gateway.mapreduce.model.job import SAME_INSTANT_PARAMETER, Job, JobSource, expected_input, with_table
from gateway.mapreduce.model.query import Observations
from gateway.mapreduce.output.diagnosis import diagnose
from gateway.mapreduce.output.results import Result
from underlay.data.meaning import QUANTITIES, is_one_of
from underlay.data.rules import DUPLICATES, NON_NUMERIC
from underlay.data.tables.blocks import END
from underlay.data.tables.options import TableOptions
from underlay.data.tables.survey import about_duplicates
from underlay.diagnostics import Diagnostic


def job() -> Job:
    """A job that selects every reading and tells all series apart. It is never run."""
    return Observations().key("device", "kind").aggregate(n=Count())


class InputFiles:
    """The files of one import; `tables` has one split for each. Raises BadFile."""

    def __init__(self, paths: Sequence[Path], options: TableOptions, *, keep_conflicts: bool) -> None:
        text = f"from {__name__} import job\n"
        source = JobSource(
            "import", "import.py", text, {SAME_INSTANT_PARAMETER: "keep"} if keep_conflicts else {}
        )
        self._source = with_table(source, options)
        self._paths = paths
        self._options = options
        self.tables: list[FileSplit] = split_files(paths, END, expected_input(self._source))

    def diagnostics(self, readings: int) -> Iterator[Diagnostic]:
        """Examine all rows. Raises BadFile if the files mix two series."""
        findings = examine(self._source, self._paths)
        try:
            found = diagnose(self._source, self._paths, Result((), 0.0, (), readings, findings=findings))
        except BadFile as error:
            problem = error.problem.replace(f"--set {SAME_INSTANT_PARAMETER}=keep", "--keep-conflicts")
            raise BadFile(problem, file=error.file, key=error.key, hint=error.hint) from error
        yield from (each for each in found if each.code != DUPLICATES.code)
        repeated = findings.repeated
        if repeated and len(self._paths) > 1:
            repeated = self._repeated_within_files()
        if repeated:
            yield about_duplicates(repeated)
        texts = sum(tally.texts for _, tally in findings.tallies)
        if texts and all(each.code != NON_NUMERIC.code for each in found):
            hint = "They are stored as text. If they mean no reading, use --missing."
            yield NON_NUMERIC(f"{texts:,} of {readings:,} values are text", hint)
        yield from self._unnamed_kinds()

    def _repeated_within_files(self) -> int:
        """Only these are stored again; the overlap between files is not."""
        return sum(examine(self._source, [path]).repeated for path in self._paths)

    def _unnamed_kinds(self) -> Iterator[Diagnostic]:
        """A job takes such a table for the kind that it selects. An import cannot know that kind."""
        for table in () if self._options.kind else self.tables:
            kind = table.layout.kind_name if table.layout and not table.layout.native else ""
            if kind and not is_one_of(kind, QUANTITIES):
                problem = f"there is no kind column, so the readings get the kind {kind!r}"
                yield rules.UNNAMED_KIND(problem, "Name it, as with --kind temperature.", file=table.name)
