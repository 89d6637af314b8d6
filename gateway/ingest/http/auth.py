"""Access control: a request needs a bearer token for its route's role.

A service makes no exception for its owner, because a socket does not tell who wrote the request.

The owner of a live network needs no token, and its one token is the administrator's. In a simulation, the
listener identifies the owner. In an emulated network, the owner's requests come from the gateway's own device
and those of other local users from `GUEST_IP`. Two kinds of request are never the owner's:

- Cross-origin requests and those to public host names (DNS rebinding), which any website can cause.
- Requests with a proxy's header. These headers only remove access, so forging one gains nothing.

Some firmware can send only a user name and a password, so the token may be a Basic password (RFC 7617). A
browser remembers such a password, and adds it to any site's requests by itself. So it counts only for posting
readings, and not in a request that another site's page has caused.
"""

from __future__ import annotations

import re
from base64 import b64decode
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from ipaddress import ip_address
from urllib.parse import urlsplit

from fastapi import FastAPI, Request, Response
from starlette.routing import Match
from starlette.types import ASGIApp, Receive, Scope, Send

from edge.observation import Observation
from gateway.ingest.http.errors import Problem, json_response
from gateway.ingest.http.roles import POSTS_READINGS, PROBES, needed_role
from underlay.kernel.users import GUEST_IP
from underlay.security.credentials import Credentials, Principal, Role
from underlay.security.refused_senders import Sender

_PAGES = "/dashboard"
"""Served without authentication, because the page itself prompts for the token."""

_PROXY_HEADER = re.compile(r"(.*-)?(forwarded|via|(real|client|connecting)-?ip)(-.*)?")
"""Such as Forwarded (RFC 7239), Via (RFC 9110 §7.6.3), X-Forwarded-For, X-Real-IP and CF-Connecting-IP."""

_BASIC_OR_BEARER = 'Basic realm="Birdhouse", Bearer'
"""One header with Basic first (RFC 9110 §11.3), because some firmware reads only the start of one header.

Only the routes for readings send it. On the dashboard's routes, it would open the browser's password dialog.
"""


@dataclass(frozen=True)
class Peer:
    """What a listener knows about a connection. It is `peer` in the state of each request."""

    on_authenticated: Callable[[], None] = lambda: None
    abort: Callable[[], None] = lambda: None
    is_exposed: bool = False
    """Whether the connection is unencrypted and does not come from a loopback address."""
    is_owner: bool = False
    """Only in a simulated network."""


def add_auth(
    app: FastAPI, token: str, trusted: frozenset[str], credentials: Credentials | None = None
) -> None:
    """Protect all endpoints. `make_app` describes the arguments."""
    admin_only = {Role.ADMIN: token} if token else {}
    accepted = credentials or Credentials(admin_only)

    def refusal(request: Request, peer: Peer | None) -> Response | None:
        path = _declared_path(app, request)
        route = f"{request.method} {path}"
        needed = needed_role(request.method, path) if path is not None else None
        token = _bearer_token(request)
        takes_password = not token and route in POSTS_READINGS and not _is_cross_site(request)
        if takes_password:
            token = _basic_password(request)
        if credentials is None:
            is_owner = peer.is_owner if peer else _is_trusted(request, trusted)
            principal = _network_client(request, token, accepted, is_owner=is_owner)
        else:
            principal = _service_client(token, credentials, needed, is_exposed=bool(peer and peer.is_exposed))
            if needed is Role.INGEST:
                _record_sender(request, credentials, principal, has_token=bool(token))
        if isinstance(principal, Response):
            if credentials is not None and route in PROBES:
                request.state.principal = None
                return None
            if takes_password and principal.status_code == 401:  # some clients send it only if asked
                principal.headers["WWW-Authenticate"] = _BASIC_OR_BEARER
            return principal
        if peer:
            peer.on_authenticated()
        request.state.principal = principal
        request.state.device_tokens = accepted.devices
        return _forbidden(principal, needed)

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
            if peer is None or request.state.principal is None:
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


