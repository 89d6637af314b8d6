"""Gathers the profiles of a job's files on this machine."""

from __future__ import annotations

import tempfile
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path

from gateway.mapreduce.compute.findings import Findings, InputProfile
from gateway.mapreduce.compute.isolation import tune_memory
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.tasks import MapRequest, fingerprint_task
from gateway.mapreduce.model.inputs import BadFile, FileSplit
from gateway.mapreduce.model.job import JobSource
from underlay.kernel.system import cores
from underlay.support.pool import process_pool


def examine(source: JobSource, splits: Sequence[FileSplit]) -> Findings:
    """Read and profile files without running the job. Raises BadFile."""
    orders = [
        MapRequest(source, each, f"m{n}", fingerprints=True) for n, each in enumerate(splits) if each.layout
    ]
    with tempfile.TemporaryDirectory(prefix="birdhouse-job-") as folder:
        task = partial(fingerprint_task, scratch=DiskScratch(Path(folder), isolated=False))
        with process_pool(cores(), after_fork=tune_memory) as pool:
            for mapped in pool.map(task, orders):
                if mapped.failure:
                    raise BadFile(mapped.failure)
        return findings_in(Path(folder), splits)


def findings_in(folder: Path, splits: Sequence[FileSplit]) -> Findings:
    """Merge the profiles that the tasks `m0`, `m1`, ... have written."""
    tables = {n: split for n, split in enumerate(splits) if split.layout}
    profile = InputProfile(list(tables.values()), ((folder / f"m{n}.profile").read_bytes() for n in tables))
    return profile.findings([folder / f"m{n}.points" for n in tables])


def findings_from(source: JobSource, splits: Sequence[FileSplit], profiles: Iterable[bytes]) -> Findings:
    """Merge the profiles from other machines. The files are read again only if a series is suspect."""
    profile = InputProfile([split for split in splits if split.layout], filter(None, profiles))
    return examine(source, splits) if profile.has_suspects else profile.findings(())
