"""Names the tables and keys of the spec with which a user can change a resource, or the load on it."""

from __future__ import annotations

from topologies.manifest import LinkInfo
from topologies.metrics.records.trace_data import TraceData


class SpecKeys:
    """The keys of one run's spec. `kind` is always that of a `Resource`."""

    def __init__(self, trace: TraceData) -> None:
        self._trace = trace
        self._tier = {device.name for device in trace.manifest.devices if device.role == "storage"}
        self._birdhouses = set(trace.manifest.birdhouses)

    def relieving_device(self, kind: str) -> tuple[str, ...]:
        """The keys that would relieve a processor or a disk."""
        key = "device.cpu_share" if kind == "processor" else "device.disk"
        return (key, *self._load_keys())

    def relieving_medium(self, kind: str, medium: LinkInfo) -> tuple[str, ...]:
        """The keys that would relieve a link, a channel or a duty cycle."""
        key = "duty_cycle_ratio" if kind == "duty-cycle" else "rate_kbps"
        return (f"{self.table_of(medium)}.{key}", *self._load_keys())

    def table_of(self, medium: LinkInfo) -> str:
        """The table of the spec that sets a link or channel."""
        table = self._trace.schedule.link_tables.get(medium.name)
        if table:
            return table
        if medium.name in ("radio", "backhaul", "storage"):  # a whole class that is shared
            return f"links.{medium.name}"
        if not self._tier.isdisjoint((medium.a, medium.b)):
            return "links.storage"
        if self._birdhouses.isdisjoint((medium.a, medium.b)):
            return "links.backhaul"
        return "links.radio"

    def _load_keys(self) -> list[str]:
        clients = self._trace.schedule.clients
        keys: list[str] = []
        if self._trace.manifest.has_sensors or not clients:
            keys.append("sensor.period_s")
        for group in clients:
            client_key = "client.count" if group.closed else "client.rate_per_s"
            if client_key not in keys:
                keys.append(client_key)
        return keys
