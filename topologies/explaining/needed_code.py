"""Names the user's Python that repeating a run would execute."""

from __future__ import annotations

from topologies.spec.model import Spec
from topologies.spec.tables.protocols import PROTOCOL
from topologies.spec.variants import options_of


def needed_code(spec: Spec, architecture: str) -> str:
    """The user's Python code that the architecture needs, in words. Empty if there is none."""
    jobs = [job.job for job in spec.job]
    code = [name for name in (spec.network_file, *jobs) if ".py" in name.lower()]
    base_architecture, _ = options_of(spec, architecture)
    if base_architecture == PROTOCOL:
        code.insert(0, "its stored protocol")
    return " and ".join(code)
