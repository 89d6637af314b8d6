"""Builds the configuration and the program plan with which a fabric starts mosquitto.

The configuration deliberately retains mosquitto's weak durability. It acknowledges a QoS 1 message after
forwarding it, but saves its state only every `autosave_interval` seconds (1800 by default). A power cut loses
the changes since then. `autosave_on_changes` narrows this gap at one disk write per message.
`durable_mosquitto` closes it, for networks that are up.

Source: mosquitto.conf(5), mosquitto 2.0.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial
from math import ceil

import msgspec
from msgspec.structs import replace

from edge.mqtt.model_broker import BrokerConfig, ModelBroker
from edge.mqtt.packets import BROKER, PORT, TLS_PORT
from edge.mqtt.saved_sessions import DATABASE_FILE, database_with
from underlay.kernel.system import find_program
from underlay.own_packages import PREFER_OWN
from underlay.plan import ProgramPlan
from underlay.security.run_certificates import CHAIN_FILE, KEY_FILE, RunCertificates

CONFIGURATION_FILE = "mosquitto.conf"
MESSAGE_BYTES_MAX = 4 * 1024 * 1024
"""A payload of this size fits, which is more than any birdhouse sends."""
ACCEPTED_PACKET_BYTES_MAX = MESSAGE_BYTES_MAX + 4096
"""The broker disconnects a client that announces a larger packet. The margin is for topic and properties."""
NEVER_EXPIRES = 0xFFFF_FFFF
"""The session expiry interval that means no expiry (MQTT 5, 3.1.2.11.2)."""
_WINDOW_MAX = 0xFFFF
"""No client can exceed this window, because there are no more packet identifiers."""
_SPARE_MESSAGES, _SPARE_BYTES = 1000, MESSAGE_BYTES_MAX
"""Spare room in mosquitto's queues above the proxy's limit, for last-will messages, which cannot wait."""
_SETTING_MAX = 2**31 - 1
LOOPBACK = "127.0.0.1"
BEHIND_PROXY_PORT = 11_883
"""mosquitto's port on the device's loopback interface, when the proxy listens on the usual MQTT port."""


class SinkSession(msgspec.Struct, frozen=True):
    """A persistent session that must exist before anybody publishes."""

    client_id: str
    filters: tuple[str, ...]
    qos: int
    read_filters: tuple[str, ...] = ()
    """The topics that the sink stores, if `filters` are wider."""
    identifier: int = 0
    """The subscription identifier that the sink uses (`edge.star.config.SubscribeConfig`)."""
    own_topics: str = ""
    """A regular expression for the topics of the gateways' MQTT destinations."""


class ProxyConfig(msgspec.Struct, frozen=True):
    """The proxy listens on `port`, and mosquitto on `broker_port` of the loopback interface."""

    port: int
    broker_port: int
    sessions: tuple[SinkSession, ...]
    queue_messages_max: int
    queue_bytes_max: int
    """Publishers wait while this much is queued for the sessions. 0 means no limit."""
    tls_port: int | None = None
    """Where the proxy also accepts TLS, with the run's certificates in mosquitto's folder."""


def find_mosquitto() -> str | None:
    """The broker's path, if it is installed. An ordinary user's PATH often lacks its folder."""
    return find_program("mosquitto")


def mosquitto(
    config: BrokerConfig,
    *,
    port: int = PORT,
    certificates: RunCertificates | None = None,
    tls_port: int = TLS_PORT,
) -> ProgramPlan:
    """Return the broker's plan. The database in its folder survives a crash of the device.

    With `certificates`, it listens on `tls_port` too. Users' programs can still connect without TLS.
    """
    text = configuration(config, port)
    if certificates:  # This listener comes first, so that it is open when `port` is.
        text = (
            f"listener {tls_port} {{ip}}\ncertfile {{dir}}/{CHAIN_FILE}\nkeyfile {{dir}}/{KEY_FILE}\n{text}"
        )
    binary_files = {}
    if config.saved_sessions:
        binary_files[DATABASE_FILE] = database_with(config.saved_sessions)
    return ProgramPlan(
        name=BROKER,
        argv=("mosquitto", "-c", f"{{dir}}/{CONFIGURATION_FILE}"),
        files={CONFIGURATION_FILE: text},
        make_files=certificates.broker_files if certificates else dict,
        binary_files=binary_files,
        ready_port=port,
        model=partial(ModelBroker, config),
        dilated=partial(
            _dilated, partial(mosquitto, port=port, certificates=certificates, tls_port=tls_port), config
        ),
    )


