"""Star: every birdhouse is an MQTT client of one broker, the single point of failure.

This module places the brokers and clients. `star_clients` derives their timers and windows.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from edge.mqtt.frames import TlsFrames, carries_publish
from edge.mqtt.ignored_topics import REPORT_TOPIC
from edge.mqtt.messages import CLIENT, URGENT_CLIENT
from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.model_client import ModelClient
from edge.mqtt.mosquitto import SinkSession, durable_mosquitto, mosquitto
from edge.mqtt.packets import PORT
from edge.mqtt.saved_sessions import SavedSession
from edge.sleeping.cycle import DutyCycle
from edge.sleeping.star import SleepingStar
from edge.star.config import StarConfig
from edge.star.node import Star
from edge.star.topics import FILTER
from edge.viewers.star import CLIENT as VIEWERS_CLIENT
from edge.viewers.star import StarViewers, SubscribedViewers
from gateway.delivery.destinations.topics import paho_client
from gateway.delivery.routing.targets import Topic
from gateway.ingest.precedence import preference
from gateway.observations.formats.source import MALFORMED_TOPICS, Source, subscriptions
from topologies.planning.architectures import Deployment
from topologies.planning.architectures.star_clients import (
    Clients,
    has_other_publishers,
    identifier_of,
    urgent_client_id,
)
from topologies.planning.experiment import Experiment
from topologies.planning.gateways import sources_of
from topologies.planning.sleep_state import keeps_connection
from topologies.spec.architectures.star import StarOptions
from underlay.errors import InputError
from underlay.plan import Binding, BindingPlan, DevicePlan, ProgramPlan, merge_plans
from underlay.security.run_certificates import RunCertificates

if TYPE_CHECKING:
    from gateway.ingest.shards import ShardsConfig

_PLACEHOLDER = "(?!^birdhouse(/|$))[^/]+"
"""A topic that starts with `{device}` must not claim the messages under our prefix."""


def deploy(experiment: Experiment) -> Deployment:
    """Place the brokers, and a client on every source and subscriber."""
    options = experiment.options
    assert isinstance(options, StarOptions)
    brokers = experiment.brokers
    certificates = RunCertificates() if experiment.spec.tls else None
    engine = partial(_tls_client, certificates) if certificates else paho_client
    client = BindingPlan(CLIENT, ModelClient, engine, PORT)
    urgent_client = BindingPlan(URGENT_CLIENT, ModelClient, engine, PORT)
    clients = Clients(experiment, options, brokers)
    sources = sources_of(experiment.spec, live=experiment.unending)
    if clients.durable:
        broker = _durable_broker(experiment, clients, sources, certificates)
    else:
        saved_sessions = tuple(_saved_sessions(experiment, options, clients, sources))
        broker_config = msgspec.structs.replace(clients.broker, saved_sessions=saved_sessions)
        broker = mosquitto(broker_config, certificates=certificates)
    gateway_client = partial(
        _gateway_client, sources=sources, own_topics=_own_topics(experiment), live=experiment.unending
    )
    devices = {}
    for device in experiment.topology.roles:
        is_sink = device in experiment.topology.sinks
        has_gateway = is_sink and experiment.tier is not None
        extra_filters = _extra_filters(experiment) if is_sink else ()
        gateway_sources = sources if has_gateway else ()
        config = clients.config(device, subscriptions(gateway_sources, extra_filters))
        programs = (broker,) if device in brokers else ()
        if config.publish is None and config.subscribe is None:
            devices[device] = DevicePlan(programs=programs)
            continue
        if device in experiment.sleep:
            sleeper = partial(SleepingStar, config, keep_connection=keeps_connection(experiment, device))
            node = experiment.node(partial(DutyCycle, sleeper, clients.sleep(device)))
        elif has_gateway:
            node = experiment.node(partial(gateway_client, config))
        elif experiment.unending and device == experiment.topology.sink:
            # Users publish numbers and JSON to a live network, whether or not it has a gateway.
            node = experiment.node(partial(_gateway_client, config, (), "", live=False))
        else:
            node = experiment.node(partial(Star, config))
        own_clients = (client, urgent_client) if config.urgent_session else (client,)
        devices[device] = DevicePlan(nodes=(node,), bindings=own_clients, programs=programs)
    if experiment.has_several_sinks:
        from gateway.ingest.shards import shard_plan

        for sink in experiment.topology.sinks:
            shards = _shards(experiment, options, clients, sources, sink)
            devices[sink] = merge_plans(devices[sink], shard_plan(shards, engine))
    if options.retain:
        viewers = SubscribedViewers if options.viewers_stay_subscribed else StarViewers
        for device, session in clients.viewer_sessions().items():
            node = experiment.viewers_node(device, viewers, brokers, session)
            bindings = (BindingPlan(VIEWERS_CLIENT, ModelClient, engine, PORT),)
            devices[device] = merge_plans(devices[device], DevicePlan(nodes=(node,), bindings=bindings))
    return Deployment(devices, TlsFrames() if certificates else carries_publish, shards_observations=True)


def _tls_client(certificates: RunCertificates) -> Binding:
    from edge.mqtt.paho_tls import TlsBinding  # only the emulation needs paho

    return TlsBinding(certificates)


def _saved_sessions(
    experiment: Experiment, options: StarOptions, clients: Clients, sources: tuple[Source, ...]
) -> Iterator[SavedSession]:
    """The subscribers' sessions. A run shows a deployed network, whose broker saved them long ago.

    Without them, a broker that crashed before its first save would forget its subscribers. Publishers would
    repeat each message until the sink is back, or lose it if a viewer has subscribed in the meantime.
    """
    if not options.persistent or options.qos == 0:
        return  # The broker queues nothing for an absent subscriber.
    sinks = experiment.topology.sinks
    for device in experiment.subscribers:
        has_gateway = device in sinks and experiment.tier is not None
        config = clients.config(device, subscriptions(sources if has_gateway else (), ()))
        if config.subscribe:
            expiry_s = config.session.session_expiry_s
            yield SavedSession(device, device, config.subscribe.filters, options.qos, expiry_s)
            if clients.urgent_filters:
                yield SavedSession(
                    urgent_client_id(device), device, clients.urgent_filters, options.qos, expiry_s
                )
    if experiment.has_several_sinks:
        from gateway.ingest.shards import client_id_of

        shards = _shards(experiment, options, clients, sources, experiment.topology.sink)
        for shard, filters in enumerate(shards.filters):
            owner = preference(shard, sinks)[0]
            yield SavedSession(
                client_id_of(shard), owner, filters, options.qos, shards.session.session_expiry_s
            )


def _durable_broker(
    experiment: Experiment,
    clients: Clients,
    sources: tuple[Source, ...],
    certificates: RunCertificates | None,
) -> ProgramPlan:
    """Plan a broker that loses nothing, for a live network with real data. Experiments study the loss."""
    assert isinstance(experiment.options, StarOptions)
    # The gateways of a live network share one shard.
    client_id = "gateways-shard0" if experiment.has_several_sinks else experiment.topology.sink
    if experiment.tier is None:
        sources = ()
    session = SinkSession(
        client_id=client_id,
        filters=subscriptions(sources, _extra_filters(experiment)),
        qos=experiment.options.qos,
        read_filters=(FILTER, *MALFORMED_TOPICS, *(source.filter for source in sources)),
        identifier=identifier_of(experiment),
        own_topics=_own_topics(experiment),
    )
    sessions: tuple[SinkSession, ...] = (session,)
    if clients.urgent_filters:
        client_id = "gateways-shard1" if experiment.has_several_sinks else urgent_client_id(client_id)
        sessions += (msgspec.structs.replace(session, client_id=client_id, filters=clients.urgent_filters),)
    return durable_mosquitto(clients.broker, sessions, certificates=certificates)


def _extra_filters(experiment: Experiment) -> tuple[str, ...]:
    """What a sink subscribes to besides readings."""
    if not experiment.unending:
        return ()
    if experiment.tier is None:
        return MALFORMED_TOPICS
    return (*MALFORMED_TOPICS, REPORT_TOPIC)


def _own_topics(experiment: Experiment) -> str:
    """A regular expression for the topics of all MQTT destinations."""
    patterns = []
    for routing in experiment.gateways.values():
        for destination in routing.destination.values():
            if isinstance(destination, Topic):
                # Split the topic at its placeholders, and let each placeholder match within one level.
                literals = destination.topic_of(device="+", kind="+").split("+")
                patterns.append(_PLACEHOLDER.join(map(re.escape, literals)))
    return "|".join(patterns)


def _gateway_client(config: StarConfig, sources: tuple[Source, ...], own_topics: str, *, live: bool) -> Star:
    from gateway.observations.formats.decoder import Decoder

    decoder = Decoder(sources, own_topics)
    if live and config.subscribe and config.subscribe.deliver_to:
        from gateway.ingest.ignored import GatewayStar

        return GatewayStar(config, decoder.by_topic, decoder.retained, report_to=config.subscribe.deliver_to)
    return Star(config, decoder.by_topic, decoder.retained)


def _shards(
    experiment: Experiment, options: StarOptions, clients: Clients, sources: tuple[Source, ...], sink: str
) -> ShardsConfig:
    """Configure how redundant gateways divide the MQTT subscriptions. Raises InputError.

    Sessions must persist, so that a gateway that takes over a session gets its unacknowledged messages.
    """
    from gateway.ingest.shards import ShardsConfig

    if options.qos == 0 or not options.persistent:
        raise InputError(
            "failover between gateways requires persistent sessions and a QoS of at least 1",
            key="star.qos" if options.qos == 0 else "star.persistent",
            hint="set qos = 1 and persistent = true, or storage.gateways = 1",
        )
    session = clients.session(sink)
    share = experiment.timing.share(experiment.shards)
    return ShardsConfig(
        gateways=experiment.topology.sinks,
        brokers=experiment.brokers,
        devices=() if has_other_publishers(experiment) else tuple(experiment.sources),
        kinds=clients.usual_kinds,
        urgent_filters=clients.urgent_filters,
        shards=experiment.shards,
        beat_s=share.beat_s,
        timeout_s=share.timeout_s,
        qos=options.qos,
        sources=sources,
        extra_filters=_extra_filters(experiment),
        own_topics=_own_topics(experiment),
        identifier=identifier_of(experiment),
        report_broker=experiment.unending,
        session=msgspec.structs.replace(
            session, receive_maximum=session.receive_maximum or BrokerConfig().max_in_flight
        ),
    )
