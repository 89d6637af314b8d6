"""The messages between clients and a store, and what a request means. Do not change this file."""

from __future__ import annotations

from birdhouse import Address, Message


class Request(Message, frozen=True, tag=1):
    """A client makes one call at a time, and sends it again, to any server, until it gets a reply."""

    client: Address
    number: int
    """Counts the client's calls from 1. `client` and `number` together are the request's id."""
    kind: str
    """`get`, `put` or `append`."""
    key: str
    value: str = ""


class Reply(Message, frozen=True, tag=2):
    """Any server may send it to `Request.client`. A client ignores all but the first."""

    number: int
    value: str | None = None
    """What a `get` found. None if the key does not exist, and for the other calls."""


def execute(data: dict[str, str], request: Request) -> str | None:
    """Carry out a request on one copy of the data, and return the value for its reply."""
    if request.kind == "get":
        return data.get(request.key)
    start = data.get(request.key, "") if request.kind == "append" else ""
    data[request.key] = start + request.value
    return None
