"""A gateway with its HTTP server and a storage tier, as processes on loopback."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import httpx

from gateway.delivery.destinations.dispatch import bindings
from gateway.ingest.http.server import HttpConfig, http_binding
from gateway.messages import NODE
from gateway.node import Gateway, GatewayConfig
from kv.client import Client
from kv.tiers import Kind, Tier, tier
from tests.addresses import own_addresses
from underlay.hosting.loopback import LocalDevices, Site
from underlay.node import Context
from underlay.plan import DevicePlan, NodePlan

HOSTS = ("s1", "s2", "s3")
GATEWAY = "sink"


def _client(made: Tier, lanes: int) -> Client[Context]:
    return Client(made.directory(), lanes=lanes)


class Cluster:
    """The processes, and how to speak to the gateway."""

    def __init__(
        self,
        folder: Path,
        kind: Kind = "paxos",
        *,
        http: HttpConfig | None = None,
        config: GatewayConfig | None = None,
    ) -> None:
        config = config or GatewayConfig()
        store_tier = tier(kind, HOSTS)
        plans = store_tier.nodes()
        addresses = own_addresses((*HOSTS, GATEWAY))
        devices = {host: DevicePlan(nodes) for host, nodes in plans.items()}
        node = NodePlan(NODE, partial(Gateway, partial(_client, store_tier), config), 7000)
        files = bindings(config.routing.destination, config.bounds)
        devices[GATEWAY] = DevicePlan((node,), (http_binding(http), *files))
        self.hosts = LocalDevices(Site(folder, devices, addresses))
        self.address = (addresses[GATEWAY], (http or HttpConfig()).port)
        self.url = f"http://{self.address[0]}:{self.address[1]}"

    def client(self, **options: Any) -> httpx.Client:
        return httpx.Client(base_url=self.url, timeout=20.0, **options)

    def kill(self) -> None:
        """The gateway's process is gone, at once."""
        self.hosts.kill(GATEWAY)

    def start(self) -> None:
        """And is there again."""
        self.hosts.start(GATEWAY)


@contextmanager
def running(place: Cluster) -> Iterator[Cluster]:
    """Everything is up as long as the block lasts, and the tier answers."""
    with place.hosts:
        place.hosts.start()
        with place.client() as client:
            while client.get("/readyz").status_code != 200:
                pass
        yield place


def document(sequence: int, device: str = "cam1", **changed: Any) -> dict[str, Any]:
    """An observation in JSON."""
    plain = {
        "device": device,
        "sequence": sequence,
        "kind": "temperature",
        "t_event": 60.0 * sequence,
        "t_gen": 5.0,
        "payload": {"h": 390 + sequence, "u": "Cel"},
    }
    return plain | changed
