"""Unconfirmed: sources send straight to the subscribers, and all other devices only route."""

from __future__ import annotations

from functools import partial

from edge.gossip.frames import carries_payload
from edge.unconfirmed import Unconfirmed, UnconfirmedNode
from topologies.planning.architectures import Deployment
from topologies.planning.experiment import PORTS, Experiment
from topologies.spec.options import UnconfirmedOptions
from underlay.plan import DevicePlan


def deploy(experiment: Experiment) -> Deployment:
    """A node on every source and subscriber."""
    options = experiment.options
    assert isinstance(options, UnconfirmedOptions)
    make = partial(Unconfirmed, options.spread_s)
    roles = {name: experiment.topology.roles[name] for name in (*experiment.sources, *experiment.subscribers)}
    devices = {}
    for name in roles:
        node = partial(UnconfirmedNode, make, experiment.placement(name, roles, ()))
        devices[name] = DevicePlan(nodes=(experiment.node(node),))
    # `Uplink` has the tag of gossip's data message.
    return Deployment(devices, partial(carries_payload, port=PORTS[experiment.architecture]))
