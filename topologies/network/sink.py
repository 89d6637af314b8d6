"""Decides where and how the sink is attached if the spec does not say so.

The hub is the network's gateway, so the sink is wired to it. A second wire lets caching and gossip survive a
failure of the hub, but it can distort the results. A radio device with such a wire would deliver from any
distance. In a network from a file, the wire would bypass the bottleneck that the file describes. So the
second wire goes only to a relay of a star or a tree, where the backhaul is part of the shape.
No default wire leads around a NAT, because every architecture would then pass it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress

from topologies.network.further_sinks import link_tables
from topologies.network.link_classes import class_of
from topologies.network.nat import Barriers
from topologies.network.roles import Roles, roles_of
from topologies.spec.files.sites.layout import SiteLayout
from topologies.spec.graph import bottlenecks, hops_from
from topologies.spec.layout import SINK, Attachment, Edge, Layout, Provenance
from topologies.spec.model import Spec
from topologies.spec.named_shapes import Custom, NetworkFile
from topologies.spec.shapes import Star, Tree
from underlay.errors import InputError
from underlay.network import Network

_SECOND_PATH = "the hub, and a backhaul relay for a second path"


def default_attachment(spec: Spec, layout: Layout) -> Attachment:
    """Choose where to attach the sink.

    `layout` has no sink yet. Errors in the spec's names are left to the code that builds the links.
    Whether a second uplink `leads_around_nat` is known only once they are built.
    """
    roles = roles_of(layout)
    names = Roles({**roles.roles, SINK: "sink"}, roles.labels, roles.spellings)
    second = _second_path(layout, names)
    named_pairs = list(_named_pairs(spec, names))
    routers = _routers_with_nat(spec, names)
    if routers and {names.hub, SINK} not in named_pairs:
        return Attachment(routers, "not the hub, whose cable would lead around the NAT")
    if {second, SINK} in named_pairs:
        return Attachment((names.hub, second), f"the hub, and {second} because the spec names that link")
    is_backhaul_relay = isinstance(spec.network, Star | Tree) and second in names.relays
    if is_backhaul_relay and not _is_on_a_channel(second, spec, names):
        return Attachment((names.hub, second), _SECOND_PATH)
    return Attachment((names.hub,), "the default")


def doubtful_uplink(spec: Spec, provenance: Provenance) -> str | None:
    """The relay that got a second uplink by default, if that has no NAT but some other medium does."""
    if provenance.sink_reason != _SECOND_PATH or spec.links.backhaul.nat:
        return None
    if not any(table.nat for table in (spec.links.radio, *spec.link, *spec.channel)):
        return None
    _, relay = provenance.sink_at
    return relay


def leads_around_nat(relay: str, names: Roles, with_uplink: Network, without_uplink: Network) -> bool:
    """Whether a device whose route to the sink passes a NAT could avoid all NATs over the relay's uplink.

    A path through the hub does not count, because it can go on to the sink without that uplink.
    """
    barriers = Barriers(with_uplink)
    open_edges = [edge for edge in with_uplink.edges() if not barriers.filters(*edge)]
    beside_uplink = hops_from(open_edges, relay, {*with_uplink.leaves, names.hub, *names.sinks})
    former_barriers = Barriers(without_uplink)
    return any(former_barriers.between(names.sink, device) for device in beside_uplink)


def added_links(spec: Spec, layout: Layout, names: Roles) -> frozenset[frozenset[str]]:
    """The ends of the links to the sinks and storage hosts that no `[[link]]` or file lists."""
    pairs = {frozenset((device, sink)) for device in layout.provenance.sink_at for sink in names.sinks}
    pairs.update(frozenset((edge.a, edge.b)) for edge in layout.edges if class_of(edge, names) == "storage")
    for table in link_tables(spec, names):
        pairs.discard(frozenset((table.a, table.b)))
    for channel in spec.channel:
        members = set(names.devices(channel.members, "channel"))
        pairs = {pair for pair in pairs if not pair <= members}
    return frozenset(pairs)


def plain_cables(spec: Spec, layout: Layout, names: Roles, edges: Iterable[Edge]) -> set[frozenset[str]]:
    """The ends of the added links to a sink that `[links.backhaul]` does not describe.

    `edges` are those that take values from their class. If the user has listed backhaul links among them,
    the table was written for those. On a further link, its delay and loss would count twice. Otherwise the
    table can only mean the link to the sink. In a generated shape that link is part of the backhaul.
    """
    if not isinstance(spec.network, Custom | NetworkFile):
        return set()
    backhaul = {frozenset((edge.a, edge.b)): edge for edge in edges if class_of(edge, names) == "backhaul"}
    added = set(added_links(spec, layout, names)).intersection(backhaul)
    listed = [edge for pair, edge in backhaul.items() if pair not in added]
    if isinstance(layout, SiteLayout):
        # A map does not list the uplinks of its LoRaWAN gateways, and the hub is one of these gateways.
        listed = [edge for edge in listed if edge.link_class]
    return added if listed else set()


def _routers_with_nat(spec: Spec, names: Roles) -> tuple[str, ...]:
    """The devices that a `[[link]]` with a NAT attaches to the sink.

    The modem of a generated birdhouse is only its own. In a file, a router without a role is a birdhouse too.
    """
    routers: dict[str, None] = {}
    for link in spec.link:
        if link.nat and SINK in link.between:
            with suppress(InputError):
                routers |= dict.fromkeys(names.device(end, key="") for end in link.between if end != SINK)
    if isinstance(spec.network, NetworkFile):
        return tuple(routers)
    return tuple(name for name in routers if name in names.relays)


def _second_path(layout: Layout, names: Roles) -> str:
    """The last relay that reaches birdhouses without the hub, or else the birdhouse most hops from the hub.

    Releases up to ba9c77e always attached the sink there, so specs written for them may name that link.
    """
    pairs = [(edge.a, edge.b) for edge in layout.edges]
    bottleneck_of = bottlenecks(pairs, names.birdhouses)
    for relay in reversed(names.relays):
        if relay in bottleneck_of and bottleneck_of[relay] != bottleneck_of.get(names.hub):
            return relay
    hops = hops_from(pairs, names.hub)
    return max(reversed(names.birdhouses), key=lambda name: hops.get(name, 0))


def _named_pairs(spec: Spec, names: Roles) -> Iterator[set[str]]:
    """The ends of the links that the spec's links and faults name."""
    faults = (*spec.fault, *spec.random_fault, *spec.cascade)
    pairs = [link.between for link in spec.link] + [fault.between for fault in faults]
    for between in pairs:
        with suppress(InputError):
            yield {names.device(end, key="") for end in between or ()}


def _is_on_a_channel(relay: str, spec: Spec, names: Roles) -> bool:
    """Whether a channel replaces the relay's backhaul."""
    for channel in spec.channel:
        with suppress(InputError):
            members = names.devices(channel.members, key="")
            backhaul_members = {names.hub, *names.relays}.intersection(members)
            if relay in members and len(backhaul_members) > 1:
                return True
    return bool(spec.links.backhaul.shared)
