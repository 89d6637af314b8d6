"""Prints the result of `compare --robust`."""

from __future__ import annotations

from rich.table import Table
from rich.text import Text

from birdhouse.cli.tables import console
from topologies.reporting.robustness import Robustness
from topologies.reporting.terminal.screen import WIDTH


def print_robustness(robustness: Robustness) -> None:
    out = console()
    out.print(Text(f"\n{robustness.title}", "bold"))
    for check in robustness.checks:
        for sentence in check.sentences():
            out.print(Text(sentence), soft_wrap=True)  # the arguments stay on one line, to be copied
        if check.trials:
            table = Table("case", "winner", "deciding figure", box=None, pad_edge=False)
            for row in check.rows():
                table.add_row(*map(Text, row))
            out.print("", table, "", width=WIDTH)
