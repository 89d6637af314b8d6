"""Reads the observations that a live network has stored, from its storage tier or the sink's disk."""

from __future__ import annotations

import shutil
import tempfile
from base64 import b64decode
from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import quote

import msgspec

from edge.observation import Observation
from gateway.api_client import ApiClient, ApiError
from gateway.formats.documents import to_document
from gateway.registry import DEVICES_MAX, KINDS_MAX
from kv.client.tcp_client import StoreFailed
from topologies.planning.experiment import SINK
from underlay.errors import InputError
from underlay.hosting.disks.store_log import Disk

_COPIES_MAX = 3
"""A copy that overlaps two writes can miss the first, and then looks damaged."""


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


def from_tier(
    api: ApiClient, gateways: Sequence[ApiClient], device: str | None, kind: str | None
) -> list[StoredObservation]:
    """Read through `api`. Without `device` or `kind`, all `gateways` must answer. Raises StoreFailed."""
    # A gateway knows only the series that passed through it.
    series = (
        [(device, kind)] if device and kind else [each for one in gateways for each in _listed(one, device)]
    )
    try:
        return [
            each for pair in dict.fromkeys(series) if kind in (None, pair[1]) for each in _series(api, *pair)
        ]
    except ApiError as error:
        raise StoreFailed(f"cannot read the stored observations: {error}") from error


def from_disk(path: Path) -> list[StoredObservation]:
    """Read a copy of the sink's disk, because opening a disk repairs it. Raises StoreFailed."""
    for _ in range(_COPIES_MAX):
        with tempfile.TemporaryDirectory() as folder:
            try:
                copy = Path(shutil.copy(path, folder))
            except FileNotFoundError:  # the first write creates it
                return []
            with closing(Disk(copy)) as disk:
                if not disk.damaged:
                    stored = disk.store(SINK).scan()
                    return [_decoded(to_document(Observation.decode(data))) for _, data in stored]
    raise StoreFailed("cannot read the stored observations: the sink's disk is damaged")


def _listed(gateway: ApiClient, device: str | None) -> list[tuple[str, str]]:
    """The device and kind of each series that a gateway knows."""
    try:
        known = msgspec.json.decode(gateway.request("GET", "/api/v1/devices"))
    except ApiError as error:
        raise StoreFailed(f"cannot list the stored devices and kinds: {error}") from error
    wanted = [each for each in known if device in (None, each["name"])]
    if len(known) >= DEVICES_MAX or any(len(each["latest"]) >= KINDS_MAX for each in wanted):
        problem = f"a gateway lists at most {DEVICES_MAX:,} devices with {KINDS_MAX} kinds each"
        raise InputError(problem, hint="pass both device and kind")
    return [(each["name"], latest["kind"]) for each in wanted for latest in each["latest"]]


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
