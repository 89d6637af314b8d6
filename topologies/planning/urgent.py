"""Refuses an urgent kind that could not overtake pictures."""

from __future__ import annotations

from edge.queues.device_queue import READING_BYTES_MAX
from topologies.planning.airtime import observation_bytes
from topologies.planning.experiment import Experiment
from underlay.errors import InputError


def check_one_part(experiment: Experiment, sleeper: str, part_bytes: int) -> None:
    """Raise InputError if an urgent reading would wait for a picture that the sleeper has begun.

    Its neighbour joins the parts of only one observation at a time.
    """
    sizes = [(sensor.kind, observation_bytes(sensor)) for sensor in experiment.sources.get(sleeper, ())]
    usual_sizes = (size_bytes for kind, size_bytes in sizes if kind not in experiment.urgent_kinds)
    has_pictures = max(usual_sizes, default=0) > READING_BYTES_MAX
    for kind, size_bytes in sizes:
        if has_pictures and kind in experiment.urgent_kinds and size_bytes > part_bytes:
            problem = f"{kind} does not fit into one part of {experiment.name}, so it cannot overtake"
            hint = f"make it {size_bytes - part_bytes} bytes smaller, keep {sleeper} awake, or remove the key"
            raise InputError(problem, key="sensor.urgent", hint=hint)
