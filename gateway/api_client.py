"""The commands' client of the HTTP API: sends the token, verifies the server, and fails over."""

from __future__ import annotations

import ssl
import urllib.error
import urllib.request
from collections.abc import Callable, Collection, Mapping, Sequence
from copy import copy
from functools import partial
from http import HTTPStatus
from http.client import HTTPException, HTTPResponse, HTTPSConnection
from ipaddress import ip_address
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import msgspec

from underlay.errors import InputError
from underlay.security.credentials import TOKEN_PREFIX
from underlay.security.owner import is_loopback
from underlay.security.tls import client_context

TIMEOUT_S = 30.0
CONNECT_S = 5.0
"""Timeout for connecting with TLS, after which the next gateway is tried."""


class ApiError(Exception):
    """A request failed. `status` is 0 if no gateway answered."""

    def __init__(self, problem: str, status: int = 0, body: bytes = b"", retry_after_s: float = 0.0) -> None:
        super().__init__(problem)
        self.status = status
        self.body = body
        self.retry_after_s = retry_after_s

    @property
    def where(self) -> str:
        """The field, parameter or resource that the gateway names as the cause, or an empty string."""
        try:
            return msgspec.json.decode(self.body, type=_ErrorBody).where
        except (msgspec.DecodeError, UnicodeDecodeError):
            return ""


class UntrustedGateway(ApiError):
    """The certificate of every gateway was rejected."""


class _ErrorBody(msgspec.Struct):
    where: str = ""


class ApiClient:
    """A client of equivalent gateways, which stays with the last one that answered. Threads may share it.

    It follows no redirects, which would pass the token on. The constructor raises InputError.

    Args:
        urls: such as `https://10.0.0.1:8080`.
        ca: the only authority to trust, instead of the system's.
        members: the common names that a server's certificate may have. This excludes replaced machines.
        direct: ignore the environment's proxies.
    """

    def __init__(
        self,
        urls: Sequence[str],
        token: str = "",
        ca: Path | None = None,
        *,
        members: Collection[str] | None = None,
        direct: bool = False,
    ) -> None:
        for url in urls:
            _check_url(url, token, ca)
        self.urls = tuple(url.rstrip("/") for url in urls)
        self.ca = ca
        self.token = token
        self.members = members
        self._current = 0
        self._headers = {"Authorization": f"Bearer {token}"} if token else {}
        self._opener = urllib.request.OpenerDirector()
        proxies: dict[str, str] | None = None  # None takes them from the environment.
        if direct or any(map(_is_local, urls)):
            proxies = {}
        tls_context = client_context(ca) if ca else None
        for handler in (
            urllib.request.ProxyHandler(proxies),
            urllib.request.HTTPHandler(),
            _TlsHandler(tls_context, members),
            urllib.request.UnknownHandler(),
        ):
            self._opener.add_handler(handler)

    @property
    def url(self) -> str:
        """The gateway that answered last."""
        return self.urls[self._current % len(self.urls)]

    def move_on(self, failed_url: str) -> None:
        """Begin the next request with the gateway after this one."""
        self._current = self.urls.index(failed_url) + 1

    def only(self, url: str) -> ApiClient:
        """A client for one of the `urls`."""
        client = copy(self)
        client.urls = (url,)
        return client

    def request(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        repeatable: bool = False,
        on_attempt: Callable[[], object] = lambda: None,
    ) -> bytes:
        """Return the response's body. `path` begins with `/api/v1`. Raises ApiError.

        A request that a gateway may have received goes to the next only if it is a GET or `repeatable`.
        `on_attempt` is called for each gateway that is tried.
        """
        repeatable = repeatable or method == "GET"
        headers = {**(headers or {}), **self._headers}
        first = self._current
        refusal: ApiError | None = None
        failures: list[str] = []
        untrusted_count = 0
        for step in range(len(self.urls)):
            index = (first + step) % len(self.urls)
            on_attempt()
            try:
                request = urllib.request.Request(self.urls[index] + path, body, headers, method=method)
                data = self._send(request)
            except ApiError as error:
                if not (repeatable and error.status == HTTPStatus.SERVICE_UNAVAILABLE):
                    raise
                refusal = error
            except (OSError, HTTPException, ValueError) as error:
                failures.append(f"{self.urls[index]} ({_reason(error)})")
                if isinstance(getattr(error, "reason", None), ssl.SSLCertVerificationError):
                    untrusted_count += 1
                # urllib wraps errors of connecting and sending in URLError, but not those of the response.
                unsent = isinstance(error, urllib.error.URLError)
                if not (repeatable or unsent):
                    break
            else:
                self._current = index
                return data
        if refusal is not None:
            raise refusal
        error_type = UntrustedGateway if untrusted_count == len(self.urls) else ApiError
        raise error_type(f"no gateway answers at {', '.join(failures)}")

    def _send(self, request: urllib.request.Request) -> bytes:
        with self._opener.open(request, timeout=TIMEOUT_S) as response:
            data: bytes = response.read()
        if response.status >= HTTPStatus.MULTIPLE_CHOICES:
            delay = response.headers.get("Retry-After", "")
            retry_after_s = float(delay) if delay.isdecimal() else 0.0
            raise ApiError(_problem(response, data), response.status, data, retry_after_s)
        return data


