"""Verifies the ether's links against the hosts' kernels, and defines the result types of verification.

Before the run, each probe is compared with the model's decision for that frame, and the rate with the spec.
After the run, interface counters are compared with the ether's counters, and its lag with the delay
tolerance. Anything that cannot be measured is `not verified`, never `ok`.

The *ether* is the process that applies the link models to real frames (`underlay.emulation.ether`).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from time import monotonic
from typing import Literal

import msgspec

from underlay.emulation.ether.emulator import Ether
from underlay.emulation.ether.hops import HopTotals
from underlay.emulation.ether.lag import LagSummary
from underlay.emulation.ether.messages import Totals
from underlay.emulation.verify.probe_checks import DELAY_ERROR_MAX_MS, DirectionCheck, Status, check_probes
from underlay.emulation.verify.probes import FRAMES_FOR_DELAY, ProbePoint, plan_streams, probe
from underlay.kernel.rtnetlink import LinkState
from underlay.network import Network

TIME_MAX_S = 15.0
"""Time limit for probing all links."""
_REASONS_SHOWN = 3

Validity = Literal["valid", "not verified", "invalid"]


class LinkVerification(msgspec.Struct, frozen=True):
    """The result of probing before the run."""

    validity: Validity
    reason: str
    took_s: float
    attempts: int
    """1, or 2 if the first measurement was `invalid` and was repeated."""
    delay_error_ms_p99: float | None
    """Over the probes of all directions."""
    directions: list[DirectionCheck]
    late: bool
    """Whether a direction, or the emulator as a whole, exceeded the tolerance on delay."""


class DirectionCount(msgspec.Struct, frozen=True):
    """The frame counts of one direction over the run."""

    medium: str
    source: str
    target: str
    status: Status
    reason: str
    offered: int
    dropped: int
    """Dropped by the link model."""
    cut: int
    """Dropped by a fault."""
    under_way: int
    """Still in flight at the end."""
    delivered: int

    @classmethod
    def of(cls, hop: HopTotals, problems: Sequence[str], doubts: Sequence[str] = ()) -> DirectionCount:
        """Problems make the direction `invalid`. Doubts alone make it `not verified`."""
        status: Status = "ok"
        if problems:
            status = "invalid"
        elif doubts:
            status = "not verified"
        return cls(
            medium=hop.medium,
            source=hop.source,
            target=hop.target,
            status=status,
            reason="; ".join(problems or doubts),
            offered=hop.offered,
            dropped=hop.dropped,
            cut=hop.cut,
            under_way=hop.under_way,
            delivered=hop.written,
        )


class RunVerification(msgspec.Struct, frozen=True):
    """The result of checking the counters after the run."""

    validity: Validity
    reason: str
    lag: LagSummary
    cpu_ratio: float
    directions: list[DirectionCount]
    late: bool = False
    """Whether the lag exceeded the tolerance on delay."""
    pause_ms: float = 0.0
    """The p99 lag that recurring pauses of the machine alone would cause."""


# --------------------------------------------------------------------------------------------- before the run


def verify_links(ether: Ether, network: Network, points: Sequence[ProbePoint]) -> LinkVerification:
    """Probe all directions, or a sample of them, concurrently and in under 15 s.

    Call this before `ether.start`, which resets the models and their random streams. Other traffic during
    probing is taken into account.
    """
    result = measure_with_retry(lambda attempt: _measure(ether, network, points, attempt))
    ether.end_probing()
    return result


def measure_with_retry(measure: Callable[[int], LinkVerification]) -> LinkVerification:
    """Call `measure(attempt)`, and repeat it once if the result is `invalid` and there is time."""
    first = measure(1)
    # A brief stall of the machine is unlikely to recur, but a faulty link fails again.
    if first.validity != "invalid" or 2.0 * first.took_s > TIME_MAX_S:
        return first
    return measure(2)


def _measure(ether: Ether, network: Network, points: Sequence[ProbePoint], attempt: int) -> LinkVerification:
    began_s = monotonic()
    streams = plan_streams(network)
    ether.use_probe_specs({stream.group: stream.probe_spec for stream in streams})
    ether.log_probes()
    seen = probe(points, streams, attempt, lambda: sum(hop.under_way for hop in ether.totals().hops))
    directions, error_ms = check_probes(streams, ether.probe_log(), seen)
    late = error_ms is not None and error_ms > DELAY_ERROR_MAX_MS
    if late:
        stall = f"the ether was late: delay error p99 {error_ms} ms over all links"
    else:
        stall = ""
    return summarize_checks(directions, error_ms, monotonic() - began_s, attempt, stall)


def summarize_checks(
    directions: list[DirectionCheck], error_ms: float | None, took_s: float, attempt: int, stall: str = ""
) -> LinkVerification:
    """Combine the checks of all directions. `stall` describes lateness that no single direction caused."""
    statuses = findings(directions)
    if stall:
        statuses.append(("invalid", stall))
    late = bool(stall) or any(direction.late for direction in directions)
    validity, reason = overall(statuses)
    return LinkVerification(validity, reason, round(took_s, 3), attempt, error_ms, directions, late)


# ---------------------------------------------------------------------------------------------- after the run


def verify_run(totals: Totals, kernels: Mapping[tuple[str, str], LinkState]) -> RunVerification:
    """Compare the ether's final counters with the kernels'. Both count from the interface's creation.

    `kernels` is keyed by `(medium, device)` and must be read after the ether has stopped.
    """
    port_problems: dict[tuple[str, str], list[str]] = {}
    for port in totals.ports:
        kernel = kernels.get((port.medium, port.device))
        problems = port_problems.setdefault((port.medium, port.device), [])
        if kernel is None:
            problems.append(f"the interface of {port.device} is gone")
            continue
        if kernel.tx_packets != port.read:
            problems.append(f"{port.device} sent {kernel.tx_packets} frames, the ether read {port.read}")
        if kernel.tx_dropped:
            problems.append(f"{kernel.tx_dropped} frames of {port.device} found the ether's queue full")
        if kernel.rx_packets != port.written:
            problems.append(
                f"{port.device} received {kernel.rx_packets} frames, the ether wrote {port.written}"
            )
    directions = [_count(hop, port_problems) for hop in totals.hops]
    statuses = findings(directions)
    late = totals.lag.p99_ms > DELAY_ERROR_MAX_MS
    if not totals.lag.frames:
        statuses.append(("not verified", "no frame was carried"))
    elif late:
        lag = f"lag p99 {totals.lag.p99_ms:.2f} ms, at most {DELAY_ERROR_MAX_MS} ms allowed"
        statuses.append(("invalid", f"the ether was late: {lag}"))
    elif totals.lag.frames < FRAMES_FOR_DELAY:
        statuses.append(
            ("not verified", f"{totals.lag.frames} frames are too few to measure the ether's lag")
        )
    validity, reason = overall(statuses)
    cpu_ratio = round(totals.cpu_ratio, 3)
    return RunVerification(validity, reason, totals.lag, cpu_ratio, directions, late, totals.pause_ms)


def _count(hop: HopTotals, port_problems: Mapping[tuple[str, str], Sequence[str]]) -> DirectionCount:
    problems = [
        *port_problems.get((hop.medium, hop.source), ()),
        *port_problems.get((hop.medium, hop.target), ()),
    ]
    if hop.refused:
        problems.append(f"{hop.target} rejected {hop.refused} frames")
    return DirectionCount.of(hop, problems)


Finding = tuple[Status | Validity, str]


def findings(directions: Sequence[DirectionCheck | DirectionCount]) -> list[Finding]:
    """The status of each direction, and the reason for it with the direction's name."""
    return [
        (
            direction.status,
            f"{direction.source} -> {direction.target} on {direction.medium}: {direction.reason}",
        )
        for direction in directions
    ]


def overall(found: Sequence[Finding]) -> tuple[Validity, str]:
    """Return the worst status and its first three reasons."""
    for status in ("invalid", "not verified"):
        reasons = [reason for finding, reason in found if finding == status]
        if reasons:
            text = "; ".join(reasons[:_REASONS_SHOWN])
            if len(reasons) > _REASONS_SHOWN:
                text += f"; and {len(reasons) - _REASONS_SHOWN} more"
            return status, text
    if found:
        return "valid", ""
    return "not verified", "there is no link"