def durable_mosquitto(
    config: BrokerConfig,
    sessions: tuple[SinkSession, ...],
    *,
    port: int = PORT,
    broker_port: int = BEHIND_PROXY_PORT,
    certificates: RunCertificates | None = None,
) -> ProgramPlan:
    """Return the plan of a broker that loses nothing that it acknowledged (`edge.mqtt.durable_broker`)."""
    proxy = ProxyConfig(
        port=port,
        broker_port=broker_port,
        sessions=sessions,
        queue_messages_max=min(config.max_queued, _SETTING_MAX - _SPARE_MESSAGES),
        queue_bytes_max=min(config.max_queued_bytes, _SETTING_MAX - _SPARE_BYTES),
        tls_port=TLS_PORT if certificates else None,
    )
    # Lift two of mosquitto's limits. It refuses a message beyond its in-flight window with a PUBREC, which
    # means success in MQTT 3.1.1. And its session expiry would also apply to the sink's session.
    unlimited = replace(config, max_in_flight=_WINDOW_MAX, session_expiry_s=NEVER_EXPIRES)
    if proxy.queue_messages_max:
        unlimited = replace(unlimited, max_queued=proxy.queue_messages_max + _SPARE_MESSAGES)
    if proxy.queue_bytes_max:
        unlimited = replace(unlimited, max_queued_bytes=proxy.queue_bytes_max + _SPARE_BYTES)
    text = configuration(replace(unlimited, autosave_on_changes=False), broker_port)
    plan_for_config = partial(
        durable_mosquitto, sessions=sessions, port=port, broker_port=broker_port, certificates=certificates
    )
    return ProgramPlan(
        name=BROKER,
        argv=(
            sys.executable,
            "-Pc",
            f"{PREFER_OWN}; import sys; from edge.mqtt.durable_broker import main; main(*sys.argv[1:])",
            msgspec.json.encode(proxy).decode(),
            "{ip}",
            f"{{dir}}/{CONFIGURATION_FILE}",
        ),
        files={CONFIGURATION_FILE: text.replace("{ip}", LOOPBACK)},
        make_files=certificates.broker_files if certificates else dict,
        ready_port=port,
        model=partial(ModelBroker, replace(unlimited, autosave_on_changes=True)),
        dilated=partial(_dilated, plan_for_config, config),
    )


def _dilated(plan: Callable[[BrokerConfig], ProgramPlan], config: BrokerConfig, factor: float) -> ProgramPlan:
    """Return the broker's plan with its configured times multiplied by the time dilation `factor`.

    The clients scale the other timers: the keep-alive and the session expiry that they request.
    """
    autosave_s = ceil(factor * config.autosave_interval_s)
    expiry_s = 3600 * ceil(factor * config.session_expiry_h)
    return plan(replace(config, autosave_interval_s=autosave_s, session_expiry_s=expiry_s))


def configuration(config: BrokerConfig, port: int = PORT) -> str:
    """Return the text of mosquitto.conf, with `{dir}` and `{ip}` as placeholders."""
    if config.autosave_on_changes:
        on_changes = "true"
        interval = 1  # The interval then counts changes instead of seconds.
    else:
        on_changes = "false"
        interval = config.autosave_interval_s
    settings = {
        "listener": f"{port} {{ip}}",
        "allow_anonymous": "true",
        # After dropping privileges, mosquitto could not write to {dir} and would outlive its parent.
        "user": "root",
        "persistence": "true",
        "persistence_location": "{dir}/",
        "autosave_interval": interval,
        "autosave_on_changes": on_changes,
        "max_inflight_messages": config.max_in_flight,
        "max_queued_messages": config.max_queued,
        "max_queued_bytes": config.max_queued_bytes,
        "queue_qos0_messages": "false",
        # Not message_size_limit: with that, mosquitto acknowledges an MQTT 3.1.1 message and drops it.
        "max_packet_size": ACCEPTED_PACKET_BYTES_MAX,
        # Nagle's algorithm would hold a small message back until the one before it was acknowledged.
        "set_tcp_nodelay": "true",
        "log_dest": "stderr",
        # This setting needs a line for each value, but a dict cannot repeat its key.
        "log_type": "error\nlog_type warning\nlog_type notice",
    }
    if config.session_expiry_s != NEVER_EXPIRES:
        settings["persistent_client_expiration"] = f"{config.session_expiry_h}h"
    return "".join(f"{key} {value}\n" for key, value in settings.items())
