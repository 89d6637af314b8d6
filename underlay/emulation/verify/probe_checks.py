"""Pure functions that compare the observed probes with the link models' decisions, frame by frame.

The *ether* is the process that applies the link models to real frames, and logs each decision as a
`FrameOutcome`. A `Stream` is the series of probes that one device sends over one medium (`probes`). Its
*place* is its index in the list of streams.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from math import ceil, inf
from statistics import fmean, linear_regression, median
from typing import Literal

import msgspec

from underlay.emulation.ether.messages import FrameOutcome
from underlay.emulation.verify.probes import FRAMES_FOR_DELAY, FRAMES_FOR_RATE, Observations, Stream, key
from underlay.kernel import dilation
from underlay.links.link import CUT, QUEUE_FULL
from underlay.links.spec import LinkSpec

DELAY_ERROR_MAX_MS = 1.0
"""Limit for the p99 difference between observed and modelled arrival times."""
RATE_ERROR_MAX_RATIO = 0.05
RATE_WINDOW_S = 5.0
"""A rate measurement needs at least this long in real time, and at least `FRAMES_FOR_RATE` frames."""

Status = Literal["ok", "not verified", "invalid"]

_CLOCK_STEP_MAX_S = 100e-6
_PERIODS = 10
_MOMENT_S = 0.3e-3
"""Frames that were delayed by the same stall arrive within this real time of each other."""
_STALLED_MEDIA_MIN = 2
"""A delay counts as a stall of the ether if this many other media were delayed too."""


class DirectionCheck(msgspec.Struct, frozen=True):
    """Specified and measured values of one direction. None means unspecified or not measurable."""

    medium: str
    source: str
    target: str
    status: Status
    reason: str
    """Why it is not ok; empty if it is."""
    time_scale: float
    """Speed-up of time while a slow link was measured; 1 is real time."""
    rate_scale: float
    """Factor by which the rate of a fast link was reduced while it was measured."""
    probes: int
    received: int
    delay_ms_asked: float
    delay_ms_achieved: float | None
    """Median delay from the computed end of transmission. With jitter, in-order delivery skews the delays, so
    this is the specified delay plus the median error.
    """
    delay_error_ms_p50: float | None
    delay_error_ms_p99: float | None
    """p99 of the absolute difference between observed and modelled arrival times."""
    loss_ratio_asked: float
    lost_decided: int
    """Probes that the model dropped, for loss or a full queue."""
    lost_observed: int
    """Probes that did not arrive."""
    rate_kbps_asked: float | None
    rate_kbps_achieved: float | None
    late: bool
    """Whether it is invalid, and exceeded the tolerance on delay or missed its rate during a stall."""


Condition = tuple[object, str]
"""A condition, and the message to report if it is true."""


def direction_status(
    seen: Observations, frames: int, wrong: Sequence[Condition], unclear: Sequence[Condition]
) -> tuple[Status, str]:
    """Return the status of a direction and the reason for it.

    Args:
        frames: how many delays were measured.
        wrong: conditions that make the direction `invalid`.
        unclear: conditions that make it `not verified`.
    """
    # If the prober dropped frames or the clock was stepped, a failed check proves nothing.
    prober_faults: list[Condition] = [
        (
            abs(seen.clock_step_s) > _CLOCK_STEP_MAX_S,
            f"the clock was stepped by {seen.clock_step_s * 1e3:.1f} ms during probing",
        ),
        (seen.receiver_drops, f"the prober itself missed {seen.receiver_drops} frames"),
    ]
    too_few_frames: Condition = (
        frames < FRAMES_FOR_DELAY,
        f"{frames} frames are too few to measure the delay, {FRAMES_FOR_DELAY} needed",
    )
    problems = [text for failed, text in wrong if failed]
    doubts = [text for failed, text in (*prober_faults, too_few_frames, *unclear) if failed]
    if problems and not any(failed for failed, _ in prober_faults):
        return "invalid", "; ".join(problems)
    if doubts:
        return "not verified", "; ".join(doubts)
    return "ok", ""


def check_probes(
    streams: Sequence[Stream], outcomes: Sequence[FrameOutcome], seen: Observations
) -> tuple[list[DirectionCheck], float | None]:
    """Return the check of each direction, and the p99 delay error over all of them in ms."""
    decided = {(outcome.key, outcome.target): outcome for outcome in outcomes if outcome.key}
    # Group the streams and frames that share one rate.
    group_streams: dict[tuple[str, str], dict[int, Stream]] = {}
    for place, stream in enumerate(streams):
        group_streams.setdefault(stream.group, {})[place] = stream
    channels = {stream.medium for stream in streams if stream.shared}
    group_outcomes: dict[tuple[str, str], list[FrameOutcome]] = {group: [] for group in group_streams}
    for outcome in outcomes:
        sender = "*" if outcome.medium in channels else outcome.source  # as in `Stream.group`
        group = outcome.medium, sender
        if group in group_outcomes:
            group_outcomes[group].append(outcome)
    schedules = {group: _Schedule(group_streams[group], group_outcomes[group]) for group in group_streams}
    rates = {group: schedule.rate(seen) for group, schedule in schedules.items()}
    stalls = _Stalls(streams, decided, seen)
    checks = [
        _check_direction(
            place, stream, target, decided, schedules[stream.group], rates[stream.group], seen, stalls
        )
        for place, stream in enumerate(streams)
        for target in stream.targets
    ]
    return checks, stalls.error_ms_p99


Decided = Mapping[tuple[bytes, str], FrameOutcome]


class _Rate(msgspec.Struct, frozen=True):
    frames: int
    window_s: float
    kbps_asked: float
    kbps: float


class _Schedule:
    """The expected transmission times of a medium's probes, computed independently of the link model."""

    def __init__(self, streams: Mapping[int, Stream], outcomes: Sequence[FrameOutcome]) -> None:
        self._streams = streams
        self._first = first = next(iter(streams.values()))
        self.sent_s: dict[bytes, float] = {}
        """End of transmission by probe key. Probes dropped by a full queue are absent."""
        self._sent_bits: dict[bytes, float] = {}
        spec = first.probe_spec
        busy_until_s = bits = 0.0
        previous_offer_s = -inf
        for outcome in outcomes:
            if outcome.due_s in (QUEUE_FULL, CUT):
                continue
            # A broadcast has an outcome for each receiver but is transmitted once.
            if outcome.key in self.sent_s or outcome.offered_s == previous_offer_s:
                continue
            previous_offer_s = outcome.offered_s
            busy_until_s = max(outcome.offered_s, busy_until_s) + spec.airtime_s(outcome.size_bytes)
            bits += spec.bytes_on_air(outcome.size_bytes) * 8.0
            if outcome.key:
                self.sent_s[outcome.key] = busy_until_s
                self._sent_bits[outcome.key] = bits

    def rate(self, seen: Observations) -> _Rate | None:
        """Estimate the rate by least squares of arrival time over bits sent. None for an unlimited link."""
        first = self._first
        if not first.limited:
            return None
        points = []
        for place in self._streams:
            arrivals_s: dict[int, list[float]] = {}
            for (number, _), at_s in seen.received_s[place].items():
                arrivals_s.setdefault(number, []).append(at_s)
            for number, times_s in arrivals_s.items():
                probe_key = key(place, number, seen.series)
                if probe_key in self._sent_bits:
                    points.append((self._sent_bits[probe_key], fmean(times_s)))
        points.sort()
        asked_kbps = first.spec.rate_kbps
        if first.spec.opportunities_ms:
            packet_kbit = first.spec.bytes_on_air(first.size_bytes) * 8e-3
            asked_kbps = packet_kbit * first.spec.trace_packets_per_s(first.size_bytes)
        if len(points) < FRAMES_FOR_RATE:
            return _Rate(len(points), window_s=0.0, kbps_asked=asked_kbps, kbps=0.0)
        sent_bits = [bits for bits, _ in points]
        received_s = [at_s for _, at_s in points]
        s_per_bit = linear_regression(sent_bits, received_s).slope
        achieved_kbps = 1e-3 / s_per_bit if s_per_bit > 0 else inf
        return _Rate(
            frames=len(points),
            window_s=received_s[-1] - received_s[0],
            kbps_asked=asked_kbps,
            kbps=achieved_kbps / (first.time_scale * first.rate_scale),
        )


