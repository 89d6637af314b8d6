"""Lets the name of a device or a kind contain a slash, written `%2F`. Imported names may have one."""

from __future__ import annotations

from typing import Annotated
from urllib.parse import quote, unquote

from fastapi import Depends
from starlette.types import ASGIApp, Receive, Scope, Send

_PREFIX = b"/api/v1/devices/"


class KeepEscapes:
    """ASGI middleware. The server decodes a path before it is routed, which would split such a name."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        raw = scope.get("raw_path") or b""
        if raw.startswith(_PREFIX):
            scope = {**scope, "path": "/".join(quote(unquote(part), safe="") for part in raw.split(b"/"))}
        await self._app(scope, receive, send)


async def _device(device: str) -> str:
    return unquote(device)


async def _kind(kind: str) -> str:
    return unquote(kind)


DeviceName = Annotated[str, Depends(_device)]
KindName = Annotated[str, Depends(_kind)]
