"""Explains the delays of `star`: MQTT's windows, lost connections, and TCP's round trips."""

from __future__ import annotations

from bisect import bisect
from collections.abc import Iterator
from math import ceil, log2

from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.model_client import SILENCE_KEEPALIVES
from edge.mqtt.packets import BROKER
from edge.mqtt.session import SessionConfig
from edge.star.config import PublishConfig
from topologies.metrics.ledger.architectures.base import FULL_RATIO, Architecture, Wait
from topologies.metrics.ledger.blockages import blocks
from topologies.metrics.ledger.causes import SPOOL_KEYS, DelayClaim, Finding
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.rate_limits import RateLimits
from topologies.metrics.ledger.reachability import spec_of
from topologies.metrics.ledger.resources import Resource
from topologies.metrics.ledger.routes import Host, Leg, Routes
from topologies.metrics.records.trace_data import TraceData
from underlay.paths.tcp import HEADER_BYTES

_TCP_FIRST_WINDOW_BYTES = 10 * 1448
_TCP_FIRST_TIMEOUT_S = 1.0
_CONNECT_ROUND_TRIPS = 2
"""One for TCP and one for MQTT."""
_FULL_RADIO = "duty-cycle", "link", "channel", "collisions", "busy-channel", "hidden-terminals"


class Star(Architecture):
    """MQTT over TCP. An observation goes to a broker, and from there to its subscriber."""

    retries = True
    relayed = False

    def __init__(self, trace: TraceData, routes: Routes) -> None:
        super().__init__(trace, routes)
        keepalive_s = self.options.get("keepalive_s")
        # The traces of earlier releases do not record the limits.
        session = SessionConfig(keepalive_s=keepalive_s or 5)
        self._fallback_limits = session.limits(PublishConfig().in_flight_max)
        self.patience_s = 0.0
        for limits in trace.sightings.mqtt_limits.values() or [self._fallback_limits]:
            # A client notices a dead connection, fails one attempt, and waits for the next.
            retry_s = limits.connect_timeout_s, limits.backoff_max_s
            ping_interval_s = keepalive_s or min(limits.keepalive_s, ceil(max(retry_s)))
            silence_s = SILENCE_KEEPALIVES * ping_interval_s
            self.patience_s = max(self.patience_s, silence_s + sum(retry_s))
        self._rate_limits = RateLimits(trace)
        self.brokers = trace.schedule.star_brokers(trace.manifest)

    def legs(self, case: Case) -> tuple[Leg, ...]:
        """The legs on which the pair waited: source to broker, broker to subscriber, or both.

        A source also waits while the broker has no subscriber, so both legs count then.
        """
        copied_s, holder = self._last_handover(case)
        # Delays are measured on the first leg, so the broker that had the observation comes first.
        names = sorted(self.brokers, key=lambda name: name != holder)
        brokers = [Host(name, BROKER, replaceable=len(names) > 1) for name in names]
        to_broker = tuple(Leg(Host(case.source), broker) for broker in brokers)
        from_broker: tuple[Leg, ...] = ()
        for broker in brokers:
            # If it is unknown which broker had the observation, all of them are candidates.
            if not holder or holder == broker.device:
                from_broker += self._onward(broker, case)
        halfway_s = case.made_s + case.deadline_s / 2
        if not (self.options["qos"] and self.trace.sightings.copies):  # Nothing says when the broker had it.
            return to_broker + from_broker
        if copied_s < halfway_s:
            return from_broker
        # A subscriber that is paused or cut off may not have noticed that the broker has dropped it.
        onward = self.routes.at(from_broker, halfway_s)
        is_blocked = any(blocks(outage, onward) for outage in onward.outages(halfway_s, halfway_s))
        if len(self._sinks) > 1 or is_blocked or self._is_offline(case.receiver, halfway_s):
            return to_broker + from_broker
        return to_broker

    def ahead(self, case: Case, holder: str) -> tuple[Leg, ...]:
        if holder != case.source or holder in self.brokers:
            _, broker = self._last_handover(case)
            if broker:
                return super().ahead(case, holder)
        return self._to_brokers(case)

    def all_legs(self, case: Case) -> tuple[Leg, ...]:
        to_broker = self._to_brokers(case)
        return (*to_broker, *(onward for leg in to_broker for onward in self._onward(leg.end, case)))

    def claims(self, wait: Wait) -> Iterator[DelayClaim]:
        case, route, _ = wait
        client = case.source if case.source in route.hosts else case.receiver
        limits = self.trace.sightings.mqtt_limits.get(client, self._fallback_limits)
        window = limits.send_window
        count = float(len(case.flow.made_s))
        if client == case.receiver:
            window = limits.receive_window or BrokerConfig().max_in_flight
            count = len(self.trace.counted.made) / len(self.targets(client))
            if wait.count(self.trace.sightings.spool_full_s):
                # A rate limit fills the spool, or refuses arrivals with the same record.
                limited = self._rate_limits.cause(case.made_s, wait.until_s)
                yield DelayClaim(wait.seconds, limited or Finding("spool", client, keys=SPOOL_KEYS))
        if any(resource.kind != "disk" for resource in route.limits):
            return  # A saturated resource is the bottleneck, so round trips are not.
        # By Little's law, the messages in flight are the rate times the time that each takes. QoS 1 takes one
        # round trip, and QoS 2 takes two.
        if self._per_s(count) * route.round_trip_s * self.options["qos"] >= FULL_RATIO * window:
            yield DelayClaim(wait.seconds, Finding("window", client))
        # Two round trips outlast a timeout, so a missing connection explains the whole wait.
        if 2 * route.round_trip_s >= min(limits.connect_timeout_s, limits.keepalive_s):
            clue = self.clue(wait)
            if clue:
                yield DelayClaim(wait.seconds, clue)
        window_bytes = self.trace.manifest.tcp_window_bytes.get(case.source)
        if window_bytes:
            finding = Finding("tcp-window", case.source, keys=("tcp.window_segments",))
            yield DelayClaim(case.size_bytes // window_bytes * route.round_trip_s, finding)
        yield DelayClaim(self._doublings(case) * route.round_trip_s, Finding("slow-start", case.source))

    def round_trips(self, wait: Wait) -> int:
        case = wait.case
        count = self._doublings(wait.case)
        window_bytes = self.trace.manifest.tcp_window_bytes.get(case.source)
        if window_bytes:
            count = max(count, case.size_bytes // window_bytes)
        if case.source in wait.route.hosts and self._is_offline(case.source, case.made_s + wait.seconds / 4):
            count += _CONNECT_ROUND_TRIPS
        return count

    def clue(self, wait: Wait) -> Finding | None:
        for device in (wait.case.source, wait.case.receiver):
            if self._is_offline(device, wait.case.made_s + wait.seconds / 4):
                return Finding("no-connection", device)
        return None

    def waits_for(self, resource: Resource) -> bool:
        if resource.kind != "disk":
            return True
        # Choose the option that makes this device wait for its disk.
        if resource.device in self._sinks:
            option = "qos"
        elif resource.device in self.brokers:
            option = "durable_broker"
        else:
            option = "durable_queue"
        return bool(self.options.get(option))

    def root_cause(self, wait: Wait, finding: Finding) -> Finding:
        """Blame TCP's repeated handshakes if they saturate a radio that could carry the readings."""
        case = wait.case
        if finding.cause not in _FULL_RADIO or finding.faults:
            return super().root_cause(wait, finding)
        specs = [spec_of(medium) for medium in wait.route.hops.values()]

        def sending_s(size_bytes: int) -> float:
            return max((spec.airtime_s(size_bytes) / spec.pacing_ratio for spec in specs), default=0.0)

        load_ratio = self._per_s(len(case.flow.made_s)) * sending_s(HEADER_BYTES + case.size_bytes)
        repeats = sending_s(HEADER_BYTES) > _TCP_FIRST_TIMEOUT_S
        if repeats and load_ratio < 1 and self._is_offline(case.source, case.made_s + wait.seconds / 4):
            return Finding("tcp-handshake", case.source, keys=finding.keys)
        return finding

    def _to_brokers(self, case: Case) -> tuple[Leg, ...]:
        return tuple(Leg(Host(case.source), Host(name, BROKER)) for name in self.brokers)

    def _doublings(self, case: Case) -> int:
        """How often TCP's congestion window doubles until the observation has been sent."""
        return ceil(log2(case.size_bytes / _TCP_FIRST_WINDOW_BYTES + 1)) - 1

    def _is_offline(self, device: str, t_s: float) -> bool:
        """Whether a device had no connection to a broker at a time."""
        changes = self.trace.sightings.sessions[device]
        index = bisect(changes, (t_s,))
        if not index:
            return True  # It has not connected yet.
        since_s, connected, broker = changes[index - 1]
        if not connected:
            return True
        crashes = self.routes.outage_index.memory_losses
        # A crash of the client or its broker ends the connection, even without a record of that.
        ends = crashes(device).first_after(since_s), crashes(broker, BROKER).first_after(since_s)
        return any(outage and outage.start_s < t_s for outage in ends)