def _bearer_token(request: Request) -> bytes:
    """The token, or empty bytes."""
    scheme, _, token = request.headers.get("authorization", "").partition(" ")
    return token.encode() if scheme.lower() == "bearer" else b""


def _basic_password(request: Request) -> bytes:
    """The password, or empty bytes."""
    scheme, _, credentials = request.headers.get("authorization", "").partition(" ")
    if scheme.lower() != "basic":
        return b""
    try:
        _user, _, password = b64decode(credentials).partition(b":")
    except ValueError:
        return b""
    return password


def _service_client(
    token: bytes, credentials: Credentials, needed: Role | None, *, is_exposed: bool
) -> Principal | Response:
    """Return the client of a service, or the refusal."""
    principal = credentials.authenticate(token, devices_only=is_exposed) if token else None
    if principal:
        return principal
    if is_exposed:
        return _unauthorized("plain HTTP needs a token from `birdhouse device add`; others must use https://")
    problem = "the token is wrong" if token else "a token is needed"
    source = credentials.where_to_find(needed or Role.READ)
    return _unauthorized(f"{problem}: send `Authorization: Bearer TOKEN` with {source}")


def _record_sender(
    request: Request, credentials: Credentials, client: Principal | Response, *, has_token: bool
) -> None:
    """List a sender of readings as refused, or take it off that list."""
    sender = Sender("http", request.client.host if request.client else "", request.scope["path"])
    if isinstance(client, Principal) and client.role.allows(Role.INGEST):
        credentials.refused.remove(sender)
    else:
        credentials.refused.add(sender, has_token=has_token)


def _network_client(
    request: Request, token: bytes, accepted: Credentials, *, is_owner: bool
) -> Principal | Response:
    """Return the client of a live network, or the refusal."""
    note = "" if accepted.tokens else ": this network was started without one, so only its owner has access"
    if token:
        return accepted.authenticate(token) or _unauthorized(f"the token is wrong{note}")
    if not is_owner:
        return _unauthorized(f"a token is needed{note}")
    if _is_proxied(request):
        return _unauthorized(f"a request through a proxy needs a token{note}")
    if _is_foreign(request):
        hint = "use an IP address or localhost from the same origin, or send the bearer token"
        return json_response({"problem": f"untrusted Host or Origin: {hint}"}, 403)
    return Principal(Role.ADMIN)


def _forbidden(principal: Principal, needed: Role | None) -> Response | None:
    """Return a 403 response if the client's role may not use the route. The router refuses unknown routes."""
    if needed is None or principal.role.allows(needed):
        return None
    token_name = f"the {principal.role} token" if principal.device is None else "a device's token"
    return json_response({"problem": f"this needs the {needed} token, not {token_name}"}, 403)


def _declared_path(app: FastAPI, request: Request) -> str | None:
    """The path of the request's route, with its placeholders. None if no route matches."""
    for route in app.routes:
        match, _ = route.matches(request.scope)
        if match is Match.FULL:
            return str(getattr(route, "path", ""))
    return None


def _unauthorized(problem: str) -> Response:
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


def _is_proxied(request: Request) -> bool:
    """Whether the request says that it came through a proxy. The header's value does not matter."""
    return any(_PROXY_HEADER.fullmatch(name.replace("_", "-")) for name in request.headers)


def _is_foreign(request: Request) -> bool:
    """Whether another website may have caused the request: its Host is public, or its Origin differs."""
    return not is_private_host(request.headers.get("host", "")) or _names_other_site(request, "origin")


def _is_cross_site(request: Request) -> bool:
    """Whether a browser says that another site's page has sent the request. Old ones have only a Referer."""
    return _names_other_site(request, "origin") or _names_other_site(request, "referer")


def _names_other_site(request: Request, header: str) -> bool:
    url = request.headers.get(header)
    try:
        return url is not None and urlsplit(url).netloc != request.headers.get("host", "")
    except ValueError:
        return True
