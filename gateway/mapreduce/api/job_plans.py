"""Describes how a job would run, for `birdhouse job explain`."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from gateway.api_client import ApiClient
from gateway.mapreduce.executors.deployed import JobApiClient
from gateway.mapreduce.inputs.bounds import describe_bounds
from gateway.mapreduce.inputs.splits import split_files
from gateway.mapreduce.loading.job_input import expected_input
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.job import Job, JobSource
from underlay.node import device_of


class PlannedSplit(msgspec.Struct, frozen=True):
    """Where a part of the input would be read."""

    split: str
    size: int
    unit: str
    read_by: str


class JobPlan(msgspec.Struct, frozen=True):
    name: str
    does: str
    reads: str
    key: tuple[str, ...]
    reduces: int
    combines: bool
    crosses: str
    splits: tuple[PlannedSplit, ...]


def explain_job(source: JobSource, paths: Sequence[str], at: str | ApiClient) -> JobPlan:
    """Describe how a job would run, without running it."""
    job = load(source)
    if paths:
        splits = tuple(
            PlannedSplit(str(split), split.size, "bytes", "any worker")
            for split in split_files(paths, expected=expected_input(source))
        )
    else:
        splits = _store_splits(JobApiClient(at), job)
    return JobPlan(
        name=source.name,
        does=_computation(job),
        reads=_reads(job, paths),
        key=job.key_names,
        reduces=job.reduces,
        combines=job.does.combines,
        crosses=_network_traffic(job, paths),
        splits=splits,
    )


def _computation(job: Job) -> str:
    columns = getattr(job.operator, "columns", None)
    if columns is None:
        combiner = "a combiner" if job.combiner else "no combiner"
        return f"the file's own mapper and reducer, with {combiner}"
    return ", ".join(f"{column.name} = {column.aggregate!r}" for column in columns)


def _reads(job: Job, paths: Sequence[str]) -> str:
    if paths:
        return ", ".join(paths)
    selection = job.source
    series = f"observations of kind {selection.kind!r} of devices {selection.device!r}"
    return " ".join((series, *describe_bounds(selection)))


def _network_traffic(job: Job, paths: Sequence[str]) -> str:
    if job.does.combines:
        pairs_sent = "one pair per key and split"
    else:
        pairs_sent = "every pair that the mapper emits"
    if paths:
        return f"nothing on the local executor; on the others, {pairs_sent} to the {job.reduces} reducers"
    return (
        "no input, if a worker has a local replica; between storage hosts, "
        f"{pairs_sent} to the {job.reduces} reducers (unless reduced locally), "
        "and the result rows to the hosts that store them"
    )


def _store_splits(client: JobApiClient, job: Job) -> tuple[PlannedSplit, ...]:
    """The splits that the coordinator would make now."""
    planned: list[PlannedSplit] = []
    for first, last in job.source.slots:
        for split in client.splits(first, last, job.key_ranges):
            readers = " or ".join(map(device_of, split.readers))
            read_by = readers or "any worker, remotely"
            planned.append(PlannedSplit(split.split, size=split.keys, unit="keys", read_by=read_by))
    return tuple(planned)
