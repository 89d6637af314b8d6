"""Says that the demo's ranking depends on its settings, because its headline alone would mislead.

The note is a claim about runs that were not made, so it is shown only for the unchanged demo, and has no
figure. `tests/topologies/reporting/test_demo.py` checks it by simulating the change that it names.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from topologies.bundled import quickstart
from topologies.reporting.shown_runs import ShownRun
from underlay.errors import InputError

NOTE = (
    "This demo's caching is tuned for quick retries and failover, and its star is not: the only broker is on"
    " the hub. With --set star.broker=sink, their simulated on-time rates tie."
)


def demo_note(runs: Sequence[ShownRun]) -> list[str]:
    """The note if these runs compare the star with caching in the unchanged demo, and otherwise nothing."""
    if not {"star", "caching"} <= {run.name for run in runs}:
        return []
    if any(run.manifest.name != quickstart().stem or run.manifest.kills for run in runs):
        return []
    return [NOTE] if _have_settings_of_demo(runs) else []


def _have_settings_of_demo(runs: Sequence[ShownRun]) -> bool:
    """False also if a run's spec cannot be read, or is for another model, which may give other results."""
    # Imported late: the answer about any other runs needs no spec.
    from topologies.spec.model import FabricSettings, Spec
    from topologies.spec.reader import load_spec, parse_spec, to_toml
    from topologies.spec.stored import HEADER, MODEL

    def settings(text: str) -> Spec:
        """The spec without the keys that only choose the runs, their fabric and what they record."""
        spec = parse_spec(text)
        fabric = FabricSettings(disk_sync_ms=spec.fabric.disk_sync_ms)
        return replace(spec, seed=1, architectures=("star",), fabric=fabric, pcap=False, messages=False)

    demo = settings(to_toml(load_spec(quickstart())))
    try:
        texts = [(run.folder / "spec.toml").read_text(encoding="utf-8") for run in runs]
        return all(text.startswith(HEADER.format(MODEL)) and settings(text) == demo for text in texts)
    except (OSError, ValueError, InputError):  # a report needs no spec
        return False
