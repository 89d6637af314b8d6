"""The endpoints of `birdhouse import` and `birdhouse imports`."""

from __future__ import annotations

from typing import Annotated

import msgspec
from fastapi import FastAPI, Path, Request, Response

from gateway.imports.server.undo_safety import Unsafe
from gateway.ingest.http.body_reader import BodyReader
from gateway.ingest.http.clients.node_client import NodeClient
from gateway.ingest.http.errors import Problem, json_response
from gateway.observations.validation import NAME
from gateway.storage.import_records.catalogue import ID_PATTERN, ImportDescription
from gateway.storage.import_records.readings import (
    LIMITS,
    READINGS_MAX,
    AskBudgets,
    Import,
    Imported,
    Readings,
    storage_problem,
)
from kv.limits import VALUE_BYTES_MAX

_ImportId = Annotated[str, Path(pattern=ID_PATTERN)]
_Rows = Annotated[tuple[Imported, ...], msgspec.Meta(max_length=READINGS_MAX)]
_decoder = msgspec.msgpack.Decoder(_Rows | dict[bytes, bytes])


def add_imports(app: FastAPI, node: NodeClient, bodies: BodyReader) -> None:

    async def handle(
        request: Request,
        *,
        measure: bool = False,
        compare: bool = False,
        import_id: str = "",
        replaces: bool = False,
    ) -> Response:
        async with bodies.read(request, LIMITS.message_bytes_max) as body:
            try:
                readings = _decoder.decode(body)
            except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
                raise Problem(400, f"not a batch of readings: {error}") from error
            _validate(readings)
            answer = await node.transfer(Import, readings, measure, import_id, compare, replaces)
            return _if_open(import_id, answer)

    @app.post("/api/v1/imports")
    async def import_readings(request: Request) -> Response:
        """Store readings that cannot be undone. Returns 200 once all are stored; safe to repeat."""
        return await handle(request)

    @app.post("/api/v1/imports/size")
    async def measure_readings(request: Request) -> Response:
        """The bytes that importing these readings would add, by kind. Stores nothing."""
        return await handle(request, measure=True)

    @app.post("/api/v1/imports/conflicts")
    async def compare_readings(request: Request) -> Response:
        """The stored readings that have other values at these readings' instants. Stores nothing."""
        return await handle(request, compare=True)

    @app.get("/api/v1/imports")
    async def list_imports() -> Response:
        """The imports, oldest first, with the schemas of their sources."""
        return json_response(await node.catalogue("list"))

    @app.put("/api/v1/imports/{id_}")
    async def begin_import(request: Request, id_: _ImportId) -> Response:
        """Add an import to the list, and return its state. It must name all its devices. Safe to repeat."""
        async with bodies.read(request, LIMITS.message_bytes_max) as body:
            begun = await node.catalogue("begin", id_, _encoded_description(body))
        if begun is None:
            raise Problem(409, f"import {id_} was undone, or began with other devices")
        return json_response(begun)

    @app.post("/api/v1/imports/{id_}/readings")
    async def add_readings(request: Request, id_: _ImportId) -> Response:
        """Store readings of an import. Returns 200 once all are stored; safe to repeat."""
        return await handle(request, import_id=id_)

    @app.post("/api/v1/imports/{id_}/replacements")
    async def replace_readings(request: Request, id_: _ImportId) -> Response:
        """Like `/readings`, but a reading overwrites another value at its key where that is possible."""
        return await handle(request, import_id=id_, replaces=True)

    @app.post("/api/v1/imports/{id_}/complete")
    async def complete_import(id_: _ImportId) -> Response:
        """Record that all readings of an import are stored."""
        return _if_open(id_, await node.catalogue("complete", id_))

    @app.delete("/api/v1/imports/{id_}")
    async def undo_import(id_: _ImportId) -> Response:
        """Remove the readings that only this import has brought. Repeat it until `state` is `undone`."""
        progress = await node.catalogue("undo", id_)
        if progress is None:
            raise Problem(404, f"there is no import {id_}")
        if isinstance(progress, Unsafe):
            raise Problem(409, progress.reason)
        return json_response(progress)

    @app.get("/api/v1/retention")
    async def retention() -> Response:
        """Each `keep_bytes`, with its `kind` and `used_bytes`."""
        return json_response(await node.call(AskBudgets))


def _validate(readings: Readings) -> None:
    if isinstance(readings, dict):
        from gateway.imports.server.blocks import request_problem  # noqa: PLC0415 (it loads NumPy)

        problem = request_problem(readings)
        if problem:
            raise Problem(422, f"{problem}; nothing was stored")
        return
    for n, reading in enumerate(readings):
        problem = storage_problem(reading.observation)
        if problem:
            raise Problem(422, f"{problem}; nothing was stored", where=f"[{n}]")


def _if_open(import_id: str, answer: object) -> Response:
    """The answer as JSON. None means that the import accepts no readings, and raises Problem."""
    if answer is None:
        raise Problem(409, f"import {import_id} was undone, or has not begun")
    return json_response(answer)


def _encoded_description(body: bytes) -> bytes:
    try:
        description = msgspec.json.decode(body, type=ImportDescription)
        encoded = description.encode()
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError, OverflowError) as error:
        raise Problem(400, f"not the description of an import: {error}") from error
    for device in description.devices:
        if not NAME.match(device):
            raise Problem(422, f"invalid device name {device!r:.80}", where="sources")
    if len(encoded) > VALUE_BYTES_MAX:
        raise Problem(413, "the import has too many devices and columns; import its files in several parts")
    return encoded
