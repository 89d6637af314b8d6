"""Entry point of the simulation fabric."""

from __future__ import annotations

import gc
from collections.abc import Iterable, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import BinaryIO, ClassVar

from underlay.errors import RunFailed
from underlay.plan import Plan
from underlay.simulation.message_faults import Rule
from underlay.simulation.world import World
from underlay.support.garbage_collection import rare_collections
from underlay.tracing import message_log


class Simulation:
    """Runs plans in virtual time. `check_codec` encodes and decodes every message, which is slower."""

    name: ClassVar[str] = "simulation"

    def __init__(self, *, check_codec: bool = False) -> None:
        self._check_codec = check_codec

    def run(self, plan: Plan, folder: Path, pauses: Iterable[float] = ()) -> None:
        """Run `plan` to its end, leaving `trace.jsonl` in `folder`; RunFailed if that cannot be written.

        `pauses` yields ascending times. The next time is requested when the run has reached the previous one,
        so a generator can follow the progress.
        """
        try:
            with (
                (folder / "trace.jsonl").open("wb") as trace_file,
                (folder / message_log.FILE).open("wb") if plan.describe_message else nullcontext() as log,
                rare_collections(),
            ):
                world = World(
                    plan, trace_file, check_codec=self._check_codec, message_file=log, unattended=True
                )
                for time_s in pauses:
                    world.run_until(min(time_s, plan.duration_s))
                world.run_until(plan.duration_s)
                world.finish()
                # Free the world's reference cycles now. Full collections are rare, so finished runs would
                # pile up. After a short run, collecting the young generations is enough. After a long run,
                # the cycles are old, and large enough to be worth a full collection.
                del world
                is_long_run = bool(plan.usage_grid)
                oldest_generation = 2 if is_long_run else 1
                gc.collect(oldest_generation)
        except OSError as error:
            raise RunFailed(f"the trace could not be written: {error}") from error

    @staticmethod
    def from_plan(
        plan: Plan,
        trace_file: BinaryIO | None = None,
        *,
        check_codec: bool = False,
        tamper: Sequence[Rule] = (),
    ) -> World:
        """Start a run that the caller advances with `World.run_until`. The arguments are those of `World`."""
        return World(plan, trace_file, check_codec=check_codec, tamper=tamper)
