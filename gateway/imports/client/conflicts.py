"""Stops an import that has other values for stored instants, or deletes those stored values."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing
from datetime import UTC, datetime

import msgspec

from gateway.api_client import ApiClient, ApiError
from gateway.imports.client.bodies import bodies
from gateway.imports.client.results import ImportFailed
from gateway.imports.client.sorting import SortedReadings
from gateway.imports.client.upload import request_patiently
from gateway.observations.formats.decoder import JSON
from gateway.storage.deletion import messages as deletion
from gateway.storage.import_records.catalogue import ROUTE
from gateway.storage.import_records.conflicts import Conflict, Conflicts
from gateway.tables.ambiguity import Ambiguous, Choice
from underlay.wording import counted

_SHOWN_CHARACTERS_MAX = 120


def check_conflicts(client: ApiClient, readings: SortedReadings) -> None:
    """Raises Ambiguous or ImportFailed."""
    first, count = None, 0
    try:
        for found in _conflicts(client, readings):
            first = first or found.first
            count += found.count
    except ApiError as error:
        raise ImportFailed(f"cannot compare with the stored readings: {error}; nothing was stored") from error
    if first:
        raise _question(first, count)


def find_outdated(client: ApiClient, readings: SortedReadings) -> list[deletion.PreviewPart]:
    """The other values at the readings' instants, and their remainders. Raises ImportFailed."""
    try:
        return [part for found in _conflicts(client, readings) for part in found.outdated]
    except ApiError as error:
        raise ImportFailed(f"cannot compare with the stored readings: {error}") from error


def delete_outdated(client: ApiClient, parts: Sequence[deletion.PreviewPart]) -> int:
    """Delete those of the readings that are still stored, and return their number. Raises ImportFailed."""
    try:
        deleted = sum(_delete(client, part) for part in parts)
        for device in dict.fromkeys(part.device for part in parts):
            _post(client, f"{deletion.ROUTE}/complete", deletion.Completion(device))
    except ApiError as error:
        raise ImportFailed(f"{error}; repeat the import to resume") from error
    return deleted


def _conflicts(client: ApiClient, readings: SortedReadings) -> Iterator[Conflicts]:
    with closing(readings.ordered(distinct=True)) as distinct:
        for body in bodies(distinct):
            answer = request_patiently(client, "POST", f"{ROUTE}/conflicts", body.data)
            yield msgspec.json.decode(answer, type=Conflicts)


def _delete(client: ApiClient, part: deletion.PreviewPart) -> int:
    deleted = 0
    while part.first:
        progress = msgspec.json.decode(_post(client, deletion.ROUTE, part), type=deletion.DeletionProgress)
        if progress.blocked:
            raise ImportFailed("the store's disk is full; make room, and repeat the import")
        deleted += progress.deleted
        part = msgspec.structs.replace(part, first=progress.next)
    return deleted


def _post(client: ApiClient, path: str, step: deletion.DeletionStep) -> bytes:
    return request_patiently(client, "POST", path, msgspec.json.encode(step), JSON)


def _question(first: Conflict, count: int) -> Ambiguous:
    moment = datetime.fromtimestamp(first.t_event, UTC).isoformat().replace("+00:00", "Z")
    problem = (
        f"nothing was imported, because the store has another value for {counted(count, 'reading')}: "
        f"at {moment}, {first.device} {first.kind} is stored as {_shown(first.stored)}, "
        f"and the files have {_shown(first.imported)}"
    )
    choices = [
        Choice("the files are right: delete the stored values", switches=("replace",)),
        Choice("both are readings: keep both", switches=("keep_conflicts",)),
    ]
    return Ambiguous(problem, choices)


def _shown(payload: object) -> str:
    if payload is None:
        return "no value"
    return msgspec.json.encode(payload).decode()[:_SHOWN_CHARACTERS_MAX]
