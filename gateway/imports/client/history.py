"""Lists and undoes a store's imports."""

from __future__ import annotations

import re
from collections.abc import Callable
from http import HTTPStatus
from pathlib import Path

import msgspec

from gateway.api_client import ApiClient, ApiError
from gateway.cluster.client import client_of
from gateway.cluster.config import DEFAULT_FOLDER
from gateway.imports.client.results import ImportFailed
from gateway.imports.client.upload import check_access, read_history, request_patiently
from gateway.imports.server.undo import UndoProgress
from gateway.storage.import_records.catalogue import ID_PATTERN, ROUTE, ImportEntry
from underlay.errors import InputError
from underlay.security.credentials import Role


def list_imports(
    directory: str | Path | None = None, *, at: str = "", token: str = "", ca: str | Path | None = None
) -> list[ImportEntry]:
    """The imports of a running store, oldest first. The arguments are those of `import_files`.

    Raises InputError or ImportFailed.
    """
    return read_history(admin_client(directory, at, token, ca))


def undo_import(
    import_id: str,
    directory: str | Path | None = None,
    *,
    at: str = "",
    token: str = "",
    ca: str | Path | None = None,
) -> int:
    """Remove the readings that only this import has brought, and return their number.

    The other arguments are those of `import_files`. Raises InputError if there is no such import or the undo
    is refused, and ImportFailed if it could not finish. Repeating it removes the rest.
    """
    return run_undo(admin_client(directory, at, token, ca), import_id, lambda _: None)


def admin_client(directory: str | Path | None, at: str, token: str, ca: str | Path | None) -> ApiClient:
    """Return a client with the administrator's role, from a folder or a URL. Raises InputError."""
    authority = Path(ca) if ca else None
    if at and directory is None:
        return ApiClient([at], token, authority)
    return client_of(Path(directory or DEFAULT_FOLDER), Role.ADMIN, at=at, token=token, ca=authority)


def run_undo(client: ApiClient, import_id: str, on_removed: Callable[[int], None]) -> int:
    """Carry out `undo_import`. The returned count is too low if the answer to a request was lost."""
    unknown = InputError(f"there is no import {import_id!r}", hint="`birdhouse imports list` shows the ids")
    if not re.fullmatch(ID_PATTERN, import_id):
        raise unknown
    check_access(client)
    removed = 0
    while True:
        try:
            answer = request_patiently(client, "DELETE", f"{ROUTE}/{import_id}")
        except ApiError as error:
            if error.status == HTTPStatus.NOT_FOUND:
                raise unknown from error
            if error.status == HTTPStatus.CONFLICT:
                raise InputError(str(error)) from error
            raise ImportFailed(f"{error}; repeat the undo to finish it") from error
        progress = msgspec.json.decode(answer, type=UndoProgress)
        removed += progress.removed
        on_removed(removed)
        if progress.state == "undone":
            return removed
