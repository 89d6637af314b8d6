"""Applies a channel's `signal`: which pairs can hear each other, and what a user should know about it."""

from __future__ import annotations

import tomllib
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from importlib import resources
from math import dist
from typing import Any

import msgspec

from topologies.network.file_links import with_profile
from topologies.network.roles import Roles
from topologies.rules import specs as rules
from topologies.spec.files.graph import listed
from topologies.spec.graph import hops_from
from topologies.spec.limits import PAIR_LEGS_MAX
from topologies.spec.model import Spec
from topologies.spec.motion import SignalSettings
from topologies.spec.shapes import Geometric
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError
from underlay.network import Channel, Link, Network
from underlay.radio.access_rules import DB_PER_FACTOR
from underlay.radio.coverage import Coverage
from underlay.radio.motion import Track
from underlay.radio.path_loss import SignalModel

_SAMPLES = 200
_SAMPLED_PAIRS_MAX = 200_000
_DESCRIBED_MAX = 6
_SHADOWING_SIGMAS = 5


def signal_model(settings: SignalSettings, profile: str, key: str) -> SignalModel:
    """The profile's model with the spec's overrides. Raises InputError."""
    text = resources.files("topologies").joinpath("profile_data", "signals.toml").read_text(encoding="utf-8")
    values: dict[str, Any] = {}
    for pattern, table in tomllib.loads(text).items():
        if fnmatchcase(profile, pattern):
            values |= table
    values |= {name: value for name, value in msgspec.structs.asdict(settings).items() if value is not None}
    if missing := [
        f.name for f in msgspec.structs.fields(SignalModel) if f.required and f.name not in values
    ]:
        raise InputError(
            f"the profile {profile} has no signal parameters", key=key, hint=f"give {', '.join(missing)}"
        )
    try:
        return msgspec.convert(values, SignalModel)
    except msgspec.ValidationError as error:
        raise InputError(str(error), key=key) from error


def heard_m(spec: Spec, side_m: float) -> float:
    """The distance beyond which no two devices of a `geometric` network hear each other."""
    radio = with_profile(spec.links.radio)
    assert radio.signal is not None
    if any(each.track or each.position_m or each.position_deg for each in spec.device):
        return 2 * side_m  # They are not where the shape put them.
    model = signal_model(radio.signal, radio.profile or "ideal", "links.radio.signal")
    luckiest_dbm = model.sensitivity_dbm - _SHADOWING_SIGMAS * model.shadowing_db
    return max(1.0, msgspec.structs.replace(model, sensitivity_dbm=luckiest_dbm).range_m)


def within_range(
    channels: Sequence[Channel], links: Sequence[Link], tracks: Mapping[str, Track], spec: Spec
) -> list[Channel]:
    """The channels without the pairs that are never in range. Raises InputError.

    A device that nobody hears is a result, not an error. So the nearest of the other pairs stay where a
    channel would be empty or the network would fall apart. Nothing passes between them.
    """
    if not any(channel.signal for channel in channels):
        return list(channels)
    kept = [set(_meeting(channel, tracks, spec)) for channel in channels]
    moving = {name for name, track in tracks.items() if track.moves}
    starts_m = {name: track.position_m(0.0) for name, track in tracks.items()}
    edges, spare = [(link.a, link.b) for link in links], []
    for number, channel in enumerate(channels):
        for a, b in channel.pairs:
            if spec.roaming and a in moving and b in moving:
                continue  # Stations do not forward.
            if (a, b) in kept[number]:
                edges.append((a, b))
            else:
                spare.append((dist(starts_m[a], starts_m[b]), number, a, b))
    if spare:
        from networkx.utils import UnionFind

        parts: UnionFind[str] = UnionFind()
        for edge in edges:
            parts.union(*edge)
        for _, number, a, b in sorted(spare):
            if parts[a] != parts[b] or not kept[number]:
                parts.union(a, b)
                kept[number].add((a, b))
    return [_with_pairs(channel, pairs) for channel, pairs in zip(channels, kept, strict=True)]


def _meeting(channel: Channel, tracks: Mapping[str, Track], spec: Spec) -> Iterable[tuple[str, str]]:
    """The pairs that are in range at some time of the run."""
    if channel.signal is None:
        return channel.pairs
    key, members = f"channel {channel.name}", channel.members
    if unplaced := [member for member in members if member not in tracks]:
        raise InputError(
            f"`signal` needs the position of {listed(unplaced)}",
            key=key,
            hint="give position_m or track in a [[device]]",
        )
    turns = {member: sum(1 for _ in tracks[member].turns_s(spec.duration_s)) for member in members}
    if sum(turns[a] + turns[b] for a, b in channel.pairs) > PAIR_LEGS_MAX:
        raise InputError(
            f"its pairs have more than {PAIR_LEGS_MAX:,} waypoints together",
            key=key,
            hint="list `pairs`, or use fewer members or waypoints",
        )
    coverage = Coverage(channel.signal, tracks, spec.seed)
    return (pair for pair in channel.pairs if any(coverage.contacts(*pair, spec.duration_s)))


def _with_pairs(channel: Channel, pairs: Collection[tuple[str, str]]) -> Channel:
    if channel.signal and not pairs:
        raise InputError(
            f"no two members come within its range of {channel.signal.range_m:,.0f} m during the run",
            key=f"channel {channel.name}",
            hint="move them closer, or raise signal.tx_power_dbm",
        )
    return msgspec.structs.replace(channel, pairs=tuple(pair for pair in channel.pairs if pair in pairs))


