"""Prints the result of `compare --tune`."""

from __future__ import annotations

from rich.table import Table
from rich.text import Text

from birdhouse.cli.experiments.outcome import print_comparison, print_lines
from birdhouse.cli.tables import console
from topologies.notebook_view import location_note
from topologies.reporting.terminal.screen import WIDTH, wrapped
from topologies.reporting.tuning import LIMIT
from topologies.results import Comparison


def print_tuning(comparison: Comparison, *, show_all: bool) -> None:
    tuning, tuned = comparison.tuning, comparison.tuned
    assert tuning is not None
    assert tuned is not None
    print_lines([*wrapped(tuning.headline, style="bold"), Text(), *wrapped(tuning.title), Text()])
    table = Table(box=None, pad_edge=False)
    for heading in tuning.headings:
        table.add_column(Text(heading), justify="right" if heading else "left", overflow="fold")
    for row in tuning.rows():
        table.add_row(*map(Text, row))
    console().print(table, "", width=WIDTH)
    for architecture in tuning.architectures:
        print_lines(wrapped(architecture.description))
    print_lines(wrapped(LIMIT))
    for instruction, arguments in tuning.repeats():
        print_lines([Text(), Text(instruction), Text(f"  {arguments}")])
    if not show_all:
        print_lines([Text(), Text("more figures: --details"), Text(location_note(comparison.folder))])
        return
    for title, shown in (("With the defaults:", comparison), ("Tuned:", tuned)):
        print_lines([Text(), Text(title, "bold")])
        print_comparison(shown, show_all=True)
