"""Sends sorted readings to a gateway, a few requests at a time."""

from __future__ import annotations

import time
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from hashlib import blake2b
from http import HTTPStatus
from itertools import count
from threading import Event
from typing import NamedTuple, TypeVar

import msgspec

from gateway import rules
from gateway.api_client import ApiClient, ApiError
from gateway.imports.client.bodies import Body, bodies
from gateway.imports.client.columns import Columns
from gateway.imports.client.results import ImportFailed, OnProgress, Progress
from gateway.imports.server.undo_safety import Begun
from gateway.observations.formats.decoder import JSON, MSGPACK
from gateway.storage.import_records.catalogue import ROUTE, ImportDescription, ImportEntry, fetch_catalogue
from gateway.storage.import_records.readings import ImportCounts
from gateway.storage.retention.limits import Budget
from underlay.diagnostics import Diagnostic, report, visible

REQUESTS = 3
PATIENCE_S = 60.0
"""A request is repeated for this long, which covers an election or the restart of a gateway."""
PAUSE_S = 0.5
LARGE_READINGS = 100_000
"""Without packing, storing this many takes about ten seconds of CPU."""
_HEADERS = {"Content-Type": MSGPACK}
_NO_ANSWER = 0
"""The status of an `ApiError` if no gateway has answered."""

T = TypeVar("T")


class Stored(NamedTuple):
    """Numbers of readings, as in `ImportResult`."""

    new: int = 0
    known: int = 0
    resent: int = 0


def check_access(client: ApiClient) -> None:
    """Raises ImportFailed unless the gateway accepts imports from this client."""
    try:
        _post(client, ROUTE, msgspec.msgpack.encode([]))
    except ApiError as error:
        hint = "; `birdhouse serve` starts one" if error.status == _NO_ANSWER else ""
        raise ImportFailed(f"{error}{hint}") from error


def read_history(client: ApiClient) -> list[ImportEntry]:
    """The store's imports, oldest first. Raises ImportFailed."""
    check_access(client)
    try:
        return fetch_catalogue(partial(request_patiently, client))
    except ApiError as error:
        raise ImportFailed(f"cannot list the imports: {error}") from error


def fetch_budgets(client: ApiClient) -> list[Budget]:
    """Retention's limits on size. Raises ImportFailed."""
    try:
        answer = request_patiently(client, "GET", "/api/v1/retention")
    except ApiError as error:
        raise ImportFailed(f"cannot check the limits of retention: {error}; nothing was stored") from error
    return msgspec.json.decode(answer, type=list[Budget])


def measure_new(client: ApiClient, readings: Iterable[Columns]) -> Counter[str]:
    """The size of the readings that the store lacks, by kind. Raises ImportFailed."""
    new_bytes = Counter[str]()
    try:
        for body in bodies(readings):
            answer = request_patiently(client, "POST", f"{ROUTE}/size", body.data)
            new_bytes.update(msgspec.json.decode(answer, type=dict[str, int]))
    except ApiError as error:
        raise ImportFailed(f"{error}; nothing was stored") from error
    return new_bytes


def begin(
    client: ApiClient,
    description: ImportDescription,
    digest: bytes,
    entries: Sequence[ImportEntry],
    announce: Callable[[Diagnostic], None],
) -> str:
    """Add an import to the catalogue, and return its id. Raises ImportFailed.

    The id depends only on the files, and on how often they were imported before. So repeating an
    interrupted import continues it, and one undo removes both parts.

    `announce` shows a note at once, while the user can still stop the import.
    """
    names = msgspec.json.encode([(source.name, list(source.files)) for source in description.sources])
    finished = {entry.id for entry in entries if entry.state != "incomplete"}
    candidates = (blake2b(b"%d %b%b" % (n, digest, names), digest_size=4).hexdigest() for n in count())
    import_id = next(candidate for candidate in candidates if candidate not in finished)
    try:
        answer = request_patiently(
            client, "PUT", f"{ROUTE}/{import_id}", msgspec.json.encode(description), JSON
        )
    except ApiError as error:
        raise ImportFailed(f"{error}; nothing was stored") from error
    begun = msgspec.json.decode(answer, type=Begun)
    if begun.undo_refusal:
        report([rules.PERMANENT_IMPORT(begun.undo_refusal.reason)])
    if not begun.packs and description.readings >= LARGE_READINGS:
        for note in visible([_about_packing(description.readings)]):
            report([note])
            announce(note)
    return import_id


