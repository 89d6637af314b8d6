"""What a machine of a service reports about its settings. `gateway.service.reporting` transports it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping

import msgspec

from kv.features import Levels


class HostReport(msgspec.Struct, frozen=True):
    """The settings that one machine uses, and those that it cannot use."""

    rejected: dict[str, str] = {}
    """The reason for each rejected setting, by its file or option, such as `cluster.toml`."""
    expires_unix_s: dict[str, float] = {}
    """The end of each certificate's validity, by its file or option."""
    client_ports: dict[str, int] = {}
    """The ports in use, by protocol."""
    node_ports: dict[str, int] = {}
    """The port of each node. A node that gets only local messages does not listen."""
    levels: Levels | None = None
    """The feature levels, as this machine knows them. None in a report of release 0.4.0."""


Reports = Mapping[str, HostReport | None]
"""By host. None if the host does not answer."""
FetchReports = Callable[[], Awaitable[Reports]]
