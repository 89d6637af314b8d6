"""Star dissemination: birdhouses publish to an MQTT broker, and subscribers read from it.

Start at `node`. The MQTT client, reconnection and the outbox are in `edge.mqtt`.

- When is an observation published again, and to which broker? `publisher`
- When is a message acknowledged? What happens to duplicates and invalid payloads? `subscriber`
- Which topics and settings are there? `topics`, `config`
"""

from edge.star.config import PublishConfig, StarConfig, SubscribeConfig
from edge.star.node import Star
from edge.star.publisher import REPUBLISH, Publisher
from edge.star.subscriber import (
    HOPS,
    QOS0_PENDING_BYTES_MAX,
    QOS0_PENDING_MAX,
    SOURCES_CHANGED,
    Decode,
    Subscriber,
)
from edge.star.topics import FILTER, topic_mismatch, topic_of

__all__ = [
    "FILTER",
    "HOPS",
    "QOS0_PENDING_BYTES_MAX",
    "QOS0_PENDING_MAX",
    "REPUBLISH",
    "SOURCES_CHANGED",
    "Decode",
    "PublishConfig",
    "Publisher",
    "Star",
    "StarConfig",
    "SubscribeConfig",
    "Subscriber",
    "topic_mismatch",
    "topic_of",
]
