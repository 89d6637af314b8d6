"""Runs both levels of the lifetime model for one architecture."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from math import hypot
from pathlib import Path

import numpy as np

from topologies.build.experiment import Experiment
from topologies.longterm.estimate import Predictor, corrected, draw_states, margin
from topologies.longterm.histories import HOURS_PER_YEAR, Histories
from topologies.longterm.renewal import Part, draw_outages, loses_data, parts_of, replica_sets
from topologies.longterm.results import Estimate, Outlook, StateCheck
from topologies.longterm.states import Measurement, measure_state
from topologies.metrics.survivability import interval
from topologies.running.parallel import Workers
from underlay.errors import InputError

PERIODS = 120
DISK_HISTORIES = 2000
"""Data loss is rare, and histories of the storage disks alone are cheap."""


def outlook_of(experiment: Experiment, folder: Path, workers: Workers) -> Outlook:
    """`folder` is where the spec's file names start from. Raises InputError."""
    spec, topology, settings = experiment.spec, experiment.topology, experiment.spec.lifetime
    run = partial(measure_state, spec, experiment.name, folder)
    central = (topology.hub, *topology.relays)[: settings.states]
    healthy, *singles = workers.map(run, [(spec.seed, ()), *((spec.seed, (device,)) for device in central)])
    if not (made := healthy.made.total()):
        raise InputError("a run counts no observation", key="duration_s", hint="make the run longer")
    parts = list(parts_of(experiment, healthy.written_bytes_per_s))
    histories = Histories(experiment, parts, healthy.radio_w)

    without = {device: each.on_time for device, each in zip(central, singles, strict=True)}
    predictor = Predictor(topology, healthy.on_time, without)
    shares = histories.shares
    predicted = np.zeros(len(shares))
    for state in range(len(shares)):
        down = histories.down(state)
        predicted[state] = predictor.delivered(down) / made
        if all(source in down for source in experiment.sources):
            shares[state] = 0  # no run is needed
    drawn = draw_states(shares, settings.states, np.random.default_rng((spec.seed, 1)))
    sampled = list(workers.map(run, enumerate(map(histories.down, drawn), spec.seed + 1)))
    measured = [each.on_time.total() / made for each in sampled]
    by_state, sampling_margin = corrected(predicted, shares, drawn, measured)
    runs = [healthy, *singles, *sampled]

    delivery = by_state[histories.states]
    mean, history_margin = delivery.mean(), margin(delivery.mean(axis=1))
    half = hypot(history_margin, sampling_margin)
    samples = len(histories.hours)
    edges = np.linspace(0, samples, min(PERIODS, samples) + 1).astype(int)
    periods = (each.mean(axis=1) for each in np.split(delivery, edges[1:-1], axis=1))
    return Outlook(
        architecture=experiment.name,
        healthy_ratio=healthy.on_time.total() / made,
        delivery_ratio=_ratio(mean, mean - half, mean + half),
        periods=tuple(_ratio(each.mean(), *np.quantile(each, (0.1, 0.9))) for each in periods),
        down_ratio=histories.down_ratio,
        replaced_per_year={
            kind: count / settings.histories / settings.years for kind, count in histories.replaced.items()
        },
        data_loss=_data_loss(experiment, parts),
        history_margin=history_margin,
        sampling_margin=sampling_margin,
        power_shift_ratio=max(_power_shift(experiment, healthy, each) for each in runs),
        states=len(shares),
        runs=len(runs),
        checks=tuple(
            StateCheck(histories.down(state), float(shares[state]), float(predicted[state]), ratio)
            for state, ratio in zip(drawn, measured, strict=True)
        ),
    )


def _data_loss(experiment: Experiment, parts: Sequence[Part]) -> Estimate:
    spec, sets = experiment.spec, replica_sets(experiment)
    disks = [part for part in parts if part.kind == "disk" and any(part.device in hosts for hosts in sets)]
    hours, lost = spec.lifetime.years * HOURS_PER_YEAR, []
    for history in range(DISK_HISTORIES):
        outages = list(draw_outages(disks, hours, spec.lifetime.beta, spec.seed, history))
        lost.append(any(loses_data(outages, hosts) for hosts in sets))
    return _ratio(sum(lost) / len(lost), *interval(lost))


def _power_shift(experiment: Experiment, healthy: Measurement, other: Measurement) -> float:
    board_w = experiment.spec.lifetime.board_mw / 1000
    powered = (each.name for each in experiment.topology.network.devices if each.battery_j and each.radio)
    rises = ((board_w + other.radio_w[name]) / (board_w + healthy.radio_w[name]) - 1 for name in powered)
    return max(rises, default=0.0)


def _ratio(*values: float) -> Estimate:
    return Estimate(*(round(min(max(float(value), 0.0), 1.0), 6) for value in values))
