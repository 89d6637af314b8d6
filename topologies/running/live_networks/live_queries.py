"""The queries of `LiveNetwork` that need `edge`, `gateway` or `kv`.

They run in the guard process (see `live_process`), never in the user's process.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from gateway.api_client import ApiClient, ApiError
from topologies.running.live_networks.live_observations import (
    from_disk,
    from_tier,
    letters_from_disk,
    letters_from_tier,
)
from topologies.running.live_networks.live_process import Running
from topologies.running.live_networks.live_records import StoredDeadLetter, StoredObservation
from underlay.errors import InputError


class Queries:
    """Answers the calls of `NetworkProcess.ask`.

    Results are pickled, so their types must not come from `edge`, `gateway` or `kv`.
    """

    def __init__(self, running: Running, folder: Path, token: str) -> None:
        self._running = running
        self._folder = folder
        self._token = token

    def observations(self, device: str | None, kind: str | None) -> list[StoredObservation]:
        if self._running.gateways:
            gateways = [self._api([gateway]) for gateway in self._running.gateways]
            stored = from_tier(self._api(self._running.sinks), gateways, device, kind)
        else:
            stored = from_disk(self._sink_disk())
        wanted = (item for item in stored if device in (None, item.device) and kind in (None, item.kind))
        return sorted(wanted, key=lambda item: (item.device, item.kind, item.t_event, item.sequence))

    def dead_letters(self) -> list[StoredDeadLetter]:
        if self._running.gateways:
            return letters_from_tier(self._api(self._running.sinks))
        return letters_from_disk(self._sink_disk())

    def unready_gateway(self) -> str:
        """The first gateway that is not ready, with the reason. Empty if all are."""
        for gateway in self._running.gateways:
            try:
                self._api([gateway]).request("GET", "/readyz")
            except ApiError as error:
                return f"{gateway}: {error}"
        return ""

    def _sink_disk(self) -> Path:
        if not self._running.sinks:
            problem = "a plain network has no sink, so it stores no observations"
            raise InputError(problem, hint="ask your own servers with `exec`")
        return self._folder / "devices" / self._running.sinks[0] / "store"

    def _api(self, gateways: Sequence[str]) -> ApiClient:
        forwarded = {endpoint.name: endpoint.local_port for endpoint in self._running.endpoints}
        ports = [forwarded.get(f"http-{gateway}", forwarded["http"]) for gateway in gateways]
        return ApiClient([f"http://127.0.0.1:{port}" for port in ports], self._token)
