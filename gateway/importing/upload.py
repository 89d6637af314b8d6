"""Sends sorted readings to a gateway, a few requests at a time."""

from __future__ import annotations

import time
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from http import HTTPStatus
from itertools import count
from threading import Event
from typing import NamedTuple, TypeVar

import msgspec

from edge.observation import Observation
from gateway.api_client import ApiClient, ApiError
from gateway.catalogue import ROUTE, ImportEntry
from gateway.formats.decoder import MSGPACK
from gateway.imported import READINGS_MAX, ImportCounts
from gateway.importing.results import ImportFailed, OnProgress, Progress
from gateway.importing.sorting import Numbered
from gateway.retention.limits import Budget

REQUESTS = 3
REQUEST_BYTES = 1 << 20
REQUEST_DEVICES_MAX = 100
"""Each device needs a write of its own, and a request must end in time on a slow disk too."""
PATIENCE_S = 60.0
"""A request is repeated for this long, which covers an election or the restart of a gateway."""
PAUSE_S = 0.5
_HEADERS = {"Content-Type": MSGPACK}

T = TypeVar("T")


class Stored(NamedTuple):
    """Numbers of readings, as in `ImportResult`."""

    new: int = 0
    known: int = 0
    resent: int = 0


def check_access(client: ApiClient) -> None:
    """Raises ImportFailed unless the gateway accepts imports from this client."""
    try:
        _post(client, msgspec.msgpack.encode([]))
    except ApiError as error:
        hint = "" if error.status else "; `birdhouse serve` starts one"
        raise ImportFailed(f"{error}{hint}") from error


def fetch_catalogue(client: ApiClient) -> list[ImportEntry]:
    """The store's imports, oldest first. Raises ApiError."""
    try:
        return msgspec.json.decode(client.request("GET", ROUTE), type=list[ImportEntry])
    except ApiError as error:
        if error.status == HTTPStatus.METHOD_NOT_ALLOWED:  # a gateway of an earlier release
            return []
        raise


def fetch_budgets(client: ApiClient) -> list[Budget]:
    """Retention's limits on size. Raises ImportFailed."""
    try:
        answer = _patiently(partial(client.request, "GET", "/api/v1/retention"), Event())
    except ApiError as error:
        if error.status == HTTPStatus.NOT_FOUND:  # a gateway of an earlier release
            return []
        raise ImportFailed(f"cannot check the limits of retention: {error}; nothing was stored") from error
    return msgspec.json.decode(answer, type=list[Budget])


def measure_new(client: ApiClient, readings: Iterable[Numbered]) -> Counter[str]:
    """The size of the readings that the store lacks, by kind. Raises ImportFailed."""
    new_bytes = Counter[str]()
    try:
        for body in _bodies(readings):
            request = partial(client.request, "POST", "/api/v1/imports/size", body, _HEADERS, repeatable=True)
            new_bytes.update(msgspec.json.decode(_patiently(request, Event()), type=dict[str, int]))
    except ApiError as error:
        raise ImportFailed(f"{error}; nothing was stored") from error
    return new_bytes


def upload(client: ApiClient, readings: Iterable[Numbered], total: int, on_progress: OnProgress) -> Stored:
    """Store the readings. Raises ImportFailed."""
    new = known = done = 0
    stopped = Event()
    with ThreadPoolExecutor(REQUESTS) as pool:
        try:
            for counts in _results(pool.submit(_send, client, body, stopped) for body in _bodies(readings)):
                new += counts.new
                known += counts.known
                done += sum(counts)
                on_progress(Progress("storing", done, total))
        except ApiError as error:
            stored = f"at least {done:,} of {total:,} readings are stored"
            raise ImportFailed(f"{error}; {stored}; repeat the import to resume") from error
        finally:
            stopped.set()
    return Stored(new, known, done - new - known)


def _results(requests: Iterator[Future[Stored]]) -> Iterator[Stored]:
    pending: deque[Future[Stored]] = deque()
    for request in requests:
        pending.append(request)
        if len(pending) == REQUESTS:
            yield pending.popleft().result()
    for request in pending:
        yield request.result()


def _bodies(readings: Iterable[Numbered]) -> Iterator[bytes]:
    batch: list[tuple[msgspec.Raw, int]] = []
    devices: set[str] = set()
    size_bytes = 0
    for data, copy in readings:
        batch.append((msgspec.Raw(data), copy))
        devices.add(Observation.decode(data).id.device)
        size_bytes += len(data)
        if len(batch) == READINGS_MAX or size_bytes > REQUEST_BYTES or len(devices) == REQUEST_DEVICES_MAX:
            yield msgspec.msgpack.encode(batch)
            batch, devices, size_bytes = [], set(), 0
    if batch:
        yield msgspec.msgpack.encode(batch)


def _send(client: ApiClient, body: bytes, stopped: Event) -> Stored:
    attempts = count()
    counts = _patiently(lambda: _post(client, body, lambda: next(attempts)), stopped)
    if next(attempts) > 1:  # an earlier attempt may have written what this one found
        return Stored(counts.new, resent=counts.known)
    return Stored(counts.new, counts.known)


def _patiently(request: Callable[[], T], stopped: Event) -> T:
    deadline_s = time.monotonic() + PATIENCE_S
    while True:
        try:
            return request()
        except ApiError as error:
            temporary = error.status in (0, HTTPStatus.SERVICE_UNAVAILABLE)
            if not temporary or time.monotonic() > deadline_s or stopped.wait(PAUSE_S):
                raise


def _post(client: ApiClient, body: bytes, on_attempt: Callable[[], object] = lambda: None) -> ImportCounts:
    answer = client.request("POST", "/api/v1/imports", body, _HEADERS, repeatable=True, on_attempt=on_attempt)
    return msgspec.json.decode(answer, type=ImportCounts)
