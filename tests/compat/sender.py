"""Records what `birdhouse send` leaves: a service with pictures and receipts, and a queue of readings."""

import json
import os

from gateway.sending.pictures import _digest
from tests.compat.credentials import remove_secrets
from tests.compat.service import API, Owner
from tests.gateway.observations.formats.exif_pictures import taken_at
from tests.waiting import until

DEVICE = "nest"
TIMES_S = {"dated.jpg": 1_719_835_200, "undated.jpg": 1_719_835_260.5, "offered.jpg": 1_719_835_320}
"""The time of each picture. The last one was offered but never published, as after a power cut."""
READINGS = [
    {"kind": "level", "payload": 21.5, "t_event": 1_719_835_200},
    {"kind": "door", "payload": {"value": "open"}, "t_event": 1_719_835_260.5},
]
QUEUE = "nest.queue"


def record_sender(folder):
    """Fill a new folder with the camera's `card/`, the service's folder, a backup and the queue."""
    card = folder / "card"
    card.mkdir(parents=True)
    undated = taken_at("0000:00:00 00:00:00")
    _write_picture(card / "dated.jpg", taken_at("2024:07:01 14:00:00", "+02:00"))
    _write_picture(card / "undated.jpg", undated)
    with Owner(folder) as owner:
        owner.serve("--replicas 1")
        owner.output(f"birdhouse send card --device {DEVICE} --dir birdhouse-data")
        _write_picture(card / "offered.jpg", undated + b"trailer")
        _offer(owner, card / "offered.jpg")
        owner.output("birdhouse kv backup store.backup --dir birdhouse-data")
    _record_queue(folder)
    (folder / "output").unlink()
    remove_secrets(folder)


def _write_picture(file, data):
    file.write_bytes(data)
    os.utime(file, (TIMES_S[file.name], TIMES_S[file.name]))


def _offer(owner, file):
    data = file.read_bytes()
    offer = {
        "kind": "photograph",
        "t_event": TIMES_S[file.name],
        "payload_bytes": len(data),
        "digest": _digest(data),
    }
    owner.output(f"curl -sf {API}/devices/{DEVICE}/offers --json '{json.dumps([offer])}'")


def _record_queue(folder):
    """Kill a sender whose service is down, so that the readings are only in SQLite's write-ahead log."""
    lines, log = folder / "lines", folder / "log"
    # The complaint about the last line shows that the others are in the queue.
    lines.write_text("\n".join([*map(json.dumps, READINGS), "end"]))
    log.touch()
    with Owner(folder) as owner:
        owner.isolate()
        options = f"--device {DEVICE} --dir birdhouse-data --queue {QUEUE}"
        sender = owner.start(f"birdhouse send - {options} < lines 2> log")
        until(lambda: f"line {len(READINGS) + 1}" in log.read_text())
        sender.kill()
    lines.unlink()
    log.unlink()
