"""Where the observations are that have not arrived."""

from math import inf

from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.ledger.flows import Case, Flow
from topologies.metrics.ledger.loss_location import Locator


def locations(trace):
    """By id and subscriber, for each generated observation that has not arrived."""
    manifest, located = trace.manifest, {}
    locator = Locator(trace, DeliveryAnalysis(trace).accounts.journeys.routes)
    for receiver in (manifest.sink, *(manifest.birdhouses if manifest.subscribers == "all" else ())):
        targets = tuple(sorted(manifest.sinks)) if receiver == manifest.sink else (receiver,)
        for source in sorted({observation.source for observation in trace.made.values()} - {receiver}):
            observations = {
                id_: observation for id_, observation in trace.made.items() if observation.source == source
            }
            arrived_s = [trace.arrived[id_].get(receiver, inf) for id_ in observations]
            deadlines_s = [manifest.deadlines.of(observation.kind) for observation in observations.values()]
            flow = Flow([observation.t_s for observation in observations.values()], arrived_s, deadlines_s)
            for id_, observation in observations.items():
                if receiver not in trace.arrived[id_]:
                    case = Case(
                        id_,
                        source,
                        observation.kind,
                        observation.size_bytes,
                        receiver,
                        observation.t_s,
                        inf,
                        flow,
                        manifest.deadlines.of(observation.kind),
                    )
                    located[id_, receiver] = locator.of(case, targets)
    return located