class _Stalls:
    """Detects stalls of the whole ether, so that they are not attributed to a single link."""

    def __init__(self, streams: Sequence[Stream], decided: Decided, seen: Observations) -> None:
        self._arrivals: list[tuple[float, float, str]] = []
        for place, stream in enumerate(streams):
            for (number, target), at_s in seen.received_s[place].items():
                outcome = decided.get((key(place, number, seen.series), target))
                if outcome is not None and outcome.due_s >= 0.0:
                    self._arrivals.append((outcome.due_s, at_s, stream.medium))
        self._arrivals.sort()
        self.error_ms_p99 = percentile([abs(at_s - due_s) * 1e3 for due_s, at_s, _ in self._arrivals], 0.99)
        """The p99 delay error over all probes, including stalls."""

    def held_all(self, medium: str, due_s: float, received_s: float) -> bool:
        """Whether enough other media had frames due after `due_s`, and all waited until `received_s`."""
        moment_s = _MOMENT_S / dilation.factor()
        # The entries are (due time, arrival time, medium), in order of due time.
        low = bisect_left(self._arrivals, (due_s,))
        high = bisect_left(self._arrivals, (received_s - moment_s,))
        others = [(at_s, other) for _, at_s, other in self._arrivals[low:high] if other != medium]
        other_media = {other for _, other in others}
        if len(other_media) < _STALLED_MEDIA_MIN:
            return False
        return all(at_s > received_s - moment_s for at_s, _ in others)


