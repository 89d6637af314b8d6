"""Read-only endpoints for devices, observations, images, routes and storage."""

from __future__ import annotations

import asyncio
import csv
import io
import re
from base64 import b64decode, urlsafe_b64encode
from collections.abc import AsyncIterator, Awaitable, Sequence
from typing import Annotated, TypeVar

import msgspec
from fastapi import FastAPI, Query, Request, Response
from fastapi.responses import StreamingResponse
from starlette.requests import ClientDisconnect

from edge.observation import DEAD_LETTERS, Observation, series_prefix
from gateway.dashboard import page_files
from gateway.delivery.dead_letters import Wrapped
from gateway.delivery.routing.names import DEAD_LETTER
from gateway.ingest.http.answers import DeadLetterPage, StoredDeadLetter, StoredObservation
from gateway.ingest.http.body_reader import until_disconnected
from gateway.ingest.http.clients.node_client import NodeClient
from gateway.ingest.http.errors import Problem, json_response, tagged_response
from gateway.ingest.http.views import state
from gateway.ingest.http.views.charts import read_chart
from gateway.ingest.http.views.pictures import list_pictures, stored_kinds
from gateway.ingest.http.views.thumbnails import Thumbnails
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.intervals import MARK, ends_intervals
from gateway.mapreduce.inputs.payload_units import stated_unit
from gateway.mapreduce.output.results import csv_cell
from gateway.messages import (
    ConfirmLatest,
    DeadLetters,
    DestinationStates,
    Devices,
    DeviceState,
    Fetch,
    IgnoredTopics,
    Page,
    RefreshLatest,
    RouteStates,
    StorageState,
    StoredSeries,
    TimeRange,
)
from gateway.observations.formats.documents import to_document
from gateway.observations.formats.full_kinds import as_stored
from gateway.observations.readings import GAP_PAYLOAD, JPEG_START, to_cell
from gateway.observations.validation import EVENT_S_MAX
from gateway.storage.import_records.catalogue import interval_series_of, tables_of
from gateway.storage.import_records.tables import REMAINDER_KIND
from gateway.storage.large_observations import stored_observation
from gateway.storage.series.listing import SeriesList
from gateway.store_queries import PAGE_MAX
from gateway.times import parse_bound
from kv.slots import SLOTS

T = TypeVar("T")

_SINCE_START = "since the gateway started; stored data is at /api/v1/devices/DEVICE/KIND/observations"
_UNESCAPED_PLUS = re.compile(r"(:\d\d(?:\.\d{1,9})?) (\d\d(?::?\d\d)?)\Z")
"""The `+` of a zone offset arrives as a space unless the client escapes it."""


