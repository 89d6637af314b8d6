"""Liveness, readiness and Prometheus metrics."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from fastapi import FastAPI, Request, Response

from gateway.devices.values import value_of
from gateway.host_report import FetchReports, Reports
from gateway.ingest.http.clients.node_client import NodeClient, NodeError, NodeUnavailable
from gateway.ingest.http.errors import Problem, json_response
from gateway.messages import (
    WHERE_DISK,
    DestinationStates,
    Devices,
    DeviceState,
    HealthCheck,
    HealthState,
    RouteStates,
)
from gateway.observations.times import UNIX_S_MIN
from underlay.node import device_of

READY_S_MAX = 0.9


def add_health(app: FastAPI, node: NodeClient, host_reports: FetchReports | None = None) -> None:
    """Register the monitoring endpoints. Only a service has `host_reports`."""
    shared_check: asyncio.Task[Problem | None] | None = None

    @app.get("/healthz")
    async def healthy() -> Response:
        """Check that the process is serving requests."""
        return json_response({"status": "ok"})

    @app.get("/readyz")
    async def ready(request: Request) -> Response:
        """Check that the disk has space, the broker is connected, and each storage group can store data."""
        nonlocal shared_check
        if request.state.principal is not None:
            problem = await _readiness_problem(node)
            if problem:
                raise problem
        else:
            # Clients without a token share one check, so that they cannot use up the node's pending requests.
            if shared_check is None or shared_check.done():
                shared_check = asyncio.create_task(_readiness_problem(node))
            if await asyncio.shield(shared_check):
                raise Problem(503, "not ready; send a token to see why", retry_after_s=1.0)
        return json_response({"status": "ok"})

    @app.get("/metrics")
    async def metrics() -> Response:
        """Get this gateway's metrics, without its peers', in the Prometheus text format 0.0.4."""
        devices = await node.ask(Devices(), alone=True)
        lines = [
            *_metrics("device", _DEVICE, devices),
            *reading_metrics(devices, node.unix_now()),
            *_metrics("route", _ROUTE, await node.ask(RouteStates(), alone=True)),
            *_metrics("destination", _DESTINATION, await node.ask(DestinationStates(), alone=True)),
            *_health_metrics(await node.ask(HealthCheck())),
        ]
        if host_reports is not None:
            lines += _host_metrics(await host_reports())
        return Response("\n".join(lines) + "\n", media_type="text/plain; version=0.0.4; charset=utf-8")


async def _readiness_problem(node: NodeClient) -> Problem | None:
    try:
        health: HealthState = await asyncio.wait_for(node.ask(HealthCheck()), READY_S_MAX)
    except TimeoutError:
        return Problem(503, "the gateway is overloaded", retry_after_s=1.0)
    except (NodeError, NodeUnavailable) as error:
        return Problem(503, str(error), retry_after_s=1.0)
    if not health.problems:
        return None
    where = WHERE_DISK if health.disk_full else ""
    return Problem(503, "; ".join(health.problems), where=where, retry_after_s=1.0)


def reading_metrics(devices: Sequence[DeviceState], unix_now: float) -> Iterator[str]:
    """Yield the latest number and the age of each series. A reading is never younger than its arrival."""
    values = []
    ages = []
    for device in devices:
        for latest in device.latest:
            labels = {"device": device.name, "kind": latest.kind}
            main = value_of(latest)
            if isinstance(main.value, int | float):
                values.append((labels | {"unit": main.unit}, main.value))
            if latest.t_kept >= UNIX_S_MIN:  # An emulated network has a clock of its own.
                taken_s = min(latest.t_event, latest.t_kept)
                ages.append((labels, max(0.0, unix_now - taken_s)))
    yield from _family("reading_value", "The value of the latest reading.", values)
    yield from _family("reading_age_seconds", "Age of the latest reading or photograph.", ages)


_Figure = tuple[str, str, str]
"""The attribute, the metric name without its prefix, and the help text."""

_DEVICE: tuple[_Figure, ...] = (
    ("kept", "kept_total", "Observations that were kept."),
    ("duplicates", "duplicates_total", "Duplicate observations."),
    ("reused_numbers", "reused_numbers_total", "Observations kept under a number that was used before."),
    ("dead_letters", "dead_letters_total", "Observations that became dead letters."),
    ("age_s", "age_seconds", "Age of information, seconds."),
    ("silent", "silent", "Whether the device has stopped sending to all gateways."),
)
_ROUTE: tuple[_Figure, ...] = (
    ("matched", "matched_total", "Observations that were acknowledged for a route's destination."),
    ("written", "written_total", "Observations written to a route's destination."),
    ("waiting", "waiting", "Observations in the spool."),
    ("dropped", "dropped_total", "Acknowledged observations discarded by drop-oldest, and skipped alerts."),
    ("dead_lettered", "dead_lettered_total", "Observations that the destination rejected permanently."),
    ("refused", "refused_total", "Observations answered with busy because of a route."),
)
_DESTINATION: tuple[_Figure, ...] = (
    ("taken", "taken_total", "Observations accepted for a destination."),
    ("delivered", "delivered_total", "Observations written to a destination."),
    ("failing", "failing", "Whether an observation is stuck, the latest was rejected, or the disk is full."),
    ("failures", "failures_total", "Failed write attempts."),
    ("waiting", "waiting", "Observations in the spool."),
    ("waiting_bytes", "waiting_bytes", "Bytes in the spool."),
    ("oldest_s", "oldest_seconds", "Age of the oldest observation in the spool."),
)
_REPLICA: tuple[_Figure, ...] = (
    ("up", "up", "Whether the replica answers this gateway."),
    ("joining", "joining", "Whether the replica waits for a vote, and does not count towards a majority."),
    ("lag", "lag_entries", "Chosen log entries that the replica has not applied."),
    ("disk_full", "disk_full", "Whether the replica is out of disk space."),
    ("differs", "differs", "Whether the replica's state differs from another's."),
    ("compared_unix_s", "compared_timestamp_seconds", "When the replica's state was last compared."),
    ("kept_copies", "kept_copies", "Copies of the replica's data from before it was rebuilt."),
)


def _metrics(label: str, figures: tuple[_Figure, ...], items: Sequence[Any]) -> Iterator[str]:
    """Yield the samples grouped by metric, as the format requires."""
    for attribute, name, help_text in figures:
        samples = (({label: item.name}, getattr(item, attribute)) for item in items)
        yield from _family(f"{label}_{name}", help_text, samples)


def _health_metrics(health: HealthState) -> Iterator[str]:
    for name, help_text, value in (
        ("ready", "Whether /readyz succeeds.", not health.problems),
        ("broker_connected", "Whether the MQTT broker is connected.", health.broker_connected),
        ("disk_free_bytes", "Free space on the gateway's disk, after its reserve.", health.disk_free_bytes),
    ):
        yield from _family(name, help_text, [({}, value)])
    quorums = (({"group": group.name}, group.has_quorum) for group in health.groups)
    yield from _family("group_has_majority", "Whether enough replicas can store data.", quorums)
    has_leader = (({"group": group.name}, bool(group.leader)) for group in health.groups)
    yield from _family("group_has_leader", "Whether the group has a leader with a majority.", has_leader)
    replicas = []
    leaders = []
    for group in health.groups:
        for replica in group.replicas:
            labels = {"group": group.name, "host": device_of(replica.address)}
            replicas.append((labels, replica))
            leaders.append((labels, replica.address == group.leader))
    yield from _family("replica_is_leader", "Whether the replica leads its group.", leaders)
    for attribute, name, help_text in _REPLICA:
        samples = ((labels, getattr(replica, attribute)) for labels, replica in replicas)
        yield from _family(f"replica_{name}", help_text, samples)


def _host_metrics(reports: Reports) -> Iterator[str]:
    rejections = []
    expiries = []
    for host, report in reports.items():
        if report is None:
            continue
        rejections.append(({"host": host}, len(report.rejected)))
        for certificate, expiry_s in report.expires_unix_s.items():
            expiries.append(({"host": host, "certificate": certificate}, expiry_s))
    yield from _family("settings_rejected", "Files and options that the host cannot use.", rejections)
    yield from _family("certificate_expiry_timestamp_seconds", "When a certificate expires.", expiries)


def _family(
    name: str, help_text: str, samples: Iterable[tuple[dict[str, str], float | None]]
) -> Iterator[str]:
    """Yield the lines of one metric. Unknown values are left out."""
    metric = f"birdhouse_{name}"
    yield f"# HELP {metric} {help_text}"
    metric_type = "counter" if name.endswith("_total") else "gauge"
    yield f"# TYPE {metric} {metric_type}"
    for labels, value in samples:
        if value is not None:
            pairs = ",".join(f'{label}="{_escaped(text)}"' for label, text in labels.items())
            series = metric
            if pairs:
                series += "{" + pairs + "}"
            number = int(value) if isinstance(value, bool) else value
            yield f"{series} {number}"


def _escaped(label: str) -> str:
    return label.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n")