def upload(
    client: ApiClient,
    import_id: str,
    readings: Iterable[Columns],
    total: int,
    on_progress: OnProgress,
    *,
    replaces: bool = False,
) -> Stored:
    """Store the readings. Raises ImportFailed."""
    path = f"{ROUTE}/{import_id}/{'replacements' if replaces else 'readings'}"
    new = known = done = 0
    stopped = Event()
    with ThreadPoolExecutor(REQUESTS) as pool:
        try:
            requests = (pool.submit(_send, client, path, body, stopped) for body in bodies(readings))
            for counts in _results(requests):
                new += counts.new
                known += counts.known
                done += sum(counts)
                on_progress(Progress("storing", done, total))
        except ApiError as error:
            raise _unfinished(
                import_id, error, f"at least {done:,} of {total:,} readings are stored"
            ) from error
        finally:
            stopped.set()
    return Stored(new=new, known=known, resent=done - new - known)


def complete(client: ApiClient, import_id: str) -> None:
    """Raises ImportFailed."""
    try:
        request_patiently(client, "POST", f"{ROUTE}/{import_id}/complete")
    except ApiError as error:
        raise _unfinished(import_id, error, "all readings are stored") from error


def request_patiently(
    client: ApiClient, method: str, path: str, body: bytes | None = None, media_type: str = MSGPACK
) -> bytes:
    """Repeat a request while the gateways or the store are unavailable. Raises ApiError."""
    headers = {"Content-Type": media_type} if body else {}
    return _patiently(partial(client.request, method, path, body, headers, repeatable=True), Event())


def _unfinished(import_id: str, error: ApiError, progress: str) -> ImportFailed:
    if error.status == HTTPStatus.CONFLICT:
        return ImportFailed(f"import {import_id} was undone before it finished")
    return ImportFailed(f"{error}; {progress}; repeat the import to resume")


def _about_packing(readings: int) -> Diagnostic:
    return rules.UNPACKED_IMPORT(
        f"the service stores {readings:,} readings unpacked, which takes several times the CPU and disk",
        "To pack them, restart it with `birdhouse serve --pack`, or set `pack = true` under [storage] in a "
        "cluster. Redis clients cannot read packed readings. You can interrupt this import and repeat it.",
    )


def _results(requests: Iterator[Future[Stored]]) -> Iterator[Stored]:
    """Yield the results in order, with at most `REQUESTS` requests in flight."""
    pending: deque[Future[Stored]] = deque()
    for request in requests:
        pending.append(request)
        if len(pending) == REQUESTS:
            yield pending.popleft().result()
    for request in pending:
        yield request.result()


def _send(client: ApiClient, path: str, body: Body, stopped: Event) -> Stored:
    attempts = 0

    def count_attempt() -> None:
        nonlocal attempts
        attempts += 1

    counts = _patiently(lambda: _post(client, path, body.data, count_attempt), stopped)
    if attempts > 1:  # an earlier attempt may have written what this one found
        return Stored(new=counts.new, known=body.twins, resent=counts.known)
    return Stored(new=counts.new, known=counts.known + body.twins)


def _patiently(request: Callable[[], T], stopped: Event) -> T:
    deadline_s = time.monotonic() + PATIENCE_S
    while True:
        try:
            return request()
        except ApiError as error:
            is_temporary = error.status in (_NO_ANSWER, HTTPStatus.SERVICE_UNAVAILABLE)
            if not is_temporary or time.monotonic() > deadline_s:
                raise
            was_stopped = stopped.wait(PAUSE_S)
            if was_stopped:
                raise


def _post(
    client: ApiClient, path: str, body: bytes, on_attempt: Callable[[], object] = lambda: None
) -> ImportCounts:
    answer = client.request("POST", path, body, _HEADERS, repeatable=True, on_attempt=on_attempt)
    return msgspec.json.decode(answer, type=ImportCounts)