def add_reads(app: FastAPI, node: NodeClient) -> None:
    _add_gallery(app, node)

    @app.get("/api/v1/devices")
    async def devices() -> Response:
        """List the devices seen since the gateway started."""
        return json_response([state.device_document(device) for device in await node.ask(Devices())])

    @app.get("/api/v1/series")
    async def series(start: Annotated[int, Query(ge=0, lt=SLOTS)] = 0, device: str = "") -> Response:
        """List a page of the devices and kinds that the store has readings of, or all kinds of one device."""
        page: SeriesList = await node.ask(StoredSeries(device, first_slot=start))
        if device:
            page = SeriesList([name for name in page.series if name.kind != REMAINDER_KIND])
        return json_response(page)

    @app.post("/api/v1/refresh")
    async def refresh() -> Response:
        """Search the store for devices and latest values now, as after a restore."""
        await node.transfer(RefreshLatest)
        return json_response(None)

    @app.get("/api/v1/devices/{device}")
    async def one_device(device: str) -> Response:
        """Get a device's counters and newest readings."""
        return json_response(state.device_document(await _device(node, device)))

    @app.get("/api/v1/devices/{device}/{kind}/latest")
    async def latest(device: str, kind: str) -> Response:
        """Get the newest observation of a kind, with its payload."""
        return json_response(to_document(await _latest(node, device, kind)))

    @app.get("/api/v1/devices/{device}/{kind}/latest.jpg")
    async def picture(request: Request, device: str, kind: str) -> Response:
        """Get the newest observation of a kind as a JPEG image."""
        return _image(request, await _latest(node, device, kind))

    @app.get("/api/v1/objects/{key:path}")
    async def stored(request: Request, key: str) -> Response:
        """Get an observation by storage key: a JPEG payload as an image, anything else as JSON."""
        observation = await _fetch(node, key.encode())
        if observation.payload.startswith(JPEG_START):
            return _image(request, observation)
        return json_response(to_document(observation))

    @app.get("/api/v1/devices/{device}/{kind}/observations")
    async def stretch(
        device: str,
        kind: str,
        since: Annotated[str, Query(description="Unix seconds or ISO 8601; inclusive.")] = "",
        until: Annotated[str, Query(description="Unix seconds or ISO 8601; exclusive.")] = "",
        limit: Annotated[int, Query(ge=1, le=1000)] = 100,
        after: str = "",
        format: str = "json",  # noqa: A002 - the parameter's name in the address
        values: Annotated[bool, Query(description="Add the columns `value` and `unit` to CSV.")] = False,
    ) -> Response:
        """List observations by `t_event`: one page (json), or the whole range as a stream (ndjson, csv)."""
        wanted = _time_range(device, kind, since, until, limit, after)
        if format == "json":
            page = await _page_of_readings(node, wanted)
            following = _page_token(page.next) or None
            return json_response(
                {
                    "observations": [to_document(observation) for observation in page.observations],
                    "next": following,
                }
            )
        if format not in ("ndjson", "csv"):
            raise Problem(422, "format must be json, ndjson or csv", where="format")
        first = await node.ask(msgspec.structs.replace(wanted, limit=PAGE_MAX))
        marks = [MARK] if await _ends_intervals(node, device, wanted.kind) else []
        pages = _pages_of(node, wanted, first)
        if format == "ndjson":
            return StreamingResponse(_ndjson(pages, marks), media_type="application/x-ndjson")
        return StreamingResponse(_csv(pages, marks, with_values=values), media_type="text/csv; charset=utf-8")

    @app.get("/api/v1/devices/{device}/{kind}/chart")
    async def chart(
        request: Request,
        device: str,
        kind: str,
        since: Annotated[str, Query(description="Unix seconds or ISO 8601; inclusive.")] = "",
        until: Annotated[str, Query(description="Unix seconds or ISO 8601; exclusive. Default: now.")] = "",
        field: Annotated[str, Query(description="The field to chart. Default: the value.")] = "",
    ) -> Response:
        """Get the minimum, mean and maximum of each interval of a range."""
        since_s = _bound(since, "since", default_s=0.0)
        until_s = _bound(until, "until", default_s=node.unix_now())
        wanted = TimeRange(device, as_stored(kind), since_s, until_s)
        return json_response(await _while_connected(request, read_chart(node, wanted, field)))

    @app.get("/api/v1/routes")
    async def routes() -> Response:
        """List the routes with their counters."""
        return json_response(await node.ask(RouteStates()))

    @app.get("/api/v1/destinations")
    async def destinations() -> Response:
        """List the destinations with their backlogs and errors."""
        return json_response(await node.ask(DestinationStates()))

    @app.get("/api/v1/dead-letters")
    async def dead_letters(limit: Annotated[int, Query(ge=1, le=1000)] = 100) -> Response:
        """List the newest rejected input, with the reasons and the first bytes."""
        return json_response(await node.ask(DeadLetters(limit)))

    @app.get("/api/v1/dead-letters/stored")
    async def stored_dead_letters(
        since: Annotated[str, Query(description="Unix seconds or ISO 8601; inclusive.")] = "",
        until: Annotated[str, Query(description="Unix seconds or ISO 8601; exclusive.")] = "",
        limit: Annotated[int, Query(ge=1, le=1000)] = 100,
        after: str = "",
    ) -> Response:
        """Get a page of the acknowledged dead letters with their whole input, oldest first."""
        page: Page = await node.ask(_time_range(DEAD_LETTERS, DEAD_LETTER, since, until, limit, after))
        letters = [_stored_letter(observation) for observation in page.observations]
        return json_response(DeadLetterPage(letters, _page_token(page.next) or None))

    @app.get("/api/v1/ignored-topics")
    async def ignored_topics() -> Response:
        """List the MQTT topics that no source reads, with their numbers of messages."""
        return json_response(await node.ask(IgnoredTopics()))

    @app.get("/api/v1/storage")
    async def storage() -> Response:
        """List the storage groups with their leaders and replicas."""
        return json_response([state.group_document(group) for group in await node.ask(StorageState())])


