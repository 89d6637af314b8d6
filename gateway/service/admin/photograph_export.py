"""Saves a service's photographs as files, one at a time."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from hashlib import blake2b
from http import HTTPStatus
from itertools import chain
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote, urlencode

import msgspec

from gateway.api_client import ApiClient, ApiError
from gateway.imports.client.upload import request_patiently
from gateway.ingest.http.answers import Picture, PicturePage
from gateway.observations.readings import JPEG_START
from gateway.observations.validation import EVENT_S_MAX
from gateway.service.admin.inventory import kinds_by_device
from underlay.errors import RunFailed, unknown
from underlay.support.files import replacing, writing
from underlay.support.stages import announce, in_stage

PAGE_PICTURES = 200


class ExportCounts(NamedTuple):
    """How many files were written, and how many the folder already had."""

    new: int
    known: int


def export_photographs(
    client: ApiClient, folder: Path, devices: Sequence[str], *, since_s: float | None, until_s: float | None
) -> ExportCounts:
    """Save the devices' photographs as files.

    Without `devices`, it takes all. Existing files stay as they are. Raises InputError or RunFailed.
    """
    kinds = kinds_by_device(client)
    for device in devices:
        if device not in kinds:
            raise unknown("device", device, list(kinds), key="--device")
    new = known = 0
    missing: dict[Path, Picture] = {}
    try:
        announce("listing the photographs")
        for device in dict.fromkeys(devices or kinds):
            listings = (_pictures(client, device, kind, since_s, until_s) for kind in kinds[device])
            for picture in chain.from_iterable(listings):
                path = folder / device / _file_name(picture)
                with writing(path):
                    if path.exists():
                        known += 1
                    else:
                        missing[path] = picture
        for path, picture in in_stage("saving photographs", missing.items(), len(missing)):
            with writing(path):
                if _download(client, picture, path):
                    new += 1
    except ApiError as error:
        raise RunFailed(f"{error}; repeat the command to save the rest") from error
    return ExportCounts(new, known)


def _pictures(
    client: ApiClient, device: str, kind: str, since_s: float | None, until_s: float | None
) -> Iterator[Picture]:
    query = {"kind": kind, "limit": str(PAGE_PICTURES)}
    for name, bound_s in (("since", since_s), ("until", until_s)):
        if bound_s is not None:
            query[name] = f"{min(bound_s, EVENT_S_MAX):.3f}"
    while True:
        answer = request_patiently(client, "GET", f"/api/v1/devices/{device}/pictures?{urlencode(query)}")
        page = msgspec.json.decode(answer, type=PicturePage)
        yield from page.pictures
        if not page.next:
            return
        query["after"] = page.next


def _file_name(picture: Picture) -> str:
    """Return a picture's relative path. A digest distinguishes pictures that have the same time."""
    taken_at = datetime.fromtimestamp(picture.t_event, UTC)
    milliseconds = taken_at.microsecond // 1000
    digest = blake2b(f"{picture.key} {picture.size_bytes}".encode(), digest_size=4).hexdigest()
    return f"{taken_at:%Y-%m-%d}/{taken_at:%Y%m%dT%H%M%S}.{milliseconds:03}Z-{digest}.jpg"


def _download(client: ApiClient, picture: Picture, path: Path) -> bool:
    """Save a picture at `path`. Return False if it was deleted meanwhile or is not a JPEG."""
    try:
        data = request_patiently(client, "GET", f"/api/v1/objects/{quote(picture.key)}")
    except ApiError as error:
        if error.status == HTTPStatus.NOT_FOUND:
            return False
        raise
    if not data.startswith(JPEG_START):
        return False
    path.parent.mkdir(parents=True, exist_ok=True)
    with replacing(path) as partial:
        partial.write_bytes(data)
    return True
