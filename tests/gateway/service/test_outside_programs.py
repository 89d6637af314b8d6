"""What an outside program had acknowledged is stored once, after a week's backlog and a crash.

Each program has its default settings, apart from its address, its token, QoS 1 and what its row states.
MQTT's readings have no time of their own, because the store would hide a repeat of a dated one.
"""

import json
import socket
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext
from functools import partial
from typing import NamedTuple

import paho.mqtt.client as paho
import pytest

from edge.coap.messages import CHANGED
from gateway.ingest.mqtt.endpoint import find_mosquitto
from tests.gateway.service.mqtt_clients import publish, stored
from tests.gateway.service.served import served
from tests.ports import free_port
from tests.waiting import PATIENCE_S, until

pytestmark = [pytest.mark.needs(name) for name in ("mosquitto", "mosquitto_pub", "coap-client-notls", "curl")]

DAY = 288
"""A reading every five minutes."""
WEEK = 7 * DAY
QUEUE = 1000
UNLIMITED = "max_queued_messages 0"
"""mosquitto's default queue, and the setting that the manual recommends."""
_POLL_S = 0.5


def curl(service):
    return "curl", "--noproxy", "*", "--silent", "--fail", "--oauth2-bearer", service.token("ingest")


def coap_url(service, device):
    return f"{service.endpoints['coap']}/topics/{topic(device)}?token={service.token('ingest')}"


def run(*argv, text=None):
    done = subprocess.run(argv, input=text, capture_output=True, text=True, timeout=PATIENCE_S, check=True)
    assert not done.stderr  # libcoap reports a refusal only here


def topic(device):
    return f"birdhouse/{device}/level"


def batches(values, size):
    readings = [{"time": 1_750_000_000 + 300 * value, "value": value} for value in values]
    return [json.dumps(readings[start : start + size]) for start in range(0, len(readings), size)]


def send_lines(port, device, values):
    lines = "".join(f"{value}\n" for value in values)
    publish(port, topic(device), "-l", lines=lines).check_returncode()


def by_paho(service, device, values):
    client = paho.Client(paho.CallbackAPIVersion.VERSION2)
    client.username_pw_set(device, service.token("ingest"))
    client.connect("127.0.0.1", service.port("mqtt"))
    while not client.is_connected():
        assert client.loop() == paho.MQTT_ERR_SUCCESS
    messages = [client.publish(topic(device), str(value), qos=1) for value in values]
    for message in messages:
        while not message.is_published():
            assert client.loop() == paho.MQTT_ERR_SUCCESS
    client.disconnect()


def by_curl(service, device, values):
    for batch in batches(values, DAY):
        run(*curl(service), "-d", batch, f"{service.url}/api/v1/topics/{topic(device)}")


def by_libcoap(service, device, values):
    url = coap_url(service, device)
    for batch in batches(values, DAY):
        run("coap-client-notls", "-m", "put", "-f", "-", url, text=batch)


def by_board(service, device, values):
    """The board restarts for each request, so its port and message id never change."""
    post = b"\x40\x02\x00\x01\xb6topics\x09birdhouse%c%b\x05level" % (len(device), device.encode())
    query = f"token={service.token('ingest')}".encode()
    post += b"\x4d%c%b\xff" % (len(query) - 13, query)  # Uri-Query, with an extended length
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as board:
        board.settimeout(PATIENCE_S)
        board.connect(("127.0.0.1", service.port("coap")))
        separate_responses = set()
        for batch in batches(values, 24):
            board.send(post + batch.encode())
            while True:
                response = board.recv(1500)
                is_empty = response[1] == 0
                if not is_empty and response not in separate_responses:
                    break
            if response[0] == 0x40:  # confirmable
                separate_responses.add(response)
                board.send(b"\x60\x00" + response[2:4])
            assert response[1] == CHANGED


@contextmanager
def mosquitto(path, *settings):
    port = free_port()
    conf = path.with_suffix(".conf")
    # Started by root, it would change to another user. Other users ignore `user`.
    access = (f"listener {port} 127.0.0.1", "allow_anonymous true", "user root")
    conf.write_text("\n".join([*access, *settings, ""]))
    with subprocess.Popen([find_mosquitto(), "-c", conf]) as process:
        try:
            until(lambda: publish(port, "ready", "-n").returncode == 0)
            yield port
        finally:
            process.kill()


