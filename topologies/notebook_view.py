"""What a result shows in a notebook: an answer, warnings, a chart, a table and notes.

The HTML has no script and no style sheet, so it takes the notebook's own fonts and colours.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterable, Mapping, Sequence
from html import escape
from pathlib import Path
from typing import Any, NamedTuple

from underlay.diagnostics import Diagnostic, visible
from underlay.errors import InputError, Unavailable
from underlay.support.install_hints import library_command

ROWS_MAX = 40
_WORDS = "text-align: left; vertical-align: top; white-space: pre-wrap; padding-right: 1em"
_NUMBER = "text-align: right; white-space: nowrap; padding-left: 1em"


class Chart(NamedTuple):
    caption: str
    svg: str
    """A complete SVG document."""

    def html(self) -> str:
        """An `<img>`, which the notebook's styles cannot change. It stays white in a dark theme."""
        source = f"data:image/svg+xml;base64,{b64encode(self.svg.encode()).decode()}"
        caption = escape(self.caption)
        image = f'<img src="{source}" alt="{caption}" style="max-width: 100%; background: white"/>'
        return f"<p>{image}<br/><small>{caption}</small></p>"


class View(NamedTuple):
    """The content that a result shows in a notebook. All strings are plain text, not HTML."""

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
    """Only the warnings among these are shown, with their codes, after `warnings`."""

    def with_table(self, rows: Sequence[Mapping[str, object]]) -> View:
        cells = [[str(cell) for cell in row.values()] for row in rows[:ROWS_MAX]]
        headings = list(rows[0]) if rows else []
        return self._replace(headings=headings, rows=cells, rows_total=len(rows))

    def html(self, chart: Chart | None = None) -> str:
        parts = [f"<p><small>{escape(self.title)}</small></p>"]
        if self.answer:
            headline, *details = self.answer
            parts.append(f"<p><b>{escape(headline)}</b></p>")
            parts += (f"<p>{escape(text)}</p>" for text in details)
        coded_warnings = [
            diagnostic.labelled()
            for diagnostic in visible(self.diagnostics)
            if diagnostic.severity == "warning"
        ]
        alert_style = "border-left: 4px solid #d33; padding-left: 8px"
        parts += (
            f'<p style="{alert_style}">{escape(text)}</p>' for text in (*self.warnings, *coded_warnings)
        )
        if chart:
            parts.append(chart.html())
        if self.rows:
            head = f"<thead>{self._row('th', self.headings)}</thead>" if self.headings else ""
            body = "".join(self._row("td", row) for row in self.rows[:ROWS_MAX])
            parts.append(f'<div style="overflow-x: auto"><table>{head}<tbody>{body}</tbody></table></div>')
        parts += (f"<p><small>{escape(note)}</small></p>" for note in self._notes())
        # Without these classes, Jupyter takes the text between two dollar signs for a formula.
        return f'<div class="tex2jax_ignore mathjax_ignore">{"".join(parts)}</div>'

    def _notes(self) -> list[str]:
        shown_rows = min(len(self.rows), ROWS_MAX)
        hidden_rows = max(self.rows_total, len(self.rows)) - shown_rows
        if hidden_rows:
            return [f"More rows: {hidden_rows:,}.", *self.notes]
        return list(self.notes)

    def _row(self, tag: str, cells: Iterable[str]) -> str:
        elements = []
        for column, cell in enumerate(cells):
            is_number = column > 0 and bool(self.headings)
            style = _NUMBER if is_number else _WORDS
            elements.append(f'<{tag} style="{style}">{escape(cell)}</{tag}>')
        return f"<tr>{''.join(elements)}</tr>"


class Displayed:
    """A result that shows itself in a notebook. Subclasses implement `_view`."""

    __slots__ = ()

    def _view(self) -> View:
        raise NotImplementedError

    def _chart(self) -> Chart | None:
        """The result's chart, if it has one. It is not part of the view, because `repr` must not draw it."""
        return None

    def _view_or_error(self) -> View:
        """Return the view, or a view of the error message if the result's folder cannot be read."""
        try:
            return self._view()
        except InputError as error:
            return View(type(self).__name__, warnings=[str(error)])

    def _repr_html_(self) -> str:
        try:
            return self._view().html(self._chart())
        except InputError:
            return self._view_or_error().html()

    def __repr__(self) -> str:
        view = self._view_or_error()
        summary = view.title
        if view.answer:
            summary += f": {view.answer[0]}"
        return f"<{type(self).__name__} {summary}>"

    def __str__(self) -> str:
        """`print` shows all fields of a plain record. Only its `repr`, as in a notebook, is one line."""
        return super().__repr__() if hasattr(self, "__struct_fields__") else repr(self)


def location_note(folder: Path) -> str:
    page = folder / "report.html"
    return f"report: {page}" if page.exists() else f"results: {folder}"


def data_frame(rows: Sequence[Mapping[str, object]]) -> Any:
    """The rows as a pandas DataFrame. Raises Unavailable without pandas."""
    try:
        import pandas as pd
    except ModuleNotFoundError as error:
        raise Unavailable("the package pandas is not installed", hint=library_command("pandas")) from error
    return pd.DataFrame(rows)
