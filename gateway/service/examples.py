"""The shell commands with which the empty dashboard leads to a first reading."""

from __future__ import annotations

from collections.abc import Mapping
from shlex import join

from gateway.cluster.folder import Machine
from gateway.service.ports import Endpoint
from underlay.kernel.system import LINUX

_DEVICE = "garden"
_TOPIC = f"birdhouse/{_DEVICE}/temperature"
_READING = '{"value": 21.5, "unit": "°C"}'


def example_commands(machine: Machine, endpoints: Mapping[str, Endpoint]) -> dict[str, str]:
    """Return the commands `curl`, `picture` and `mqtt`, which run in any folder of the service's machine.

    `mqtt` is missing if the service has no MQTT port. Where the owner needs a token, the command `token`
    must run first. No command contains a secret, because everybody with the read token sees them.
    """
    url = endpoints["http"].url
    ca = str(machine.identity.ca.absolute())
    is_secure = url.startswith("https:")
    commands = {}
    curl_options = mqtt_options = ""
    if is_secure:
        curl_options += " " + join(["--cacert", ca])
    if is_secure or not LINUX:  # The service recognises its owner only on Linux's loopback.
        add_device = join(["birdhouse", "device", "add", _DEVICE, "--dir", str(machine.folder.absolute())])
        commands["token"] = f"TOKEN=$({add_device} | grep -m 1 -o 'birdhouse_.*')"
        curl_options += ' --oauth2-bearer "$TOKEN"'
        mqtt_options += f' -u {_DEVICE} -P "$TOKEN"'
    topics = f"{url}/api/v1/topics"
    commands["curl"] = join(["curl", f"{topics}/{_TOPIC}", "-d", _READING]) + curl_options
    picture_url = f"{topics}/birdhouse/{_DEVICE}/photograph"
    commands["picture"] = join(["curl", picture_url, "-F", "image=@picture.jpg"]) + curl_options
    if "mqtt" in endpoints:
        broker = ["-h", endpoints["mqtt"].ip, "-p", str(endpoints["mqtt"].port), "--cafile", ca]
        publish = ["mosquitto_pub", *broker, "-q", "1", "-t", _TOPIC, "-m", _READING]
        commands["mqtt"] = join(publish) + mqtt_options
    return commands
