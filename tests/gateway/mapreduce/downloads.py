"""Writes small downloads, and sums them up by a job or by SQL."""

import json
from pathlib import Path

from gateway.mapreduce import JobSource
from gateway.mapreduce.api.job_runs import run, source_of
from gateway.sql.job_sql import run_sql
from gateway.tables.options import TableOptions
from tests.gateway.imports.client.list_store import written
from tests.gateway.mapreduce.scene import IMPORT

SUM = {"how": "sum", "window": "100d", "kind": "rain"}

MAPPER = JobSource(
    "j",
    "j.py",
    f"{IMPORT}job = Job(lambda r: [(r.kind, r.value)], lambda _, all_: sum(all_), records='readings')",
)


def table(header, *rows):
    """A table whose rows begin with the hour."""
    return f"time,{header}\n" + "".join(f"2025-03-01T{row[:2]}:00Z{row[2:]}\n" for row in rows)


def json_lines(*rows):
    return "".join(json.dumps({"time": f"2025-03-01T{hour}:00Z"} | cells) + "\n" for hour, cells in rows)


def write(files):
    return [Path(written(text, name)).absolute() for name, text in files.items()]


def last_cell(outcome):
    ((*_, cell),) = outcome.result.table().rows
    return cell


def job(name, parameters, paths, executor="local"):
    return last_cell(run(source_of(name, parameters), executor, paths))


def sql(query, paths, parameters=None):
    return last_cell(run_sql(query, paths, TableOptions(), parameters=parameters))
