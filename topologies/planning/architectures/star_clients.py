"""The settings of a star's MQTT clients, and those of the broker that suit them.

Timers and windows that the spec omits follow each client's slowest route to the brokers
(`topologies.planning.timing.pace`). On fast links the defaults of `edge.mqtt` apply. On a quiet workload the
idle timers are longer.

A client's *patience* is how long it waits for the broker. The keep-alive, the connect timeout and the backoff
are derived from it:

    patience = max(5 s, 4 * round trip + 10 * turn + 2 * backlog)

The *turn* is the time that the busiest link, channel or duty cycle on the route needs to carry a small packet
each way for all its clients. The *backlog* is the time that it needs for each client's largest observation.
The constants below give the reason for each factor. Where a radio must pause after each frame, the patience
also covers `HANDSHAKE_PAUSES` such pauses. With a standby, and for viewers that stay subscribed, the deadline
limits the last term. With `tls`, connecting may take as much longer as a full handshake needs.
"""

from __future__ import annotations

from math import ceil, inf

import msgspec

from edge.mqtt.messages import VIEWERS_SUFFIX, subscription_identifier
from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.model_client import SILENCE_KEEPALIVES
from edge.mqtt.mosquitto import NEVER_EXPIRES
from edge.mqtt.session import SessionConfig
from edge.queues.device_queue import READING_BYTES_MAX
from edge.sleeping.cycle import SleepConfig
from edge.star.config import PublishConfig, StarConfig, SubscribeConfig
from edge.star.topics import FILTER, topic_for
from topologies.network.nat import Barriers
from topologies.planning.airtime import peak_bytes
from topologies.planning.experiment import Experiment
from topologies.planning.gateways import sources_of
from topologies.planning.sleep_state import keeps_connection, usual_sleep_s
from topologies.planning.timing.idle import BUSY_PERIOD_S, IdleScale, idle_scale_of
from topologies.planning.timing.pace import PACKET_BYTES, Pace, paces
from topologies.planning.timing.sleep import stream_byte_s
from topologies.spec.architectures.star import KEEPALIVE_S_MAX, SESSION_EXPIRY_S, StarOptions
from underlay.encryption import FULL_FLIGHTS_BYTES, ClientTls
from underlay.paths.hops import class_a_waits_s
from underlay.paths.tcp import SEGMENT_BYTES_MAX

PATIENCE_S_MIN = 5.0
PATIENCE_ROUND_TRIPS = 4
"""Connecting takes two round trips, and a ping's answer must come within half a keep-alive. Both are doubled,
so that one packet may be lost."""
PATIENCE_TURNS = 10
"""Pings then use about a tenth of the route's capacity, and there is time for all clients' handshakes."""
PATIENCE_BACKLOGS = 2
"""A ping waits behind the photographs in the queues, and its answer must come within half a keep-alive."""
BACKLOG_DEADLINE_RATIO = 0.25
"""A failover takes nearly three times the patience, and must leave time to deliver."""
BACKOFF_PATIENCE_RATIO = 0.1
WINDOW_ROUND_TRIPS = 2
"""A window that covers one round trip only keeps up. With two, a backlog drains as fast as it grew."""
WINDOW_MAX = 1000
KEEPALIVE_PERIODS = 1.5
"""A publisher's next reading comes before a ping is due, even with jitter."""
NAT_PING_RATIO = 0.9
PAHO_KEEPALIVE_S = 60
SINK_DEADLINE_RATIO = 0.5
"""A dead connection is noticed within 1.5 keep-alives, which leaves a quarter of the deadline to recover."""
REACTION_RATIO = 0.1
"""The share of the deadline, or of a shorter period, that may pass before a client finds its broker back."""
EXPIRY_SLEEPS = 4
"""A session outlasts this many of a device's longest sleeps."""
LINGER_ROUND_TRIPS = 1.5
"""For DISCONNECT and TCP's close."""
KEPT_LINGER_S = 0.05
"""Lets TCP's delayed acknowledgement of the broker's last answer leave."""
HANDSHAKE_PAUSES = 40
"""TCP repeats each packet of the handshakes several times while the first copy waits out a pause."""
_EXPIRY_S_MAX = 10**9
_BROKER = BrokerConfig()
_SESSION = SessionConfig()
_PUBLISH = PublishConfig()


