"""The job endpoints. Any client that passes `auth` can run its own code on the workers."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Annotated

import msgspec
from fastapi import FastAPI, Query, Request, Response

from gateway.ingest.http.answers import JobState
from gateway.ingest.http.body_reader import BodyReader
from gateway.ingest.http.clients.job_client import JobClient
from gateway.ingest.http.clients.node_client import NodeClient, NodeError, NodeUnavailable
from gateway.ingest.http.errors import Problem, decode_body, json_response, tagged_response
from gateway.mapreduce import jobs as ready
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.engine import messages
from gateway.mapreduce.engine.query_copies import is_query
from gateway.mapreduce.engine.replies import unreachable_problem
from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.mapreduce.inputs.splits import BadFile
from gateway.mapreduce.inputs.stored.long_kinds import imported_full_names
from gateway.mapreduce.inputs.units import UnitReport
from gateway.mapreduce.loading.job_input import with_imported
from gateway.mapreduce.model.job import SOURCE_BYTES_MAX, JobSource, Plain
from gateway.mapreduce.output.results import Result, Table
from gateway.messages import Devices
from gateway.storage.import_records.catalogue import interval_series_of, tables_of
from kv.slots import SLOTS

BODY_BYTES_MAX = 2 * SOURCE_BYTES_MAX + 16 * 1024
RESULT_BYTES_MAX = 64 << 20
"""A larger result must be fetched in parts."""
_CSV = "text/csv; charset=utf-8"


class JobRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A job to run: the `name` of a ready-made job, or the `source` of a job file."""

    name: str = ""
    source: str = ""
    file: str = ""
    """The file name to show in error messages."""
    parameters: dict[str, Plain] = {}
    paths: tuple[str, ...] = ()
    """Files on the workers' machine to read instead of the store."""

    def job(self) -> JobSource:
        """Return the job's source. Raises JobFailed for an unknown ready-made job."""
        if not self.source:
            return ready.ready_made(self.name, self.parameters)
        name = self.name or "job"
        return JobSource(name, self.file or f"{name}.py", self.source, self.parameters)


def add_jobs(app: FastAPI, coordinator: JobClient, node: NodeClient, bodies: BodyReader) -> None:
    parameters = {name: ready.parameters_of(name) for name in ready.names() if name not in ready.OF_TEXT}

    @app.post("/api/v1/jobs", status_code=201)
    async def submit(request: Request) -> Response:
        """Run a job: `{"name": "hourly", "parameters": {"kind": "humidity"}}`, or the `source` of a file."""
        async with bodies.read(request, BODY_BYTES_MAX) as body:
            job_request: JobRequest = decode_body(body, JobRequest)
        try:
            source = job_request.job()
            if not job_request.paths:
                if ready.needs_files(source):
                    raise BadFile(
                        f"job {source.name} reads text, not readings", hint="give files with --input"
                    )
                source = await _with_stored_names(node, source)
            return json_response(await coordinator.submit(source, job_request.paths), 201)
        except BadFile as error:
            raise Problem(422, str(error), where="input") from error
        except (JobFailed, NodeError) as error:
            raise Problem(422, str(error)) from error

    @app.get("/api/v1/jobs")
    async def jobs() -> Response:
        """List the jobs (newest first), the workers and the ready-made jobs."""
        reply = await coordinator.jobs()
        states = await _explained(node, reply.jobs)
        listed = {
            "jobs": states,
            "workers": reply.workers,
            "ready_made": ready.descriptions(),
            "parameters": parameters,
        }
        if reply.unreachable:
            listed["problem"] = unreachable_problem(reply.unreachable)
        return json_response(listed)

    @app.get("/api/v1/splits")
    async def splits(
        first: Annotated[int, Query(ge=0, lt=SLOTS)] = 0,
        last: Annotated[int, Query(ge=0, lt=SLOTS)] = SLOTS - 1,
        pattern: Annotated[list[str] | None, Query(max_length=2, description="A glob for keys.")] = None,
        low: Annotated[str, Query(max_length=32, description="The first time, as keys spell it.")] = "",
        high: Annotated[str, Query(max_length=32, description="The end, as keys spell it.")] = "",
    ) -> Response:
        """Show how a job over these slots would be split and assigned, without running it."""
        if last < first:
            raise Problem(422, "first must not be greater than last", where="first")
        ranges = None
        if pattern:
            ranges = KeyRanges(tuple(map(str.encode, pattern)), low.encode(), high.encode())
        return json_response(await coordinator.plan(((first, last),), ranges))

    @app.get("/api/v1/jobs/{id_}")
    async def job(id_: str) -> Response:
        """Get a job with its tasks."""
        (state,) = await _explained(node, [await _known(coordinator, id_)])
        return json_response(state)

    @app.delete("/api/v1/jobs/{id_}")
    async def cancel(id_: str) -> Response:
        """Cancel a job unless it has ended. It stays in the list. An SQL query's result is discarded."""
        await _known(coordinator, id_)
        return json_response(await coordinator.cancel(id_))

    @app.get("/api/v1/jobs/{id_}/result")
    async def result(
        request: Request,
        id_: str,
        format: str = "json",  # noqa: A002 - the parameter's name
        *,
        units: Annotated[bool, Query(description="Name the units in csv, as in `mean (°C)`.")] = False,
    ) -> Response:
        """Get the rows in key order as json, ndjson or csv, or the encoded parts as raw."""
        state = await _done(coordinator, id_)
        if format not in ("json", "ndjson", "csv", "raw"):
            raise Problem(422, "format must be json, ndjson, csv or raw", where="format")
        if state.result_bytes > RESULT_BYTES_MAX:
            raise Problem(
                413, f"the result is too large ({state.result_bytes} bytes): fetch /parts/0, /parts/1, ..."
            )
        parts = [await coordinator.part(state, part) for part in range(len(state.chunks))]
        if units and format == "csv":
            return Response(_with_units(state.result(parts)).csv(), media_type=_CSV)
        return _formatted(request, state.result(parts), format)

    @app.get("/api/v1/jobs/{id_}/parts/{part}")
    async def one_part(
        id_: str,
        part: int,
        first: Annotated[int, Query(ge=0, description="The first of the part's `chunks`.")] = 0,
        count: Annotated[int | None, Query(ge=1, description="The most chunks. Default: all.")] = None,
    ) -> Response:
        """Get one encoded part of the result."""
        state = await _done(coordinator, id_)
        if not 0 <= part < len(state.chunks):
            raise Problem(404, f"part {part} is out of range (0 to {len(state.chunks) - 1})")
        data = await coordinator.part(state, part, first, count)
        return Response(data, media_type="application/octet-stream")


