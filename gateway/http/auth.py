"""Access control: a request needs the bearer token unless it comes from the network's owner.

The owner's requests come from the gateway's own device. Those of other local users come from `GUEST_IP`.
Any website can make a local browser send requests. Cross-origin requests and public host names (DNS
rebinding) therefore need the token too.
"""

from __future__ import annotations

import hmac
from collections.abc import Awaitable, Callable
from ipaddress import ip_address
from urllib.parse import urlsplit

from fastapi import FastAPI, Request, Response

from gateway.http.errors import json_response
from underlay.kernel.users import GUEST_IP

Handler = Callable[[Request], Awaitable[Response]]

_PAGES = "/dashboard"
"""Served without authentication, because the page itself prompts for the token."""


def add_auth(app: FastAPI, token: str, trusted: frozenset[str]) -> None:
    """Protect all endpoints. `make_app` describes the arguments."""

    @app.middleware("http")
    async def guard(request: Request, call_next: Handler) -> Response:
        refusal = None if _is_page(request.url.path) else _refusal(request, token, trusted)
        return await call_next(request) if refusal is None else refusal


def is_private_host(host: str) -> bool:
    """Whether a `Host` is safe from DNS rebinding: an address, a single label, or reserved by RFC 6761.

    >>> hosts = "127.0.0.1:8080", "[::1]", "localhost:80", "sink.birdhouse.test", ""
    >>> all(map(is_private_host, hosts))
    True
    >>> any(map(is_private_host, ("evil.example", "127.0.0.1.evil.example:8080", "[::1")))
    False
    """
    try:
        name = urlsplit(f"//{host}").hostname or ""
    except ValueError:
        return False
    if "." not in name and ":" not in name:
        return True
    if name.endswith((".localhost", ".test")):
        return True
    try:
        ip_address(name)
    except ValueError:
        return False
    return True


def _refusal(request: Request, token: str, trusted: frozenset[str]) -> Response | None:
    scheme, _, shown = request.headers.get("authorization", "").partition(" ")
    if scheme.lower() == "bearer" and shown:
        matches = hmac.compare_digest(shown.encode(), token.encode())
        return None if matches else _unauthorized("the token is wrong", token)
    if not _is_trusted(request, trusted):
        return _unauthorized("a token is needed", token)
    if _is_foreign(request):
        hint = "use an IP address or localhost from the same origin, or send the bearer token"
        return json_response({"problem": f"untrusted Host or Origin: {hint}"}, 403)
    return None


def _unauthorized(problem: str, token: str) -> Response:
    if not token:
        problem += ": this network was started without one, so only its owner has access"
    return json_response({"problem": problem}, 401, {"WWW-Authenticate": "Bearer"})


def _is_page(path: str) -> bool:
    return path in ("/", _PAGES) or path.startswith(f"{_PAGES}/")


def _is_trusted(request: Request, trusted: frozenset[str]) -> bool:
    host = request.client.host if request.client else ""
    try:
        return host != GUEST_IP and (host in trusted or ip_address(host).is_loopback)
    except ValueError:
        return False


def _is_foreign(request: Request) -> bool:
    host, origin = request.headers.get("host", ""), request.headers.get("origin")
    try:
        return not is_private_host(host) or (origin is not None and urlsplit(origin).netloc != host)
    except ValueError:
        return True
