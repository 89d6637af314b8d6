"""A storage tier in real processes on loopback, without the service around it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from pathlib import Path

from kv.client.retry_policy import RetryPolicy
from kv.client.tcp_client import Store
from kv.tiers import Tier
from tests.addresses import own_addresses
from underlay.hosting.loopback import LocalDevices, Site
from underlay.node import Address
from underlay.plan import DevicePlan

HOSTS = ("s1", "s2", "s3")


class Running:
    """A tier on loopback, and how to reach it."""

    def __init__(self, made: Tier, folder: Path) -> None:
        self.tier = made
        plans = made.nodes()
        self._addresses = own_addresses(made.hosts)
        self._ports = {node.name: node.port for nodes in plans.values() for node in nodes}
        devices = {host: DevicePlan(nodes) for host, nodes in plans.items()}
        self.hosts = LocalDevices(Site(folder, devices, self._addresses))

    def locate(self, replica: Address) -> tuple[str, int] | None:
        device, _, node = replica.partition("/")
        return self._addresses[device], self._ports[node]

    def store(self, patience: RetryPolicy | None = None) -> Store:
        return Store(self.tier.directory(), self.locate, patience)

    def use(
        self, what: Callable[[Store], Coroutine[object, object, None]], patience: RetryPolicy | None = None
    ) -> None:
        async def main() -> None:
            async with self.store(patience) as store:
                await what(store)

        asyncio.run(main())
