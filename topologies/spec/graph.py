"""Distances, connected parts and single points of failure of a physical graph.

A graph is a list of edges between device names. `leaves` are devices that do not forward: a path may begin or
end at one, but never passes through it.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter, deque
from collections.abc import Collection, Iterable, Iterator, Sequence

_VIRTUAL_ROOT = ""
"""An imaginary device that is linked to several real ones, so that one search starts from all of them."""
_NO_PARENT = ""
"""The parent of the device at which a search starts."""


def hops_from(edges: Iterable[tuple[str, str]], start: str, leaves: Collection[str] = ()) -> dict[str, int]:
    """The hop count from `start` to every reachable device, nearest first. No path crosses `leaves`."""
    hops: dict[str, int] = {}
    for device, parent in _reached(_peers(edges), start, leaves).items():
        if parent == _NO_PARENT:
            hops[device] = 0
        else:
            hops[device] = hops[parent] + 1
    return hops


def senders_to(hops: Iterable[tuple[str, str]], target: str, leaves: Collection[str]) -> Collection[str]:
    """The devices with a path to `target` along directed hops."""
    senders: dict[str, list[str]] = {}
    for sender, receiver in hops:
        senders.setdefault(receiver, []).append(sender)
    return _reached(senders, target, leaves)


def bottlenecks(edges: Iterable[tuple[str, str]], birdhouses: Sequence[str]) -> dict[str, str]:
    """Find the bottleneck of each device that can reach a birdhouse.

    A device may have to pass certain other devices, whichever path to a birdhouse it takes. The farthest of
    these is its bottleneck. If there is none, the device is its own bottleneck. Here the bottleneck of hub,
    relay2 and relay1 is relay1:

        hub --- relay2 --- relay1 --- cam1
                              |
                            cam2

    By Menger's theorem, two devices have disjoint paths to birdhouses if their bottlenecks differ. If there
    is only one birdhouse, both paths may end there.
    """
    root = birdhouses[0] if len(birdhouses) == 1 else _VIRTUAL_ROOT
    root_edges = [(root, birdhouse) for birdhouse in birdhouses if birdhouse != root]
    peers = _peers([*edges, *root_edges])

    bottleneck_of = {root: root}
    parents_first = reversed(list(_depth_first(peers, root)))
    for device, parent, needs_parent in parents_first:
        parent_is_behind_bottleneck = bottleneck_of[parent] != parent
        if parent != root and (needs_parent or parent_is_behind_bottleneck):
            bottleneck_of[device] = bottleneck_of[parent]
        else:
            bottleneck_of[device] = device
    return bottleneck_of


def part_sizes(edges: Iterable[tuple[str, str]], devices: Iterable[str]) -> list[int]:
    """The number of devices in each connected part, largest first."""
    peers = _peers(edges)
    seen: set[str] = set()
    sizes = []
    for device in devices:
        if device not in seen:
            part = _reached(peers, device)
            seen.update(part)
            sizes.append(len(part))
    return sorted(sizes, reverse=True)


def cut_off_by(
    edges: Iterable[tuple[str, str]],
    birdhouses: Iterable[str],
    sinks: Sequence[str],
    leaves: Collection[str] = (),
) -> dict[str, int]:
    """Count the other birdhouses that each device's failure cuts off from all sinks.

    Sinks, and devices that cut off none, are left out. A device comes after those that it cuts off.
    """
    root_edges = [(_VIRTUAL_ROOT, sink) for sink in sinks]
    dominator_of = _dominators(_peers([*edges, *root_edges]), set(leaves))
    birdhouses_at = Counter(birdhouses)  # 1 for a birdhouse, and 0 for any other device
    cut_off = Counter[str]()
    # Farthest first, so that each count is complete before it is passed on.
    devices = list(reversed(dominator_of))
    for device in devices:
        cut_off[dominator_of[device]] += birdhouses_at[device] + cut_off[device]
    return {device: cut_off[device] for device in devices if cut_off[device] and device not in sinks}


def _dominators(peers: dict[str, list[str]], leaves: set[str]) -> dict[str, str]:
    """The nearest dominator of each reachable device. Each device comes after its dominator.

    A dominator of a device lies on every path from the root to it, so its failure cuts that device off.
    The dominators form a tree. No path crosses a leaf, so the tree is built without the leaves. Each leaf
    then goes below the lowest common ancestor of its peers.
    """
    forwarding = {device: [peer for peer in own if peer not in leaves] for device, own in peers.items()}
    dominator_of: dict[str, str] = {}
    for device, parent, needs_parent in reversed(list(_depth_first(forwarding, _VIRTUAL_ROOT))):
        dominator_of[device] = parent if needs_parent else dominator_of[parent]

    # Walk down the tree, and number the devices. The common ancestor of the current device and an earlier one
    # is the last device on the current path whose number is not above that of the earlier one.
    children_first = [device for device, _, _ in _depth_first(_peers(dominator_of.items()), _VIRTUAL_ROOT)]
    order = [_VIRTUAL_ROOT, *reversed(children_first)]
    path: list[int] = []
    first_peer: dict[str, int] = {}
    for number, device in enumerate(order):
        while path and order[path[-1]] != dominator_of[device]:
            path.pop()
        path.append(number)
        for peer in peers.get(device, ()):
            if peer in leaves:
                ancestor = path[bisect_right(path, first_peer.setdefault(peer, number)) - 1]
                dominator_of[peer] = order[ancestor]
    return dominator_of


def _depth_first(peers: dict[str, list[str]], root: str) -> Iterator[tuple[str, str, bool]]:
    """Yield `(device, parent, needs_parent)` for a depth-first search, with children before their parents.

    `needs_parent` is true if every path from the device to the root passes its parent.

    Removing each device in turn and searching again would take quadratic time. One search is enough
    (Hopcroft and Tarjan 1973). It numbers the devices as it visits them. For each device it also keeps the
    earliest number that its subtree has a link to, known as the low point. A link to a device that was
    visited before the parent is a way around the parent.

    For example, the line root - a - b gets the numbers 0, 1 and 2. The earliest link of b goes to 1, so b
    needs a. With a further link from b to the root it goes to 0, and b no longer needs a.
    """
    visit_number = {root: 0}
    earliest_link = {root: 0}
    # The path from the root to the current device, with the peers that each device has yet to try.
    path = [(root, iter(peers.get(root, ())))]
    while path:
        device, untried_peers = path[-1]
        peer = next(untried_peers, None)
        if peer is None:
            # The device's subtree is complete, so go back to its parent.
            path.pop()
            if path:
                parent, _ = path[-1]
                earliest_link[parent] = min(earliest_link[parent], earliest_link[device])
                needs_parent = earliest_link[device] >= visit_number[parent]
                yield device, parent, needs_parent
        elif peer in visit_number:
            earliest_link[device] = min(earliest_link[device], visit_number[peer])
        else:
            # The peer is new, so it becomes a child of this device.
            visit_number[peer] = len(visit_number)
            earliest_link[peer] = visit_number[peer]
            path.append((peer, iter(peers[peer])))


def _peers(edges: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    peers: dict[str, list[str]] = {}
    for a, b in edges:
        peers.setdefault(a, []).append(b)
        peers.setdefault(b, []).append(a)
    return peers


def _reached(peers: dict[str, list[str]], start: str, leaves: Collection[str] = ()) -> dict[str, str]:
    """Breadth-first search from `start`: every reachable device with its parent, nearest first."""
    parent_of = {start: _NO_PARENT}
    queue = deque([start])
    while queue:
        device = queue.popleft()
        for peer in peers.get(device, ()):
            if peer not in parent_of:
                parent_of[peer] = device
                if peer not in leaves:
                    queue.append(peer)
    return parent_of
