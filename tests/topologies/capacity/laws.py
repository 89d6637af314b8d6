"""Runs a case, and holds the result against its physical limit. Each law returns what is wrong, or None."""

from functools import cache
from tempfile import TemporaryDirectory
from typing import NamedTuple

import topologies
from tests.topologies.capacity.cases import SHAPES

ARCHITECTURES = ("star", "caching", "gossip")
SLOWER_THAN_THE_AIM = {
    ("caching", "geo_private_pair_3000000_0.02_awake"),
    ("star", "lora-sf7_private_line_2000_0_asleep"),
    ("star", "lorawan-sf7_private_star_20_0.02_asleep"),
}
"""These deliver everything, but too slowly. docs/design/validation.md gives the figures."""


class Outcome(NamedTuple):
    scheduled: int
    missing: int
    held: int
    """Those of the missing ones that a device still has."""
    median_s: float
    headline: str


def count(case):
    """The observations of each sender."""
    return {20: 20, 2000: 10, 60_000: 4}.get(case.payload_bytes, 2)


def timers_s(case):
    """The allowance for booting, handshakes and a retransmission."""
    return 10 + 6 * case.exchange_s


def aim_s(case, architecture):
    return 3 * case.ideal_s(architecture) + timers_s(case)


def spec_of(case, architecture, variation=""):
    """The senders load the bottleneck to a quarter. The run then lasts as long again, plus timers."""
    shape, busy_s = SHAPES[case.shape], case.busy_s(architecture)
    period_s = max(4 * busy_s, 0.1)
    cooldown_s = count(case) * period_s + 10 * timers_s(case)
    if variation in ("overload", "outage"):
        cooldown_s *= 4
    if variation == "overload":
        period_s = max(busy_s / 2, 0.001)
    sending_s = count(case) * period_s
    payload_bytes = round(case.payload_bytes * 0.6) if variation == "smaller" else case.payload_bytes
    loss_ratio = 0 if variation == "lossless" else case.loss_ratio
    senders = list(shape.senders)
    spec = {
        "seed": case.seed,
        "warmup_s": 0,
        "duration_s": sending_s + cooldown_s,
        "cooldown_s": cooldown_s,
        "deadline_s": aim_s(case, architecture),
        "network": shape.network | {"relays": 0, "sink_at": ["hub"]},
        "links": {"radio": {"profile": case.profile, "loss_ratio": loss_ratio}},
        "sensor": [
            {"kind": "photograph", "devices": senders, "period_s": period_s, "payload_bytes": payload_bytes}
        ],
    }
    if case.medium != "default":
        spec["links"]["radio"]["shared"] = case.shared
    if case.sleep:
        spec["device"] = [{"devices": senders, "sleep": True}]
    if variation == "outage":
        outage = {"kind": "partition", "groups": [senders], "at_s": sending_s / 4}
        spec["fault"] = [outage | {"for_s": sending_s + 3 * timers_s(case)}]
    return spec


@cache
def run(case, architecture, variation=""):
    with TemporaryDirectory() as folder:
        spec = spec_of(case, architecture, variation)
        result = topologies.run(spec, architecture, fabric="simulation", out=f"{folder}/run", report=False)
        row = result.summary.row
        missing = round(row["scheduled"] * (1 - row["scheduled_ratio"])) - row["late"]
        assert row["scheduled"] > 0
        return Outcome(
            row["scheduled"],
            missing,
            row["under_way"],
            row["latency_p50_s"] or float("inf"),
            " ".join(result._view().answer),
        )


def delivers(case, architecture):
    outcome = run(case, architecture)
    is_slow = outcome.median_s > aim_s(case, architecture)
    if outcome.missing or (is_slow and (architecture, str(case)) not in SLOWER_THAN_THE_AIM):
        return outcome
    return None


def drains(case, architecture):
    """The default queues hold all observations of a case."""
    for variation in ("overload", "outage"):
        outcome = run(case, architecture, variation)
        if outcome.missing:
            return variation, outcome
    return None


def has_no_cliff(case, architecture):
    usual = run(case, architecture)
    for variation in ("smaller", "lossless") if case.loss_ratio else ("smaller",):
        easier = run(case, architecture, variation)
        if easier.missing > usual.missing or easier.median_s > 2 * usual.median_s + timers_s(case):
            return variation, easier, usual
    return None


LAWS = (delivers, drains, has_no_cliff)
