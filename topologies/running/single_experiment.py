"""Builds the experiment of `run`, `up` and `live` from their arguments."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from topologies.arguments import single, whole
from topologies.manifest import FabricChoice
from topologies.planning.building import build_experiment
from topologies.planning.experiment import Experiment
from topologies.planning.plain import plain_experiment
from topologies.running.fabrics import choose_fabric, may_change_length
from topologies.spec_source import SpecSource, all_errors_of, title_of
from underlay.errors import InputError
from underlay.support.garbage_collection import rare_collections


def experiment_on_fabric(
    source: SpecSource, seed: int | None, settings: Mapping[str, Any], asked: str | None, *, pcap: bool
) -> tuple[Experiment, FabricChoice]:
    """Build the experiment of `run`, and choose its fabric. Raises Unavailable or InputError."""
    experiment = single_experiment(source, seed, settings, pcap=pcap, fabric=asked)
    chosen = choose_fabric(experiment.spec, asked, len(experiment.topology.roles), [experiment.name])
    if may_change_length(chosen, source):
        experiment = single_experiment(source, seed, settings, pcap=pcap, fabric=chosen.fabric)
    return experiment, chosen


@rare_collections()
def single_experiment(
    source: SpecSource,
    seed: int | None,
    settings: Mapping[str, Any] | None,
    *,
    pcap: bool = False,
    unending: bool = False,
    fabric: str | None = None,
) -> Experiment:
    if len(source.architectures) > 1:
        raise InputError("a run has one architecture", key="architecture", hint="`compare` runs several")
    seed = whole(seed, "seed")
    spec = source.read(single(settings), unending=unending, fabric=fabric)
    if seed is None:
        seed = spec.seed
    spec = msgspec.structs.replace(spec, seed=seed, pcap=pcap or spec.pcap)
    with all_errors_of(spec, source.file):
        name, *_ = source.architectures or spec.architectures
        title = title_of(spec, source.file)
        if spec.is_plain:
            return plain_experiment(spec, source.file.parent, name, unending=unending, title=title)
        return build_experiment(spec, name, source.file.parent, title=title)


def with_other_architectures(experiment: Experiment, source: SpecSource) -> list[Experiment]:
    """An experiment for each of the spec's architectures. `experiment` is added if it is not one of them."""
    spec = experiment.without_overtime(experiment.spec)
    names = dict.fromkeys((*spec.architectures, experiment.name))
    if spec.is_plain:
        return [experiment]
    with all_errors_of(spec, source.file):
        return [
            experiment if name == experiment.name else build_experiment(spec, name, source.file.parent)
            for name in names
        ]
