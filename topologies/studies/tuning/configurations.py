"""The configurations that each architecture's advocate would try.

Each is tried on top of the earlier ones that helped, so the order matters: placement comes before timers,
and giving up acknowledgements comes last. None sets the size of a queue or a cache, because that is hardware.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from math import ceil
from typing import Any, NamedTuple

from topologies.planning.experiment import Experiment
from topologies.studies.tuning import needs

CONFIGURATIONS_MAX = 8
SPEC_KEYS = ("tls",)
"""The options that stand at the top of a spec, and not in their architecture's table."""
_TIMER_S_MAX = 65_535
"""MQTT's longest keep-alive."""


class Configuration(NamedTuple):
    """Options that are changed together."""

    label: str
    options: Mapping[str, Any]
    price: str = ""
    """A cost or a weaker guarantee that the figures may not show."""
    need: Callable[[Experiment], bool] | None = None
    """The configuration is skipped in an experiment for which this is false."""
    works: Callable[[Experiment], bool] | None = None
    """Likewise, for the experiment with these options."""


class Deadlines(NamedTuple):
    """A time as a multiple of `deadline_s`, so that it suits both seconds on Wi-Fi and hours on LoRa."""

    factor: float
    whole: bool = False
    """Whether the option takes only whole seconds."""

    def seconds(self, deadline_s: float) -> float:
        time_s = min(float(f"{self.factor * deadline_s:.2g}"), _TIMER_S_MAX)
        return ceil(time_s) if self.whole else time_s


# The broker moves only to the sink, which every delivery needs anyway. On any other device it would escape
# the spec's faults, and still be a single point of failure.
_STAR = (
    Configuration(
        "the broker on the sink", {"broker": "sink"}, "the broker is out of reach when the sink is"
    ),
    Configuration(
        "viewers stay subscribed",
        {"viewers_stay_subscribed": True},
        "viewers get data that nobody looks at",
        need=needs.viewers,
    ),
    Configuration(
        "a kept connection",
        {"keep_connection": True},
        "behind a NAT it does harm once a sleep exceeds nat_tcp_timeout_s, whose default is 30 min",
        need=needs.sleepers,
        works=needs.reused_connections,
    ),
    Configuration(
        "resumed TLS sessions",
        {"tls": "resumed"},
        "library and broker must support it, and keys must outlive sleep; they expire after two hours",
        need=needs.full_handshakes,
    ),
    Configuration("a standby broker", {"standby": True, "failover_after": 1}, "a second broker to run"),
    Configuration(
        "quick reconnects",
        {
            "keepalive_s": Deadlines(0.2, whole=True),
            "connect_timeout_s": Deadlines(0.2),
            "backoff_s": Deadlines(0.02),
            "backoff_max_s": Deadlines(0.05),
        },
    ),
    Configuration(
        "a keep-alive of ten deadlines",
        {"keepalive_s": Deadlines(10, whole=True)},
        "a dead broker is noticed later",
    ),
    Configuration(
        "queues on disk",
        {"durable_queue": True, "durable_broker": True},
        "disk writes for each observation",
        need=needs.memory_loss,
    ),
    Configuration("QoS 0", {"qos": 0}, "messages in a broken connection are lost"),
)
_CACHING = (
    Configuration("caches only on relays", {"caches": "relays"}, "fewer copies"),
    Configuration(
        "logs on disk", {"durable_log": True}, "a disk write for each observation", need=needs.memory_loss
    ),
    Configuration("a wide window", {"window": 32}),
    Configuration("a narrow window", {"window": 2, "fetches_max": 2}),
    Configuration(
        "quick failover",
        {"max_age_s": Deadlines(0.15, whole=True), "retry_s": Deadlines(0.05), "fallbacks": 4},
    ),
    Configuration(
        "quick retransmissions",
        {"ack_timeout_s": Deadlines(0.02), "max_retransmit": 6, "confirm_interval_s": 0},
    ),
    Configuration("patient retransmissions", {"ack_timeout_s": Deadlines(0.2)}, "a slower failover"),
    Configuration(
        "rare renewals",
        {"max_age_s": Deadlines(10, whole=True), "confirm_interval_s": Deadlines(10)},
        "cached answers can be older, and a dead cache is noticed later",
    ),
)
_GOSSIP = (
    Configuration(
        "pictures on demand",
        {"pictures": "on-demand"},
        "fewer copies of each picture",
        need=needs.copied_pictures,
    ),
    Configuration("short timeouts", {"timeout_max_s": Deadlines(0.1), "retry_max_s": Deadlines(0.2)}),
    Configuration(
        "quick repairs", {"announce_interval_s": Deadlines(0.05), "graft_timeout_s": Deadlines(0.025)}
    ),
    Configuration("every device relays", {"suppress": False, "load_ratio": 2}),
    Configuration("large batches", {"relay_wait_s": Deadlines(0.05), "batch_bytes": 512}),
    Configuration("a wide window", {"window_parts": 32}),
    Configuration("a narrow window", {"window_parts": 2}),
    Configuration("rare announcements", {"announce_interval_s": Deadlines(0.5)}, "slower repairs"),
)
_UNCONFIRMED = (
    Configuration("a short random wait", {"spread_s": Deadlines(0.05)}),
    Configuration("a random wait", {"spread_s": Deadlines(0.25)}),
    Configuration("a long random wait", {"spread_s": Deadlines(0.8)}),
)
CONFIGURATIONS: dict[str, tuple[Configuration, ...]] = {
    "star": _STAR,
    "caching": _CACHING,
    "gossip": _GOSSIP,
    "unconfirmed": _UNCONFIRMED,
    "offload": (),  # Its options describe the job, and a faster worker is no tuning.
}
"""Any other architecture gets its configurations from the types of its options."""
