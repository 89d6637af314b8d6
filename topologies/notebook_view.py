"""What a result shows in a notebook: an answer, warnings, a table and notes.

The HTML has no script and no style sheet, so it takes the notebook's own fonts and colours.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from html import escape
from typing import NamedTuple

ROWS_MAX = 40
_WORDS = "text-align: left; vertical-align: top; white-space: pre-wrap"
_NUMBER = "text-align: right; white-space: nowrap; padding-left: 1em"


class View(NamedTuple):
    """All texts are plain text."""

    title: str
    answer: Sequence[str] = ()
    """The first sentence is bold."""
    warnings: Sequence[str] = ()
    headings: Sequence[str] = ()
    """Without headings, the cells are words and stand on the left."""
    rows: Sequence[Sequence[str]] = ()
    rows_total: int = 0
    """The number of rows that exist, if `rows` has only the first."""
    notes: Sequence[str] = ()

    def html(self) -> str:
        parts = [f"<p><small>{escape(self.title)}</small></p>"]
        parts += (f"<p><b>{escape(each)}</b></p>" for each in self.answer[:1])
        parts += (f"<p>{escape(each)}</p>" for each in self.answer[1:])
        alert = "border-left: 4px solid #d33; padding-left: 8px"
        parts += (f'<p style="{alert}">{escape(each)}</p>' for each in self.warnings)
        if self.rows:
            head = f"<thead>{self._row('th', self.headings)}</thead>" if self.headings else ""
            body = "".join(self._row("td", row) for row in self.rows[:ROWS_MAX])
            parts.append(f'<div style="overflow-x: auto"><table>{head}<tbody>{body}</tbody></table></div>')
        parts += (f"<p><small>{escape(each)}</small></p>" for each in self._notes())
        # Without these classes, Jupyter takes the text between two dollar signs for a formula.
        return f'<div class="tex2jax_ignore mathjax_ignore">{"".join(parts)}</div>'

    def _notes(self) -> list[str]:
        more = max(self.rows_total, len(self.rows)) - len(self.rows[:ROWS_MAX])
        return [f"More rows: {more:,}."] * bool(more) + list(self.notes)

    def _row(self, tag: str, cells: Iterable[str]) -> str:
        styles = (_WORDS, _NUMBER if self.headings else _WORDS)
        row = (f'<{tag} style="{styles[n > 0]}">{escape(cell)}</{tag}>' for n, cell in enumerate(cells))
        return f"<tr>{''.join(row)}</tr>"
