"""Liveness, readiness and Prometheus metrics."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from fastapi import FastAPI, Response

from gateway.http.errors import json_response
from gateway.http.node_client import NodeClient
from gateway.messages import DestinationStates, Devices, Readiness, RouteStates


def add_health(app: FastAPI, node: NodeClient) -> None:
    """Register the monitoring endpoints."""

    @app.get("/healthz")
    async def healthy() -> Response:
        """Check that the process is serving requests."""
        return json_response({"status": "ok"})

    @app.get("/readyz")
    async def ready() -> Response:
        """Check that the disk has space and the storage tier answers."""
        await node.ask(Readiness())
        return json_response({"status": "ok"})

    @app.get("/metrics")
    async def metrics() -> Response:
        """Get this gateway's metrics, without its peers', in the Prometheus text format 0.0.4."""
        lines = [
            *_metrics("device", _DEVICE, await node.ask(Devices(), alone=True)),
            *_metrics("route", _ROUTE, await node.ask(RouteStates(), alone=True)),
            *_metrics("destination", _DESTINATION, await node.ask(DestinationStates(), alone=True)),
        ]
        return Response("\n".join(lines) + "\n", media_type="text/plain; version=0.0.4; charset=utf-8")


_Figure = tuple[str, str, str]
"""The attribute, the metric name without its prefix, and the help text."""

_DEVICE: tuple[_Figure, ...] = (
    ("kept", "kept_total", "Observations that were kept."),
    ("duplicates", "duplicates_total", "Duplicate observations."),
    ("reused_numbers", "reused_numbers_total", "Observations kept under a number that was used before."),
    ("dead_letters", "dead_letters_total", "Observations that became dead letters."),
    ("age_s", "age_seconds", "Age of information, seconds."),
)
_ROUTE: tuple[_Figure, ...] = (
    ("matched", "matched_total", "Observations that were acknowledged for a route's destination."),
    ("written", "written_total", "Observations written to a route's destination."),
    ("waiting", "waiting", "Observations in the spool."),
    ("dropped", "dropped_total", "Acknowledged observations discarded by drop-oldest."),
    ("dead_lettered", "dead_lettered_total", "Observations that the destination rejected permanently."),
    ("refused", "refused_total", "Observations answered with busy because of a route."),
)
_DESTINATION: tuple[_Figure, ...] = (
    ("taken", "taken_total", "Observations accepted for a destination."),
    ("delivered", "delivered_total", "Observations written to a destination."),
    ("failures", "failures_total", "Failed write attempts."),
    ("waiting", "waiting", "Observations in the spool."),
    ("waiting_bytes", "waiting_bytes", "Bytes in the spool."),
)


def _metrics(label: str, figures: tuple[_Figure, ...], items: Sequence[Any]) -> Iterator[str]:
    """Yield the samples grouped by metric, as the format requires."""
    for attribute, name, help_ in figures:
        metric = f"birdhouse_{label}_{name}"
        yield f"# HELP {metric} {help_}"
        yield f"# TYPE {metric} {'counter' if name.endswith('_total') else 'gauge'}"
        for each in items:
            yield f'{metric}{{{label}="{_escaped(each.name)}"}} {getattr(each, attribute)}'


def _escaped(label: str) -> str:
    return label.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n")
