"""Adapts links to `unconfirmed`: elides the header of its uplinks where the link's own header replaces it."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from underlay.links.link import LinkSpec
from underlay.network import Channel, Network


def without_uplink_headers(network: Network) -> Network:
    return with_specs_changed(network, _without_header)


def with_specs_changed(network: Network, change: Callable[[LinkSpec], LinkSpec]) -> Network:
    """Apply `change` to each direction of all links and channels."""
    links = (
        replace(link, forward=change(link.forward), backward=change(link.backward)) for link in network.links
    )
    return replace(
        network, links=tuple(links), channels=tuple(_channel(channel, change) for channel in network.channels)
    )


def _channel(channel: Channel, change: Callable[[LinkSpec], LinkSpec]) -> Channel:
    access = channel.access
    if access:
        spreading = tuple(
            (name, replace(setting, spec=change(setting.spec))) for name, setting in access.spreading
        )
        access = replace(access, spreading=spreading)
    pair_specs = tuple((a, b, change(spec)) for a, b, spec in channel.pair_specs)
    return replace(channel, spec=change(channel.spec), access=access, pair_specs=pair_specs)


def _without_header(spec: LinkSpec) -> LinkSpec:
    if not spec.uplink_header_bytes:
        return spec
    return spec.changed({"elided_bytes": spec.elided_bytes + spec.uplink_header_bytes})
