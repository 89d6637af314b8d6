"""Published comparisons of MQTT, CoAP and flooding, rebuilt: `python -m bench.published.rankings`.

docs/design/validation.md has the sources and the results. A case sets only what its source states, or what
that page marks as our choice. No profile is fitted to them. The last table repeats the lessons with
stock CoAP.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Any

import birdhouse

Keys = dict[str, Any]
STOCK = "caching-stock"
CONTENDERS = ("star", STOCK, "caching")
SEEDS = (1, 2, 3)
LESSONS = Path(__file__).parents[2] / "examples" / "lessons"
ADVICE = ("on-batteries", "over-cellular", "hub-fails", "lossy-line", "lost-devices", "herd", "busy-mesh")
ONE_DEVICE: Keys = {"network": {"shape": "star", "birdhouses": 1, "relays": 0}}

FILES_MS = {
    100: ("32, 14, 270, 11", "10, 3.5, 6, 3.3"),
    10_240: ("49, 10, 63, 16", "135, 49, 67, 45"),
    1_048_576: ("900, 96, 150, 190", "11700, 6900, 6900, 4000"),
}
"""By size: the times of four groups with MQTT, and with CoAP."""
UPLOAD_BYTES = (31, 512, 1606)
UPLOADS: dict[str, tuple[Keys, float, str, str]] = {
    "LTE-M": ({"profile": "lte-m"}, 120, "798 / 980 / 785", "179 / 189 / 493"),
    "Wi-Fi": ({"profile": "wifi-good", "delay_ms": 21.5}, 43, "259 / 268 / 220", "89 / 86 / 168"),
    "NB-IoT": ({"profile": "nb-iot"}, 1600, "3439 / 3250 / none", "1354 / 3573 / 14948"),
}
"""By radio: our link, its round trip in ms, and the published times with MQTT and with CoAP."""
FLOODING = {"suppress": False, "relay_wait_s": 0, "batch_bytes": 1, "load_ratio": 100}


def mean_of(figure: str, spec: Keys | Path, architecture: str, seeds: Iterable[int] = SEEDS) -> float:
    values = []
    for seed in seeds:
        with TemporaryDirectory() as folder:
            out = Path(folder, "run")
            run = birdhouse.run(spec, architecture, fabric="simulation", seed=seed, out=out, report=False)
            values.append(run.summary.row[figure])
    return fmean(values)


def files() -> None:
    print("Files over Wi-Fi, ms: published MQTT; published CoAP;", "; ".join(CONTENDERS))
    for size_bytes, published in FILES_MS.items():
        spec = ONE_DEVICE | {
            "duration_s": 400,
            "warmup_s": 20,
            "deadline_s": 60,
            "links": {"radio": {"profile": "wifi-good"}},
            "sensor": [{"kind": "file", "period_s": 20, "payload_bytes": size_bytes}],
        }
        ours = (f"{1000 * mean_of('latency_p50_s', spec, name):.1f}" for name in CONTENDERS)
        print(f"  {size_bytes} B:", "; ".join((*published, *ours)), flush=True)


def upload_spec(link: Keys, size_bytes: int) -> Keys:
    """The source times only the exchange, on a modem that is attached."""
    power = {"boot_s": 0, "reading_s": 0}
    sleeper = {
        "devices": "cam1",
        "sleep": True,
        "power": power,
        "radio": {"connect_s": 0, "modem": "standby"},
    }
    return ONE_DEVICE | {
        "duration_s": "1h",
        "deadline_s": 60,
        "links": {"radio": link},
        "sensor": [{"kind": "text", "period_s": 120, "payload_bytes": size_bytes}],
        "device": [sleeper],
    }


def uploads() -> None:
    print("Uploads of 31 / 512 / 1606 B, ms: published MQTT; published CoAP;", "; ".join(CONTENDERS))
    for radio, (link, round_trip_ms, *published) in UPLOADS.items():
        ours = []
        for name in CONTENDERS:
            latencies_s = (mean_of("latency_p50_s", upload_spec(link, size), name) for size in UPLOAD_BYTES)
            # The source waits for the answer too.
            ours.append(
                " / ".join(f"{1000 * latency_s + round_trip_ms / 2:.0f}" for latency_s in latencies_s)
            )
        print(f"  {radio}:", "; ".join((*published, *ours)), flush=True)
    print("  IP bytes of an upload of 31 B on LTE-M: published; ours")
    spec = upload_spec(UPLOADS["LTE-M"][0], 31)
    uploads_per_month = 30 * 86_400 / 120
    for label, published_bytes, name, qos in (
        ("QoS 1", 815, "star", 1),
        ("QoS 0", 610, "star", 0),
        ("CoAP", 132, STOCK, 1),
    ):
        monthly_mb = mean_of("mb_per_month", spec | {"star": {"qos": qos}}, name)
        print(f"    {label}: {published_bytes}; {1e6 * monthly_mb / uploads_per_month:.0f}", flush=True)


def satellite() -> None:
    print("Five readings a second over a satellite, % on time:", "; ".join(CONTENDERS))
    for loss_ratio in (0, 0.1, 0.2):
        spec = ONE_DEVICE | {
            "duration_s": 300,
            "warmup_s": 30,
            "deadline_s": 30,
            "links": {"radio": {"profile": "geo", "loss_ratio": loss_ratio}},
            "sensor": [{"kind": "temperature", "period_s": 0.2}],
        }
        ours = (f"{100 * mean_of('scheduled_ratio', spec, name):.0f}" for name in CONTENDERS)
        print(f"  loss {loss_ratio}:", "; ".join(ours), flush=True)


def lora() -> None:
    print("Five LoRa boards in a room: published % delivered; our % delivered; our bytes for a delivery")
    spec = {
        "duration_s": "30m",
        "deadline_s": 60,
        "network": {"shape": "custom", "hub": "gw", "relays": ["r3", "r4"], "sink_at": ["gw"]},
        "channel": [{"name": "air", "profile": "lora-sf7", "members": ["gw", "r3", "r4", "s1", "s2"]}],
        "sensor": [{"kind": "pm", "period_s": 60, "payload_bytes": 16, "jitter_s": 5}],
        "variant": {"flooding": {"of": "gossip", "options": FLOODING}},
    }
    for name, published in (("flooding", "100, 96.7, 85, 96.7"), ("unconfirmed", "100, 96.7, 81.7, 100")):
        ratio, size_bytes = (
            mean_of(key, spec, name) for key in ("delivery_ratio_ever", "air_bytes_per_delivered")
        )
        print(f"  {name}: {published}; {100 * ratio:.0f}; {size_bytes:.0f}", flush=True)


def advice() -> None:
    print(f"The lessons, % on time: caching; {STOCK}")
    for lesson in ADVICE:
        spec = LESSONS / f"{lesson}.toml"
        seeds = range(1, 11) if lesson == "herd" else SEEDS  # as in `birdhouse question architecture`
        ours = (f"{100 * mean_of('scheduled_ratio', spec, name, seeds):.0f}" for name in ("caching", STOCK))
        print(f"  {lesson}:", "; ".join(ours), flush=True)


def main() -> None:
    files()
    uploads()
    satellite()
    lora()
    advice()


if __name__ == "__main__":
    main()
