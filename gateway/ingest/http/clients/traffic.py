"""Turns the trace's `link-usage` records into traffic by sender and addressee, and into recent rates.

A record of a channel has only the sender's total. It is split in proportion to `addressed_bytes`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from math import ceil, floor, inf

import msgspec

EVERYBODY = "*"
"""The addressee of a broadcast, and of frames whose addressee is not recorded."""
_BUCKETS_MAX = 30
_IN_THE_AIR_S_MAX = 10.0

Direction = tuple[str, str]
"""A sender and its addressee."""


@dataclass(slots=True)
class Traffic:
    """Bytes on the air, those of them in packets with readings, and lost frames."""

    size_bytes: float = 0.0
    data_bytes: float = 0.0
    lost: float = 0.0

    def add(self, other: Traffic, factor: float = 1.0) -> None:
        self.size_bytes += other.size_bytes * factor
        self.data_bytes += other.data_bytes * factor
        self.lost += other.lost * factor


class UsageRecord(msgspec.Struct):
    t: float
    event: str
    link: str = ""
    source: str = ""
    target: str = ""
    bytes_on_air: int = 0
    data_bytes: int = 0
    lost: int = 0
    queue_dropped: int = 0
    cut: int = 0
    addressed_bytes: dict[str, int] | None = None
    addressed_data_bytes: dict[str, int] | None = None


class UsageSplitter:
    """Splits the records of one trace, which it must get in order. The report's playback uses it too."""

    def __init__(self) -> None:
        self._in_the_air: dict[tuple[str, str], tuple[float, Traffic]] = {}
        """By channel and sender: frames whose addressee is in a later record, and when they began."""

    def split(self, record: UsageRecord) -> Iterator[tuple[Direction, Traffic]]:
        """The parts of a record's traffic. A direction can have several."""
        sent = Traffic(record.bytes_on_air, record.data_bytes)
        yield (record.source, record.target), Traffic(lost=record.lost + record.queue_dropped + record.cut)
        if record.addressed_bytes is None:
            yield (record.source, record.target), sent
            return
        # A frame's bytes are counted when it begins, and its addressee when it ends. With LoRa, that is
        # often in the next record. A frame that nobody could receive never gets an addressee.
        began_s, earlier = self._in_the_air.pop((record.link, record.source), (-inf, Traffic()))
        if record.t - began_s <= _IN_THE_AIR_S_MAX:
            sent.add(earlier)
        else:
            began_s = record.t
        if not record.addressed_bytes:
            self._in_the_air[record.link, record.source] = began_s, sent
            return
        for addressee, share in _shares(record.addressed_bytes):
            yield (record.source, addressee), Traffic(size_bytes=share * sent.size_bytes)
        # A trace of 0.9.0 or earlier has only the addressees of all packets.
        for addressee, share in _shares(record.addressed_data_bytes or record.addressed_bytes):
            yield (record.source, addressee), Traffic(data_bytes=share * sent.data_bytes)


class RecentTraffic:
    """The traffic of the last `window_s`. It is summed in buckets, so a long window needs no more memory."""

    def __init__(self, window_s: float) -> None:
        self._window_s = window_s
        self._bucket_count = min(_BUCKETS_MAX, ceil(window_s))
        self._bucket_s = window_s / self._bucket_count
        self._buckets: dict[int, defaultdict[Direction, Traffic]] = {}
        self._splitter = UsageSplitter()

    def add(self, lines: Iterable[bytes]) -> None:
        """Take new lines of a trace. Lines of other events are ignored."""
        for line in lines:
            try:
                record = _decoder.decode(line)
            except msgspec.DecodeError:
                continue
            if record.event == "link-usage":
                bucket = self._bucket_at(record.t)
                for direction, traffic in self._splitter.split(record):
                    bucket[direction].add(traffic)

    def rates(self, now_s: float) -> defaultdict[Direction, Traffic]:
        """The amounts per second, over the newest window of complete buckets."""
        newest = floor(now_s / self._bucket_s)
        rates = defaultdict[Direction, Traffic](Traffic)
        for number, bucket in self._buckets.items():
            if newest - self._bucket_count < number <= newest:
                for direction, traffic in bucket.items():
                    rates[direction].add(traffic, 1 / self._window_s)
        return rates

    def _bucket_at(self, t_s: float) -> defaultdict[Direction, Traffic]:
        number = ceil(t_s / self._bucket_s)
        if number not in self._buckets:
            oldest = number - self._bucket_count - 1
            self._buckets = {kept: bucket for kept, bucket in self._buckets.items() if kept >= oldest}
            self._buckets[number] = defaultdict(Traffic)
        return self._buckets[number]


def _shares(amounts: dict[str, int]) -> list[tuple[str, float]]:
    total = sum(amounts.values())
    return [(name, amount / total) for name, amount in amounts.items() if amount]


_decoder = msgspec.json.Decoder(UsageRecord)
