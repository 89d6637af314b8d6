"""The coordinator's registry of workers: liveness, progress and distance to data."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from gateway.mapreduce.engine.messages import Attempt, Here
from gateway.mapreduce.inputs.splits import Split, StoreSplit
from underlay.node import Address, device_of

FAR_HOPS = 1000
"""The distance assumed when no route is known."""
IDLE, SILENT = "idle", "silent"


@dataclass
class WorkerStatus:
    """The state of a worker according to its last heartbeat."""

    incarnation: int = 0
    heard_s: float = 0.0
    alive: bool = False
    progress: dict[Attempt, int] = field(default_factory=dict)
    """Records or rows processed by each running attempt."""

    def on_heartbeat(self, here: Here, now: float) -> None:
        self.incarnation = here.incarnation
        self.heard_s = now
        self.alive = True
        self.progress = dict(here.progress)

    def mark_dead(self) -> None:
        self.alive = False
        self.progress = {}


class WorkerRegistry:
    """All configured workers. `hops` holds the hop counts between devices."""

    def __init__(self, workers: Iterable[Address], hops: Mapping[str, Mapping[str, int]]) -> None:
        self._workers = {worker: WorkerStatus() for worker in workers}
        self._hops = hops

    def __contains__(self, worker: Address) -> bool:
        return worker in self._workers

    def __getitem__(self, worker: Address) -> WorkerStatus:
        return self._workers[worker]

    def __len__(self) -> int:
        return len(self._workers)

    @property
    def live(self) -> list[Address]:
        return [worker for worker, status in self._workers.items() if status.alive]

    def silent(self, since_s: float) -> Iterator[Address]:
        """Yield the live workers without a heartbeat since `since_s`."""
        return (worker for worker in self.live if self._workers[worker].heard_s < since_s)

    def readers(self, split: StoreSplit) -> tuple[Address, ...]:
        """Return the live workers that share a host with one of the split's replicas."""
        hosts = [device_of(replica) for replica in split.replicas]
        return tuple(worker for worker in self.live if device_of(worker) in hosts)

    def hops(self, worker: Address, split: Split) -> int:
        """Return the distance to the nearest replica. Files are local to every worker."""
        if not isinstance(split, StoreSplit):
            return 0
        hops_to = self._hops.get(device_of(worker), {})
        distances = (hops_to.get(device_of(replica), FAR_HOPS) for replica in split.replicas)
        return min(distances, default=FAR_HOPS)

    def activities(self) -> dict[str, str]:
        return {worker: _activity(status) for worker, status in self._workers.items()}


def _activity(status: WorkerStatus) -> str:
    if not status.alive:
        return SILENT
    tasks = (f"{attempt.kind} {attempt.task} of {attempt.job}" for attempt in status.progress)
    return ", ".join(tasks) or IDLE
