"""Limits the bundled quickstart's store and gossip's copies while it runs as a live simulation.

Simulated disks are in memory, and the quickstart's cameras never stop. The limits are not in
`quickstart.toml`, because there they would change the traces of `run` and `compare`, and delete data from a
folder of `up --dir`. A user's own spec never gets a limit that it does not state.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from msgspec.structs import replace

from topologies.planning.experiment import Experiment
from topologies.spec.architectures.gossip import GossipOptions

KEEP_BYTES = 20_000_000
"""About 20 simulated minutes of readings. Each replica has its own copy."""
GOSSIP_BYTES = 6_000_000
"""About eight simulated minutes of all cameras. By default, every device has room for the queues of all."""
_SWEEP_INTERVAL_S = 30.0
"""A sweep in each simulated second would halve the highest speed."""


def with_quickstart_retention(
    experiments: Sequence[Experiment], say: Callable[[str], None]
) -> list[Experiment]:
    """Limit each store, unless `--set` has limited or removed it. `say` is told of the limit once."""
    if not any(map(_needs_limit, experiments)):
        return list(experiments)
    say(
        f"the quickstart keeps the newest {KEEP_BYTES / 1e6:g} MB of readings, including any that you send,"
        f" and {GOSSIP_BYTES / 1e6:g} MB of gossip's copies on each device, because all is in memory;"
        " --set storage.keep_bytes=200MB keeps more of both"
    )
    return [_limited(experiment) if _needs_limit(experiment) else experiment for experiment in experiments]


def _needs_limit(experiment: Experiment) -> bool:
    storage = experiment.spec.storage
    return storage.kind != "sink" and not storage.keep_bytes and not storage.keep_days


def _limited(experiment: Experiment) -> Experiment:
    spec = replace(experiment.spec, storage=replace(experiment.spec.storage, keep_bytes=KEEP_BYTES))
    options = experiment.options
    if isinstance(options, GossipOptions) and not options.memory_bytes:
        options = replace(options, memory_bytes=GOSSIP_BYTES)
    return replace(experiment, spec=spec, options=options, sweep_interval_s=_SWEEP_INTERVAL_S)
