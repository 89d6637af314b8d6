"""One module per architecture, each with a function `deploy(experiment) -> Deployment`.

A module has the name under which it is registered in `topologies.spec.options`. CONTRIBUTING.md has a recipe.

Start at `unconfirmed`, the simplest. It is a `Dissemination` that a node wraps, as a user's `protocol` is.
`offload` is one too.
`star`, `caching` and `gossip` place nodes of their own, and `program` places a user's commands.
`star_clients` derives the timers of star, and `caching_feeds` and `caching_legs` those of caching.
`gossip_media` derives the sizes and intervals of gossip.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

import msgspec

from underlay.plan import DevicePlan


class Deployment(msgspec.Struct, frozen=True):
    """An architecture's part of a plan."""

    devices: Mapping[str, DevicePlan]
    """The dissemination's nodes, bindings and programs by device. The workload is added later."""
    frame_class: Callable[[memoryview], bool] | None = None
    """Whether a real IP packet carries observations (`Plan.frame_class`)."""
    shards_observations: bool = False
    """Whether each observation reaches only one of several gateways, instead of all of them."""
