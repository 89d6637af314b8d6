"""What the stores share: Maelstrom's lin-kv protocol, the state machine and the event loop.

Messages may be lost, delayed or reordered, but not duplicated. Nodes never crash.
"""

import json
import os
import select
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any

Json = dict[str, Any]

UNAVAILABLE = 11
MISSING = 20
MISMATCH = 22


class Node(ABC):
    """A replica. A peer's message of type `x` goes to the method `on_x`."""

    def __init__(self, name: str, names: list[str], bug: str, emit: Callable[[Json], None]) -> None:
        self.name = name
        self.names = sorted(names)
        self.peers = [other for other in self.names if other != name]
        self.majority = len(names) // 2 + 1
        self.bug = bug
        self.emit = emit
        self.now = 0.0
        self.deadline = 0.0
        self.leader: str | None = None
        self.data: dict[int, int] = {}
        self.pending: dict[tuple[str, int], Json] = {}

    @abstractmethod
    def start(self) -> None:
        """Set up the protocol's state and the first deadline."""

    @abstractmethod
    def timeout(self) -> None:
        """Act on an expired deadline and set the next one."""

    @abstractmethod
    def propose(self, op: Json) -> None:
        """Replicate a client's operation. This is called only on a leader."""

    def send(self, dest: str, kind: str, **fields: Any) -> None:
        self.emit({"src": self.name, "dest": dest, "body": {"type": kind, **fields}})

    def broadcast(self, kind: str, **fields: Any) -> None:
        for peer in self.peers:
            self.send(peer, kind, **fields)

    def reply(self, op: Json, kind: str, **fields: Any) -> None:
        self.send(op["client"], kind, in_reply_to=op["msg_id"], **fields)

    def receive(self, src: str, body: Json) -> None:
        """Dispatch a message. A client's request is forwarded at most once."""
        if body["type"] in ("read", "write", "cas"):
            op = {**body, "client": src}
            if self.leader is not None and self.leader != self.name:
                self.send(self.leader, "forward", op=op)
            else:
                self.submit(op)
        elif src in self.peers:
            getattr(self, "on_" + body["type"])(src, body)

    def on_forward(self, src: str, body: Json) -> None:
        self.submit(body["op"])

    def submit(self, op: Json) -> None:
        if self.leader == self.name:
            self.pending[op["client"], op["msg_id"]] = op
            self.propose(op)
        else:
            self.reply(op, "error", code=UNAVAILABLE, text="not the leader")

    def execute(self, op: Json) -> None:
        """Apply an operation, and answer the client if this node proposed it."""
        key = op["key"]
        kind = op["type"] + "_ok"
        fields: Json = {}
        if op["type"] == "write":
            self.data[key] = op["value"]
        elif key not in self.data:
            kind, fields = "error", {"code": MISSING, "text": "no such key"}
        elif op["type"] == "read":
            fields = {"value": self.data[key]}
        elif self.data[key] == op["from"]:
            self.data[key] = op["to"]
        else:
            kind, fields = "error", {"code": MISMATCH, "text": "the value differs"}
        if self.pending.pop((op["client"], op["msg_id"]), None):
            self.reply(op, kind, **fields)

    def held_by_majority(self, own: int, acked: dict[str, int]) -> int:
        """Return the length of the longest log prefix that a majority holds."""
        return sorted([own, *(acked.get(peer, 0) for peer in self.peers)])[-self.majority]


def print_message(message: Json) -> None:
    print(json.dumps(message, separators=(",", ":")), flush=True)


def main(store: type[Node], bugs: dict[str, str]) -> None:
    """Run a node until its input closes, with the bug named on the command line, if any."""
    bug = " ".join(sys.argv[1:])
    if bug and bug not in bugs:
        sys.exit(f"usage: {sys.argv[0]} [{' | '.join(bugs)}]")
    node: Node | None = None
    buffer = b""
    while True:
        wait = max(0.0, node.deadline - time.monotonic()) if node else None
        if select.select([sys.stdin], [], [], wait)[0]:
            chunk = os.read(sys.stdin.fileno(), 65536)
            if not chunk:
                return
            *lines, buffer = (buffer + chunk).split(b"\n")
            for line in filter(bytes.strip, lines):
                message = json.loads(line)
                src, body = message["src"], message["body"]
                if body["type"] == "init":
                    if node is None:
                        node = store(body["node_id"], body["node_ids"], bug, print_message)
                        node.now = time.monotonic()
                        node.start()
                    node.send(src, "init_ok", in_reply_to=body["msg_id"])
                elif node:
                    node.now = time.monotonic()
                    node.receive(src, body)
        if node:
            node.now = time.monotonic()
            if node.now >= node.deadline:
                node.timeout()
