"""Runs storage hosts on loopback for real Redis clients. Each test process has its own addresses."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from kv.machine import KeyValueMachine
from kv.paxos import Settings, paxos
from kv.redis.binding import PORT, Bounds, Listener, redis_port
from kv.redis.directory import Directory
from kv.redis.router import Router
from kv.server import Server
from kv.sharding.config import Configuration, join
from tests.addresses import own_addresses
from tests.kv.solo import Solo
from tests.waiting import until
from underlay.hosting.loopback import LocalDevices, Site
from underlay.node import Node
from underlay.plan import DevicePlan, NodePlan

ROUTER_PORT, FIRST_GROUP_PORT = 7000, 7001
OUTSIDE_PORT = 7300


class Cluster:
    """Hosts that are running.

    Args:
        groups: devices of each group's replicas.
        outside: listen at a second port too, whose clients are told of all hosts at that port.
    """

    def __init__(
        self,
        folder: Path,
        groups: Mapping[str, Sequence[str]],
        *,
        settings: Settings | None = None,
        bounds: Bounds | None = None,
        outside: bool = False,
        timeout_s: float = 5.0,
    ) -> None:
        devices = list(dict.fromkeys(device for replicas in groups.values() for device in replicas))
        self.addresses = own_addresses(devices)
        configuration = Configuration()
        for group, hosts in groups.items():
            configuration = join(configuration, group, [f"{device}/{group}" for device in hosts])
        listeners = [Listener()]
        if outside:
            told = {device: (ip, OUTSIDE_PORT) for device, ip in self.addresses.items()}
            listeners.append(Listener(port=OUTSIDE_PORT, advertised=told))
        plans = {}
        for device in devices:
            router = NodePlan("redis", partial(_router, configuration, timeout_s), ROUTER_PORT)
            replicas = [
                NodePlan(group, partial(_replica, group, list(hosts), settings), FIRST_GROUP_PORT + number)
                for number, (group, hosts) in enumerate(groups.items())
                if device in hosts
            ]
            plans[device] = DevicePlan(
                nodes=(router, *replicas), bindings=(redis_port(devices, listeners, bounds),)
            )
        self.hosts = LocalDevices(Site(folder, plans, self.addresses))

    def client(self, device: str = "s1", *, protocol: int = 2, port: int = PORT) -> redis.Redis:
        """A plain client of one host, which waits until it is told and does not try again."""
        return redis.Redis(
            self.addresses[device], port, protocol=protocol, retry=Retry(NoBackoff(), 0), socket_timeout=20
        )

    def await_leaders(self) -> None:
        """Return when every host knows a leader for every slot."""
        for device in self.hosts.running:
            with self.client(device) as client:
                until(lambda: client.execute_command("CLUSTER INFO")["cluster_state"] == "ok")

    def leader(self, key: str = "") -> str:
        """The device that serves a key's slot; waits until one does."""
        return until(
            lambda: next((device for device in self.hosts.running if self._serves(device, key)), None)
        )

    def _serves(self, device: str, key: str) -> bool:
        with self.client(device) as client:
            try:
                client.exists(key)
            except redis.ResponseError:
                return False
        return True


@contextmanager
def running(cluster: Cluster) -> Iterator[Cluster]:
    """Start all hosts, wait for leaders; kill all at the end."""
    with cluster.hosts:
        cluster.hosts.start()
        cluster.await_leaders()
        yield cluster


def _router(configuration: Configuration, timeout_s: float) -> Node:
    return Router(Directory(configuration), timeout_s)


def _replica(group: str, hosts: list[str], settings: Settings | None) -> Node:
    members = [f"{device}/{group}" for device in hosts]
    return Server(group, Solo if len(hosts) == 1 else paxos(members, settings), KeyValueMachine())
