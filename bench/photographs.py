"""Many cameras at once: `python -m bench.photographs [CAMERAS [BYTES]]`.

Each camera sends one photograph to a fresh `birdhouse serve` at the same moment, with curl or mosquitto_pub
and without a retry. Meanwhile the first camera and another device send a temperature ten times a second.
Every photograph is then read back and compared.
"""

from __future__ import annotations

import argparse
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random

from bench.serve import peaks_mb
from gateway.observations.readings import JPEG_START
from tests.gateway.service.served import Served, served


def sender(service: Served, protocol: str, picture: Path) -> list[str]:
    topic = f"birdhouse/{picture.stem}/photograph"
    if protocol == "http":
        curl = ["curl", "-sSf", "--oauth2-bearer", service.token("ingest")]
        return [*curl, f"{service.url}/api/v1/topics/{topic}", "--data-binary", f"@{picture}"]
    broker = ["-h", "127.0.0.1", "-p", str(service.port("mqtt")), *service.login("ingest")]
    return ["mosquitto_pub", *broker, "-q", "1", "-t", topic, "-f", str(picture)]


def slowest_reading_s(service: Served, device: str, cameras: list[subprocess.Popen[bytes]]) -> float:
    slowest_s = 0.0
    while any(camera.poll() is None for camera in cameras):
        began_s = time.perf_counter()
        service.request(f"/api/v1/topics/birdhouse/{device}/temperature", b"21.5")
        slowest_s = max(slowest_s, time.perf_counter() - began_s)
        time.sleep(0.1)
    return slowest_s


def measure(service: Served, protocol: str, pictures: list[Path]) -> None:
    began_s = time.perf_counter()
    cameras = [
        subprocess.Popen(sender(service, protocol, picture), stdout=subprocess.DEVNULL)
        for picture in pictures
    ]
    with ThreadPoolExecutor() as pool:
        own_s, other_s = pool.map(
            lambda device: slowest_reading_s(service, device, cameras), ("cam0", "shed")
        )
    all_s = time.perf_counter() - began_s
    assert not any(camera.wait() for camera in cameras)
    for picture in pictures:
        stored = service.request(f"/api/v1/devices/{picture.stem}/photograph/latest.jpg")
        assert stored == picture.read_bytes()
    print(
        f"{protocol}: all stored in {all_s:.1f} s; largest process {max(peaks_mb()):.0f} MB; "
        f"slowest reading {own_s:.2f} s from a camera, {other_s:.2f} s from another device"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cameras", type=int, nargs="?", default=30)
    parser.add_argument("bytes", type=int, nargs="?", default=3_000_000)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="birdhouse-bench-") as folder:
        pictures = [Path(folder, f"cam{number}.jpg") for number in range(arguments.cameras)]
        for picture in pictures:
            picture.write_bytes(JPEG_START + Random(picture.name).randbytes(arguments.bytes))
        for protocol in ("http", "mqtt"):
            with served(Path(folder, protocol)) as service:
                measure(service, protocol, pictures)


if __name__ == "__main__":
    main()
