"""Reads the observations that a live network has stored, from its storage tier or the sink's disk."""

from __future__ import annotations

import shutil
import tempfile
from base64 import b64decode
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import quote

import msgspec

from edge.observation import Observation
from gateway.api_client import ApiClient, ApiError
from gateway.formats.documents import to_document
from kv.client.tcp_client import StoreFailed
from topologies.planning.experiment import SINK
from underlay.hosting.disks.store_log import Disk


class StoredObservation(msgspec.Struct, frozen=True):
    """An observation that a live network has stored."""

    device: str
    sequence: int
    kind: str
    t_event: float
    """The time of the reading, in Unix seconds."""
    t_gen: float
    """When it was created, in seconds on the network's clock."""
    payload: Any
    """A number, dict or list as in the HTTP API. Anything else, such as a photograph, is bytes."""


def from_gateway(api: ApiClient, device: str | None, kind: str | None) -> Iterator[StoredObservation]:
    """Raises StoreFailed."""
    try:
        for each in msgspec.json.decode(api.request("GET", "/api/v1/devices")):
            for its_kind in (latest["kind"] for latest in each["latest"]):
                if device in (None, each["name"]) and kind in (None, its_kind):
                    yield from _series(api, each["name"], its_kind)
    except ApiError as error:
        raise StoreFailed(f"cannot read the stored observations: {error}") from error


def from_disk(path: Path) -> list[StoredObservation]:
    """Read a copy of the sink's disk, because opening a disk repairs it. Raises StoreFailed."""
    with tempfile.TemporaryDirectory() as folder:
        try:
            copy = Path(shutil.copy(path, folder))
        except FileNotFoundError:  # the first write creates it
            return []
        with closing(Disk(copy)) as disk:
            if disk.damaged:
                raise StoreFailed("cannot read the stored observations: the sink's disk is damaged")
            return [_decoded(to_document(Observation.decode(data))) for _, data in disk.store(SINK).scan()]


def _series(api: ApiClient, device: str, kind: str) -> Iterator[StoredObservation]:
    path = f"/api/v1/devices/{quote(device, safe='')}/{quote(kind, safe='')}/observations?limit=1000&after="
    after: str | None = ""
    while after is not None:
        page = msgspec.json.decode(api.request("GET", path + after))
        yield from map(_decoded, page["observations"])
        after = page["next"]


def _decoded(document: dict[str, Any]) -> StoredObservation:
    if isinstance(document["payload"], str):
        document["payload"] = b64decode(document["payload"])
    return StoredObservation(**document)