def _add_gallery(app: FastAPI, node: NodeClient) -> None:
    thumbnails = Thumbnails(node)
    placeholder = page_files()["placeholder.svg"]

    @app.get("/api/v1/devices/{device}/pictures")
    async def pictures(
        request: Request,
        device: str,
        since: Annotated[str, Query(description="Unix seconds or ISO 8601; inclusive.")] = "",
        until: Annotated[str, Query(description="Unix seconds or ISO 8601; exclusive.")] = "",
        limit: Annotated[int, Query(ge=1, le=1000)] = 100,
        after: str = "",
        kind: str = "",
    ) -> Response:
        """List a page of a device's pictures by `t_event`, without their contents."""
        kinds = [kind] if kind else await stored_kinds(node, device)
        ranges = [_time_range(device, name, since, until, limit, after="") for name in kinds]
        page = await _while_connected(request, list_pictures(node, ranges, limit=limit, after=after))
        return json_response(page)

    @app.get("/api/v1/thumbnails/{key:path}")
    async def thumbnail(request: Request, key: str) -> Response:
        """Get a small version of a picture by storage key, or a placeholder if it cannot be decoded."""
        jpeg = await _while_connected(request, thumbnails.get(key.encode()))
        if not jpeg:
            return tagged_response(request, placeholder.body, placeholder.media_type)
        return tagged_response(request, jpeg, "image/jpeg")


async def _page_of_readings(node: NodeClient, wanted: TimeRange) -> Page:
    """A page without gap records. It is empty only at the end of the range."""
    limit = wanted.limit
    while True:
        page: Page = await node.ask(msgspec.structs.replace(wanted, limit=limit))
        places = [at for at, stored in enumerate(page.observations) if stored.payload != GAP_PAYLOAD]
        if len(places) > wanted.limit:  # read it again, to learn where the next page starts
            limit = places[wanted.limit]
        elif places or not page.next:
            return msgspec.structs.replace(page, observations=tuple(page.observations[at] for at in places))
        else:
            wanted = msgspec.structs.replace(wanted, after=page.next)
            limit = PAGE_MAX


async def _while_connected(request: Request, read: Awaitable[T]) -> T:
    """Cancel a long read if its client leaves, so that retries and reloads do not pile up."""
    reading = asyncio.ensure_future(read)
    leaving = asyncio.ensure_future(until_disconnected(request))
    try:
        await asyncio.wait([reading, leaving], return_when=asyncio.FIRST_COMPLETED)
        if not reading.done():
            raise ClientDisconnect
        return reading.result()
    finally:
        reading.cancel()
        leaving.cancel()


async def _device(node: NodeClient, name: str) -> DeviceState:
    devices: tuple[DeviceState, ...] = await node.ask(Devices())
    for device in devices:
        if device.name == name:
            return device
    raise Problem(404, f"no data received from {name!r} {_SINCE_START}")


async def _latest(node: NodeClient, device: str, kind: str) -> Observation:
    try:
        return await _fetch_latest(node, device, kind)
    except Problem:
        # The registry may still reflect a wrong replica, and then "not found" would be wrong too.
        await node.ask(ConfirmLatest(device))
        return await _fetch_latest(node, device, kind)


async def _fetch_latest(node: NodeClient, device: str, kind: str) -> Observation:
    device_state = await _device(node, device)
    for latest in device_state.latest:
        if latest.kind == as_stored(kind):
            return await _fetch(node, latest.key)
    raise Problem(404, f"no {kind!r} has come from {device!r} {_SINCE_START}")


async def _fetch(node: NodeClient, key: bytes) -> Observation:
    observation: Observation | None = await node.ask(Fetch(key))
    if observation is None:
        raise Problem(404, "there is no such observation, or it is not stored yet")
    return observation


