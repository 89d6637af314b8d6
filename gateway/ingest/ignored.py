"""Passes the broker's counts of unread topics (`edge.mqtt.ignored_topics`) to a live network's gateway."""

from __future__ import annotations

from typing import Annotated

import msgspec

from edge.mqtt.ignored_topics import REPORT_TOPIC
from edge.mqtt.messages import Received
from edge.star.node import Star
from gateway.messages import NODE, Ignored
from gateway.observations.formats.documents import parse_json
from gateway.observations.formats.malformed import Malformed
from underlay.messages import Message
from underlay.node import Address, Context, address

_Counts = dict[str, Annotated[int, msgspec.Meta(ge=1, le=2**32)]]


class GatewayStar(Star):
    """The star's node on the device of a single gateway."""

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        forward_ignored(ctx, message)
        super().on_message(ctx, sender, message)


def forward_ignored(ctx: Context, message: Message) -> None:
    """If the message is a report of the broker, send its counts to the gateway node."""
    if not isinstance(message, Received) or message.topic != REPORT_TOPIC:
        return
    try:
        counts = parse_json(message.payload, _Counts)
    except Malformed:
        return  # a client published it, and the broker counts it like any other unread topic
    for topic, count in counts.items():
        ctx.send(address(ctx.device, NODE), Ignored(topic, count))
