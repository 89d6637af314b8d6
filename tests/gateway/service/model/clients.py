"""Talks to one machine with ordinary HTTP, MQTT and CoAP clients."""

from __future__ import annotations

import asyncio
import json
import time
from base64 import b64decode
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from select import select

import aiocoap
import paho.mqtt.client as mqtt

from tests.gateway.service.model.messages import Message, dead_letter, item_of_bytes
from tests.gateway.service.model.model import Item, Row
from tests.waiting import PATIENCE_S

PROTOCOLS = ("http", "mqtt3", "mqtt5", "coap")
COAP_TIMEOUT_S = 20.0
"""Nothing tells a waiting CoAP client that its server was killed."""


class Failure(Exception):
    """A request was refused, or got no answer."""


@dataclass(frozen=True)
class Client:
    """Every method raises Failure unless the machine answers with success."""

    address: str
    ports: dict[str, int]
    token: str

    def send(self, protocol: str, message: Message) -> None:
        """Make one attempt, and return if it is acknowledged."""
        try:
            if protocol == "http":
                self.request(f"/api/v1/topics/{message.topic}", message.body)
            elif protocol == "coap":
                asyncio.run(self._post_coap(message))
            else:
                self._publish(message, mqtt.MQTTv5 if protocol == "mqtt5" else mqtt.MQTTv311)
        except (OSError, aiocoap.error.Error) as error:
            raise Failure(repr(error)) from error

    def observations(self, device: str, kind: str) -> list[Row]:
        documents = self._pages(f"/api/v1/devices/{device}/{kind}/observations", "observations")
        return [_row(document) for document in documents]

    def latest_values(self) -> dict[tuple[str, str], Row]:
        """The latest observation of each series in the list of devices."""
        rows = {}
        for device in json.loads(self.request("/api/v1/devices")):
            for latest in device["latest"]:
                name, kind = device["name"], latest["kind"]
                rows[name, kind] = _row(json.loads(self.request(f"/api/v1/devices/{name}/{kind}/latest")))
        return rows

    def dead_letters(self) -> list[Row]:
        rows = []
        for letter in self._pages("/api/v1/dead-letters/stored", "letters"):
            data = letter["observation"]["payload"] if letter["observation"] else letter["input"]
            rows.append(Row(dead_letter(b64decode(data)), letter["at"]))
        return rows

    def request(self, path: str, body: bytes | None = None) -> bytes:
        method = "GET" if body is None else "POST"
        try:
            with closing(HTTPConnection(self.address, self.ports["http"], timeout=PATIENCE_S)) as connection:
                connection.request(method, path, body, {"Authorization": f"Bearer {self.token}"})
                with connection.getresponse() as response:
                    status, answer = response.status, response.read()
        except (OSError, HTTPException) as error:
            raise Failure(f"{path}: {error!r}") from error
        assert status != 500, f"{path}: {answer}"
        if status != 200:
            raise Failure(f"{path}: {status} {answer.decode()}")
        return answer

    def _pages(self, path: str, key: str) -> Iterator[dict]:
        after = ""
        while after is not None:
            page = json.loads(self.request(f"{path}?limit=20&after={after}"))
            yield from page[key]
            after = page["next"]

    def _publish(self, message: Message, version: int) -> None:
        reasons = []
        client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, protocol=version, reconnect_on_failure=False)
        client.username_pw_set("sensor", self.token)
        client.on_connect = lambda client, *_: client.publish(message.topic, message.body, qos=1)
        client.on_publish = lambda _client, _data, _id, reason, _properties: reasons.append(reason)
        client.connect(self.address, self.ports["mqtt"])
        deadline_s = time.monotonic() + PATIENCE_S
        with closing(client.socket()) as connection:
            # `client.loop` would open two more sockets, which only the garbage collector closes.
            while client.socket() and not reasons and time.monotonic() < deadline_s:
                select([connection], [connection] if client.want_write() else [], [], 1.0)
                client.loop_read()
                client.loop_write()
            client.disconnect()
        if not reasons:
            raise Failure("no PUBACK")
        if reasons[0].is_failure:
            raise Failure(str(reasons[0]))

    async def _post_coap(self, message: Message) -> None:
        uri = f"coap://{self.address}:{self.ports['coap']}/topics/{message.topic}?token={self.token}"
        context = await aiocoap.Context.create_client_context(transports=["simple6"])
        try:
            request = context.request(aiocoap.Message(code=aiocoap.POST, uri=uri, payload=message.body))
            response = await asyncio.wait_for(request.response, COAP_TIMEOUT_S)
        finally:
            await context.shutdown()
        if response.code != aiocoap.CHANGED:
            raise Failure(f"{response.code} {response.payload.decode()}")


def _row(document: dict) -> Row:
    device, kind, payload = document["device"], document["kind"], document["payload"]
    if isinstance(payload, str):
        return Row(item_of_bytes(device, kind, b64decode(payload)), document["t_event"])
    value = payload["value"] if isinstance(payload, dict) else payload
    return Row(Item(device, kind, value), document["t_event"])