def identifier_of(experiment: Experiment) -> int:
    """The MQTT subscription identifier. It is 0 in experiments, which never resume with other sources."""
    if not experiment.unending:
        return 0
    sources = sources_of(experiment.spec, live=True)
    return subscription_identifier((*sources, *sorted(experiment.urgent_kinds)))


def has_other_publishers(experiment: Experiment) -> bool:
    """Whether users or programs may publish, under any name of a device or kind."""
    return bool(experiment.unending or experiment.spec.program or experiment.spec.gateway.source)


def urgent_client_id(device: str) -> str:
    return f"{device}.urgent"


class Clients:
    """The settings of each client, and those of the broker that suit them."""

    def __init__(self, experiment: Experiment, options: StarOptions, brokers: tuple[str, ...]) -> None:
        self._experiment = experiment
        self._options = options
        self._brokers = brokers
        self.durable = experiment.unending and options.queues_for_sink
        clients = dict.fromkeys((*experiment.sources, *experiment.subscribers))
        network = experiment.topology.network
        self._barriers = Barriers(network)
        self._largest_bytes = _largest_bytes(experiment)
        kinds = {sensor.kind for sensors in experiment.sources.values() for sensor in sensors}
        self.urgent_filters: tuple[str, ...] = ()
        """The subscriptions of a second connection."""
        self.usual_kinds: tuple[str, ...] = ("+",)
        """Those of the first. MQTT has no filter for "all but". Where other kinds may come, the wildcard
        stays, and the first connection ignores its copies of urgent readings."""
        if has_other_publishers(experiment) or kinds - experiment.urgent_kinds:
            self.urgent_filters = tuple(topic_for("+", kind) for kind in sorted(experiment.urgent_kinds))
        if self.urgent_filters and not has_other_publishers(experiment):
            self.usual_kinds = tuple(sorted(kinds - experiment.urgent_kinds))
        subscribers = set(filter(experiment.subscribes, clients))
        self._paces = paces(
            network, clients, brokers, self._largest_bytes, subscribers, experiment.detours, experiment.slowed
        )
        self._pauses_s = {device: pace.turn_s - pace.airtime_s for device, pace in self._paces.items()}
        """The silence after each frame: for a duty cycle, or for the receive windows of class A."""
        for (device, _), wait_s in class_a_waits_s(network).items():
            self._pauses_s[device] = max(self._pauses_s.get(device, 0.0), wait_s)
        self._fixed_timeouts = {
            device.name for device in network.devices if device.sleep and device.sleep.timeout_s
        }
        rates: dict[str, float] = {}
        for device, sensors in experiment.sources.items():
            rates[device] = sum(1 / sensor.period_s for sensor in sensors)
        total_rate = sum(rates.values())
        self._send_windows = {
            device: self._window(device, rate, _PUBLISH.in_flight_max) for device, rate in rates.items()
        }
        self._receive_windows = {
            device: self._window(device, total_rate, _BROKER.max_in_flight)
            for device in experiment.subscribers
        }
        longest_expiry_s = max(map(self._expiry_s, clients), default=0)
        expiry_hours = ceil(longest_expiry_s / 3600)
        self.broker = BrokerConfig(
            max_in_flight=max((_BROKER.max_in_flight, *self._send_windows.values())),
            max_queued=options.broker_queue_messages or 0,
            max_queued_bytes=options.broker_capacity_bytes(experiment.all_queues_bytes),
            autosave_interval_s=options.broker_save_interval_s,
            autosave_on_changes=options.durable_broker,
            session_expiry_s=3600 * expiry_hours,
        )

    def config(self, device: str, filters: tuple[str, ...]) -> StarConfig:
        experiment = self._experiment
        uses_shards = experiment.has_several_sinks and device in experiment.topology.sinks
        if device not in self._paces:
            return StarConfig(self._brokers)
        publish = self._publish(device) if device in experiment.sources else None
        subscribe = None
        if experiment.subscribes(device) and not uses_shards:
            if filters == (FILTER,):
                filters = tuple(topic_for("+", kind) for kind in self.usual_kinds)
            subscribe = SubscribeConfig(
                qos=self._options.qos,
                deliver_to=experiment.deliver_to(device),
                filters=filters,
                announce=experiment.unending,
                identifier=identifier_of(experiment),
                urgent_filters=self.urgent_filters,
            )
        needs_second = bool(subscribe and self.urgent_filters) or self._overtakes_own_pictures(device)
        return StarConfig(
            self._brokers,
            publish=publish,
            subscribe=subscribe,
            session=self.session(device),
            urgent_kinds=experiment.urgent_kinds,
            urgent_session=self._urgent_session(device) if needs_second else None,
        )

    def session(self, device: str) -> SessionConfig:
        options = self._options
        patience_s = max(self._patience_s(self._paces[device]), self._handshake_s(device))
        backoff_s = options.backoff_s or BACKOFF_PATIENCE_RATIO * patience_s
        window = self._receive_windows.get(device, 0)
        # A durable broker has no window of its own, and keeps a sink's queue however long the sink is away.
        if not self.durable and window == self.broker.max_in_flight == _BROKER.max_in_flight:
            window = 0  # The broker's default applies.
        expiry_s = self._expiry_s(device)
        if self.durable and device in self._experiment.topology.sinks:
            expiry_s = NEVER_EXPIRES
        session = SessionConfig(
            clean_start=not options.persistent,
            session_expiry_s=expiry_s,
            keepalive_s=options.keepalive_s or min(ceil(patience_s), KEEPALIVE_S_MAX),
            connect_timeout_s=options.connect_timeout_s
            or patience_s + self._tls_s(device, self._paces[device]),
            backoff_base_s=backoff_s,
            backoff_max_s=options.backoff_max_s or max(_SESSION.backoff_max_s, patience_s, backoff_s),
            receive_maximum=window,
            start_spread_s=self._start_spread_s(device),
            spread_pings=options.start_spread_s != 0,
            tls=self._tls(device),
        )
        return self._with_idle_timers(device, session)

    def viewer_sessions(self) -> dict[str, SessionConfig]:
        """The connection of each device's viewers. It keeps no state at the broker."""
        experiment = self._experiment
        options = self._options
        if not experiment.requests:
            return {}
        clients = dict.fromkeys((*self._paces, *experiment.requests))
        network = experiment.topology.network
        routes = paces(
            network,
            clients,
            self._brokers,
            self._largest_bytes,
            detours=experiment.detours,
            slowed=experiment.slowed,
        )
        sessions = {}
        for device in experiment.requests:
            patience_s = self._patience_s(routes[device], only_listens=options.viewers_stay_subscribed)
            keepalive_s = min(ceil(max(patience_s, self._reaction_s(device))), KEEPALIVE_S_MAX)
            sessions[device] = SessionConfig(
                client_id=device + VIEWERS_SUFFIX,
                clean_start=True,
                session_expiry_s=0,
                keepalive_s=options.keepalive_s or keepalive_s,
                connect_timeout_s=options.connect_timeout_s
                or patience_s + self._tls_s(device, routes[device]),
                backoff_base_s=options.backoff_s or BACKOFF_PATIENCE_RATIO * patience_s,
                backoff_max_s=options.backoff_max_s or max(_SESSION.backoff_max_s, patience_s),
                spread_pings=True,
                tls=self._tls(device),
            )
        return sessions

    def sleep(self, device: str) -> SleepConfig:
        """The device's sleep settings, with time for TCP.

        MQTT acknowledges only whole messages, so a photograph that times out must be sent again from its
        start. The timeout therefore allows for a rate as low as one segment per round trip. The keep-alive
        detects a dead connection earlier.
        """
        config = self._experiment.sleep[device]
        pace = self._paces[device]
        timeout_s = config.timeout_s
        byte_s = config.byte_s
        if device not in self._fixed_timeouts:
            timeout_s = max(timeout_s, self._handshake_s(device)) + self._tls_s(device, pace)
            timeout_s += self.session(device).reply_timeout_s  # A kept connection may turn out to be dead.
        if self._largest_bytes[device] > SEGMENT_BYTES_MAX:
            byte_s = stream_byte_s(byte_s, pace.round_trip_s)
        linger_s = self._linger_s(device, round_trip_s=config.linger_s)
        return msgspec.structs.replace(config, timeout_s=timeout_s, byte_s=byte_s, linger_s=linger_s)

    def _overtakes_own_pictures(self, device: str) -> bool:
        """Whether a publisher needs a second connection. Among small messages, its queue's order suffices."""
        experiment = self._experiment
        has_urgent = any(
            sensor.kind in experiment.urgent_kinds for sensor in experiment.sources.get(device, ())
        )
        return has_urgent and self._largest_bytes[device] > READING_BYTES_MAX

    def _urgent_session(self, device: str) -> SessionConfig:
        """It pings only to outlast a NAT. The first connection, or a missing reply, shows a failure."""
        session = self.session(device)
        reply_timeout_s = 0.0
        if not self._experiment.subscribes(device):
            reply_timeout_s = session.reply_timeout_s or SILENCE_KEEPALIVES * session.keepalive_s
        return msgspec.structs.replace(
            session,
            client_id=urgent_client_id(device),
            keepalive_s=_keepalive_s(session, NAT_PING_RATIO * self._nat_timeout_s(device)),
            reply_timeout_s=reply_timeout_s,
        )

    def _linger_s(self, device: str, round_trip_s: float) -> float:
        """How long a sleeper's network stays up after its last message is confirmed."""
        is_kept = keeps_connection(self._experiment, device)
        closing_s = LINGER_ROUND_TRIPS * round_trip_s
        if self._options.qos:
            return KEPT_LINGER_S if is_kept else closing_s
        # With QoS 0, the broker has sent no answer to acknowledge, and DISCONNECT has left with the data.
        return 0.0 if is_kept else min(closing_s, KEPT_LINGER_S)

    def _patience_s(self, pace: Pace, *, only_listens: bool = False) -> float:
        """How long a client waits for the broker, unless the spec says otherwise.

        Giving up early gains nothing if there is one broker, and the client's next request reveals its
        restart. Otherwise the client must not wait out the worst backlog while the deadline passes.
        """
        spec = self._experiment.spec
        exchanges_s = PATIENCE_ROUND_TRIPS * pace.round_trip_s + PATIENCE_TURNS * pace.turn_s
        backlogs_s = PATIENCE_BACKLOGS * pace.backlog_s
        if self._options.standby or only_listens:
            backlogs_s = min(backlogs_s, BACKLOG_DEADLINE_RATIO * spec.deadlines.shortest_s)
        return max(PATIENCE_S_MIN, exchanges_s + backlogs_s)

    def _handshake_s(self, device: str) -> float:
        """How long pauses can delay connecting. With Linux's defaults, TCP would give up earlier."""
        if not self._experiment.spec.tcp.embedded:
            return 0.0
        return HANDSHAKE_PAUSES * self._pauses_s[device]

    def _tls(self, device: str) -> ClientTls | None:
        tls = self._experiment.spec.tls
        if not tls:
            return None
        return ClientTls(resumes=tls == "resumed", compute_s=self._experiment.tls_handshake_s(device))

    def _tls_s(self, device: str, pace: Pace) -> float:
        """What a full handshake adds to connecting, if all clients connect at once and a packet is lost."""
        tls = self._tls(device)
        if tls is None:
            return 0.0
        transfer_s = pace.turn_s * sum(FULL_FLIGHTS_BYTES) / PACKET_BYTES
        return PATIENCE_ROUND_TRIPS * pace.round_trip_s + transfer_s + tls.compute_s

    def _with_idle_timers(self, device: str, session: SessionConfig) -> SessionConfig:
        """Lengthen the default timers as far as the workload allows. The spec's own values stay.

        The rule is that a client pings only as often as it needs to notice a failure in time:

        - A sleeper never pings while idle.
        - A publisher needs no pings between its readings, because a missing reply reveals a failure.
        - A subscriber gets no replies, so it must ping (`_sink_keepalive_s`).
        - A publisher whose failover would miss the deadline if it began only at the next reading pings once
          in each `_reaction_s`.
        - A subscriber that would lose messages meanwhile keeps its short timers (`_may_notice_late`).

        For example, with a reading every 600 s and a deadline of 300 s, a publisher's keep-alive is 900 s,
        and the sink's is 150 s.
        """
        if device in self._experiment.sleep:
            return self._with_sleeper_timers(device, session)
        options = self._options
        subscribes = self._experiment.subscribes(device)
        scale = self._idle_scale(device)
        if subscribes and not self._may_notice_late(device):
            return session
        if subscribes and not options.keepalive_s:
            keepalive_s = _keepalive_s(session, self._sink_keepalive_s(device))
            session = msgspec.structs.replace(session, keepalive_s=keepalive_s)
        if scale is None:
            return session
        reaction_s = self._reaction_s(device)
        backoff_max_s = options.backoff_max_s or max(session.backoff_max_s, reaction_s)
        session = msgspec.structs.replace(session, backoff_max_s=backoff_max_s)
        if options.keepalive_s or subscribes:
            return session
        if options.standby and self._failover_s(device, session) > scale.deadline_s:
            return msgspec.structs.replace(session, keepalive_s=_keepalive_s(session, reaction_s))
        period_s = scale.period_s
        if self._overtakes_own_pictures(device):  # Urgent readings do not keep this connection alive.
            sensors = self._experiment.sources[device]
            period_s = min(
                sensor.period_s for sensor in sensors if sensor.kind not in self._experiment.urgent_kinds
            )
        return self._with_publisher_timers(device, session, period_s)

    def _sink_keepalive_s(self, device: str) -> float:
        """As long as the deadline allows, unless a NAT would forget the connection.

        Observations pile up at the broker, or are lost with QoS 0, while the sink is away. So it waits longer
        than a stock client only if the sensors do. With a short deadline, a busy sink waits just long enough
        that the next reading comes before a ping is due.
        """
        spec = self._experiment.spec
        if spec.idle_timers == "fixed":
            return 0.0
        allowed_s = SINK_DEADLINE_RATIO * spec.deadlines.shortest_s
        period_s = min((sensor.period_s for sensor in spec.sensor), default=PAHO_KEEPALIVE_S)
        useful_s = max(PAHO_KEEPALIVE_S, period_s)
        if period_s <= BUSY_PERIOD_S and allowed_s < PAHO_KEEPALIVE_S:
            useful_s = KEEPALIVE_PERIODS * period_s
        return min(allowed_s, useful_s, NAT_PING_RATIO * self._nat_timeout_s(device))

    def _with_sleeper_timers(self, device: str, session: SessionConfig) -> SessionConfig:
        """A connection that is kept during sleep must outlast it, so only a missing reply ends it."""
        session = msgspec.structs.replace(session, spread_pings=False)
        if not keeps_connection(self._experiment, device):
            return session
        return msgspec.structs.replace(
            session,
            keepalive_s=self._options.keepalive_s or KEEPALIVE_S_MAX,
            reply_timeout_s=SILENCE_KEEPALIVES * self._patience_s(self._paces[device]),
            idle_pings=False,
        )

    def _with_publisher_timers(self, device: str, session: SessionConfig, period_s: float) -> SessionConfig:
        """The keep-alive outlasts the period, but a reply is due as soon as with the short keep-alive."""
        options = self._options
        keepalive_s = _keepalive_s(session, KEEPALIVE_PERIODS * period_s)
        silence_s = session.keepalive_s
        if options.qos == 0:
            # Nothing repeats what is lost with a connection. So it must not expire in a NAT, and without a
            # standby the client waits as long as stock paho, to let TCP outlast a short cut.
            keepalive_s = min(
                keepalive_s, _keepalive_s(session, NAT_PING_RATIO * self._nat_timeout_s(device))
            )
            if not options.standby:
                silence_s = max(silence_s, min(keepalive_s, PAHO_KEEPALIVE_S))
        reply_timeout_s = SILENCE_KEEPALIVES * silence_s
        return msgspec.structs.replace(
            session, keepalive_s=keepalive_s, reply_timeout_s=reply_timeout_s, spread_pings=False
        )

    def _nat_timeout_s(self, device: str) -> float:
        """After how long a NAT between a client and its brokers forgets an idle connection."""
        nats = (self._barriers.between(broker, device) for broker in self._brokers)
        return min((nat.tcp_timeout_s for nat in nats if nat), default=inf)

    def _idle_scale(self, device: str) -> IdleScale | None:
        """A subscriber's timers follow the whole network's sensors, and a publisher's follow its own."""
        experiment = self._experiment
        if experiment.subscribes(device):
            return experiment.idle_scale()
        if device in experiment.sources:
            return idle_scale_of(experiment.spec, experiment.sources[device], busy_period_s=0.0)
        return experiment.idle_scale(device)

    def _reaction_s(self, device: str) -> float:
        """How late a client may notice a change, or 0 if it has fixed timers or sleeps."""
        scale = self._idle_scale(device)
        if scale is None or device in self._experiment.sleep:
            return 0.0
        return REACTION_RATIO * min(scale.period_s, scale.deadline_s)

    def _may_notice_late(self, device: str) -> bool:
        """Whether a subscriber may take its time to notice that the broker restarted.

        The broker keeps the messages of a persistent session. Without one, a publisher with QoS 1 repeats a
        message that found no subscriber. QoS 0 must not pay for more pings than QoS 1.
        """
        experiment = self._experiment
        options = self._options
        if experiment.unending or device not in experiment.topology.sinks:
            return False
        # Another subscription hides that the sink has none.
        has_others = options.viewers_stay_subscribed or experiment.spec.subscribers == "all"
        return options.persistent or (options.qos < 2 and not has_others)

    def _failover_s(self, device: str, session: SessionConfig) -> float:
        """The delay of a reading that finds its broker silent, and goes to the other one."""
        reconnect_s = session.backoff_base_s + PATIENCE_ROUND_TRIPS * self._paces[device].round_trip_s
        attempts_s = (self._options.failover_after - 1) * (session.connect_timeout_s + session.backoff_base_s)
        return SILENCE_KEEPALIVES * session.keepalive_s + attempts_s + reconnect_s

    def _expiry_s(self, device: str) -> int:
        options = self._options
        sleep = self._experiment.sleep.get(device)
        if not options.persistent:
            return 0
        if options.session_expiry_s:
            return options.session_expiry_s
        if sleep is None:
            return SESSION_EXPIRY_S
        away_s = max(usual_sleep_s(self._experiment, device), sleep.backoff_max_s)
        return max(SESSION_EXPIRY_S, ceil(min(EXPIRY_SLEEPS * away_s, _EXPIRY_S_MAX)))

    def _publish(self, device: str) -> PublishConfig:
        options = self._options
        return PublishConfig(
            qos=options.qos,
            retain=options.retain,
            in_flight_max=self._send_windows[device],
            queue_max=options.queue_messages,
            queue_bytes=self._experiment.queue_bytes(device),
            durable_queue=options.durable_queue,
            unheard_retry_s=2 * self.session(device).backoff_base_s,
            unheard_retry_max_s=min(self._reaction_s(device), options.backoff_max_s or inf),
            failover_after=options.failover_after,
        )

    def _window(self, device: str, rate_per_s: float, default_window: int) -> int:
        """Size the window of unacknowledged messages.

        A message stays in the window for one round trip with QoS 1, and for two with QoS 2.
        """
        in_flight = rate_per_s * self._paces[device].round_trip_s * self._options.qos
        window = max(default_window, ceil(WINDOW_ROUND_TRIPS * in_flight))
        return self._options.in_flight_max or min(window, WINDOW_MAX)

    def _start_spread_s(self, device: str) -> float:
        """The time over which the clients' first connections are spread.

        A subscriber misses what is published before it subscribes, so it starts within the warm-up.
        """
        experiment = self._experiment
        spread_s = self._options.start_spread_s
        if device in experiment.topology.sinks:
            return 0.0
        if spread_s is None:
            spread_s = PATIENCE_TURNS * self._paces[device].airtime_s
        if experiment.subscribes(device):
            return min(spread_s, experiment.spec.warmup_s / 2)
        return spread_s


def _keepalive_s(session: SessionConfig, wanted_s: float) -> int:
    return max(session.keepalive_s, ceil(min(wanted_s, KEEPALIVE_S_MAX)))


def _largest_bytes(experiment: Experiment) -> dict[str, int]:
    return {device: max(map(peak_bytes, sensors)) for device, sensors in experiment.sources.items()}
