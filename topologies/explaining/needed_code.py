"""Names the user's Python that repeating a run would execute."""

from __future__ import annotations

from pathlib import Path

from topologies.manifest import Manifest
from topologies.spec.model import Spec
from topologies.spec.reader import load_spec
from topologies.spec.tables.protocols import PROTOCOL
from topologies.spec.variants import options_of
from underlay.errors import InputError
from underlay.tracing import message_log


def code_to_replay(folder: Path, manifest: Manifest) -> str:
    """The user's code that a replay must execute to get the run's messages, in words. Empty if none."""
    if manifest.chosen.fabric == "mininet" or (folder / message_log.FILE).exists():
        return ""
    try:
        return needed_code(load_spec(folder / "spec.toml"), manifest.architecture)
    except InputError:  # The replay says why it cannot repeat the run.
        return ""


def needed_code(spec: Spec, architecture: str) -> str:
    """The user's Python code that the architecture needs, in words. Empty if there is none."""
    jobs = [job.job for job in spec.job]
    code = [name for name in (spec.network_file, *jobs) if ".py" in name.lower()]
    base_architecture, _ = options_of(spec, architecture)
    if base_architecture == PROTOCOL:
        code.insert(0, "its stored protocol")
    return " and ".join(code)
