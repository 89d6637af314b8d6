"""The services that a `StopService` fault can name, and the process or binding behind each."""

from __future__ import annotations

from underlay.tracing.trace import NODES

WORKER = "worker"
"""The service that runs the tasks of jobs."""

SERVICES: dict[str, tuple[str, ...]] = {
    "broker": ("mosquitto",),
    "gateway": ("gateway", "sink"),
    "name-server": ("@dns",),
    WORKER: ("work",),
    NODES: (),
}
"""The programs, nodes or bindings that provide each service. A program's own name is a service too."""
