"""Table and JSON output of the commands. Tables of metrics are in `topologies.reporting.terminal.table`."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

import msgspec
from rich import box
from rich.console import Console
from rich.markup import escape
from rich.measure import measure_renderables
from rich.table import Table
from rich.text import Text

from topologies.reporting.network_sketch import printable
from underlay.faults import AnyFault, describe

if TYPE_CHECKING:
    from topologies.checks.checking import Checked
    from topologies.results import Row

_PLAIN_WIDTH = 160
DEVICES_SHOWN = 8
FAULTS_SHOWN = 12
"""Random failures can make a timeline very long."""


def console() -> Console:
    """A console for stdout. Redirected output has no colour, and is wide unless `COLUMNS` is set."""
    if sys.stdout.isatty():
        return Console()
    columns = os.environ.get("COLUMNS", "")
    return Console(width=(int(columns) if columns.isdecimal() else 0) or _PLAIN_WIDTH, no_color=True)


def print_json(value: Any) -> None:
    print(msgspec.json.format(msgspec.json.encode(value), indent=2).decode())


def check_table(checked: Checked) -> Table:
    table = empty_table(checked.name)
    table.show_header = False
    table.add_row("architectures", ", ".join(checked.architectures))
    if checked.code:
        heading = "executed" if checked.executed else "not executed"
        table.add_row(heading, _literal([str(each) for each in checked.code]))
    if checked.unchecked:
        table.add_row("not checked", _literal(checked.unchecked))
    if not checked.network_known:
        return table
    table.add_row(
        "network",
        f"{checked.birdhouses} birdhouses, {checked.relays} relays, hub, sink; {checked.links} links, "
        f"{checked.channels} channels; up to {checked.hops_max} hops to the sink",
    )
    sink_at = _listed([_device(checked, name) for name in checked.sink_at])
    about = {
        "hub": [f"{_device(checked, checked.hub)}: {checked.hub_reason}"],
        "sink": [f"{_device(checked, checked.sink)}, attached to {sink_at}: {checked.sink_reason}"],
        "taken from the file": checked.taken,
        "not used": checked.left,
        "motion": checked.motion,
        "assumed": checked.assumed,
    }
    for heading, lines in about.items():
        if lines:
            table.add_row(heading, _literal(lines))
    counts = ", ".join(f"{count:,} {kind}" for kind, count in checked.observations.items())
    table.add_row("observations counted", f"about {counts}" if counts else "none: the spec has no sensors")
    for n, fault in enumerate(checked.faults[:FAULTS_SHOWN]):
        table.add_row("faults" if n == 0 else "", f"{fault['at_s']:g} s  {_fault_text(fault)}")
    if len(checked.faults) > FAULTS_SHOWN:
        last_s = checked.faults[-1]["at_s"]
        table.add_row(
            "", f"and {len(checked.faults) - FAULTS_SHOWN} more until {last_s:g} s (--json lists all)"
        )
    if checked.triggers:
        table.add_row("triggered faults", _literal(checked.triggers))
    weak = [f"{_device(checked, name)} cuts off {n}" for name, n in checked.single_points_of_failure.items()]
    table.add_row("single points of failure", _literal([_listed(weak) or "none"]))
    return table


def _device(checked: Checked, name: str) -> str:
    """The name as written, and the device's own name if more than case and spaces differ."""
    label = checked.labels.get(name, name)
    return label if label.lower().replace(" ", "_") == name else f"{label} ({name})"


def _listed(items: list[str]) -> str:
    more = len(items) - DEVICES_SHOWN
    return ", ".join(items[:DEVICES_SHOWN]) + (f" and {more:,} more (--json lists all)" if more > 0 else "")


def _literal(lines: Iterable[str]) -> Text:
    """Users' text without markup, and without characters that the terminal cannot show."""
    encoding = console().encoding
    return Text("\n".join(map(printable, lines)).encode(encoding, "replace").decode(encoding))


def rows_table(rows: Iterable[Row]) -> Table:
    """A table with the rows' keys as headings."""
    rows = list(rows)
    table = empty_table("")
    for column in rows[0] if rows else ():
        table.add_column(column)
    for row in rows:
        table.add_row(*(escape(cell_text(value)) for value in row.values()))
    return fitted(table)


def fitted(table: Table) -> Table:
    """Fit a table to the console by wrapping between words only, so that names and numbers stay whole.

    If the columns cannot fit side by side, each row becomes a list of `heading=value`.
    """
    screen = console()
    sizes = [measure_renderables(screen, screen.options, [c.header, *c.cells]) for c in table.columns]
    widths = [size.maximum for size in sizes]
    borders = 3 * len(widths) + 1
    while sum(widths) + borders > screen.width:
        wrappable = [index for index, size in enumerate(sizes) if widths[index] > size.minimum]
        if not wrappable:
            return _as_records(table)
        widths[max(wrappable, key=widths.__getitem__)] -= 1
    for column, width in zip(table.columns, widths, strict=True):
        column.width = width
    return table


def _as_records(table: Table) -> Table:
    first, *others = table.columns
    records = empty_table(str(table.title or ""))
    records.add_column(first.header, overflow="fold")
    records.add_column(overflow="fold")
    for name, *cells in zip(*(column.cells for column in table.columns), strict=True):
        pairs = (f"{column.header}={cell}" for column, cell in zip(others, cells, strict=True) if cell)
        records.add_row(name, ", ".join(pairs))
    return records


def _fault_text(fault: Mapping[str, Any]) -> str:
    verb = msgspec.convert(fault, AnyFault)
    if verb.graded and verb.is_neutral:
        return f"end of {verb.kind} {' '.join(verb.devices)}"
    return describe(verb) + " | the rest" * (verb.takes == "groups")


def empty_table(title: str) -> Table:
    return Table(box=box.SIMPLE_HEAD, title=title or None, title_justify="left", title_style="bold")


def cell_text(value: Any) -> str:
    match value:
        case None:
            return "-"
        case float():
            return f"{value:,.4g}" if abs(value) < 1e4 else f"{value:,.0f}"
        case list() | tuple():
            return ", ".join(cell_text(item) for item in value)
        case dict():
            return ", ".join(f"{k} = {cell_text(v)}" for k, v in value.items())
    return str(value)
