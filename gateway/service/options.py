"""The settings of one machine that are not in the cluster file."""

from __future__ import annotations

from pathlib import Path

import msgspec

from gateway.ingest.mqtt.endpoint import RemoteBroker


class Options(msgspec.Struct, frozen=True):
    """The checked arguments of `serve`."""

    broker: RemoteBroker | None = None
    """The user's MQTT broker."""
    local_broker: bool = False
    """Whether the gateway runs mosquitto."""
    open_coap: bool = False
    """Whether CoAP listens on the host's address, without authentication."""
    certificate: tuple[Path, Path] | None = None
    """The user's certificate and key, for clients that connect by a DNS name."""
    show_token: bool = False
    """Whether the printed link to the dashboard contains the read token."""
