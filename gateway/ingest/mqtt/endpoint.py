"""The MQTT part of a gateway's device under `birdhouse serve`: a port of its own, or the user's broker."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from functools import partial

from edge.mqtt.messages import CLIENT
from edge.mqtt.model_client import ModelClient
from edge.mqtt.mosquitto import find_mosquitto
from edge.mqtt.remote import RemoteBinding
from edge.mqtt.remote_broker import RemoteBroker, remote_broker
from gateway.ingest.mqtt.intake import NAME, packet_bytes_max
from gateway.ingest.mqtt.listener import Listener, ListenerBinding
from gateway.ingest.mqtt.local import LocalIngest
from gateway.ingest.mqtt.remote import RemoteIngest
from gateway.observations.formats.source import Source
from gateway.observations.validation import PAYLOAD_LIMIT_MAX, Limits
from kv.client import Client
from underlay.node import Context, Node
from underlay.plan import BindingPlan, DevicePlan, NodePlan

__all__ = ["Listener", "RemoteBroker", "find_mosquitto", "local_plan", "remote_broker", "remote_plan"]


def local_plan(
    listener: Listener,
    sources: Sequence[Source],
    node_port: int,
    connect: Callable[[int], Client[Context]],
) -> DevicePlan:
    """An MQTT port, with a mosquitto that the gateway's process starts and stops."""
    node = NodePlan(NAME, partial(LocalIngest, connect, sources, listener.limits), node_port)
    binding = BindingPlan(
        "@mqtt-port", Node, partial(ListenerBinding, listener, _log, sources), listener.port
    )
    return DevicePlan((node,), (binding,))


def remote_plan(
    broker: RemoteBroker,
    client_id: str,
    connect: Callable[[int], Client[Context]],
    sources: Sequence[Source],
    node_port: int,
    limits: Limits,
) -> DevicePlan:
    """A subscription to the user's broker. `client_id` must be the same on all gateways of a store."""
    node = NodePlan(
        NAME, partial(RemoteIngest, broker.url, client_id, connect, sources, _log, limits), node_port
    )
    # The broker has already acknowledged a message above `limits`. Receive it whole, to keep it as a dead
    # letter.
    bytes_max = packet_bytes_max(Limits.for_payloads(PAYLOAD_LIMIT_MAX))
    binding = BindingPlan(CLIENT, ModelClient, partial(RemoteBinding, broker, bytes_max), broker.port)
    return DevicePlan((node,), (binding,))


def _log(line: str) -> None:
    print(line, file=sys.stderr, flush=True)
