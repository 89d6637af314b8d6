"""Provides the message log of a stored run: the run's own, or that of a repetition with the same trace."""

from __future__ import annotations

import filecmp
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from topologies.explaining.repeats import stored_experiment
from topologies.manifest import Manifest
from topologies.planning.plan import build_plan
from topologies.spec.reader import load_spec
from underlay import message_log
from underlay.errors import InputError
from underlay.simulation import Simulation

_WITHOUT = "The replay shows the stored trace, without messages."


class Recording(NamedTuple):
    log: Path | None
    sentence: str
    """Where the log comes from, or why there is none."""


def recording(
    folder: Path, manifest: Manifest, scratch: Path, say: Callable[[str], None], *, trust: bool
) -> Recording:
    """A repetition is written to the empty folder `scratch`."""
    if (folder / message_log.FILE).exists():
        return Recording(folder / message_log.FILE, "The messages were recorded during the run.")
    if manifest.chosen.fabric == "mininet":
        return Recording(None, f"This run on Mininet was made without --messages. {_WITHOUT}")
    try:
        spec = replace(load_spec(folder / "spec.toml"), messages=True)
        plan = build_plan(stored_experiment(spec, folder, manifest, trust=trust))
        say("simulating the run again, with its messages recorded")
        Simulation().run(plan, scratch)
    except InputError as error:
        problem = "; ".join((str(error), *getattr(error, "__notes__", ())))
        return Recording(None, f"The run cannot be repeated ({problem}). {_WITHOUT}")
    if not filecmp.cmp(folder / "trace.jsonl", scratch / "trace.jsonl", shallow=False):
        cause = "another version of Birdhouse made it, or a file that its spec names has changed"
        return Recording(None, f"The run does not repeat exactly: {cause}. {_WITHOUT}")
    return Recording(
        scratch / message_log.FILE,
        "The run was simulated again to record its messages, and gave the same trace, byte for byte.",
    )
