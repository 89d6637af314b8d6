"""Repairs a block of rows before any reader sees it, so that all readers agree. Line numbers stay."""

from __future__ import annotations

import csv
import re

from gateway.tables.layout import Layout, SkipRule

COMMA_IN_TIME = re.compile(rb"(\d[./-]\d\d?[./-]\d{1,4}),(?= +\d\d?:\d\d)")
"""Java and JavaScript write `7/11/25, 1:00 PM`, and some programs do not quote it."""


def repaired(first_line: int, data: bytes, layout: Layout) -> bytes:
    """Remove the commas within times, and replace skipped rows with empty lines."""
    if layout.comma_in_time:
        data = COMMA_IN_TIME.sub(rb"\1", data)
    for rule in layout.skip_rules:
        if rule.applies and rule.cell.encode() in data:
            data = _without_rows(first_line, data, layout, rule)
    return data


def _without_rows(first_line: int, data: bytes, layout: Layout, rule: SkipRule) -> bytes:
    lines = data.split(b"\n")
    texts = [line.decode(errors="replace").replace("\r", "") for line in lines]
    reader = csv.reader(texts, delimiter=layout.separator, skipinitialspace=True)
    start = 0
    for cells in reader:
        end = reader.line_num  # a quoted cell may span lines
        if end == len(lines):
            break  # the block has ended, or a quote is not closed, which the row reader reports
        at = rule.at
        for header_line, _, places in layout.sections:
            if header_line <= first_line + start:
                at = places[rule.at]
        if 0 <= at < len(cells) and cells[at].strip() == rule.cell:
            lines[start:end] = [b""] * (end - start)
        start = end
    return b"\n".join(lines)