def describe_motion(network: Network, duration_s: float) -> Iterator[str]:
    """Lines for `birdhouse check`."""
    for channel in network.channels:
        if model := channel.signal:
            fast = msgspec.structs.replace(model, sensitivity_dbm=model.sensitivity_dbm + model.rates[-1][0])
            slower = f", and is slower beyond {fast.range_m:,.0f} m" if len(model.rates) > 1 else ""
            yield f"{channel.name} reaches {model.range_m:,.0f} m{slower}"
    moving = [
        (device.name, device.track) for device in network.devices if device.track and device.track.moves
    ]
    for name, track in moving[:_DESCRIBED_MAX]:
        start, end = ([round(at_m) for at_m in track.position_m(at_s)] for at_s in (0.0, duration_s))
        yield f"{name} moves {track.length_m(duration_s):,.0f} m, from {start} to {end}"
    if len(moving) > _DESCRIBED_MAX:
        yield f"and {len(moving) - _DESCRIBED_MAX:,} more"


def motion_diagnostics(
    network: Network, names: Roles, spec: Spec, unheard: Sequence[str]
) -> Iterator[Diagnostic]:
    """Report ignored motion, and devices without a path to the sink, at times or (`unheard`) ever."""
    yield from _range_diagnostics(network, spec, unheard)
    moving = {device.name: device.track for device in network.devices if device.track and device.track.moves}
    if not moving and not any(each.signal and _handicaps_db(each) for each in network.channels):
        return
    roving = {name for each in network.channels if each.signal for name in each.members} & moving.keys()
    if tied := [link.name for link in network.links if roving & {link.a, link.b}]:
        yield rules.MOTION_IGNORED("a link keeps a moving device connected at any distance", subjects=tied)
    if late := [name for name, track in moving.items() if not track.length_m(spec.duration_s)]:
        yield rules.MOTION_IGNORED("the track lies outside the run", "Adjust track.start_s.", subjects=late)
    for name, share in _cut_off_shares(network, names, spec):
        if name not in unheard:
            message = f"out of range, with no path to the sink, for up to {max(share, 0.01):.0%} of the run"
            yield rules.OUT_OF_RANGE(message, subjects=[name], magnitude=share)


def _range_diagnostics(network: Network, spec: Spec, unheard: Sequence[str]) -> Iterator[Diagnostic]:
    if unheard:
        channels = [each for each in network.channels if set(each.members) & set(unheard)]
        why = [f"{each.name} reaches {each.signal.range_m:,.0f} m" for each in channels if each.signal]
        if any(each.access and each.access.class_a for each in channels):
            why.append("devices in class_a do not hear each other")
        message = "; ".join(("never in range of a device with a path to the sink", *why))
        yield rules.NEVER_IN_RANGE(message, subjects=unheard)
    range_m = spec.network.range_m if isinstance(spec.network, Geometric) else None
    for channel in network.channels:
        if channel.name == "radio" and channel.signal and range_m and range_m < channel.signal.range_m:
            message = (
                f"cuts off the signal at {range_m:g} m, though it reaches {channel.signal.range_m:,.0f} m"
            )
            yield rules.RANGE_CAPPED(message, "Remove it to use the signal's range.", key="network.range_m")


def silent_pairs(network: Network, names: Roles, spec: Spec) -> frozenset[tuple[str, str]]:
    """The neighbours that join a device to the sink's part of the network, but never hear each other.

    They are out of range for the whole run, or both in class A. Routes use them for want of anything better,
    but whatever counts paths or gives reasons must not.
    """
    heard, silent = [(link.a, link.b) for link in network.links], list[tuple[str, str]]()
    for channel in network.channels:
        coverage = network.coverage(channel, spec.seed)
        class_a = set(channel.access.class_a if channel.access else ())
        for pair in channel.pairs:
            near = coverage is None or any(coverage.contacts(*pair, spec.duration_s))
            (heard if near and not class_a.issuperset(pair) else silent).append(pair)
    if not silent:
        return frozenset()
    reached, wired = hops_from(heard, names.sink), {frozenset(pair) for pair in heard}
    unheard = ((a, b) for a, b in silent if not (a in reached and b in reached))
    return frozenset(hop for a, b in unheard if frozenset((a, b)) not in wired for hop in ((a, b), (b, a)))


def _cut_off_shares(network: Network, names: Roles, spec: Spec) -> list[tuple[str, float]]:
    """The share of evenly spaced instants at which a birdhouse has no path; the worst first."""
    samples = max(5, min(_SAMPLES, _SAMPLED_PAIRS_MAX // sum(1 for _ in network.edges())))
    channels = [(each, network.coverage(each, spec.seed), _handicaps_db(each)) for each in network.channels]
    cut_off = Counter[str]()
    for time_s in ((n + 0.5) * spec.duration_s / samples for n in range(samples)):
        edges = [(link.a, link.b) for link in network.links]
        edges += [
            pair
            for channel, coverage, handicaps_db in channels
            for pair in channel.pairs
            if coverage is None
            or coverage.model.audible(
                coverage.signal_dbm(*pair, time_s) - max(handicaps_db.get(end, 0.0) for end in pair)
            )
        ]
        reached = hops_from(edges, names.sink)
        cut_off.update(name for name in names.birdhouses if name not in reached)
    return [(name, count / samples) for name, count in cut_off.most_common()]


def _handicaps_db(channel: Channel) -> dict[str, float]:
    """The sensitivity that devices lose by a spreading factor below the channel's."""
    access = channel.access
    if access is None or access.spreading_factor is None:
        return {}
    return {name: (access.spreading_factor - own.factor) * DB_PER_FACTOR for name, own in access.spreading}
