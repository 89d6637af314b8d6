"""Replays a K7 trace, and compares each link's delivery with the file.

    python -m bench.validation_grenoble grenoble.k7.gz

This checks only the import and the replay. It predicts nothing. As in the measurement, the devices take
turns to broadcast. The expected ratios are computed here from the file's rows, without Birdhouse's reader.
"""

from __future__ import annotations

import csv
import gzip
import sys
from collections import Counter
from datetime import UTC, datetime
from math import sqrt
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import NamedTuple

import birdhouse

_ROUND_S = 60.0
_Rounds = dict[str, list[tuple[float, dict[str, float]]]]
"""By sender: the start of each round, and each receiver's delivery ratio."""


class LinkDelivery(NamedTuple):
    measured_ratio: float
    simulated_ratio: float
    frames: int

    def within(self, standard_errors: float) -> bool:
        """The error is the binomial one, which is an upper bound if the ratio varies over time."""
        error = sqrt(max(0.0, self.measured_ratio * (1.0 - self.measured_ratio)) / self.frames)
        return abs(self.simulated_ratio - self.measured_ratio) <= standard_errors * error + 0.5 / self.frames


def replayed(k7: Path, channel: int = 11) -> list[LinkDelivery]:
    """One result for each direction of each link. The last round lasts as long as the mean of the others."""
    rounds = _rounds(k7, channel)
    longest = max(rounds.values(), key=len)
    duration_s = round(longest[-1][0] * len(longest) / (len(longest) - 1))
    spec = {
        "duration_s": duration_s,
        "ignore": ["neighbour-detour"],
        "network": {"shape": "file", "file": str(k7.absolute()), "survey": {"channel": channel}},
        "links": {"radio": {"profile": "802.15.4", "shared": True}},
        "sensor": [{"kind": "temperature", "period_s": duration_s / 2}],
    }
    sent, lost = Counter[str](), Counter[tuple[str, str]]()
    with TemporaryDirectory() as folder:
        beacons = str(Path(__file__).with_name("validation_beacons.py"))
        run = birdhouse.run(spec, beacons, fabric="simulation", out=Path(folder, "run"), report=False)
        for record in run.trace():
            if record["event"] == "link-usage" and record["link"] == "radio":
                sent[record["source"]] += record.get("frames", 0)
                lost[record["source"], record["target"]] += record.get("lost", 0)
    heard = {(a, b) for a, own in rounds.items() for _, ratios in own for b in ratios}
    return [
        LinkDelivery(_mean_ratio(rounds.get(a, []), b, duration_s), 1.0 - lost[a, b] / sent[a], sent[a])
        for a, b in sorted(heard | {(b, a) for a, b in heard})
    ]


def _rounds(k7: Path, channel: int) -> _Rounds:
    data = gzip.decompress(k7.read_bytes()) if k7.suffix == ".gz" else k7.read_bytes()
    rows = sorted(
        (datetime.fromisoformat(row["datetime"]).replace(tzinfo=UTC), row["src"], row["dst"], row["pdr"])
        for row in csv.DictReader(data.decode().splitlines()[1:])
        if int(row["channel"]) == channel
    )
    rounds: _Rounds = {}
    for moment, sender, receiver, ratio in rows:
        time_s, own = (moment - rows[0][0]).total_seconds(), rounds.setdefault(sender, [])
        if not own or time_s - own[-1][0] >= _ROUND_S:
            own.append((time_s, {}))
        own[-1][1][receiver] = float(ratio)
    return rounds


def _mean_ratio(rounds: list[tuple[float, dict[str, float]]], receiver: str, duration_s: float) -> float:
    ends_s = [0.0, *(time_s for time_s, _ in rounds[1:]), duration_s]
    heard_s = sum(
        ratios.get(receiver, 0.0) * (ends_s[n + 1] - ends_s[n]) for n, (_, ratios) in enumerate(rounds)
    )
    return heard_s / duration_s


if __name__ == "__main__":
    links = replayed(Path(sys.argv[1]))
    points = [100 * abs(link.simulated_ratio - link.measured_ratio) for link in links]
    print(f"{len(links)} directions: mean error {fmean(points):.2f} points, largest {max(points):.2f}")
    for errors in (2, 3):
        print(f"within {errors} standard errors: {sum(link.within(errors) for link in links)}")
