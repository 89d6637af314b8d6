"""Provides the message log of a stored run: the run's own, or that of a repetition with the same trace."""

from __future__ import annotations

import filecmp
from collections import Counter
from collections.abc import Callable
from itertools import zip_longest
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from topologies.explaining.repeats import stored_experiment
from topologies.manifest import Manifest
from topologies.planning.plan import build_plan
from topologies.replay.history import History
from topologies.results import Run
from topologies.rules import runs as rules
from topologies.spec.reader import load_spec
from underlay import message_log
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError
from underlay.simulation import Simulation
from underlay.trace import read_written

_WITHOUT = "The replay shows the stored trace, without messages."
_UNCOUNTED_S = 2.0
"""On Mininet, the trace may not count the messages of a run's last moments."""


class Recording(NamedTuple):
    log: Path | None
    source: str
    """Where the log comes from."""
    diagnostics: tuple[Diagnostic, ...] = ()


def recording(
    run: Run, history: History, scratch: Path, say: Callable[[str], None], *, trust: bool
) -> Recording:
    """A repetition is written to the empty folder `scratch`."""
    log, warnings = run.folder / message_log.FILE, []
    if log.exists():
        if not (mismatch := _mismatch(log, run, history)):
            return Recording(log, "The messages were recorded during the run.")
        warnings.append(rules.BAD_MESSAGE_LOG(f"{log.name} is from another run or was edited: {mismatch}"))
    if run.manifest.chosen.fabric == "mininet":
        found = _missing("Mininet runs cannot be repeated" if warnings else "Mininet ran without --messages")
    elif not history.complete:
        found = _missing("a repetition cannot be verified against a truncated trace")
    else:
        found = _repeated(run.folder, run.manifest, scratch, say, trust=trust)
    return found._replace(diagnostics=(*warnings, *found.diagnostics))


def _missing(reason: str) -> Recording:
    return Recording(None, "", (rules.NO_MESSAGES(reason, _WITHOUT),))


def _mismatch(log: Path, run: Run, history: History) -> str:
    """How the log contradicts the trace's counts of messages. Empty if it does not.

    On Mininet the log lacks some packets, and a process that ends loses its last counts. So there, only a
    surplus on a device without faults is a contradiction.
    """
    manifest, simulated = run.manifest, run.manifest.chosen.fabric == "simulation"
    devices = [each.name for each in manifest.devices]
    known, complete = set(devices), False
    logged: Counter[tuple[str, str]] = Counter()
    broadcasters = set()  # The trace counts a broadcast once for each link or channel.
    for record in read_written(log):
        complete = record["event"] == "run-ended"
        if record["event"] != "sent":
            continue
        if record["device"] not in known:
            return f"this run has no device {record['device']!r}"
        if record["to"].startswith("*/"):
            broadcasters.add(record["device"])
        if record["id"] is not None and (simulated or record["t"] < manifest.duration_s - _UNCOUNTED_S):
            logged[record["device"], "count"] += 1
            logged[record["device"], "bytes"] += record["bytes"]
    faulty = {device for each in history.landmarks if each.kind == "fault" for device in each.devices}
    for device in devices if history.complete else ():
        found = logged[device, "count"], logged[device, "bytes"]
        counted = history.sent[device, "count"], history.sent[device, "bytes"]
        surplus = found[0] > counted[0] and (simulated or device not in faulty)
        if surplus or (simulated and complete and device not in broadcasters and found != counted):
            return (
                f"it has {found[0]:,} messages of {device} with {found[1]:,} B, "
                f"and the trace counts {counted[0]:,} with {counted[1]:,} B"
            )
    return ""


def _repeated(
    folder: Path, manifest: Manifest, scratch: Path, say: Callable[[str], None], *, trust: bool
) -> Recording:
    try:
        spec = replace(load_spec(folder / "spec.toml"), messages=True)
        plan = build_plan(stored_experiment(spec, folder, manifest, trust=trust))
        say("simulating the run again, with its messages recorded")
        Simulation().run(plan, scratch)
    except InputError as error:
        problem = "; ".join((str(error), *getattr(error, "__notes__", ())))
        return _missing(f"the run cannot be repeated ({problem})")
    if not filecmp.cmp(folder / "trace.jsonl", scratch / "trace.jsonl", shallow=False):
        pairs = zip_longest(*(read_written(each / "trace.jsonl") for each in (folder, scratch)))
        t_s = next((min(each["t"] for each in pair if each) for pair in pairs if pair[0] != pair[1]), 0.0)
        return _missing(
            f"the run does not repeat exactly: the traces differ from {t_s:.3f} s on. Its spec.toml, "
            "its trace.jsonl, an input file or the version of Birdhouse has changed"
        )
    source = "The run was simulated again to record its messages, and gave the same trace, byte for byte."
    return Recording(scratch / message_log.FILE, source)
