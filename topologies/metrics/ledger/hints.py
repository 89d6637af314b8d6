"""Maps causes to the architecture options that may help. They tell `why --test` what to try first."""

from __future__ import annotations

from topologies.metrics.ledger.architectures import Architecture
from topologies.metrics.ledger.causes import Finding
from topologies.spec.options import QUEUE_OPTIONS

_LOSS = "air", "collisions", "busy-channel", "hidden-terminals"
_CAUSES_OF_KEYS: dict[str, tuple[str, ...]] = {
    "star.in_flight_max": ("window",),
    "star.connect_timeout_s": ("no-connection", "degrade"),
    "star.keepalive_s": ("no-connection", "stale-connection"),
    "star.queue_messages": ("queue-full",),
    "star.broker_queue_bytes": ("broker-queue",),
    "star.broker_queue_messages": ("broker-queue",),
    "star.broker": ("nat",),
    "star.durable_queue": ("memory",),
    "star.durable_broker": ("memory", "no-session"),
    "star.persistent": ("no-session",),
    "star.session_expiry_s": ("no-session",),
    "star.qos": ("connection-lost", "stale-connection", "no-session"),
    "caching.ack_timeout_s": (*_LOSS, "short-timeout"),
    "caching.part_bytes": _LOSS,
    "caching.window": ("round-trips", "windows", "link-queue", "receive-buffer"),
    "caching.fetches_max": ("windows",),
    "caching.observe": ("polling",),
    "caching.max_age_s": ("polling", "duty-cycle"),
    "caching.durable_log": ("memory",),
    "gossip.graft_timeout_s": _LOSS,
    "gossip.announce_interval_s": _LOSS,
    "gossip.retry_max_s": ("fault", "not-back"),
    "gossip.window_parts": ("windows",),
    "gossip.load_ratio": ("paced",),
    "gossip.memory_bytes": ("evicted",),
    "gossip.pending_max": ("queue-full",),
    "unconfirmed.spread_s": ("spread", "collisions", "busy-channel"),
}
"""For each spec key, the causes or kinds of fault against which it may help."""


def with_options(architecture: Architecture, finding: Finding) -> Finding:
    is_only_sink = architecture.trace.manifest.sinks == {finding.place}  # No other broker replaces that.
    if finding.cause == "fault" and finding.place in architecture.brokers and not is_only_sink:
        if len(architecture.brokers) > 1:
            return finding.with_keys("star.failover_after")
        return finding.with_keys("star.standby", "star.broker")
    table = architecture.trace.schedule.architecture
    if finding.cause in ("queue-full", "evicted"):
        finding = finding.with_keys(*_queue_keys(architecture, finding))
    if finding.cause == "nat" and table == "caching":  # A sleeper pushes, so no request must pass the NAT.
        finding = finding.with_keys("device.sleep")
    involved = {finding.cause, *(outage.kind for outage in finding.faults)}
    related = (key for key, causes in _CAUSES_OF_KEYS.items() if involved.intersection(causes))
    return finding.with_keys(*(key for key in related if key.startswith(f"{table}.")))


def _queue_keys(architecture: Architecture, finding: Finding) -> tuple[str, ...]:
    """The key that sizes the devices' queues in this run, if it bears on the overflow."""
    schedule = architecture.trace.schedule
    option = QUEUE_OPTIONS.get(schedule.architecture)
    if option and schedule.options.get(option):
        return (f"{schedule.architecture}.{option}",)
    if finding.place in architecture.trace.manifest.sinks:
        return ()
    if option or finding.place in schedule.sleepers:
        return ("device.queue_bytes",)
    return ()
