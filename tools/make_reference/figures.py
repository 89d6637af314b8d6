"""The page of figures, from `topologies.figures`."""

from collections.abc import Iterator

from tools.make_reference.markdown import table, text
from tools.make_reference.source import members, required
from topologies.figures import SECTIONS

_INTRODUCTION = """\
These are the columns of `summary.csv`, which has one row per run. An empty field is `null`. `KIND` stands for
each kind of data, as in `delivery_ratio_of_photograph`. [`[expect]`](results.md#expectations) accepts
every column that has a unit. [Results](results.md#what-is-counted) defines pairs and the counted time."""


def page() -> Iterator[str]:
    yield from ("# Figures", _INTRODUCTION)
    for section in SECTIONS:
        meanings = {name: meaning for name, _, meaning in members(section)}
        rows = [
            (
                f"`{figure.name}{'KIND' * figure.by_kind}`",
                figure.unit.name,
                figure.better or "",
                text(required(meanings[figure.name], f"the figure {figure.name}")),
            )
            for figure in section.figures
            if figure.column
        ]
        if rows:
            yield from (f"## {section.title}", table(("Figure", "Unit", "Better", "Meaning"), rows))
