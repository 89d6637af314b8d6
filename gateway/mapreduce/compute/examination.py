"""Gathers the fingerprints of a job's files on this machine."""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import msgspec

from gateway.mapreduce.compute.fingerprints import Findings, Tally, findings_of
from gateway.mapreduce.compute.isolation import tune_memory
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.tasks import MapRequest, fingerprint_task
from gateway.mapreduce.model.inputs import BadFile, FileSplit, split_files
from gateway.mapreduce.model.job import JobSource, expected_input
from underlay.kernel.system import cores
from underlay.support.pool import process_pool


def examine(source: JobSource, paths: Sequence[Path]) -> Findings:
    """Read and compare the readings of files, for a job that ran elsewhere. Raises BadFile."""
    splits = split_files(paths, expected=expected_input(source))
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
    """Compare the fingerprints that the tasks `m0`, `m1`, ... have written."""
    decode = msgspec.msgpack.Decoder(Tally).decode
    return findings_of(
        [
            (split, folder / f"m{n}.prints", decode((folder / f"m{n}.tally").read_bytes()))
            for n, split in enumerate(splits)
            if split.layout
        ]
    )
