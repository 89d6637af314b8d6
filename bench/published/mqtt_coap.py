"""Delay of MQTT (star) and CoAP (caching) over packet loss, beside Thangavel et al., ISSNIP 2014.

They found MQTT faster at low loss and slower at high loss. Here each publisher has one lossy link to the hub,
with independent losses in both directions. A reading that misses the deadline counts with the deadline.
"""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory

import birdhouse
from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.timeliness.delivery import Pairs

SPEC = """
duration_s = 1400
warmup_s = 80
deadline_s = 120
network = { shape = "star", birdhouses = 10 }
links.radio = { profile = "ethernet-100m", delay_ms = 5 }
sensor = [{ kind = "temperature", period_s = 10 }]
star.keepalive_s = 60
"""
LOSS_RATIOS = (0.0, 0.05, 0.1, 0.15, 0.2, 0.25, 0.3)


def mean_delay_s(architecture: str, loss_ratio: float) -> float:
    with TemporaryDirectory() as folder:
        path, out = Path(folder, "spec.toml"), Path(folder, "run")
        path.write_text(SPEC, encoding="utf-8")
        settings = {"links.radio.loss_ratio": loss_ratio}
        birdhouse.run(path, architecture, fabric="simulation", settings=settings, out=out, report=False)
        pairs = Pairs.of(TraceData.of(out), ["sink"])
    return float(pairs.latencies_s.clip(max=pairs.deadlines_s.max()).mean())


def main() -> None:
    print("loss   mean delay: MQTT        CoAP   faster")
    for loss_ratio in LOSS_RATIOS:
        mqtt_s, coap_s = (mean_delay_s(architecture, loss_ratio) for architecture in ("star", "caching"))
        faster = "neither" if abs(mqtt_s - coap_s) < 0.1 * coap_s else "MQTT" if mqtt_s < coap_s else "CoAP"
        print(f"{loss_ratio:4.2f}{mqtt_s:17.3f} s{coap_s:10.3f} s   {faster}", flush=True)
    print("published: MQTT is faster at low loss, and CoAP at high loss")


if __name__ == "__main__":
    main()
