"""Real MQTT clients, and what a service has stored of their messages."""

import json
import random
import subprocess
from base64 import b64decode
from urllib.parse import urlencode

from tests.waiting import PATIENCE_S, until


def command(program, port, topic, *options):
    return [program, "-h", "127.0.0.1", "-p", str(port), "-t", topic, "-q", "1", *options]


def publish(port, topic, *options, lines=None):
    argv = command("mosquitto_pub", port, topic, *options)
    return subprocess.run(argv, input=lines, capture_output=True, text=True, timeout=PATIENCE_S, check=False)


def publish_to(service, topic, *options, lines=None):
    """Publish to a service's own port, with the admin token."""
    return publish(service.port("mqtt"), topic, *service.login(), *options, lines=lines)


def picture(size_bytes):
    return b"\xff\xd8" + random.Random(size_bytes).randbytes(size_bytes - 2)


def stored_pictures(service, series):
    return [b64decode(payload) for payload in stored(service, series)]


def dead_letters(service, count):
    """The topic and the whole input of each stored dead letter, once there are at least `count`."""

    def enough():
        letters = _dead_letters(service)
        return len(letters) >= count and letters

    return until(enough, 0.2)


def _dead_letters(service):
    letters, query = [], ""
    while True:
        page = json.loads(service.patiently(f"/api/v1/dead-letters/stored?{query}"))
        letters += [(letter["sender"], b64decode(letter["input"])) for letter in page["letters"]]
        if not page["next"]:
            return letters
        query = urlencode({"after": page["next"]})


def stored(service, series):
    """The payloads of `device/kind`, by time."""
    payloads, query = [], "limit=1000"
    while True:
        page = json.loads(service.patiently(f"/api/v1/devices/{series}/observations?{query}"))
        payloads += [observation["payload"] for observation in page["observations"]]
        if not page.get("next"):
            return payloads
        query = urlencode({"limit": 1000, "after": page["next"]})
