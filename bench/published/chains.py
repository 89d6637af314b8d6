"""The throughput of 100 kB over a line of radios with the defaults, beside published figures.

docs/design/validation.md gives the sources. Their hardware and protocols differ from ours, so the comparable
figure is the share of one hop's throughput that is left.
"""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import birdhouse

HOPS = (1, 2, 3, 6)
PAYLOAD_BYTES = 100_000
RADIOS: tuple[dict[str, Any], ...] = (
    {"profile": "802.15.4"},
    {"profile": "802.15.4", "sensing_hops": 1},
    {"profile": "802.15.4", "deaf_backoff": True},
    {"profile": "wifi-good"},
    {"profile": "wifi-good", "sensing_hops": 1},
    {"profile": "wifi-edge"},
    {"profile": "wifi-edge", "loss_ratio": 0.1},
    {"profile": "wifi-edge", "loss_ratio": 0.002},
)


def throughput_kbps(radio: dict[str, Any], hops: int) -> float:
    """The median of five transfers by MQTT; 0 if none ends."""
    sensor = {"kind": "photograph", "period_s": 600, "payload_bytes": PAYLOAD_BYTES, "devices": f"cam{hops}"}
    spec = {
        "duration_s": 3605,
        "deadline_s": 600,
        "network": {"shape": "line", "birdhouses": hops, "relays": 0},
        "links": {"radio": radio},
        "sensor": [sensor],
    }
    with TemporaryDirectory() as folder:
        run = birdhouse.run(spec, "star", fabric="simulation", out=Path(folder, "run"), report=False)
        latency_s = run.summary.delivery.p50_s
    return PAYLOAD_BYTES * 8e-3 / latency_s if latency_s else 0.0


def main() -> None:
    print(f"kbit/s (share of one hop) over {HOPS} hops")
    for radio in RADIOS:
        rates = [throughput_kbps(radio, hops) for hops in HOPS]
        print(radio, *(f"{rate:,.0f} ({rate / rates[0]:.2f})" for rate in rates), sep=" | ", flush=True)


if __name__ == "__main__":
    main()
