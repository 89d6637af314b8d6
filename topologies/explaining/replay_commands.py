"""Builds the `birdhouse replay` command that shows a finding's observation or period."""

from __future__ import annotations

import re
import shlex
from math import ceil, floor
from pathlib import Path

from kv.workload.keys import index_of
from topologies.manifest import Manifest
from topologies.metrics.ledger.totals import Reason
from topologies.metrics.verdict import Evidence
from underlay.errors import InputError
from underlay.tracing import message_log

_MENTION_OF_CODE = re.compile(rb"\.py|\[protocol\.", re.IGNORECASE)
"""A stored spec without a Python file or a protocol's table names no code."""


def replay_command(run: str, *options: str) -> str:
    return shlex.join(("birdhouse", "replay", run, *options))


def code_to_replay(folder: Path, manifest: Manifest) -> str:
    """The user's code that a replay must execute to get the run's messages, in words. Empty if none."""
    if manifest.chosen.fabric == "mininet" or (folder / message_log.FILE).exists():
        return ""
    spec_file = folder / "spec.toml"
    try:
        if not _MENTION_OF_CODE.search(spec_file.read_bytes()):
            return ""
        # Importing the spec's model takes longer than explaining a small run.
        from topologies.explaining.needed_code import needed_code
        from topologies.spec.reader import load_spec

        return needed_code(load_spec(spec_file), manifest.architecture)
    except (OSError, InputError):  # The replay says why it cannot repeat the run.
        return ""


def during(start_s: float, end_s: float) -> tuple[str, ...]:
    """The options for a period, with a margin that shows what led to it.

    >>> during(7.995526, 8.750378)
    ('--since', '7.8', '--until', '8.9')
    """
    from_s = max(0, floor(10 * start_s) - 1) / 10
    to_s = (ceil(10 * end_s) + 1) / 10
    return "--since", f"{from_s:.10g}", "--until", f"{to_s:.10g}"


def of_reason(reason: Reason) -> tuple[str, ...]:
    return ("--observation", reason.example) if reason.example else during(reason.start_s, reason.end_s)


def of_evidence(evidence: Evidence) -> tuple[str, ...]:
    """The options that follow a finding's key or observation, or else show its period.

    >>> of_evidence(Evidence("key:7", 4.0, 9.0, "a stale read"))
    ('--key', 'key:7')
    >>> of_evidence(Evidence("cam3:17", 4.0, 9.0, "late"))
    ('--observation', 'cam3:17')
    """
    is_client_key = index_of(evidence.subject.encode()) is not None
    if is_client_key or evidence.subject.startswith("obs:{"):
        return "--key", evidence.subject
    if re.fullmatch(r"[^\s:/]+:\d+", evidence.subject):
        return "--observation", evidence.subject
    return during(evidence.start_s, evidence.end_s)


def truth_command(run: str, kind: str) -> str:
    """The command that shows what the failures did to the readings of one kind."""
    return shlex.join(
        ["birdhouse", "job", "run", "hourly", "--input", run, "--set", f"kind={kind}", "--truth"]
    )
