"""Slows down the kernel's TCP in a dilated run, as far as a stock kernel allows.

Most of TCP's timers follow the measured round trip, and so slow down by themselves. The others are constants
in real time. Without these settings, a factor of 10 would shorten the least retransmission timeout to 20 ms
of the experiment, and losses would cost far too little. docs/failures/emulation.md lists the timers that
remain.

A *dilated* run takes `dilation.factor()` real seconds for each second of the experiment.
"""

from __future__ import annotations

from math import ceil

from underlay.kernel import dilation
from underlay.kernel.cgroups import RunGroups
from underlay.kernel.syn_timeout import TIMEOUT_S_MAX, set_syn_timeout
from underlay.paths.tcp import PATIENT_HANDSHAKE_S, PATIENT_RETRIES

RTO_MIN_S = 0.2
SYN_TIMEOUT_S = 1.0
_DURATIONS = {
    "icmp_ratelimit": 1000,
    "ipfrag_time": 30,
    "tcp_fin_timeout": 60,
    "tcp_comp_sack_delay_ns": 1_000_000,
}
"""Linux's defaults."""
_RETRIES = {"tcp_syn_retries": (6, 127.0), "tcp_synack_retries": (5, 63.0), "tcp_retries2": (15, 924.6)}
"""Linux's default retry counts, each with the seconds after which TCP gives up."""
_RETRIES_MAX = 127


def rto_min_s() -> float | None:
    """The least retransmission timeout for routes, in real seconds; None leaves it to the kernel."""
    if dilation.factor() > 1:
        return dilation.real_s(RTO_MIN_S)
    return None


def sysctls(*, patient_handshakes: bool = False) -> dict[str, int]:
    """The sysctls that slow down TCP in each device's namespace.

    To make TCP give up later, retries are added. Each added retry takes the kernel's longest timeout.
    """
    if dilation.factor() == 1 and not patient_handshakes:
        return {}
    settings = {name: round(dilation.real_s(default)) for name, default in _DURATIONS.items()}
    retries = dict(_RETRIES)
    if patient_handshakes:
        for name in ("tcp_syn_retries", "tcp_synack_retries"):
            retries[name] = (PATIENT_RETRIES, PATIENT_HANDSHAKE_S)
    for name, (usual_retries, total_s) in retries.items():
        extra_s = dilation.real_s(total_s) - total_s
        extra_retries = ceil(extra_s / TIMEOUT_S_MAX)
        settings[name] = min(_RETRIES_MAX, usual_retries + extra_retries)
    return {f"ipv4/{name}": value for name, value in settings.items()}


def slow_down_handshakes(groups: RunGroups) -> list[str]:
    """Lengthen the initial SYN timeout for future child processes. Returns a finding if that fails."""
    if dilation.factor() == 1:
        return []
    try:
        groups.enter_with(lambda group: set_syn_timeout(group, dilation.real_s(SYN_TIMEOUT_S)))
    except OSError as error:
        return [
            f"TCP resends a SYN after {SYN_TIMEOUT_S / dilation.factor():.2g} s instead of 1 s, "
            f"because a BPF program cannot be attached to a control group here: {error.strerror}"
        ]
    return []
