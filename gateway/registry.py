"""Per-device counters and newest observations, in bounded memory.

The newest observations can also be kept in the device's store, under `l:<device>/<kind>`. They are written
in the handler that spools the observation, so the two are durable together.
"""

from __future__ import annotations

from collections import OrderedDict
from math import inf

import msgspec

from edge.intervals import Intervals
from edge.observation import Observation, ObservationId
from gateway.messages import DeviceState, Latest
from gateway.times import on_gateway_clock
from gateway.validation import NAME, UNNUMBERED_MIN
from underlay.store import Store, prefix_end

GAPS_MAX = 1000
DEVICES_MAX = 10_000
KINDS_MAX = 64
"""Per device."""
PAYLOAD_BYTES_MAX = 1024
"""Larger payloads are not cached."""
PREFIX = b"l:"

_Saved = tuple[Latest, float]
"""With the device's newest `t_gen` at that time, on the gateway's clock."""


class _DeviceRecord:
    def __init__(self) -> None:
        self.numbers = Intervals()
        self.kept = self.duplicates = self.dead_letters = self.reused_numbers = 0
        self.last_heard = 0.0
        self.newest = -inf
        self.latest: dict[str, Latest] = {}


class Registry:
    """The known devices. Their counters begin when the gateway starts."""

    def __init__(self) -> None:
        self._devices: OrderedDict[str, _DeviceRecord] = OrderedDict()
        """Least recently seen first."""
        self._store: Store | None = None

    def __len__(self) -> int:
        return len(self._devices)

    def load(self, store: Store) -> None:
        """Restore the newest observations from a store, and keep them there from now on."""
        self._store = store
        rows = [
            msgspec.msgpack.decode(data, type=_Saved) for _, data in store.scan(PREFIX, prefix_end(PREFIX))
        ]
        for latest, newest in sorted(rows, key=lambda row: row[0].t_kept):
            known = self._known(ObservationId.parse(latest.id).device, latest.t_kept)
            known.newest = max(known.newest, newest)
            known.latest[latest.kind] = latest

    def found(
        self, observation: Observation, key: bytes, now: float, unix_now: float, size_bytes: int
    ) -> None:
        """Add an observation that the tier holds at `key`. Its `t_gen` stands for its unknown arrival."""
        device, made_s = observation.id.device, min(now, on_gateway_clock(observation.t_gen, now, unix_now))
        known = self._devices.get(device)
        if known is None and len(self._devices) >= DEVICES_MAX:
            return
        known = known or self._known(device, made_s)
        known.last_heard, known.newest = max(known.last_heard, made_s), max(known.newest, made_s)
        before = known.latest.get(observation.kind)
        if before.t_event < observation.t_event if before else len(known.latest) < KINDS_MAX:
            latest = _latest(observation, size_bytes, made_s)
            self._set_latest(device, msgspec.structs.replace(latest, key=key))

    def kept(self, observation: Observation, size_bytes: int, now: float, made_s: float) -> bool:
        """Count a new observation, made at `made_s` on the gateway's clock. True if it reuses a number."""
        known = self._known(observation.id.device, now)
        known.kept += 1
        reused = observation.id.sequence < UNNUMBERED_MIN and observation.id.sequence in known.numbers
        known.reused_numbers += reused
        known.numbers.add(observation.id.sequence)
        known.numbers.drop_lowest(GAPS_MAX)
        known.newest = max(known.newest, made_s)
        before = known.latest.get(observation.kind)
        if before.t_event <= observation.t_event if before else len(known.latest) < KINDS_MAX:
            self._set_latest(observation.id.device, _latest(observation, size_bytes, now))
        return reused

    def moved(self, observation: Observation, key: bytes) -> None:
        """The observation was stored under its alternate key."""
        known = self._devices.get(observation.id.device)
        latest = known.latest.get(observation.kind) if known else None
        if known and latest and latest.key.startswith(observation.key()):
            self._set_latest(observation.id.device, msgspec.structs.replace(latest, key=key))

    def repeated(self, device: str, now: float) -> None:
        """Count a duplicate."""
        self._known(device, now).duplicates += 1

    def refused(self, device: str, now: float) -> None:
        """Count a dead letter, unless the device name is invalid."""
        if not NAME.match(device):
            return
        if device in self._devices or len(self._devices) < DEVICES_MAX:
            self._known(device, now).dead_letters += 1

    def states(self, now: float) -> tuple[DeviceState, ...]:
        """Return all devices, sorted by name."""
        return tuple(
            DeviceState(
                name=name,
                kept=known.kept,
                duplicates=known.duplicates,
                dead_letters=known.dead_letters,
                last_heard=known.last_heard,
                age_s=max(0.0, now - known.newest) if known.latest else now,
                latest=tuple(known.latest[kind] for kind in sorted(known.latest)),
                reused_numbers=known.reused_numbers,
            )
            for name, known in sorted(self._devices.items())
        )

    def _set_latest(self, device: str, latest: Latest) -> None:
        known = self._devices[device]
        known.latest[latest.kind] = latest
        if self._store is not None:
            self._store.put(_key(device, latest.kind), msgspec.msgpack.encode((latest, known.newest)))

    def _known(self, device: str, now: float) -> _DeviceRecord:
        known = self._devices.get(device)
        if known is None:
            if len(self._devices) >= DEVICES_MAX:
                name, forgotten = self._devices.popitem(last=False)
                if self._store is not None:
                    for kind in forgotten.latest:
                        self._store.delete(_key(name, kind))
            known = self._devices[device] = _DeviceRecord()
        self._devices.move_to_end(device)
        known.last_heard = now
        return known


def _key(device: str, kind: str) -> bytes:
    return PREFIX + f"{device}/{kind}".encode()


def _latest(observation: Observation, size_bytes: int, now: float) -> Latest:
    return Latest(
        id=str(observation.id),
        kind=observation.kind,
        t_event=observation.t_event,
        t_gen=observation.t_gen,
        t_kept=now,
        size_bytes=size_bytes,
        key=observation.key(),
        payload=observation.payload if len(observation.payload) <= PAYLOAD_BYTES_MAX else b"",
    )
