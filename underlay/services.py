"""The services that a `StopService` fault can name, and the process or binding behind each."""

from __future__ import annotations

from collections.abc import Iterable

from underlay.faults import AnyFault, StopService, describe
from underlay.plan import DevicePlan, Plan
from underlay.trace import NODES

SERVICES: dict[str, tuple[str, ...]] = {
    "broker": ("mosquitto",),
    "gateway": ("gateway", "sink"),
    "name-server": ("@dns",),
    NODES: (),
}
"""The programs, nodes or bindings that provide each service. A program's own name is a service too."""


def providers(services: Iterable[str], plan: DevicePlan) -> tuple[str, ...]:
    """What has to stop on a device: names of programs and bindings, and `NODES` for the nodes' process.

    A node cannot stop alone, because the nodes of a device rely on local messages never being lost.
    """
    parts = {node.name: NODES for node in plan.nodes}
    parts |= {binding.name: binding.name for binding in plan.bindings}
    programs = [program.name for program in plan.programs]
    found = []
    for service in services:
        if service in programs or (service == NODES and parts):
            found.append(service)
        else:
            names = SERVICES.get(service, ())
            found += [parts.get(name, name) for name in names if name in parts or name in programs]
    return tuple(dict.fromkeys(found))


def absence(fault: AnyFault, plan: Plan) -> str:
    """A sentence if `fault` stops a service that its device does not run, else empty."""
    if not isinstance(fault, StopService):
        return ""
    device = plan.devices.get(fault.device, DevicePlan())
    names = (*SERVICES, *(program.name for program in device.programs))
    present = [name for name in names if providers([name], device)]
    if fault.service in present:
        return ""
    return f"{describe(fault)} has no effect: {fault.device} runs {', '.join(present) or 'nothing'}"
