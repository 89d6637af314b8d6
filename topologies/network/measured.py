"""Gives links and channels the measurements of their network file, in place of the profile's loss."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from functools import lru_cache

from msgspec.structs import replace

from topologies.network.motion.signals import signal_model
from topologies.network.regions import gateway_gain_db
from topologies.network.roles import Roles
from topologies.rules import specs as rules
from topologies.spec.files.links import AsymmetricEdge
from topologies.spec.graph import senders_to
from topologies.spec.layout import Edge, Sample
from topologies.spec.model import ChannelSettings, LinkSettings, Spec
from topologies.spec.named_shapes import NetworkFile
from topologies.spec.profiles import link_profile
from topologies.spec.tables.motion import SignalSettings
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError
from underlay.links.link import LinkSpec
from underlay.links.measured import Series
from underlay.network import Channel, Link, Network
from underlay.radio.access_rules import STANDARDS
from underlay.radio.path_loss import SignalModel


def measured_link(
    link: Link, edge: Edge, settings: LinkSettings, retries: int | None, names: Roles, spec: Spec
) -> Link:
    """Apply an edge's measurements to a private link. Raises InputError.

    The link repeats a lost frame up to `retries` times. None selects the profile's number.
    """
    if not edge.samples or "loss_ratio" in settings.given():
        return link
    if retries is None:
        profile = link_profile(settings.profile or "ideal")
        retries = STANDARDS[profile.csma].retries if profile.access == "csma" else 0
    gateways = [end for end in (link.a, link.b) if names.roles[end] != "birdhouse"]
    up = _series(edge.samples[link.a], settings, spec, to_gateway=link.b in gateways)
    down = _series(edge.samples[link.b], settings, spec, to_gateway=link.a in gateways)
    link = replace(link, forward=_replaying(link.forward, replace(up, retries=retries)))
    if settings.down and "loss_ratio" in settings.down.given():
        return link
    return replace(link, backward=_replaying(link.backward, replace(down, retries=retries)))


def measured_channel(
    channel: Channel, edges: Sequence[Edge], settings: ChannelSettings, key: str, spec: Spec
) -> Channel:
    """Apply the edges' measurements to the matching pairs of a channel. Raises InputError."""
    if settings.signal or "loss_ratio" in settings.given():
        return channel
    samples: dict[tuple[str, str], Sequence[Sample]] = {}
    for edge in edges:
        samples.update(_on_channel(edge))
    overridden_hops = {(a, b) for a, b, _ in channel.pair_specs}
    hops: list[tuple[str, str]] = []
    for a, b in channel.pairs:
        hops += [hop for hop in ((a, b), (b, a)) if hop not in overridden_hops]
    gateways: set[str] = set()
    if channel.end_devices:
        gateways = set(channel.members) - set(channel.end_devices)
    measured: list[tuple[str, str, Series]] = []
    for sender, receiver in hops:
        if (sender, receiver) in samples:
            series = _series(samples[sender, receiver], settings, spec, to_gateway=receiver in gateways)
            measured.append((sender, receiver, series))
    if not measured:
        return channel
    if channel.common:
        hint = "remove it, or set network.link_values = false"
        raise InputError("the file's measurements already include all loss", key=f"{key}.common", hint=hint)
    if settings.sensing_hops is not None:
        problem = "has no effect, because the file's measurements decide who senses whom"
        raise InputError(problem, key=f"{key}.sensing_hops", hint="remove it")
    if channel.access:
        channel = replace(channel, access=replace(channel.access, sensing_hops=1))
    # With CSMA or ALOHA, the medium access applies the measurements to each attempt. An ideal queue sends
    # only once, so there the spec of each pair applies them.
    lossless = _replaying(channel.spec, None)
    pair_specs = list(channel.pair_specs)
    for sender, receiver, series in measured:
        hop_spec = lossless if channel.access else _replaying(lossless, series)
        pair_specs.append((sender, receiver, hop_spec))
    pair_specs.sort(key=lambda pair_spec: pair_spec[:2])  # By sender and receiver.
    default_spec = lossless if len(measured) == len(hops) else channel.spec
    return replace(channel, spec=default_spec, pair_specs=tuple(pair_specs), measured=tuple(measured))


