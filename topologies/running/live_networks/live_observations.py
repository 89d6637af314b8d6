"""Reads the observations and dead letters of a live network, from its storage tier or the sink's disk."""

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

from edge.observation import DEAD_LETTERS, Observation
from gateway.api_client import ApiClient, ApiError
from gateway.delivery.dead_letters import Wrapped
from gateway.devices.registry import DEVICES_MAX, KINDS_MAX
from gateway.messages import NODE as GATEWAY
from gateway.observations.formats.documents import to_document
from topologies.planning.experiment import SINK
from topologies.running.live_networks.live_records import StoredDeadLetter, StoredObservation
from underlay.errors import InputError, StoreFailed
from underlay.hosting.disks.store_log import Disk

_COPIES_MAX = 3
"""How often to try to copy the sink's disk.

A copy that is made during two writes can miss the first write, and then looks damaged.
"""


def from_tier(
    api: ApiClient, gateways: Sequence[ApiClient], device: str | None, kind: str | None
) -> list[StoredObservation]:
    """Read the observations from the storage tier through `api`. Raises StoreFailed.

    Unless both `device` and `kind` are given, all `gateways` must answer.
    """
    # A gateway knows only the series that passed through it.
    if device and kind:
        series = [(device, kind)]
    else:
        series = []
        for gateway in gateways:
            series += _listed(gateway, device)
    observations: list[StoredObservation] = []
    try:
        for series_device, series_kind in dict.fromkeys(series):
            if kind is None or kind == series_kind:
                observations += _series(api, series_device, series_kind)
    except ApiError as error:
        raise StoreFailed(f"cannot read the stored observations: {error}") from error
    return observations


def letters_from_tier(api: ApiClient) -> list[StoredDeadLetter]:
    """Read the dead letters from the storage tier. Raises StoreFailed."""
    letters = []
    try:
        for listed in _paged(api, "/api/v1/dead-letters/stored", "letters"):
            wrapped = msgspec.convert({**listed, "sample": listed["input"]}, Wrapped)
            letters.append(_letter(listed["at"], wrapped))
    except ApiError as error:
        raise StoreFailed(f"cannot read the dead letters: {error}") from error
    return letters


def from_disk(path: Path) -> list[StoredObservation]:
    """Read the observations from the sink's disk. Raises StoreFailed."""
    return [_decoded(to_document(stored)) for stored in _read_disk(path) if stored.id.device != DEAD_LETTERS]


def letters_from_disk(path: Path) -> list[StoredDeadLetter]:
    """Read the dead letters from the sink's disk. Raises StoreFailed."""
    return [
        _letter(stored.t_event, msgspec.msgpack.decode(stored.payload, type=Wrapped))
        for stored in _read_disk(path)
        if stored.id.device == DEAD_LETTERS
    ]


def _letter(at: float, wrapped: Wrapped) -> StoredDeadLetter:
    observation = None
    if wrapped.id:
        observation = _decoded(to_document(Observation.decode(wrapped.sample)))
    return StoredDeadLetter(
        at=at, sender=wrapped.sender, reason=wrapped.reason, input=wrapped.sample, observation=observation
    )


def _read_disk(path: Path) -> list[Observation]:
    """Read a copy of the sink's disk, because opening a disk repairs it."""
    has_tier_error = InputError("this network has a storage tier", hint="use GET /api/v1/dead-letters/stored")
    if path.is_dir():
        raise has_tier_error
    for _ in range(_COPIES_MAX):
        with tempfile.TemporaryDirectory() as folder:
            try:
                copy = Path(shutil.copy(path, folder))
            except FileNotFoundError:  # the first write creates it
                return []
            with closing(Disk(copy)) as disk:
                if not disk.damaged:
                    if any(disk.store(GATEWAY).scan()):
                        raise has_tier_error
                    stored = disk.store(SINK).scan()
                    return [Observation.decode(data) for _, data in stored]
    raise StoreFailed("cannot read the stored observations: the sink's disk is damaged")


def _listed(gateway: ApiClient, device: str | None) -> list[tuple[str, str]]:
    """The device and kind of each series that a gateway knows."""
    try:
        devices = msgspec.json.decode(gateway.request("GET", "/api/v1/devices"))
    except ApiError as error:
        raise StoreFailed(f"cannot list the stored devices and kinds: {error}") from error
    wanted = [entry for entry in devices if device in (None, entry["name"])]
    # A listing that has reached its limit may be incomplete.
    if len(devices) >= DEVICES_MAX or any(len(entry["latest"]) >= KINDS_MAX for entry in wanted):
        problem = f"a gateway lists at most {DEVICES_MAX:,} devices with {KINDS_MAX} kinds each"
        raise InputError(problem, hint="pass both device and kind")
    return [(entry["name"], latest["kind"]) for entry in wanted for latest in entry["latest"]]


def _series(api: ApiClient, device: str, kind: str) -> Iterator[StoredObservation]:
    path = f"/api/v1/devices/{quote(device, safe='')}/{quote(kind, safe='')}/observations"
    return map(_decoded, _paged(api, path, "observations"))


def _paged(api: ApiClient, path: str, field: str) -> Iterator[dict[str, Any]]:
    after: str | None = ""
    while after is not None:
        page = msgspec.json.decode(api.request("GET", f"{path}?limit=1000&after={after}"))
        yield from page[field]
        after = page["next"]


def _decoded(document: dict[str, Any]) -> StoredObservation:
    if isinstance(document["payload"], str):
        document["payload"] = b64decode(document["payload"])
    return StoredObservation(**document)
