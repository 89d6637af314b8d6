"""Reads `--attach`, and decides which ports a board may reach.

It is no key of the spec, so that someone else's spec cannot take an interface of this machine.
"""

from __future__ import annotations

from collections.abc import Sequence

from edge.coap.messages import ENDPOINT as COAP
from edge.coap.messages import PORT as COAP_PORT
from edge.mqtt.packets import TLS_PORT
from topologies.planning.deployment import MQTT, MQTT_PORT, devices_running
from topologies.planning.experiment import Experiment
from topologies.spec.architectures.star import StarOptions
from underlay.emulation.run.board_router import Attachment, OpenPort, missing_programs
from underlay.emulation.run.outward import OutwardPort
from underlay.emulation.run.spare_interfaces import KEY, find_spare
from underlay.errors import InputError, unknown
from underlay.kernel.system import is_root
from underlay.plan import Plan
from underlay.support.install_hints import system_package_hint


def attachments(
    texts: Sequence[str], experiment: Experiment, plan: Plan, outward: Sequence[OutwardPort], dilation: float
) -> list[Attachment]:
    """Parse each `DEVICE=INTERFACE`, and check that this machine can lend it. Raises InputError."""
    if not texts:
        return []
    if isinstance(texts, str):
        texts = [texts]
    ports = open_ports(experiment, plan, outward)
    wanted = [_parse(str(text), plan, ports) for text in texts]
    interfaces = [attachment.interface for attachment in wanted]
    for interface in interfaces:
        if interfaces.count(interface) > 1:
            raise InputError(f"{interface} is named twice", key=KEY, hint="an interface has one device")
    if dilation != 1:
        problem = f"a board runs in real time, but this network is dilated by {dilation:g}"
        raise InputError(problem, key=KEY, hint="use --dilation 1")
    options = experiment.options
    if isinstance(options, StarOptions) and not options.queues_for_sink:
        # Only `edge.mqtt.durable_broker` reserves the sink's client identifier.
        problem = "a board could take over the sink's MQTT session"
        raise InputError(problem, key=KEY, hint="set star.persistent = true, and star.qos to 1 or 2")
    if not is_root():
        raise InputError("only root can move an interface", key=KEY, hint="use sudo")
    missing = missing_programs()
    if missing:
        raise InputError(f"not installed: {', '.join(missing)}", key=KEY, hint=system_package_hint(*missing))
    for interface in interfaces:
        find_spare(interface)
    return wanted


def open_ports(experiment: Experiment, plan: Plan, outward: Sequence[OutwardPort]) -> tuple[OpenPort, ...]:
    """The `outward` ports, and then the devices' MQTT and CoAP. Of each kind, the preferred one is first."""
    ports = [OpenPort(port.device, port.port, port.transport) for port in outward]
    if not plan.plain:
        brokers = dict.fromkeys((*experiment.brokers, *devices_running(plan, MQTT)))
        ports += [OpenPort(device, MQTT_PORT, "tcp") for device in brokers]
        if experiment.spec.tls:
            ports += [OpenPort(device, TLS_PORT, "tcp") for device in experiment.brokers]
        # Gateways come first, because they store what a board posts.
        servers = dict.fromkeys((*experiment.gateways, *devices_running(plan, COAP)))
        ports += [OpenPort(device, COAP_PORT, "udp") for device in servers]
    return tuple(ports)


def _parse(text: str, plan: Plan, ports: tuple[OpenPort, ...]) -> Attachment:
    name, _, interface = text.partition("=")
    if not name or not interface:
        raise InputError(f"expected DEVICE=INTERFACE, got {text!r}", key=KEY, hint="such as cam1=eth1")
    devices = {**plan.aliases, **{device.name: device.name for device in plan.network.devices}}
    if name not in devices:
        raise unknown("device", name, devices, KEY)
    if plan.network.device(devices[name]).sleep:
        problem = f"{name} sleeps, and a board would not sleep with it"
        raise InputError(problem, key=KEY, hint="choose a device that stays awake")
    return Attachment(devices[name], interface, ports)