async def _with_stored_names(node: NodeClient, source: JobSource) -> JobSource:
    """Tell a job over the store what its names mean there. Raises JobFailed or NodeError."""
    imports = await node.catalogue("list")
    tables = tables_of(imports)
    series = [latest for device in await node.ask(Devices()) for latest in device.latest]
    full_kinds = {}
    if not is_query(source):  # its client renames them
        full_kinds = imported_full_names(tables)
        full_kinds |= {latest.kind: latest.full_kind for latest in series if latest.full_kind}
    kinds = tuple(sorted({latest.kind for latest in series}))
    return with_imported(source, tables, kinds, interval_series_of(imports), full_kinds)


async def _explained(node: NodeClient, states: Sequence[messages.JobState]) -> list[JobState]:
    """The states with their diagnostics. Those of a job without records name what the store has."""
    stored = None
    if any(state.searched for state in states):
        with suppress(NodeError, NodeUnavailable):  # the states are useful without the names
            devices = await node.ask(Devices())
            stored = [(latest.kind, device.name) for device in devices for latest in device.latest]
    return [JobState.of(state, stored) for state in states]


async def _known(coordinator: JobClient, job_id: str) -> JobState:
    """The state of a job. Raises Problem if there is no such job."""
    try:
        return await coordinator.job(job_id)
    except NodeError as error:
        raise Problem(404, str(error)) from error


async def _done(coordinator: JobClient, job_id: str) -> JobState:
    """The state of a job that has a result. Raises Problem for any other."""
    state = await _known(coordinator, job_id)
    if state.state != "done":
        because = f": {state.problem}" if state.problem else ""
        raise Problem(409, f"there is no result: the job is {state.state}{because}")
    return state


def _with_units(result: Result) -> Table:
    """Add units to the headings. If the rows differ in unit, add a column with those of each row's kind."""
    table = result.table()
    units = result.units
    report = result.facts.units or UnitReport()
    units_by_kind = {}
    for kind in report.kinds:
        if any(report.units_of(kind)):
            units_by_kind[kind] = " or ".join(unit or "none" for unit in report.units_of(kind))
    if units or not units_by_kind or "kind" not in table.columns:
        headings = tuple(f"{name} ({units[name]})" if name in units else name for name in table.columns)
        return Table(headings, table.rows, table.keys)
    kind_at = table.columns.index("kind")
    rows = tuple((*row, units_by_kind.get(str(row[kind_at]))) for row in table.rows)
    return Table((*table.columns, "unit of readings"), rows, table.keys)


def _formatted(request: Request, result: Result, form: str) -> Response:
    if form == "raw":
        return tagged_response(request, result.data, "application/octet-stream", digest=result.digest)
    table = result.table()
    if form == "csv":
        return Response(table.csv(), media_type=_CSV)
    if form == "ndjson":
        return Response(table.json_lines(), media_type="application/x-ndjson")
    units = {"units": result.units, "kind_units": result.kind_units}
    return json_response({**msgspec.to_builtins(table), "digest": result.digest, **units})
