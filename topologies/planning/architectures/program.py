"""Program: a user's commands on the sources, the subscribers and perhaps all other devices."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from edge.program.node import INPUT, OUTPUT, ProgramNode
from edge.sensors.sensor import SensorConfig
from gateway.observations.formats.documents import to_document
from topologies.planning.architectures import Deployment
from topologies.planning.commands import located, not_simulated
from topologies.planning.experiment import Experiment
from topologies.spec.architectures.program import RELAY, SINK, SOURCE, ProgramOptions
from underlay.node import Node
from underlay.plan import Binding, BindingPlan, DevicePlan, ProgramPlan


def deploy(experiment: Experiment) -> Deployment:
    options = experiment.options
    topology = experiment.topology
    assert isinstance(options, ProgramOptions)
    environment = {
        "BIRDHOUSE_SINKS": " ".join(experiment.subscribers),
        "BIRDHOUSE_HUB": topology.hub,
        **options.environment,
    }
    folder = experiment.folder
    source = located(ProgramPlan(SOURCE, options.source, environment=environment, pipe="input"), folder)
    sink = located(ProgramPlan(SINK, options.sink, environment=environment, pipe="output"), folder)
    relay = located(ProgramPlan(RELAY, options.relay, environment=environment), folder)
    model = partial(_no_model, experiment.name)
    input_binding = BindingPlan(INPUT, model, _input, port=0)
    output_binding = BindingPlan(OUTPUT, model, partial(_output, experiment.sources), port=0)
    devices = {}
    for name, role in topology.roles.items():
        programs: list[ProgramPlan] = []
        bindings: list[BindingPlan] = []
        if name in experiment.sources:
            programs.append(source)
            bindings.append(input_binding)
        if experiment.subscribes(name):
            programs.append(sink)
            bindings.append(output_binding)
        if programs:
            node = experiment.node(partial(ProgramNode, experiment.deliver_to(name)))
            devices[name] = DevicePlan(nodes=(node,), bindings=tuple(bindings), programs=tuple(programs))
        elif options.relay and role != "storage":
            devices[name] = DevicePlan(programs=(relay,))
    return Deployment(devices)


def _no_model(name: str) -> Node:
    raise not_simulated(name)


def _input() -> Binding:
    from edge.program.standard_input import StandardInput  # needs Linux

    return StandardInput(SOURCE, to_document)


def _output(sources: Mapping[str, tuple[SensorConfig, ...]]) -> Binding:
    from edge.program.standard_output import StandardOutput  # needs Linux

    return StandardOutput(sources, to_document)
