"""Simulates trials: runs of which a study keeps only figures, and no files."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Self

from msgspec.structs import replace

from topologies.manifest import EmulationValidity, FabricChoice, Manifest
from topologies.metrics.records.trace_data import TraceData
from topologies.planning.experiment import Experiment
from topologies.planning.plan import build_plan
from topologies.planning.run_manifest import finish_run, manifest_of
from underlay.support.stages import announce

_SIMULATION = FabricChoice("simulation", "simulation", "simulation", "a trial")
_VALID = EmulationValidity("valid", "the simulation's links are the model itself")


class TrialRunner:
    """Runs one trial in a temporary folder below `scratch`, which is removed when the block ends.

    Attributes:
        trace_file: the raw trace. After an exception, it has the records up to then, or does not exist.
    """

    def __init__(self, scratch: Path | None = None) -> None:
        self._temporary = TemporaryDirectory(prefix="birdhouse-", dir=scratch)
        self.folder = Path(self._temporary.name)
        self.trace_file = self.folder / "trace.jsonl"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._temporary.cleanup()

    def simulate(
        self,
        experiment: Experiment,
        pauses: Iterable[float] = (),
        *,
        fabric_seed: int | None = None,
        manifest: Manifest | None = None,
        **fields: Any,
    ) -> TraceData:
        """Simulate the experiment and read its trace. Raises InputError or RunFailed.

        Args:
            pauses: the virtual times at which the simulation resumes this iterator.
            fabric_seed: replaces the spec's seed for packet loss and the protocols, but not for the layout.
            manifest: that of a stored run, so that a repetition is measured like it.
            fields: for the manifest, such as `kills`.
        """
        from underlay.simulation import Simulation

        plan = build_plan(experiment)
        if fabric_seed is not None:
            plan = replace(plan, seed=fabric_seed)
        announce("simulating")
        Simulation().run(plan, self.folder, pauses=pauses)
        manifest = manifest or manifest_of(experiment, _SIMULATION, _VALID)
        finish_run(experiment, replace(manifest, **fields), self.folder)
        return TraceData.of(self.folder)