class _TlsHandler(urllib.request.HTTPSHandler):
    def __init__(self, context: ssl.SSLContext | None, members: Collection[str] | None) -> None:
        super().__init__(context=context)
        self._connection = partial(_TlsConnection, members, context=context)

    def https_open(self, req: urllib.request.Request) -> HTTPResponse:
        return self.do_open(self._connection, req)


class _TlsConnection(HTTPSConnection):
    def __init__(self, members: Collection[str] | None, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._members = members

    def connect(self) -> None:
        self.timeout = CONNECT_S
        super().connect()
        certificate: Any = self.sock.getpeercert()
        subject = dict(pair for part in certificate["subject"] for pair in part)
        if self._members is not None and subject.get("commonName") not in self._members:
            raise ConnectionError("its certificate is not that of a host in cluster.toml")
        self.sock.settimeout(TIMEOUT_S)


def _check_url(url: str, token: str, ca: Path | None) -> None:
    host = _host(url)
    if not (host and url.startswith(("http://", "https://"))):
        raise InputError(f"{url!r} is not an HTTP URL", key="--at", hint="such as http://127.0.0.1:8080")
    # An emulated network has no TLS, so the token of `up` may go anywhere.
    exposes_token = token.startswith(TOKEN_PREFIX) and host != "localhost" and not is_loopback(host)
    needs_tls = exposes_token or bool(ca)
    if needs_tls and url.startswith("http://"):
        raise InputError(f"{url} is neither encrypted nor verified", key="--at", hint="use https://")


def _host(url: str) -> str:
    try:
        return (urlsplit(url).hostname or "").rstrip(".")
    except ValueError:
        return ""


def _is_local(url: str) -> bool:
    """Whether the URL names this machine or its emulated network, which no proxy can reach."""
    host = _host(url)
    try:
        address = ip_address(host)
    except ValueError:
        _, _, top_level_domain = host.rpartition(".")
        return top_level_domain in ("localhost", "test")
    return address.is_loopback or address.is_unspecified


def _reason(error: Exception) -> str:
    reason = getattr(error, "reason", error)
    if isinstance(reason, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted: {reason.verify_message}; check --dir or --ca"
    return str(reason)


def _problem(response: HTTPResponse, body: bytes) -> str:
    try:
        document = msgspec.json.decode(body, type=dict[str, Any])
        hint = " (see --dir and --token-file)" if response.status == HTTPStatus.UNAUTHORIZED else ""
        return f"{document['problem']}{hint}"
    except (msgspec.DecodeError, KeyError):
        return f"the gateway answered {response.status} {response.reason}"
