"""A stand-in for the store, which takes imports and runs jobs in one process."""

import asyncio
import shutil
from pathlib import Path
from types import SimpleNamespace

import msgspec

from edge.observation import Observation
from gateway.imports.client.checking import InputFiles
from gateway.ingest.http.endpoints.reads import _csv, _ndjson
from gateway.mapreduce.api.job_runs import Outcome
from gateway.mapreduce.compute.requests import MapRequest, ReduceRequest
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.stored_series import StoredSeries
from gateway.mapreduce.compute.tasks import map_with_retries, reduce_task
from gateway.mapreduce.data.sorted_runs import write_run
from gateway.mapreduce.facts import Facts, must_repeat, unit_targets
from gateway.mapreduce.inputs.splits import BadFile
from gateway.mapreduce.inputs.stored.stored_view import StoredView
from gateway.mapreduce.loading.job_input import with_imported
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.loading.usage import wanted_of
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.output.task_diagnostics import task_diagnostics
from gateway.sql import job_sql
from gateway.storage.import_records.tables import REMAINDER_KIND, ImportedTable, merged
from gateway.tables.options import TableOptions
from tests.gateway.imports.client.pipeline import read_and_sort

LEVELS_TABLE = """deploymentID,eventStart,observationLevel,observationType,scientificName,count,mediaID
a,2025-05-01T05:00Z,event,animal,fox,2,
a,2025-05-01T05:01Z,media,animal,fox,2,m1
a,2025-05-01T05:02Z,media,animal,fox,1,m2
"""


class Store:
    def __init__(self):
        self.records, self.tables = [], ()

    def add(self, *paths, **options):
        inputs = InputFiles(paths, TableOptions(**options), keep_conflicts=True)
        reader, readings = read_and_sort(inputs, Path())
        self.records += [row for part in readings.ordered(distinct=True) for row in part.observations()]
        tables = msgspec.json.decode(msgspec.json.encode(reader.imported_tables()), type=list[ImportedTable])
        self.tables = merged((*self.tables, *tables))

    def run(self, source, *_, **__):
        job = load(source)
        view = StoredView(wanted_of(source, job), remainders="remainders" in source.parameters)
        collector, series = job.operator.collector(), StoredSeries(job)
        for record in series.watched(map(view.record, self.records)):
            if not view.is_foreign(record):
                collector.take(record)
        with open("part", "wb") as part:
            write_run(
                part, ((key, *job.operator.finish(key, iter([data]), 0)) for key, data in collector.drain())
            )
        facts = Facts(suspect_series=series.warnings())
        result = Result((), 0.0, (Path("part").read_bytes(),), facts=facts)
        return Outcome("sql", result, diagnostics=tuple(task_diagnostics(result)))

    def job(self, source):
        return rows_of(self.result(source))

    def result(self, source):
        source = with_imported(source, self.tables, tuple(sorted({record.kind for record in self.records})))
        shutil.rmtree("tasks", ignore_errors=True)
        scratch = DiskScratch(Path("tasks"), isolated=False)
        for data in map(Observation.encode, self.records):
            scratch.append("split", len(data).to_bytes(4) + data)
        tables = [
            table if table.layout.shape == "readings" else msgspec.structs.replace(table, devices={})
            for table in self.tables
        ]
        scratch.append("split.tables", msgspec.msgpack.encode(tables))
        mapped = map_with_retries(MapRequest(source, "split", "m"), scratch)
        while must_repeat(mapped.facts, units := unit_targets("j", [mapped.facts])):
            mapped = map_with_retries(MapRequest(source, "split", "m", units=units), scratch)
        if mapped.bad_file:
            raise BadFile(mapped.failure)
        assert not any([mapped.failure, mapped.counters, mapped.facts and mapped.facts.suspect_series])
        reduce_task(ReduceRequest(source, tuple(f"m.{n}" for n in range(len(mapped.sizes))), "r"), scratch)
        return Result.of(load(source), [Path("tasks/r").read_bytes()], [mapped], [])


def written(text, name="a.csv"):
    Path(name).write_text(text, encoding="utf-8")
    return name


def answer(query, *paths, **options):
    result = job_sql.run_sql(query, paths, TableOptions(**options), at="store").result
    return list(result.column_types.items()), sorted(result.table().rows, key=repr)


def rows_of(result):
    return sorted(result.table().rows, key=repr)


def exported(records, format_):
    async def pages():
        yield SimpleNamespace(observations=[record for record in records if record.kind != REMAINDER_KIND])

    async def body():
        write = {"csv": _csv, "ndjson": _ndjson}[format_]
        return b"".join([piece async for piece in write(pages())])

    return written(asyncio.run(body()).decode(), f"export.{format_}")
