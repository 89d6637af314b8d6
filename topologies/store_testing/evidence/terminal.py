"""The result as plain text: the verdict, the stages, the evidence, and where to look.

A stage is one part of the test, with new processes. Its proof is a few calls on one key that no order
explains, and the culprit is the call whose reply is impossible (see `StageResult`).
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from textwrap import wrap

from topologies.store_testing.evidence import words
from topologies.store_testing.evidence.folder import REPORT
from topologies.store_testing.evidence.logs import log_end, log_path
from topologies.store_testing.evidence.timeline import Row, proof_timeline, stage_timeline
from topologies.store_testing.results import StageResult, StoreResult
from underlay.wording import escaped

_WIDTH = 100
_COLUMNS = 48
_PROOF_CALLS_MAX = 20
_LOG_LINES = 10
_LABEL_INDENT = " " * 9
_SIGNS = {"answered": "=", "culprit": "!", "refused": "x", "unknown": "?", "fault": "#"}


def describe(result: StoreResult, folder: Path) -> str:
    """Format the result as text.

    Control characters are escaped, so that a node's output cannot control the terminal.
    """
    stage = result.stages[-1]
    blocks = [[words.headline(result)], list(_table(result)), words.coverage(result)]
    explanation: list[str] = []
    for paragraph in words.explanation(stage):
        explanation += wrap(escaped(paragraph), _WIDTH, break_on_hyphens=False)
    blocks.append(explanation)
    if stage.proof:
        blocks.append(list(_proof(stage)))
    elif stage.verdict in ("no-progress", "undecided") and stage.calls:
        blocks.append(list(_overview(stage, result.nodes)))
    # The log of a node that was cut off does not tell why the others failed to take over.
    if stage.problem and stage.problem.node and stage.problem.code != "no-failover":
        blocks.append(_log_end(folder, stage.name, stage.problem.node))
    places = [f"Report and replay: {folder / REPORT}"]
    if stage.verdict != "passed":
        places.append(f"The nodes' logs:   {folder / log_path(stage.name, '*')}")
    blocks.append([*places, words.NOT_REPEATABLE])
    return "\n\n".join(_escaped_block(block) for block in blocks if block)


def _escaped_block(lines: list[str]) -> str:
    return "\n".join(escaped(line).rstrip() for line in lines)


def _table(result: StoreResult) -> Iterator[str]:
    rows = [words.STAGE_HEADINGS, *words.stage_rows(result)]
    columns = zip(*rows, strict=True)
    name_width, verdict_width, *number_widths = [max(map(len, column)) for column in columns]
    for name, verdict, *numbers in rows:
        cells = [name.ljust(name_width), verdict.ljust(verdict_width)]
        cells += [number.rjust(width) for number, width in zip(numbers, number_widths, strict=True)]
        yield "  " + "  ".join(cells)


def _proof(stage: StageResult) -> Iterator[str]:
    if len(stage.proof) > _PROOF_CALLS_MAX:
        yield f"The proof has {len(stage.proof):,} calls. The report shows them."
        return
    timeline = proof_timeline(stage)
    for row in timeline.rows:
        yield f"  {row.label:5}  {row.text}"
    yield ""
    steps = len(timeline.ticks) + 1
    columns = steps * max(1, _COLUMNS // steps)  # Each step needs a column, or calls would seem to overlap.
    for row in timeline.rows:
        yield f"  {row.label:5}  {_interval(row, columns)}  {row.detail}"
    yield f"{_LABEL_INDENT}time -> (in order, not to scale)"


def _interval(row: Row, columns: int) -> str:
    (bar,) = row.bars
    start = round(bar.start * columns)
    end = round(bar.end * columns)
    cells = [" "] * (columns + 1)
    cells[start:end] = _SIGNS[bar.tone] * (end - start)
    # An arrow marks a bar that continues beyond the edge.
    cells[start] = "<" if start == 0 else "|"
    cells[end] = ">" if end == columns else "|"
    return "".join(cells)


def _overview(stage: StageResult, nodes: tuple[str, ...]) -> Iterator[str]:
    for row in stage_timeline(stage, nodes, _COLUMNS).rows:
        cells = [" "] * _COLUMNS
        for bar in row.bars:
            start = min(_COLUMNS - 1, round(bar.start * _COLUMNS))
            # Even the shortest bar gets one column.
            for column in range(start, max(start + 1, round(bar.end * _COLUMNS))):
                cells[column] = _SIGNS[bar.tone]
        yield f"  {row.label:5} |{''.join(cells)}| {row.text}"
    start_label = "0 s"
    end_label = f"{stage.duration_s:.1f} s"
    yield _LABEL_INDENT + start_label + end_label.rjust(_COLUMNS - len(start_label))
    yield f"{_LABEL_INDENT}calls to each node:  = answered  x refused  ? unknown"


def _log_end(folder: Path, stage: str, node: str) -> list[str]:
    lines = log_end(folder / log_path(stage, node), _LOG_LINES)
    if not lines:
        return []
    return [f"The end of {node}'s log:", *(f"  {line}" for line in lines)]
