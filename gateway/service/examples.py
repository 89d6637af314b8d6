"""The shell commands that lead to a first reading, for the empty dashboard and for the start of `serve`.

No command contains a secret, because logs and everybody with the read token show them. Each reads its token
from the service's folder, so it works in any directory, but only for those who may read that folder.
"""

from __future__ import annotations

from collections.abc import Mapping
from shlex import join, quote

from gateway.cluster.folder import Machine
from gateway.service.ports import Endpoint
from underlay.security.credentials import Role, token_file

_DEVICE = "garden"
TOPIC = f"birdhouse/{_DEVICE}/temperature"
_READING = '{"value": 21.5, "unit": "°C"}'


def example_commands(machine: Machine, endpoints: Mapping[str, Endpoint]) -> dict[str, str]:
    """Return the commands `curl`, `picture` and `mqtt`.

    `mqtt` is missing if the service has no MQTT port. If the shared ingest token is turned off, the command
    `token` must run first.
    """
    url = endpoints["http"].url
    commands = {}
    if machine.cluster.ingest.shared_token:
        password = f'"$(cat {quoted_token_file(machine, Role.INGEST)})"'
    else:
        add_device = join(["birdhouse", "device", "add", _DEVICE, "--dir", str(machine.folder.absolute())])
        commands["token"] = f"TOKEN=$({add_device} | grep -m 1 -o 'birdhouse_.*')"
        password = '"$TOKEN"'
    commands["curl"] = curl_command(machine, url, TOPIC, "-d", _READING)
    picture_topic = f"birdhouse/{_DEVICE}/photograph"
    commands["picture"] = curl_command(machine, url, picture_topic, "-F", "image=@picture.jpg")
    if "mqtt" in endpoints:
        ca = str(machine.identity.ca.absolute())
        broker = ["-h", endpoints["mqtt"].ip, "-p", str(endpoints["mqtt"].port), "--cafile", ca]
        publish = ["mosquitto_pub", *broker, "-q", "1", "-t", TOPIC, "-m", _READING, "-u", _DEVICE]
        commands["mqtt"] = f"{join(publish)} -P {password}"
    return commands


def curl_command(machine: Machine, url: str, topic: str, *options: str) -> str:
    """A command that posts to a topic. A pipe keeps the token out of the process list."""
    words = ["curl", f"{url}/api/v1/topics/{topic}", *options]
    if url.startswith("https:"):
        words += ["--cacert", str(machine.identity.ca.absolute())]
    if machine.cluster.ingest.shared_token:
        header = f"sed 's/^/Authorization: Bearer /' {quoted_token_file(machine, Role.INGEST)}"
    else:
        header = 'echo "Authorization: Bearer $TOKEN"'
    return f"{header} | {join(words)} -H @-"


def quoted_token_file(machine: Machine, role: Role) -> str:
    return quote(str(token_file(machine.tokens, role).absolute()))
