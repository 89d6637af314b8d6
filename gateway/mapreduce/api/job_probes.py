"""Finds out whether the store has a column, with a *probe*: a built-in job that counts its records."""

from __future__ import annotations

from collections.abc import Callable

from gateway.mapreduce.inputs.splits import Selection
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.loading.usage import wanted_of
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.output.diagnosis import empty_fields
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.output.unknown_names import Series, check_value

Execute = Callable[[JobSource], Result]


def check_stored_fields(source: JobSource, result: Result, stored: Series, execute: Execute) -> None:
    """Raise InputError if a result is empty or 0 because no stored record has a field of the job."""
    job = load(source)
    fields = list(empty_fields(source, result))
    if not result.records:
        # A kind, device or period without readings says nothing about the fields.
        if not job.counts_rows or job.source != Selection():
            return
        fields = list(wanted_of(source, job).columns)
    for field in fields:
        if field not in result.facts.headings:
            counts = execute(_probe(field))
            if not any(row["n"] for _, row in counts.rows()):
                check_value(field, (), stored)


def _probe(field: str) -> JobSource:
    """A job that counts the records of each kind that have a field."""
    text = (
        "from gateway.mapreduce import Count, Observations\n"
        f"job = Observations().key('kind').aggregate(n=({field!r}, Count()))\n"
    )
    return JobSource("probe", "probe.py", text, {})