def _image(request: Request, observation: Observation) -> Response:
    if not observation.payload.startswith(JPEG_START):
        raise Problem(415, f"this {observation.kind} observation is not a JPEG image")
    return tagged_response(request, observation.payload, "image/jpeg")


def _stored_letter(observation: Observation) -> StoredDeadLetter:
    letter = msgspec.msgpack.decode(observation.payload, type=Wrapped)
    # Input that could not be decoded has no id.
    rejected = stored_observation(letter.sample) if letter.id else None
    return StoredDeadLetter(
        at=observation.t_event,
        door=letter.door,
        id=letter.id,
        sender=letter.sender,
        device=letter.device,
        topic=letter.topic,
        reason=letter.reason,
        input=letter.sample,
        observation=StoredObservation(**to_document(rejected)) if rejected else None,
    )


def _time_range(device: str, kind: str, since: str, until: str, limit: int, after: str) -> TimeRange:
    since_s = _bound(since, "since", default_s=0.0)
    until_s = _bound(until, "until", default_s=EVENT_S_MAX + 1)
    kind = as_stored(kind)
    start = _page_start(after, series_prefix(device, kind))
    return TimeRange(device, kind, since_s, until_s, limit, start)


def _bound(text: str, where: str, default_s: float) -> float:
    """`since` or `until` in seconds, within the range that storage keys can hold."""
    if not text:
        return default_s
    try:
        seconds = parse_bound(where, _UNESCAPED_PLUS.sub(r"\1+\2", text))
    except ValueError as error:
        raise Problem(422, str(error), where=where) from error
    return min(max(0.0, seconds), EVENT_S_MAX + 1)


def _page_token(start: bytes) -> str:
    """The key at which a page starts, in characters that need no quoting in a shell or a URL."""
    return urlsafe_b64encode(start).decode().rstrip("=")


def _page_start(token: str, prefix: bytes) -> bytes:
    """The inverse of `_page_token`. Also takes the last key of the page before, with or without a NUL."""
    if not token:
        return b""
    if token.encode().startswith(prefix):
        return token.encode().removesuffix(b"\0") + b"\0"
    padding = "=" * (-len(token) % 4)
    try:
        start = b64decode(token + padding, altchars=b"-_", validate=True)
    except ValueError:
        start = b""
    if not start.startswith(prefix):
        raise Problem(422, "after must be the `next` of a page of this device and kind", where="after")
    return start


async def _pages_of(node: NodeClient, wanted: TimeRange, page: Page) -> AsyncIterator[Page]:
    yield page
    while page.next:
        page = await node.ask(msgspec.structs.replace(wanted, limit=PAGE_MAX, after=page.next))
        yield page


async def _ends_intervals(node: NodeClient, device: str, kind: str) -> bool:
    """Whether an import says that the times of a series are the ends of intervals."""
    imports = await node.catalogue("list")
    if (device, kind) in interval_series_of(imports):
        return True
    tables = [table for table in tables_of(imports) if device in table.devices and kind in table.kinds]
    return any(ends_intervals(table.layout) or table.implied_interval_s is not None for table in tables)


async def _ndjson(pages: AsyncIterator[Page], marks: Sequence[str] = ()) -> AsyncIterator[bytes]:
    marked = dict.fromkeys(marks, True)
    async for page in pages:
        yield b"".join(
            msgspec.json.encode(to_document(observation) | marked) + b"\n"
            for observation in page.observations
        )


async def _csv(
    pages: AsyncIterator[Page], marks: Sequence[str] = (), *, with_values: bool = False
) -> AsyncIterator[bytes]:
    columns = ["device", "sequence", "kind", "t_event", "t_gen", "payload", *marks]
    if with_values:
        columns += ["value", "unit"]
    marked = ["true"] * len(marks)
    yield (",".join(columns) + "\r\n").encode()
    async for page in pages:
        text = io.StringIO()
        rows = csv.writer(text)
        for observation in page.observations:
            *plain, payload = to_document(observation).values()
            cells = [*plain, to_cell(payload), *marked]
            if with_values:
                record = Record.of(observation)
                cells += [csv_cell(record.value), csv_cell(stated_unit(record))]
            rows.writerow(cells)
        yield text.getvalue().encode()
