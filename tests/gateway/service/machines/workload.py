"""Sensors and Redis clients that keep working through faults, and record what was acknowledged."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from random import Random
from threading import Event
from time import monotonic
from typing import NamedTuple

import redis

from kv.checking.history import Call
from kv.operations import OK, Outcome
from tests.gateway.service.machines.clients import REDIS, Clients
from tests.gateway.service.machines.network import Machine
from tests.waiting import until

KEYS = (b"a", b"b", b"c")
"""One in each third of the slots."""
KIND = "temperature"
_FIRST_S = 1_700_000_000
_TRY_S = 2


class Reading(NamedTuple):
    device: str
    sequence: int
    unix_s: int
    celsius: float


class Workload:
    """Each machine has two sensors and two Redis clients, which try it first even while it is cut off."""

    def __init__(self, clients: Clients, machines: dict[str, Machine]) -> None:
        self.acknowledged: list[Reading] = []
        self.history: list[Call] = []
        self._clients, self._machines = clients, machines
        self._stopping = Event()
        self._threads = ThreadPoolExecutor(4 * len(machines))
        self._succeeded_s: dict[str | bytes, float] = dict.fromkeys(KEYS, 0.0)
        """For each sensor and key, the start of its last acknowledged write."""
        self._running = []
        for host in machines:
            for device, send in ((f"http-{host}", self._post), (f"mqtt-{host}", self._publish)):
                self._succeeded_s[device] = 0.0
                self._running.append(self._threads.submit(self._sense, host, device, send))
            self._running += [self._threads.submit(self._use_redis, host, verb) for verb in (b"GET", b"SET")]

    def await_progress(self) -> None:
        """Wait until every sensor and every key has a new acknowledged write."""
        since_s = monotonic()

        def progressed():
            for thread in self._running:
                assert not thread.done(), thread.result()
            return min(self._succeeded_s.values()) > since_s

        until(progressed, 0.05)

    def close(self) -> None:
        """Stop. Each sensor first delivers its last reading, so that no outcome is unknown."""
        self._stopping.set()
        self._threads.shutdown()
        for thread in self._running:
            thread.result()

    def _sense(self, host, device, send):
        rng = Random(device)
        for sequence in count(1):
            started_s = monotonic()
            reading = Reading(device, sequence, _FIRST_S + 600 * sequence, rng.randrange(-80, 160) / 4)
            self._deliver(reading, host, send)
            self.acknowledged.append(reading)
            self._succeeded_s[device] = started_s
            if self._stopping.wait(0.3):
                return

    def _deliver(self, reading, host, send):
        fields = {
            "sequence": reading.sequence,
            "t_gen": reading.unix_s,
            "payload": {"celsius": reading.celsius},
        }
        topic, body = f"birdhouse/{reading.device}/{KIND}", json.dumps(fields)
        order = dict.fromkeys((host, *self._machines))
        until(lambda: any(send(self._machines[name].ip, topic, body) for name in order), 0.3)

    def _post(self, ip, topic, body):
        return (
            self._clients.curl(ip, self._clients.tokens["ingest"], f"/api/v1/topics/{topic}", body, _TRY_S)[0]
            == 200
        )

    def _publish(self, ip, topic, body):
        return "received PUBACK" in self._clients.mosquitto_pub(
            ip, self._clients.tokens["ingest"], topic, body, _TRY_S
        )

    def _use_redis(self, host, verb):
        name, connections = f"{verb.decode()}-{host}", {}
        with self._clients.desk.namespace.inside():
            for number in count():
                key = KEYS[number % len(KEYS)]
                command = (verb, key, f"{host}{number}".encode()) if verb == b"SET" else (verb, key)
                if leader := self._call(name, connections, self._machines[host].ip, command):
                    self._call(name, connections, leader, command)
                if self._stopping.wait(0.04):
                    break
        for connection in connections.values():
            connection.disconnect()

    def _call(self, name, connections, ip, command):
        """Send a command once and record it. Return an address if the reply is a redirection."""
        if ip not in connections:
            connections[ip] = redis.SSLConnection(
                host=ip,
                port=REDIS,
                password=self._clients.tokens["admin"],
                ssl_ca_certs=str(self._clients.ca),
                socket_timeout=_TRY_S,
                socket_connect_timeout=_TRY_S,
                protocol=2,
            )
        try:
            connections[ip].connect()
        except redis.RedisError:
            return None
        started_s = monotonic()
        try:
            connections[ip].send_command(*command)
            value = connections[ip].read_response()
        except redis.exceptions.MovedError as moved:
            return moved.host
        except redis.RedisError:
            self.history.append(Call(name, command, started_s))
            return None
        self.history.append(
            Call(name, command, started_s, monotonic(), OK if value == b"OK" else Outcome(value))
        )
        if command[0] == b"SET":
            self._succeeded_s[command[1]] = started_s
        return None
