"""Refuses the requests that must wait until an old host of the cluster is upgraded (`kv.features`)."""

from __future__ import annotations

from starlette.types import ASGIApp, Receive, Scope, Send

from gateway.ingest.http.errors import json_response
from kv.features import NEWEST, Features, Level

_NEEDED_LEVELS = (
    ("POST", "/api/v1/imports", Level.ANNOUNCED),
    ("PUT", "/api/v1/imports", Level.ANNOUNCED),
    ("DELETE", "/api/v1/imports", Level.BLOCKS),
    ("POST", "/api/v1/deletions", Level.BLOCKS),
    ("POST", "/api/v1/device-tokens", Level.BLOCKS),
    ("POST", "/api/v1/jobs", Level.STEADY_TIME),
    ("GET", "/api/v1/splits", Level.BLOCKS),
    ("GET", "/api/v1/retention", Level.BLOCKS),
)
"""A method, the beginning of a path, and the level that such a request needs."""


class AwaitUpgrade:
    """ASGI middleware that answers 409 to a request above the cluster's level, and names the old hosts."""

    def __init__(self, app: ASGIApp, features: Features) -> None:
        self._app = app
        self._features = features

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        obstacle = ""
        if scope["type"] == "http" and self._features.level < NEWEST:
            obstacle = self._features.obstacle(_needed_level(scope["method"], scope["path"]))
        answer = json_response({"problem": obstacle}, 409) if obstacle else self._app
        await answer(scope, receive, send)


def _needed_level(method: str, path: str) -> Level:
    for needed_method, prefix, level in _NEEDED_LEVELS:
        if method == needed_method and path.startswith(prefix):
            return level
    return Level.FIRST
