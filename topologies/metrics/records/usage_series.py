"""The trace's usage records as time series. `resources` turns them into utilisations."""

from __future__ import annotations

from collections import defaultdict

from topologies.metrics.records import reads
from underlay.tracing.trace import Record

Series = dict[int, float]
"""The amount in each interval, keyed by the interval's end in whole seconds."""


class UsageSeries:
    """Seconds of work, and numbers of packets dropped. On a channel, a sender's target is `*`.

    Attributes:
        sent_s: airtime by (link or channel, source, target).
        received_s: by (link or channel, receiver), from all senders.
        sending_s, collisions: by (channel, sender), on channels with collisions.
        lost, queue_dropped: by (source, target).
        processor_s, disk_s, dropped: by device.
    """

    def __init__(self) -> None:
        self.sent_s: defaultdict[tuple[str, str, str], Series] = defaultdict(dict)
        self.received_s: defaultdict[tuple[str, str], Series] = defaultdict(dict)
        self.sending_s: defaultdict[tuple[str, str], Series] = defaultdict(dict)
        self.collisions: defaultdict[tuple[str, str], Series] = defaultdict(dict)
        self.lost: defaultdict[tuple[str, str], Series] = defaultdict(dict)
        self.queue_dropped: defaultdict[tuple[str, str], Series] = defaultdict(dict)
        self.processor_s: defaultdict[str, Series] = defaultdict(dict)
        self.disk_s: defaultdict[str, Series] = defaultdict(dict)
        self.dropped: defaultdict[str, Series] = defaultdict(dict)
        self.contended: set[str] = set()
        """The channels with collisions."""
        self.starts_s: dict[int, int] = {}
        """The start of each interval, by its end. Empty if the run has records every second."""
        self._hearers: dict[tuple[str, str], list[str]] = {}
        self._overheard_s: dict[tuple[str, str], list[Series]] = {}
        """By (channel, sender): the `received_s` of each of its hearers."""
        self._rx2_band_s: defaultdict[tuple[str, str], Series] = defaultdict(dict)
        self._peaks: UsageSeries | None = None

    @property
    def by_second(self) -> UsageSeries:
        """The series with a resolution of one second.

        For a long run they have all losses, but only the peaks of work (`underlay.tracing.usage_grid`).
        """
        return self._peaks or self

    def total(self, series: Series, start_s: float, end_s: float) -> float:
        """The sum over any period. An interval that lies partly inside counts in proportion."""
        if not self.starts_s:
            return total(series, start_s, end_s)
        amount_inside = 0.0
        for last_s, amount in series.items():
            first_s = self.starts_s[last_s]
            overlap_s = max(0.0, min(last_s, end_s) - max(first_s, start_s))
            amount_inside += amount * overlap_s / (last_s - first_s)
        return amount_inside

    def main_band_ratio(self, channel: str, source: str, stop_s: int) -> float:
        """The share of a sender's airtime outside the band of LoRaWAN's RX2, up to `stop_s`."""
        rx2_s = self.total(self._rx2_band_s.get((channel, source), {}), 0, stop_s)
        if not rx2_s:
            return 1.0
        airtime_s = self.total(self.sent_s.get((channel, source, "*"), {}), 0, stop_s)
        return 1.0 - rx2_s / max(airtime_s, rx2_s)

    @reads("usage-interval")
    def _on_usage_interval(self, record: Record) -> None:
        self._peaks = self._peaks or UsageSeries()
        end_s = round(record["t"])
        self.starts_s.setdefault(end_s, min(record["start_s"], end_s - 1))

    @reads("usage-peak")
    def _on_usage_peak(self, record: Record) -> None:
        if self._peaks is None:
            self._peaks = UsageSeries()
        peaks = self._peaks
        names = record["of"]
        second = round(record["t"])
        amount = record["amount"]
        # A device's counters are keyed by its name, and all others by a tuple of names.
        key = tuple(names) if len(names) > 1 else names[0]
        series_by_key = getattr(peaks, record["counter"])
        _add(series_by_key[key], second, amount)
        if record["counter"] == "sent_s":
            link = names[0]
            source = names[1]
            if (link, source) in self._hearers:
                peaks._add_overheard(link, source, self._hearers[link, source], second, amount)

    @reads("overheard")
    def _on_overheard(self, record: Record) -> None:
        self._hearers[record["link"], record["source"]] = record["hearers"]

    @reads("link-usage")
    def _on_link_usage(self, record: Record) -> None:
        second = round(record["t"])
        link = record["link"]
        amount = record["received_s"]
        if amount:
            _add(self.received_s[link, record["target"]], second, amount)
        amount = record["airtime_s"]
        if amount:
            source = record["source"]
            _add(self.sent_s[link, source, record["target"]], second, amount)
            if (link, source) in self._hearers:
                self._add_overheard(link, source, self._hearers[link, source], second, amount)
        amount = record["lost"]
        if amount:
            _add(self.lost[record["source"], record["target"]], second, amount)
        amount = record["queue_dropped"]
        if amount:
            _add(self.queue_dropped[record["source"], record["target"]], second, amount)

    @reads("access-usage")
    def _on_access_usage(self, record: Record) -> None:
        key = (record["channel"], record["source"])
        second = round(record["t"])
        self.contended.add(record["channel"])
        amount = record.get("sending_s")
        if amount:
            _add(self.sending_s[key], second, amount)
        amount = record.get("rx2_band_s")
        if amount:
            _add(self._rx2_band_s[key], second, amount)
        amount = record["collisions"]
        if amount:
            _add(self.collisions[key], second, amount)

    @reads("device-usage")
    def _on_device_usage(self, record: Record) -> None:
        device = record["device"]
        second = round(record["t"])
        amount = record.get("busy_s")
        if amount:
            _add(self.processor_s[device], second, amount)
        amount = record.get("disk_s")
        if amount:
            _add(self.disk_s[device], second, amount)
        amount = record.get("dropped")
        if amount:
            _add(self.dropped[device], second, amount)

    def _add_overheard(self, link: str, source: str, hearers: list[str], second: int, sent_s: float) -> None:
        """Add a sender's airtime to each of its hearers. A trace names a sender's hearers only once."""
        if (link, source) not in self._overheard_s:
            self._overheard_s[link, source] = [self.received_s[link, hearer] for hearer in hearers]
        for received_s in self._overheard_s[link, source]:
            received_s[second] = received_s.get(second, 0.0) + sent_s


def total(series: Series, start_s: float, end_s: float) -> float:
    """The sum over a period. A second that lies partly inside counts in proportion.

    A long run's intervals must be cut at both ends, as they are for the measurement window.

    >>> total({1: 4.0, 2: 2.0, 3: 8.0}, 0.5, 2.25)
    6.0
    """
    first = int(start_s) + 1
    last = int(end_s) + 1
    whole = sum([amount for second, amount in series.items() if first <= second <= last])
    before_start = series.get(first, 0.0) * (start_s % 1)
    after_end = series.get(last, 0.0) * (1 - end_s % 1)
    return whole - before_start - after_end


def _add(series: Series, second: int, amount: float) -> None:
    series[second] = series.get(second, 0.0) + amount
