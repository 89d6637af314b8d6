"""The bytes that a run's jobs moved, from the `jobs.json` that `topologies.job_results` writes."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import msgspec

from topologies.manifest import JOBS_FILE


class InNetwork(msgspec.Struct, frozen=True):
    hop_bytes: int
    raw_hop_bytes: int
    records: int = 0
    observations: int | None = None

    @property
    def covered_ratio(self) -> float | None:
        return self.records / self.observations if self.observations else None


class JobTraffic(msgspec.Struct, frozen=True):
    """The fields are those of `JobResult`."""

    state: str
    read_bytes: int
    read_far_bytes: int
    shuffled_bytes: int
    result_bytes: int
    on_the_way: InNetwork | None = None
    """Set if the job was also computed in the network, hop by hop."""
    records: int = 0
    name: str = ""
    bad_records: int = 0
    digest: str | None = None

    @property
    def is_saved(self) -> bool:
        """Releases up to 0.5.0 called a job done even if rows were missing. Its digest is then empty."""
        return self.state == "done" and self.digest != ""

    @property
    def covered_ratio(self) -> float | None:
        if self.on_the_way is None or not self.on_the_way.observations:
            return None
        return self.records / self.on_the_way.observations

    @property
    def moved_bytes(self) -> int:
        return self.read_far_bytes + self.shuffled_bytes + self.result_bytes


def read_job_traffic(folder: Path) -> tuple[JobTraffic, ...]:
    try:
        return msgspec.json.decode((folder / JOBS_FILE).read_bytes(), type=tuple[JobTraffic, ...])
    except (FileNotFoundError, msgspec.DecodeError):
        return ()


def main_job(jobs: Sequence[JobTraffic]) -> JobTraffic | None:
    """The job with `on_the_way`, or else the first. None if that job has not finished."""
    if not jobs:
        return None
    in_network = [job for job in jobs if job.on_the_way is not None]
    main = in_network[0] if in_network else jobs[0]
    return main if main.is_saved else None
