"""Gathers the profiles of a job's files on this machine."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from pathlib import Path

from gateway.mapreduce.compute.findings import Findings, InputProfile
from gateway.mapreduce.compute.isolation import tune_memory
from gateway.mapreduce.compute.requests import MapRequest
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.tasks import fingerprint_task
from gateway.mapreduce.inputs.splits import BadFile, FileSplit
from gateway.mapreduce.model.job import JobSource
from underlay.kernel.system import cores
from underlay.kernel.temporary import temporary_folder
from underlay.support.pool import process_pool


def examine(source: JobSource, splits: Sequence[FileSplit]) -> Findings:
    """Read and profile files without running the job. Raises BadFile."""
    with temporary_folder("birdhouse-job-") as folder:
        tables = {number: split for number, split in enumerate(splits) if split.layout}
        _write_profiles(source, tables, Path(folder))
        return findings_in(Path(folder), splits)


def findings_in(folder: Path, splits: Sequence[FileSplit], source: JobSource | None = None) -> Findings:
    """Merge the profiles that the tasks `m0`, `m1`, ... have written. Raises BadFile.

    Args:
        source: the job, if these were map tasks. A split whose summaries may hide a duplicate is read again.
    """
    numbers = [n for n, split in enumerate(splits) if split.layout]
    profiles = [folder / f"m{n}.profile" for n in numbers]
    points = [folder / f"m{n}.points" for n in numbers]
    spans = [folder / f"m{n}.groups" for n in numbers]
    profile = InputProfile([splits[n] for n in numbers], map(Path.read_bytes, profiles))
    if source is None:
        return profile.findings(points)
    numbers_to_reread = [numbers[at] for at in profile.lacking_points(points, spans)]
    if not numbers_to_reread:
        return profile.findings(points)
    reread_folder = folder / "again"
    _write_profiles(source, {n: splits[n] for n in numbers_to_reread}, reread_folder)
    for path in sorted(reread_folder.iterdir()):
        path.replace(folder / path.name)
    return findings_in(folder, splits)


def _write_profiles(source: JobSource, splits: dict[int, FileSplit], folder: Path) -> None:
    """Empty `folder`, and write the profile of each split into it, in parallel."""
    requests = [MapRequest(source, split, f"m{n}", fingerprints=True) for n, split in splits.items()]
    task = partial(fingerprint_task, scratch=DiskScratch(folder, isolated=False))
    with process_pool(cores(), after_fork=tune_memory) as pool:
        for mapped in pool.map(task, requests):
            if mapped.failure:
                raise BadFile(mapped.failure)
