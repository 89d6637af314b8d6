"""The role that each HTTP route needs. A route that is not listed is for the administrator only."""

from __future__ import annotations

from underlay.security.credentials import Role

PROBES = ("GET /healthz", "GET /readyz")
"""A service also answers these without a valid token. The request's `principal` is then None."""
_ANY_ROLE = (*PROBES, "GET /openapi.json", "GET /api/v1/access")
POSTS_READINGS = ("POST /api/v1/observations", "POST /api/v1/topics/{topic:path}")
"""Only these routes take the token as a Basic password."""
_INGEST = (
    *POSTS_READINGS,
    "POST /api/v1/devices/{device}/offers",
    "POST /api/v1/devices/{device}/offers/search",
)
_READ = (
    "GET /metrics",
    "GET /api/v1/network",
    "GET /api/v1/state",
    "GET /api/v1/events",
    "GET /api/v1/series",
    "GET /api/v1/devices",
    "GET /api/v1/devices/{device}",
    "GET /api/v1/devices/{device}/{kind}/latest",
    "GET /api/v1/devices/{device}/{kind}/latest.jpg",
    "GET /api/v1/devices/{device}/{kind}/observations",
    "GET /api/v1/devices/{device}/{kind}/chart",
    "GET /api/v1/devices/{device}/pictures",
    "GET /api/v1/thumbnails/{key:path}",
    "GET /api/v1/objects/{key:path}",
    "GET /api/v1/routes",
    "GET /api/v1/destinations",
    "GET /api/v1/dead-letters",
    "GET /api/v1/dead-letters/stored",
    "GET /api/v1/ignored-topics",
    "GET /api/v1/storage",
)


def needed_role(method: str, path: str) -> Role | None:
    """The role for a route, given its path as declared. None: any role."""
    route = f"{method} {path}"
    if route in _ANY_ROLE:
        return None
    if route in _INGEST:
        return Role.INGEST
    return Role.READ if route in _READ else Role.ADMIN
