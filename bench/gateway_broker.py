"""What it costs that the broker of `up` saves before it acknowledges, beside the broker of experiments.

Publishers use MQTT 3.1.1 with QoS 1 on the loopback interface. The sink is away, so the broker keeps every
message, and each save writes all of them.
"""

from __future__ import annotations

import asyncio
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median

from bench.gateway_mqtt import PUBLISHERS, WINDOW, publish
from bench.programs import require
from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.mosquitto import LOOPBACK, SinkSession, durable_mosquitto, mosquitto
from edge.observation import Observation, ObservationId
from edge.star.topics import FILTER
from tests.ports import free_port

MESSAGES = 10_000
ROUND_TRIPS = 50
BACKLOG_MB = 20
_CONNECT_SINK = b"\x10\x10\x00\x04MQTT\x04\x00\x00\x3c\x00\x04sink"
_SUBSCRIBE = b"\x82\x12\x00\x01\x00\x0d" + FILTER.encode() + b"\x01"
_CONNECT = b"\x10\x10\x00\x04MQTT\x04\x02\x00\x3c\x00\x04ping"
_PUBLISH = b"\x32\x13\x00\x0dbirdhouse/a/b\x00\x0121"


@contextmanager
def broker(*, durable: bool) -> Iterator[tuple[str, int]]:
    """Yield the address of a new broker that has the sink's session."""
    port, inner = free_port(), free_port()
    config, sessions = BrokerConfig(max_queued=0), (SinkSession("sink", (FILTER,), 1),)
    plan = mosquitto(config, port=port)
    if durable:
        plan = durable_mosquitto(config, sessions, port=port, broker_port=inner)
    with tempfile.TemporaryDirectory() as folder:

        def expanded(text: str) -> str:
            return text.replace("{dir}", folder).replace("{ip}", LOOPBACK)

        for name, text in plan.files.items():
            Path(folder, name).write_text(expanded(text))
        with subprocess.Popen(list(map(expanded, plan.argv)), stderr=subprocess.DEVNULL) as process:
            try:
                while process.poll() is None and not _subscribed(port):
                    time.sleep(0.05)
                yield LOOPBACK, port
            finally:
                process.terminate()


def _subscribed(port: int) -> bool:
    with socket.socket() as sink:
        if sink.connect_ex((LOOPBACK, port)):
            return False
        sink.sendall(_CONNECT_SINK + _SUBSCRIBE)
        return len(sink.recv(9, socket.MSG_WAITALL)) == 9


def round_trip_ms(address: tuple[str, int]) -> float:
    """The median time from PUBLISH to PUBACK, for a client that sends one message after the other."""
    times_s = []
    with socket.create_connection(address) as client:
        client.sendall(_CONNECT)
        client.recv(4, socket.MSG_WAITALL)
        for _ in range(ROUND_TRIPS):
            began_s = time.perf_counter()
            client.sendall(_PUBLISH)
            assert client.recv(4, socket.MSG_WAITALL) == b"\x40\x02\x00\x01"
            times_s.append(time.perf_counter() - began_s)
    return 1000 * median(times_s)


def rate_per_s(address: tuple[str, int], count: int, payload_bytes: int) -> float:
    payload = bytes(payload_bytes)
    work = [Observation(ObservationId("cam", n), "temperature", n, n, payload) for n in range(count)]
    began_s = time.perf_counter()
    asyncio.run(publish(address, work, None))
    return count / (time.perf_counter() - began_s)


def measure(*, durable: bool) -> list[str]:
    with broker(durable=durable) as address:
        cells = [f"{round_trip_ms(address):.2f}", f"{rate_per_s(address, MESSAGES, 100):,.0f}"]
        rate_per_s(address, 100 * BACKLOG_MB, 10_000)
        return [*cells, f"{round_trip_ms(address):.2f}"]


def main() -> None:
    require("gateway_broker")
    labels = (
        "one message after the other, ms to PUBACK",
        f"{PUBLISHERS} publishers with {WINDOW} in flight each, messages a second",
        f"one after the other with {BACKLOG_MB} MB more in the broker, ms to PUBACK",
    )
    print("| | mosquitto alone | saving first (`up`) |\n|---|---|---|")
    for row in zip(labels, measure(durable=False), measure(durable=True), strict=True):
        print(f"| {' | '.join(row)} |")


if __name__ == "__main__":
    main()
