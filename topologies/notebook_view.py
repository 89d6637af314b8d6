"""What a result shows in a notebook: an answer, warnings, a table and notes.

The HTML has no script and no style sheet, so it takes the notebook's own fonts and colours.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from html import escape
from pathlib import Path
from typing import NamedTuple

from underlay.diagnostics import Diagnostic, visible
from underlay.errors import InputError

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
    """Without headings, the cells are left-aligned text."""
    rows: Sequence[Sequence[str]] = ()
    rows_total: int = 0
    """The number of rows that exist, if `rows` has only the first."""
    notes: Sequence[str] = ()
    diagnostics: Sequence[Diagnostic] = ()
    """Those that are warnings follow `warnings`, with their codes."""

    def with_table(self, rows: Sequence[Mapping[str, object]]) -> View:
        cells = [[str(cell) for cell in row.values()] for row in rows[:ROWS_MAX]]
        return self._replace(headings=list(rows[0]) if rows else [], rows=cells, rows_total=len(rows))

    def html(self) -> str:
        parts = [f"<p><small>{escape(self.title)}</small></p>"]
        parts += (f"<p><b>{escape(each)}</b></p>" for each in self.answer[:1])
        parts += (f"<p>{escape(each)}</p>" for each in self.answer[1:])
        coded = [each.labelled() for each in visible(self.diagnostics) if each.severity == "warning"]
        alert = "border-left: 4px solid #d33; padding-left: 8px"
        parts += (f'<p style="{alert}">{escape(each)}</p>' for each in (*self.warnings, *coded))
        if self.rows:
            head = f"<thead>{self._row('th', self.headings)}</thead>" if self.headings else ""
            body = "".join(self._row("td", row) for row in self.rows[:ROWS_MAX])
            parts.append(f'<div style="overflow-x: auto"><table>{head}<tbody>{body}</tbody></table></div>')
        parts += (f"<p><small>{escape(each)}</small></p>" for each in self._notes())
        # Without these classes, Jupyter takes the text between two dollar signs for a formula.
        return f'<div class="tex2jax_ignore mathjax_ignore">{"".join(parts)}</div>'

    def _notes(self) -> list[str]:
        more = max(self.rows_total, len(self.rows)) - len(self.rows[:ROWS_MAX])
        return [f"More rows: {more:,}.", *self.notes] if more else list(self.notes)

    def _row(self, tag: str, cells: Iterable[str]) -> str:
        styles = (_WORDS, _NUMBER if self.headings else _WORDS)
        row = (f'<{tag} style="{styles[n > 0]}">{escape(cell)}</{tag}>' for n, cell in enumerate(cells))
        return f"<tr>{''.join(row)}</tr>"


class Displayed:
    """A result that shows itself in a notebook. Subclasses implement `_view`."""

    __slots__ = ()

    def _view(self) -> View:
        raise NotImplementedError

    def _view_or_error(self) -> View:
        """A folder that can no longer be read shows the error's message, not a traceback."""
        try:
            return self._view()
        except InputError as error:
            return View(type(self).__name__, warnings=[str(error)])

    def _repr_html_(self) -> str:
        return self._view_or_error().html()

    def __repr__(self) -> str:
        view = self._view_or_error()
        return f"<{type(self).__name__} {': '.join([view.title, *view.answer[:1]])}>"

    def __str__(self) -> str:
        """`print` shows all fields of a plain record. Only its `repr`, as in a notebook, is one line."""
        return super().__repr__() if hasattr(self, "__struct_fields__") else repr(self)


def location_note(folder: Path) -> str:
    page = folder / "report.html"
    return f"report: {page}" if page.exists() else f"results: {folder}"
