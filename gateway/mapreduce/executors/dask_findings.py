"""Finds repeated and conflicting readings on Dask, with the same result as `compute.examination`.

The profiles of the map tasks rule them out for most splits. The others are read again, and their readings are
shuffled by the hash of their series and instant, so that each task compares one range of hashes.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from itertools import accumulate, pairwise
from math import ceil
from typing import Any

import msgspec
import numpy as np

from gateway.mapreduce.columnar.batch import Integers
from gateway.mapreduce.compute.findings import (
    POINT,
    Findings,
    InputProfile,
    PointCheck,
    Repeats,
    SplitProfile,
    series_hashes,
)
from gateway.mapreduce.compute.requests import MapRequest
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.tasks import fingerprint_task
from gateway.mapreduce.duplicates.passes import Extent, Task
from gateway.mapreduce.executors.dask_workspace import DaskWorkspace
from gateway.mapreduce.inputs.splits import BadFile, FileSplit
from gateway.mapreduce.model.job import JobSource
from gateway.tables.checking.profile import ROW, hashed

_READING = np.dtype([("instant", "u8"), ("content", "u8"), ("file", "u4")])
"""The arguments of `PointCheck.compare`."""
_BUCKET_BITS = 12
_BUCKETS = 1 << _BUCKET_BITS
_ROUND_BYTES = 64 << 20


def findings_on_dask(
    workspace: DaskWorkspace, source: JobSource, splits: Sequence[FileSplit], profiles: Sequence[Any]
) -> Findings:
    """Check splits of tables, given the Dask tasks that hold their profiles. Raises BadFile."""
    findings: Findings
    findings, suspects = workspace.cluster.submit(_merged, splits, inputs=profiles).result()
    first_files = [0, *accumulate(len(split.files) for split in splits)]
    tasks = [
        Task(splits[n], list(range(first_files[n], first_files[n + 1])), columns=(), name=str(n))
        for n in suspects
    ]
    if not tasks:
        return findings
    all_bounds = workspace.run(partial(_write_readings, source), tasks)
    rounds = min(_BUCKETS, ceil(sum(bounds[-1] for bounds in all_bounds) / _ROUND_BYTES))

    def extents(first: int, end: int) -> list[Extent]:
        written = zip(tasks, all_bounds, strict=True)
        return [Extent(task.name, int(bounds[first]), int(bounds[end])) for task, bounds in written]

    groups = (extents(first, end) for first, end in pairwise(np.linspace(0, _BUCKETS, rounds + 1, dtype=int)))
    for repeats in workspace.read(partial(_compare, PointCheck(findings)), groups):
        findings.add(repeats)
    return findings


# --------------------------------------------------------------------------------------------- on the workers


def _merged(splits: Sequence[FileSplit], *profiles: bytes) -> tuple[Findings, list[int]]:
    profile = InputProfile(splits, profiles)
    return profile.findings(()), _suspect_splits(profiles) if profile.has_suspects else []


def _suspect_splits(encoded: Sequence[bytes]) -> list[int]:
    """The splits with a series that is out of order, or whose period overlaps that in another split."""
    profiles = [msgspec.msgpack.decode(data, type=SplitProfile) for data in encoded]
    table = np.concatenate([np.frombuffer(profile.table, ROW) for profile in profiles])
    series = np.concatenate([series_hashes(profile.series) for profile in profiles])
    splits = np.repeat(np.arange(len(profiles)), [len(profile.series) for profile in profiles])
    order = np.lexsort((table["first_s"], series))
    table, series, splits = table[order], series[order], splits[order]
    is_suspect = table["suspect"].copy()
    _, starts = np.unique(series, return_index=True)
    for start, end in pairwise([*starts, len(series)]):
        # A period overlaps if it begins no later than the furthest end of those before it.
        furthest_s = np.maximum.accumulate(table["last_s"][start : end - 1])
        overlaps = table["first_s"][start + 1 : end] <= furthest_s
        is_suspect[start : end - 1] |= overlaps
        is_suspect[start + 1 : end] |= overlaps
    return sorted(set(splits[is_suspect].tolist()))


def _write_readings(source: JobSource, task: Task) -> Integers:
    """Write a split's readings in the order of their hashes. Return the offsets of the buckets."""
    folder = task.folder / "profile"
    request = MapRequest(source, task.split, "m", fingerprints=True)
    mapped = fingerprint_task(request, DiskScratch(folder, isolated=False))
    if mapped.failure:
        raise BadFile(mapped.failure)
    profile = msgspec.msgpack.decode((folder / "m.profile").read_bytes(), type=SplitProfile)
    points = np.fromfile(folder / "m.points", POINT)
    readings = np.empty(len(points), _READING)
    readings["instant"] = hashed([points["instant"], series_hashes(profile.series).take(points["series"])])
    readings["content"] = points["content"]
    readings["file"] = np.take(task.numbers, points["file"])
    readings = readings.take(np.argsort(readings["instant"]))
    readings.tofile(task.output)
    buckets = readings["instant"] >> np.uint64(64 - _BUCKET_BITS)
    bounds: Integers = np.searchsorted(buckets.astype(np.int64), np.arange(_BUCKETS + 1)) * _READING.itemsize
    return bounds


def _compare(check: PointCheck, data: bytes) -> Repeats:
    readings = np.frombuffer(data, _READING)
    return check.compare(readings["instant"], readings["content"], readings["file"])
