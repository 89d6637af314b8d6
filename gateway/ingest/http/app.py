"""Assembles the FastAPI application and serves the dashboard's files."""

from __future__ import annotations

import asyncio

from fastapi import FastAPI, Request, Response
from fastapi.responses import RedirectResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from gateway.dashboard import CONTENT_SECURITY_POLICY, page_files
from gateway.host_report import FetchReports
from gateway.ingest.http.auth import add_auth
from gateway.ingest.http.body_reader import BodyReader
from gateway.ingest.http.clients.job_client import JobClient
from gateway.ingest.http.clients.node_client import NodeClient
from gateway.ingest.http.clients.supervisor_client import SupervisorClient
from gateway.ingest.http.downloads import PacedResponses
from gateway.ingest.http.endpoints.deletions import add_deletions
from gateway.ingest.http.endpoints.device_tokens import add_device_tokens
from gateway.ingest.http.endpoints.health import add_health
from gateway.ingest.http.endpoints.imports import add_imports
from gateway.ingest.http.endpoints.ingest import add_ingest
from gateway.ingest.http.endpoints.jobs import add_jobs
from gateway.ingest.http.endpoints.network import add_network
from gateway.ingest.http.endpoints.offers import add_offers
from gateway.ingest.http.endpoints.reads import add_reads
from gateway.ingest.http.endpoints.retention import add_retention
from gateway.ingest.http.errors import Problem, add_error_handlers, tagged_response
from gateway.ingest.http.openapi import add_openapi_schemas
from gateway.ingest.http.views.state import Feed
from gateway.observations.formats.source import Source
from gateway.observations.validation import Limits
from underlay.hosting.uploads import Uploads
from underlay.security.credentials import Credentials


def make_app(
    desk: NodeClient,
    running: SupervisorClient,
    jobs: JobClient,
    *,
    token: str = "",
    trusted: frozenset[str] = frozenset(),
    limits: Limits | None = None,
    sources: tuple[Source, ...] = (),
    credentials: Credentials | None = None,
    host_reports: FetchReports | None = None,
    uploads: Uploads | None = None,
    mqtt_port: int | None = None,
) -> FastAPI:
    """Create the application.

    Args:
        desk: the client of the gateway node.
        running: the client of the run's supervisor.
        jobs: the client of the job coordinator.
        token: the bearer token that everyone but the owner needs. If empty, they are all refused.
        trusted: addresses other than loopback that need no token.
        limits: the gateway's limits. Larger observations are refused.
        sources: the mappings for messages that are posted under a topic.
        credentials: a service's tokens, instead of `token` and `trusted`.
        host_reports: a service's certificates and rejected settings, for the metrics.
        uploads: receives the bodies of requests.
        mqtt_port: a service's own MQTT port, which `birdhouse send` asks for.
    """
    app = FastAPI(
        title="Birdhouse gateway", version="1", docs_url=None, redoc_url=None, openapi_url="/openapi.json"
    )
    feed = Feed(desk, running, credentials.refused.recent if credentials else tuple)
    bodies = BodyReader(uploads)
    add_auth(app, token, trusted, credentials)
    app.add_middleware(HeadAsGet)
    app.add_middleware(PacedResponses)
    add_error_handlers(app)
    add_ingest(app, desk, bodies, limits or Limits(), sources)
    add_imports(app, desk, bodies)
    add_retention(app, desk, bodies)
    add_deletions(app, desk, bodies)
    if credentials is not None:
        add_device_tokens(app, desk)
        add_offers(app, desk, bodies, limits or Limits(), mqtt_port)
    add_reads(app, desk)
    add_network(app, running, feed, bodies)
    add_jobs(app, jobs, desk, bodies)
    add_health(app, desk, host_reports)
    _add_dashboard(app)
    add_openapi_schemas(app)
    return app


def _add_dashboard(app: FastAPI) -> None:
    files = page_files()

    @app.get("/", include_in_schema=False)
    async def home() -> Response:
        return RedirectResponse("/dashboard/")

    @app.get("/dashboard/{name:path}", include_in_schema=False)
    async def page(request: Request, name: str) -> Response:
        name = name or "index.html"
        file = files.get(name)
        if file is None:
            raise Problem(404, "there is no such page")
        headers = {"Content-Security-Policy": CONTENT_SECURITY_POLICY}
        return tagged_response(request, file.body, file.media_type, headers)


class HeadAsGet:
    """ASGI middleware for HEAD (RFC 9110 §9.3.2): runs GET and ends the response after its headers.

    The application then sees a disconnect, which stops exports and event streams.
    """

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or scope["method"] != "HEAD":
            await self._app(scope, receive, send)
            return
        answered = asyncio.Event()

        async def disconnect() -> Message:
            await answered.wait()
            return {"type": "http.disconnect"}

        async def send_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                await send(message)
                await send({"type": "http.response.body"})
                answered.set()

        await self._app({**scope, "method": "GET"}, disconnect, send_headers)
