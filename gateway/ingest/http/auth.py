"""Access control: a request needs a bearer token for its route's role, unless it comes from the owner.

A service's listener identifies the owner. In an emulated network, the owner's requests come from the
gateway's own device and those of other local users from `GUEST_IP`; its one token is the administrator's.

Any website can make a local browser send requests. Cross-origin requests and public host names (DNS
rebinding) therefore need the token too.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from ipaddress import ip_address
from urllib.parse import urlsplit

from fastapi import FastAPI, Request, Response
from starlette.routing import Match
from starlette.types import ASGIApp, Receive, Scope, Send

from edge.observation import Observation
from gateway.ingest.http.errors import Problem, json_response
from gateway.ingest.http.roles import needed_role
from underlay.kernel.users import GUEST_IP
from underlay.security.credentials import Credentials, Principal, Role

_PAGES = "/dashboard"
"""Served without authentication, because the page itself prompts for the token."""


@dataclass(frozen=True)
class Peer:
    """What a service's listener knows about a connection. It is `peer` in the state of each request."""

    is_owner: bool
    on_authenticated: Callable[[], None]
    abort: Callable[[], None] = lambda: None
    is_exposed: bool = False
    """Whether the connection is unencrypted and does not come from a loopback address."""


def add_auth(
    app: FastAPI, token: str, trusted: frozenset[str], credentials: Credentials | None = None
) -> None:
    """Protect all endpoints. `make_app` describes the arguments."""
    admin_only = {Role.ADMIN: token} if token else {}
    accepted = credentials or Credentials(admin_only)

    def refusal(request: Request, peer: Peer | None) -> Response | None:
        if peer:
            is_owner = peer.is_owner
            is_exposed = peer.is_exposed
        else:
            is_owner = credentials is None and _is_trusted(request, trusted)
            is_exposed = False
        principal = _authenticate(request, accepted, is_owner, is_exposed=is_exposed)
        if isinstance(principal, Response):
            return principal
        if peer:
            peer.on_authenticated()
        request.state.principal = principal
        request.state.device_tokens = accepted.devices
        return _forbidden(app, request, principal)

    # Not `app.middleware`, which ends a stream normally after an error: a failed export would seem complete.
    def guard(app: ASGIApp) -> ASGIApp:
        async def guarded(scope: Scope, receive: Receive, send: Send) -> None:
            peer: Peer | None = scope.get("state", {}).get("peer")
            if scope["type"] != "http" or _is_public(scope["path"], peer):
                await app(scope, receive, send)
                return
            request = Request(scope)
            error_response = refusal(request, peer)
            if error_response:
                await error_response(scope, receive, send)
                return
            if peer is None:
                await app(scope, receive, send)
                return
            # Abort the connection if the device's token is revoked during the request.
            with accepted.devices.watch(request.state.principal, peer.abort):
                await app(scope, receive, send)

        return guarded

    app.add_middleware(guard)

    @app.get("/api/v1/access")
    async def access(request: Request) -> Response:
        """The client's role: `ingest`, `read` or `admin`."""
        return json_response({"role": request.state.principal.role})


def confine(request: Request, observations: Iterable[Observation]) -> None:
    """Raises Problem unless the request's client may write all of these observations now."""
    principal: Principal = request.state.principal
    # The token may have been revoked while the body waited for memory.
    if request.state.device_tokens.is_revoked(principal):
        raise Problem(401, "the token was revoked")
    problem = principal.confinement_error(observation.id.device for observation in observations)
    if problem:
        raise Problem(403, f"{problem}; nothing was stored")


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


def _authenticate(
    request: Request, accepted: Credentials, is_owner: bool, *, is_exposed: bool
) -> Principal | Response:
    """Return the client, or the refusal."""
    scheme, _, token = request.headers.get("authorization", "").partition(" ")
    has_token = scheme.lower() == "bearer" and token != ""
    if has_token:
        principal = accepted.authenticate(token.encode(), devices_only=is_exposed)
        if principal:
            return principal
    if is_exposed:
        return _unauthorized("plain HTTP needs a valid token of a device; others must use https://", accepted)
    if has_token:
        return _unauthorized("the token is wrong", accepted)
    if not is_owner:
        return _unauthorized("a token is needed", accepted)
    if _is_foreign(request):
        hint = "use an IP address or localhost from the same origin, or send the bearer token"
        return json_response({"problem": f"untrusted Host or Origin: {hint}"}, 403)
    return Principal(Role.ADMIN)


def _forbidden(app: FastAPI, request: Request, principal: Principal) -> Response | None:
    """Return a 403 response if the client's role may not use the route. The router refuses unknown routes."""
    role = principal.role
    if role is Role.ADMIN:
        return None
    needed = None
    for route in app.routes:
        match, _ = route.matches(request.scope)
        if match is Match.FULL:
            needed = needed_role(request.method, getattr(route, "path", ""))
            break
    if needed is None or role.allows(needed):
        return None
    token_name = f"the {role} token" if principal.device is None else "a device's token"
    return json_response({"problem": f"this needs the {needed} token, not {token_name}"}, 403)


def _unauthorized(problem: str, accepted: Credentials) -> Response:
    if not accepted.tokens:
        problem += ": this network was started without one, so only its owner has access"
    return json_response({"problem": problem}, 401, {"WWW-Authenticate": "Bearer"})


def _is_public(path: str, peer: Peer | None) -> bool:
    """Whether a page may be served without a token.

    `path` must not come from `request.url`, which is built from the Host header.
    """
    if peer and peer.is_exposed:  # The page would ask for a token, and send it in plain text.
        return False
    return path in ("/", _PAGES) or path.startswith(f"{_PAGES}/")


def _is_trusted(request: Request, trusted: frozenset[str]) -> bool:
    host = request.client.host if request.client else ""
    if host == GUEST_IP:
        return False
    try:
        return host in trusted or ip_address(host).is_loopback
    except ValueError:
        return False


def _is_foreign(request: Request) -> bool:
    """Whether another website may have caused the request: its Host is public, or its Origin differs."""
    host = request.headers.get("host", "")
    origin = request.headers.get("origin")
    if not is_private_host(host):
        return True
    try:
        return origin is not None and urlsplit(origin).netloc != host
    except ValueError:
        return True
