"""Lays out the tables of a user's programs for the terminal."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rich.text import Text

from topologies.reporting.answer.programs import are_plain
from topologies.reporting.program_tables import grids, plain_facts
from topologies.reporting.shown_runs import ShownRun, labels_of
from topologies.reporting.terminal.screen import WIDTH, wrapped
from topologies.reporting.terminal.screen_table import laid_out
from topologies.reporting.verdicts import unmet_expectations

ROWS_MAX = 16
"""Without `--details`."""


def program_lines(runs: Sequence[ShownRun], *, show_all: bool) -> Iterator[Text]:
    """The tables, each after an empty line. A plain network's also get a title and what went wrong."""
    labels = labels_of(runs)
    is_plain = are_plain([run.row for run in runs])
    if is_plain:
        yield from wrapped(" · ".join([runs[0].manifest.heading, *plain_facts(runs)]))
        invalid = [run for run in runs if run.row.invalid]
        problems = [f"INVALID: {run.manifest.validity_reason}" for run in invalid[:1]]
        for text in [*problems, *unmet_expectations([run.summary for run in runs])]:
            yield from wrapped(text, style="bold red")
    for grid in grids(runs, None if show_all else ROWS_MAX):
        rows = [[labels.in_text(label), *cells] for label, *cells in grid.rows]
        lines = laid_out([[heading] for heading in grid.headings], rows)
        if max(line.cell_len for line in lines) > WIDTH:
            lines = laid_out([heading.split(maxsplit=1) for heading in grid.headings], rows)
        yield from [Text(), *lines, *map(Text, grid.notes)]
