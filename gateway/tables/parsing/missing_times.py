"""Recognises the rows whose time is missing.

In a table with times, such a row is not data: it is often a total or a mean. It is skipped for every job. If
the job does not read times (see `Layout.unread`), any number may be skipped. That job also reads a table
whose column of times is entirely empty (see `Layout.has_no_times`). For other jobs, and for imports, the row
is a bad row if it has a value, because that value is lost.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence

from gateway.tables.layout import Layout
from gateway.tables.parsing.cells import QUANTITY, is_marker, name_of

NO_TIME = "the row has no time"
"""The reason for skipping such a row if it does not count towards the limit of bad rows."""
TOTAL_LABEL = re.compile(r"(?i)(.+ )?totals?:?|sum:?|(.+ )?sub[- ]?totals?\b.*|totals?( for|:) .+")
_STATISTIC_LABEL = re.compile(r"(?i)(total .+|average|avg|mean|median|min(imum)?|max(imum)?|count)[.:]?")


def is_missing_time(text: str, markers: Collection[str] = ()) -> bool:
    """Whether the text of one or more time columns is empty or has only markers.

    >>> [is_missing_time(text) for text in ("", "NA NA", "Total", "2025-05-01")]
    [True, True, False, False]
    """
    return all(is_marker(word) or word in markers for word in text.split())


def lacks_time(cells: Sequence[str], layout: Layout) -> bool:
    """Whether a row's time or a part of it is missing. A word such as `Total` is not a part of a time."""
    parts = [cells[at] for at in layout.time]
    written = [part for part in parts if not is_missing_time(part, layout.missing)]
    return len(written) < len(parts) and all(re.search(r"\d", part) for part in written)


def lacks_values(cells: Sequence[str], layout: Layout) -> bool:
    """Whether a row has no value, like that of a station that did not report."""
    places = [field.at for field in (*layout.fields, *layout.named) if field.numeric or field is layout.value]
    if layout.has_payloads or not places:
        return False
    return all(is_missing_time(cells[at], layout.missing) for at in places)


def has_time(cells: Sequence[str], layout: Layout) -> bool:
    """Whether a row has something that may be a time, even in a wrong format."""
    if len(cells) <= max(layout.time) or lacks_time(cells, layout):
        return False
    return any(re.search(r"\d", cells[at]) for at in layout.time)


def is_data_without_time(cells: Sequence[str], layout: Layout) -> bool:
    """Whether a row of full width lacks its time, and is not a total, a note or a line of units."""
    if not lacks_time(cells, layout):
        return False
    texts = list(map(name_of, cells))
    if texts[0].startswith("#") and not is_marker(texts[0]):
        return False
    if any(TOTAL_LABEL.fullmatch(text) or _STATISTIC_LABEL.fullmatch(text) for text in texts):
        return False
    values = [texts[column.at] for column in layout.columns if column.numeric]
    if any(map(QUANTITY.fullmatch, values)):
        return True
    has_units = not all(is_missing_time(value, layout.missing) for value in values)
    # A note, such as `Exported by the station,,`, fills a single cell. A rule of dashes fills none.
    filled_count = sum(bool(text.strip("-–—")) for text in texts)
    return not has_units and filled_count >= min(2, len(texts) - len(layout.time))
