"""The `@webhooks` binding: makes one attempt to deliver each `Post`.

Any part of a URL may be a secret, and the read role sees a destination's errors. So an error never quotes the
response or an exception's message. `http.client` uses no proxy.
"""

from __future__ import annotations

import asyncio
import ssl
import time
from base64 import b64encode
from collections.abc import Mapping
from contextlib import closing, suppress
from email.utils import parsedate_to_datetime
from functools import partial
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from threading import Thread
from urllib.parse import parse_qs, unquote_to_bytes, urljoin, urlsplit, urlunsplit

from gateway.delivery.destinations.final_response import FinalResponse
from gateway.delivery.destinations.webhook import ENDPOINT, Failure, Post, Posted
from gateway.delivery.destinations.webhook_messages import NTFY_HEADERS
from gateway.delivery.routing.targets import Webhook, is_http_url
from underlay.messages import Message
from underlay.node import Node
from underlay.plan import BindingHost, BindingPlan

TIMEOUT_S = 10.0
_BAD_MESSAGE = (400, 413, 422)
"""Statuses that reject a message for good. Others are retried: the owner may fix the URL or the server."""
_REPEAT_ELSEWHERE = (HTTPStatus.TEMPORARY_REDIRECT, HTTPStatus.PERMANENT_REDIRECT)
"""The redirects that ask for the same method and body (RFC 9110, 15.4.8 and 15.4.9)."""
REDIRECTS_MAX = 5
RETRY_AFTER_S_MAX = 60.0
"""Asking too early costs one more refusal, but waiting too long delays alerts.

The header's unit is not reliable: at a URL without an API version, Discord states milliseconds.
"""
_NTFY_TEMPLATE_PARAMETERS = {"x-template", "template", "tpl"}
"""With one of these, a URL has a template of its own, which our headers would override."""


class WebhookBinding:
    """Posts each message in a daemon thread, so a hanging server delays neither other work nor a shutdown."""

    def __init__(self, webhooks: Mapping[str, Webhook]) -> None:
        self._webhooks = webhooks
        self._is_closed = False

    async def start(self, host: BindingHost) -> None:
        self._host = host
        self._loop = asyncio.get_running_loop()

    def send(self, node: str, message: Message) -> None:
        assert isinstance(message, Post)
        Thread(target=self._work, args=(node, message), daemon=True).start()

    async def close(self) -> None:
        self._is_closed = True

    def _work(self, node: str, message: Post) -> None:
        result = post(self._webhooks[message.destination].url, message)
        with suppress(RuntimeError):  # The loop has ended.
            self._loop.call_soon_threadsafe(self._deliver, node, result)

    def _deliver(self, node: str, result: Posted) -> None:
        if not self._is_closed:
            self._host.deliver(node, result)


def webhooks_binding(webhooks: Mapping[str, Webhook]) -> BindingPlan:
    """Return the binding for the gateway's `DevicePlan`. Experiments have no webhooks, so it has no model."""
    return BindingPlan(ENDPOINT, model=Node, engine=partial(WebhookBinding, webhooks), port=0)


def post(url: str, message: Post) -> Posted:
    """Make one attempt, and follow 307 and 308 within the URL's host. Blocks."""
    failure: Failure = "unreachable"
    headers = _headers_for(url)
    redirects = 0
    try:
        while True:
            with closing(_connection_to(url)) as connection:
                parts = urlsplit(url)
                path_and_query = urlunsplit(("", "", parts.path or "/", parts.query, ""))
                connection.request("POST", path_and_query, message.body, headers)
                failure = "error"
                with connection.getresponse() as response:
                    status, retry_after = response.status, response.getheader("Retry-After", "")
                    location = response.getheader("Location", "")
            target = redirect_target(url, location) if status in _REPEAT_ELSEWHERE else None
            if target is None or redirects == REDIRECTS_MAX:
                break
            url = target
            redirects += 1
    except ssl.SSLError as error:
        # In TLS 1.3, a server's refusal of the handshake arrives only after the request is sent.
        return Posted(message.token, "again", f"TLS with the webhook failed: {error.reason}")
    except (OSError, HTTPException, ValueError) as error:
        reason = getattr(error, "strerror", None) or type(error).__name__
        problem = "cannot reach the webhook" if failure == "unreachable" else "the webhook did not answer"
        return Posted(message.token, "again", f"{problem}: {reason}", failure=failure)
    if 200 <= status < 300:
        return Posted(message.token, "written")
    problem = f"the webhook answered with status {status}"
    if status in _BAD_MESSAGE:
        return Posted(message.token, "refused", problem)
    if 300 <= status < 400:
        problem += ", a redirect that is not followed; set the final URL"
        if status not in _REPEAT_ELSEWHERE:
            return Posted(message.token, "again", problem, failure="redirect")
    retry_after_s = _delay_s(retry_after)
    is_limited = status == HTTPStatus.TOO_MANY_REQUESTS or retry_after_s is not None
    return Posted(message.token, "again", problem, is_limited, retry_after_s, failure="error")


def redirect_target(url: str, location: str) -> str | None:
    """Resolve a redirect's `Location`. None if it is invalid, leaves the host, or gives up TLS."""
    try:
        target = urljoin(url, location)
    except ValueError:
        return None
    if not location or not is_http_url(target):
        return None
    old, new = urlsplit(url), urlsplit(target)
    if new.hostname != old.hostname or (old.scheme, new.scheme) == ("https", "http"):
        return None
    return target


def _delay_s(retry_after: str) -> float | None:
    """Read a Retry-After header, which has seconds or a date (RFC 9110, 10.2.3). None if it has neither."""
    try:
        delay_s = float(retry_after)
    except ValueError:
        try:
            delay_s = parsedate_to_datetime(retry_after).timestamp() - time.time()
        except (ValueError, OverflowError):
            return None
    return min(delay_s, RETRY_AFTER_S_MAX) if delay_s >= 0 else None


def _connection_to(url: str) -> HTTPConnection:
    parts = urlsplit(url)
    connect = HTTPSConnection if parts.scheme == "https" else HTTPConnection
    _user_and_password, _, host_and_port = parts.netloc.rpartition("@")
    connection = connect(host_and_port, timeout=TIMEOUT_S)
    connection.response_class = FinalResponse
    return connection


def _headers_for(url: str) -> dict[str, str]:
    parts = urlsplit(url)
    headers = {"Content-Type": "application/json", "User-Agent": "birdhouse"}
    if _NTFY_TEMPLATE_PARAMETERS.isdisjoint(parse_qs(parts.query)):
        headers |= NTFY_HEADERS
    if parts.username is not None:
        credentials = unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
        headers["Authorization"] = f"Basic {b64encode(credentials).decode()}"
    return headers