def direct(send, service, _broker_port):
    return nullcontext(partial(send, service))


def broker(service, broker_port):
    service.until("subscribed")
    return nullcontext(partial(send_lines, broker_port))


@contextmanager
def bridge(name, service, _broker_port, settings=()):
    link = (f"connection {name}", f"address 127.0.0.1:{service.port('mqtt')}", "topic birdhouse/# out 1")
    login = (f"remote_username {name}", f"remote_password {service.token('ingest')}")
    with mosquitto(service.folder.with_name(name), *settings, *link, *login) as port:
        publish(port, f"birdhouse/{name}/up", "-r", "-q", "0", "-m", "1")
        until(lambda: stored(service, f"{name}/up"), _POLL_S)
        yield partial(send_lines, port)


class Sender(NamedTuple):
    device: str
    connect: Callable
    """Returns a context manager for `send(device, values)`, which returns when all are acknowledged."""
    in_outage: bool = False
    """Whether it sends its week while the service is down, instead of just before the crash."""
    kept: int = WEEK


SENDERS = {
    "own ports": [
        Sender("paho", partial(direct, by_paho)),
        Sender("libcoap", partial(direct, by_libcoap)),
        Sender("curl", partial(direct, by_curl)),
        Sender("board", partial(direct, by_board)),
        Sender("bridge", partial(bridge, "a"), in_outage=True, kept=QUEUE),
        Sender("unlimited", partial(bridge, "b", settings=[UNLIMITED]), in_outage=True),
    ],
    "broker": [Sender("broker", broker)],
    "broker in an outage": [Sender("broker", broker, in_outage=True, kept=QUEUE)],
}
"""The senders of one list share a service, which saves time."""


def stored_values(service, device, count):
    """The device's sorted values, once at least `count` different ones are stored."""

    def enough():
        payloads = stored(service, f"{device}/level")
        values = [payload["value"] if isinstance(payload, dict) else payload for payload in payloads]
        return len(set(values)) >= count and sorted(values)

    return until(enough, _POLL_S)


@pytest.mark.parametrize("senders", SENDERS.values(), ids=SENDERS)
def test_a_backlog_is_stored_once_across_a_restart(tmp_path, senders):
    with ThreadPoolExecutor(len(senders)) as pool, ExitStack() as stack:
        port = stack.enter_context(mosquitto(tmp_path / "broker"))
        options = ("--mqtt", f"mqtt://127.0.0.1:{port}") if senders[0].connect is broker else ()
        service = stack.enter_context(served(tmp_path / "data", *options))
        sends = {sender: stack.enter_context(sender.connect(service, port)) for sender in senders}

        def send_week(sender):
            sends[sender](sender.device, range(WEEK))

        early = [sender for sender in senders if not sender.in_outage]
        list(pool.map(send_week, early))
        for sender in early:
            stored_values(service, sender.device, 1)
        service.kill()
        list(pool.map(send_week, [sender for sender in senders if sender.in_outage]))

        service = stack.enter_context(served(tmp_path / "data", *options))
        for sender, send in sends.items():
            stored_values(service, sender.device, sender.kept)
            send(sender.device, [WEEK])  # It arrives behind any redeliveries.
            values = stored_values(service, sender.device, sender.kept + 1)
            assert values == [*range(sender.kept), WEEK], sender.device


def test_a_body_is_cbor_only_if_its_sender_says_so(tmp_path):
    with served(tmp_path / "data") as service:
        for content_format in ("0", "60"):
            url = coap_url(service, "a")
            run("coap-client-notls", "-m", "post", "-t", content_format, "-e", "3", url)
        run(
            *curl(service),
            "-H",
            "Content-Type: application/cbor",
            "-d",
            "4",
            f"{service.url}/api/v1/topics/birdhouse/a/level",
        )
        assert stored_values(service, "a", 3) == [-21, -20, 3]