def without_unheard_pairs(channel: Channel, edges: Sequence[Edge]) -> Channel:
    """Remove each pair of surveyed members that the file does not list. Such a pair is out of range."""
    surveyed = {end for a, b, _ in channel.measured for end in (a, b)}
    if not surveyed:
        return channel
    listed = {frozenset((edge.a, edge.b)) for edge in edges}
    listed |= {frozenset((a, b)) for a, b, _ in channel.pair_specs}
    pairs = (pair for pair in channel.pairs if frozenset(pair) in listed or not surveyed.issuperset(pair))
    return replace(channel, pairs=tuple(pairs))


def unheard_devices(network: Network, names: Roles, reached: Collection[str]) -> Iterator[Diagnostic]:
    """Report those of the `reached` birdhouses whose every path to a sink has a hop that delivers nothing."""
    dead_hops = {(a, b) for a, b, series in network.measured if not any(series.delivery_ratios)}
    if not dead_hops:
        return
    neighbours = network.neighbours()
    hops = [(a, b) for a in neighbours for b in neighbours[a] if (a, b) not in dead_hops]
    connected = {sender for sink in names.sinks for sender in senders_to(hops, sink, leaves=())}
    unheard = [name for name in names.birdhouses if name in reached and name not in connected]
    if unheard:
        yield rules.NEVER_IN_RANGE("the measurements have no path towards the sink", subjects=unheard)


def _on_channel(edge: Edge) -> Iterator[tuple[tuple[str, str], Sequence[Sample]]]:
    """Yield both directions of an edge with their samples, for use on a channel.

    A plain loss ratio in the file also counts as a measurement, because a channel simulates the retries
    itself.
    """
    back = edge.back if isinstance(edge, AsymmetricEdge) else edge
    for sender, receiver, direction in ((edge.a, edge.b, edge), (edge.b, edge.a, back)):
        if edge.samples:
            yield (sender, receiver), edge.samples[sender]
        elif "loss_ratio" in direction.converted:
            delivery_ratio = 1.0 - direction.converted["loss_ratio"]
            yield (sender, receiver), [Sample(0.0, delivery_ratio)]


def _replaying(spec: LinkSpec, series: Series | None) -> LinkSpec:
    return replace(spec, loss_ratio=0.0, attempt_loss_ratio=0.0, measured=series)


def _series(samples: Sequence[Sample], settings: LinkSettings, spec: Spec, *, to_gateway: bool) -> Series:
    """Build a series from the samples before the end of the run.

    If a sample has only a signal strength, its delivery ratio is computed from the receiver's model.
    """
    assert isinstance(spec.network, NetworkFile)
    sensitivity_dbm = spec.network.survey.sensitivity_dbm
    gain_db = 0.0
    if to_gateway:
        gain_db = gateway_gain_db(settings, spec.lorawan, own_receiver=sensitivity_dbm is not None)
    rows: list[tuple[float, float | None, float | None]] = []
    for time_s, ratio, signal_dbm in samples:
        if time_s >= spec.duration_s:
            break
        if ratio is None and signal_dbm is not None:
            receiver = _receiver(settings.profile or "ideal", sensitivity_dbm)
            rows.append((time_s, 1.0 - receiver.loss_ratio(signal_dbm + gain_db), signal_dbm))
        else:
            rows.append((time_s, ratio, signal_dbm))
    times_s, ratios, signals_dbm = zip(*rows, strict=True)
    return Series(times_s, ratios, signals_dbm)


@lru_cache
def _receiver(profile: str, sensitivity_dbm: float | None) -> SignalModel:
    """The signal model of a measured link. Only its sensitivity matters, because the signal is given."""
    key = "network.survey.sensitivity_dbm"
    if sensitivity_dbm is not None:
        return SignalModel(tx_power_dbm=0, sensitivity_dbm=sensitivity_dbm, reference_loss_db=0, exponent=2)
    try:
        return signal_model(SignalSettings(), profile, key)
    except InputError as error:
        problem = f"the file gives a signal, but the profile {profile} has no sensitivity"
        raise InputError(problem, key=key, hint="set this key, or choose a radio profile") from error
