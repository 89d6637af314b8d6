"""Adds the result, the report and the replays to a test's folder. docs/formats.md describes it."""

from __future__ import annotations

import json
from pathlib import Path

import msgspec

from topologies.replay.stages import CALLS, PAGE, RESULT
from topologies.store_testing.evidence import words
from topologies.store_testing.evidence.page import report_page
from topologies.store_testing.evidence.replay import replay_page
from topologies.store_testing.results import EXIT_CODES, StageResult, StoreResult
from underlay.plan import Plan
from underlay.support.files import replacing, writing
from underlay.tracing import message_log

FORMAT = 1
REPORT = "report.html"


def write_evidence(result: StoreResult, plans: dict[str, Plan], folder: Path) -> None:
    """Write the result, the report and the replays.

    `plans` has the plan of each stage. Raises InputError if a file cannot be written.
    """
    _write(folder / RESULT, result_json(result, folder) + "\n")
    replays = {
        stage.name: write_stage(stage, result.nodes, plans[stage.name], folder) for stage in result.stages
    }
    _write(folder / REPORT, report_page(result, folder, replays))


def write_stage(stage: StageResult, nodes: tuple[str, ...], plan: Plan, folder: Path) -> str:
    """Write a stage's calls and replay. Returns the replay's path within the test's folder."""
    calls = msgspec.json.Encoder().encode_lines(stage.calls)
    _write(folder / stage.name / CALLS, calls.decode())
    replay = f"{stage.name}/{PAGE}"
    log = folder / stage.name / message_log.FILE
    _write(folder / replay, replay_page(stage, nodes, plan.network, log))
    return replay


def result_json(result: StoreResult, folder: Path) -> str:
    """Format the result as JSON, with counts instead of the calls.

    The text is ASCII, so it is safe to print.
    """
    document = {
        "format": FORMAT,
        "headline": words.headline(result),
        "exit_code": EXIT_CODES[result.verdict],
        "failover": result.failover,
        "folder": str(folder),
        **msgspec.to_builtins(result),
    }
    for stage, entry in zip(result.stages, document["stages"], strict=True):
        entry["calls"] = words.outcome_counts(stage)
    return json.dumps(document, indent=2)


def _write(path: Path, text: str) -> None:
    with writing(path, "choose another folder with --out"), replacing(path, durable=False) as partial:
        partial.write_text(text, encoding="utf-8")
