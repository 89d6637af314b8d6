"""Runs a store of the lab as a program for `kv test`: `python -m bench.stores.lab_node FILE`.

`kv test` asks for read, write and compare-and-set. They replace the lab's `execute`, which no bug touches.
"""

from __future__ import annotations

import json
import os
import runpy
import select
import sys
import time
from importlib import import_module
from pathlib import Path
from random import Random
from typing import Any

import msgspec

LAB = Path(__file__).parents[2] / "examples" / "lab"


def execute(data: dict[str, str], request: Any) -> str:
    """Return the body of the reply."""
    call, key = json.loads(request.value), request.key
    if call["type"] != "write" and key not in data:
        return json.dumps({"type": "error", "code": 20})
    if call["type"] == "read":
        return json.dumps({"type": "read_ok", "value": int(data[key])})
    if call["type"] == "cas" and data[key] != str(call["from"]):
        return json.dumps({"type": "error", "code": 22})
    data[key] = str(call.get("to", call.get("value")))
    return json.dumps({"type": f"{call['type']}_ok"})


class Disk:
    """A log of writes. It is flushed after each handler, before the handler's messages leave."""

    def __init__(self, path: Path) -> None:
        lines = path.read_text().split("\n")[:-1] if path.exists() else []
        self._values = {key: value for line in lines for key, value in json.loads(line).items()}
        self._file = path.open("ab", buffering=0)
        self._batch: dict[str, str] = {}

    def get(self, key: bytes) -> bytes | None:
        return bytes.fromhex(self._values.get(key.hex(), "")) or None

    def put(self, key: bytes, value: bytes) -> None:
        self._values[key.hex()] = self._batch[key.hex()] = value.hex()

    def flush(self) -> None:
        if self._batch:
            self._file.write(json.dumps(self._batch).encode() + b"\n")
            self._batch = {}


class Host:
    """The node's context, in real time."""

    def __init__(self, path: str, device: str, devices: list[str]) -> None:
        sys.path.insert(0, str(LAB))
        self._interface = import_module("interface")
        vars(self._interface)["execute"] = execute
        self._node = runpy.run_path(path)["Store"]([f"{name}/kv" for name in devices])
        self._types = {kind.__name__: kind for kind in self._node.protocol.types}
        self._devices = devices
        self._outbox: list[tuple[str, Any]] = []
        self.timers: dict[object, float] = {}
        self.device, self.address = device, f"{device}/kv"
        self.rng = Random()
        self.store = Disk(Path(os.environ["BIRDHOUSE_DATA"], "log"))
        self._handle(self._node.on_start)

    @property
    def now(self) -> float:
        return time.monotonic()

    def send(self, peer: str, message: Any) -> None:
        self._outbox.append((peer.removesuffix("/kv"), message))

    def set_timer(self, key: object, delay_s: float) -> None:
        self.timers[key] = self.now + delay_s

    def fire_timers(self) -> None:
        for key in [key for key, due_s in self.timers.items() if due_s <= self.now]:
            del self.timers[key]
            self._handle(self._node.on_timer, key)

    def receive(self, source: str, body: dict[str, Any]) -> None:
        if source in self._devices:
            message = msgspec.convert(body["message"], self._types[body["type"]], str_keys=True)
        else:
            kind = "get" if body["type"] == "read" else "put"
            fields = (f"{source}/kv", body["msg_id"], kind, str(body["key"]), json.dumps(body))
            message = self._interface.Request(*fields)
        self._handle(self._node.on_message, f"{source}/kv", message)

    def _handle(self, handler: Any, *arguments: object) -> None:
        handler(self, *arguments)
        self.store.flush()
        outbox, self._outbox = self._outbox, []
        for device, message in outbox:
            if device not in self._devices:
                write(self.device, device, json.loads(message.value) | {"in_reply_to": message.number})
            elif device != self.device:
                write(self.device, device, {"type": type(message).__name__, "message": message})
        for device, message in outbox:
            if device == self.device:
                self._handle(self._node.on_message, self.address, message)


def write(source: str, target: str, body: dict[str, Any]) -> None:
    print(msgspec.json.encode({"src": source, "dest": target, "body": body}).decode(), flush=True)


def main() -> None:
    host: Host | None = None
    buffer = b""
    while True:
        wait_s = max(0, min(host.timers.values()) - host.now) if host and host.timers else None
        if select.select([0], [], [], wait_s)[0]:
            chunk = os.read(0, 65536)
            if not chunk:
                return
            *lines, buffer = (buffer + chunk).split(b"\n")
            for envelope in map(json.loads, lines):
                source, body = envelope["src"], envelope["body"]
                if body["type"] == "init":
                    write(body["node_id"], source, {"type": "init_ok", "in_reply_to": body["msg_id"]})
                    host = Host(sys.argv[1], body["node_id"], body["node_ids"])
                elif host:
                    host.receive(source, body)
        if host:
            host.fire_timers()


if __name__ == "__main__":
    main()