def _check_direction(
    place: int,
    stream: Stream,
    target: str,
    decided: Decided,
    schedule: _Schedule,
    rate: _Rate | None,
    seen: Observations,
    stalls: _Stalls,
) -> DirectionCheck:
    """Compare the loss, delay and rate that one receiver saw with what the model decided."""
    errors_ms = []
    link_errors_ms = []  # The errors that no stall explains.
    transit_errors_ms = []
    delays_ms = []
    unseen = wrongly_lost = wrongly_delivered = lost_decided = 0
    arrived = seen.received_s[place]
    for number, sent_s in enumerate(seen.sent_s[place]):
        probe_key = key(place, number, seen.series)
        outcome = decided.get((probe_key, target))
        received_s = arrived.get((number, target))
        if outcome is None:
            unseen += 1
        elif outcome.due_s < 0.0:
            # A negative time is the model's code for a dropped frame.
            lost_decided += 1
            if received_s is not None:
                wrongly_delivered += 1
        elif received_s is None:
            wrongly_lost += 1
        else:
            error_ms = (received_s - outcome.due_s) * 1e3
            errors_ms.append(error_ms)
            on_time = abs(error_ms) <= DELAY_ERROR_MAX_MS
            if on_time or not stalls.held_all(stream.medium, outcome.due_s, received_s):
                link_errors_ms.append(abs(error_ms))
            transit_s = received_s - sent_s
            modelled_s = outcome.due_s - outcome.offered_s
            transit_errors_ms.append((transit_s - modelled_s) * 1e3)
            delays_ms.append((received_s - schedule.sent_s[probe_key]) * 1e3)
    probes = len(seen.sent_s[place])
    # Transit time minus modelled time shows whether the ether reads late. Use the median, because the prober
    # may be preempted between reading its clock and sending.
    read_lag_ms = percentile(transit_errors_ms, 0.5)
    late_ms = percentile(link_errors_ms, 0.99)
    wrong: list[Condition] = [
        (unseen, f"{unseen} probes never reached the ether"),
        (wrongly_lost, f"{wrongly_lost} frames are missing that the model did not drop"),
        (wrongly_delivered, f"{wrongly_delivered} frames arrived that the model had dropped"),
    ]
    timing: list[Condition] = [
        (
            late_ms is not None and late_ms > DELAY_ERROR_MAX_MS,
            f"delay error p99 {late_ms} ms on this link, at most {DELAY_ERROR_MAX_MS} ms allowed",
        ),
        (
            read_lag_ms is not None and abs(read_lag_ms) > DELAY_ERROR_MAX_MS,
            f"frames were held {read_lag_ms} ms before the model saw them",
        ),
    ]
    wrong += timing
    unclear: list[Condition] = []
    if rate is not None and rate.window_s >= _rate_window_s(stream.probe_spec):
        rate_error = abs(rate.kbps / rate.kbps_asked - 1.0)
        problem = f"rate {rate.kbps:.4g} kbit/s instead of {rate.kbps_asked:.4g}"
        wrong_rate = rate_error > RATE_ERROR_MAX_RATIO, problem
        wrong.append(wrong_rate)
        if (stalls.error_ms_p99 or 0.0) > DELAY_ERROR_MAX_MS:
            timing.append(wrong_rate)  # A link carries nothing while the machine stands still.
    elif stream.limited:
        unclear.append((True, "the link was not saturated long enough to measure its rate"))
    status, reason = direction_status(seen, len(errors_ms), wrong, unclear)
    asked_kbps = round(rate.kbps_asked, 3) if rate else None
    achieved_kbps = round(rate.kbps, 3) if rate and rate.window_s else None
    return DirectionCheck(
        medium=stream.medium,
        source=stream.source,
        target=target,
        status=status,
        reason=reason,
        time_scale=round(stream.time_scale, 3),
        rate_scale=round(stream.rate_scale, 4),
        probes=probes,
        received=len(errors_ms) + wrongly_delivered,
        delay_ms_asked=stream.spec.delay_ms,
        delay_ms_achieved=_delay_achieved_ms(stream, delays_ms, errors_ms),
        delay_error_ms_p50=percentile(errors_ms, 0.5),
        delay_error_ms_p99=percentile([abs(error_ms) for error_ms in errors_ms], 0.99),
        loss_ratio_asked=stream.spec.loss_ratio,
        lost_decided=lost_decided,
        lost_observed=probes - len(errors_ms) - wrongly_delivered,
        rate_kbps_asked=asked_kbps,
        rate_kbps_achieved=achieved_kbps,
        late=status == "invalid" and any(failed for failed, _ in timing),
    )


def _delay_achieved_ms(
    stream: Stream, delays_ms: Sequence[float], errors_ms: Sequence[float]
) -> float | None:
    if not errors_ms:
        return None
    if stream.spec.jitter_ms or stream.spec.opportunities_ms:
        return round(stream.spec.delay_ms + median(errors_ms), 3)
    # The error does not scale with time.
    return round(stream.spec.delay_ms + median(delays_ms) - stream.probe_spec.delay_ms, 3)


def _rate_window_s(probe_spec: LinkSpec) -> float:
    """Return how long a rate must be observed. A recorded trace needs several of its periods."""
    period_ms = probe_spec.opportunities_ms[-1] if probe_spec.opportunities_ms else 0.0
    return max(RATE_WINDOW_S / dilation.factor(), _PERIODS * period_ms * 1e-3)


def percentile(values: Sequence[float], share: float) -> float | None:
    """Return the nearest-rank percentile, or None without values."""
    if not values:
        return None
    rank = ceil(share * len(values))
    return round(sorted(values)[rank - 1], 3)
