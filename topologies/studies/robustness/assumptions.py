"""Lists the defaults that a spec relies on, with other plausible values.

docs/reference/analysis-rules.md has the sources.
A default is listed only if it has an effect in this spec, and
the user did not set its key.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from topologies.faults.timeline import timeline
from topologies.network.assumptions import shareable_profile
from topologies.network.sharing import shares_by_default
from topologies.network.topology import build_topology
from topologies.spec.architectures.caching import STOCK_OPTIONS, CachingOptions
from topologies.spec.model import LinkSettings
from topologies.spec.profiles import link_profile
from topologies.spec.reader import errors_in_file, lists_every_key, parse_toml
from topologies.spec.tables.motion import SignalSettings
from topologies.spec.tables.route_repair import DEFAULT_REPAIR_S, repair_s
from topologies.spec.variants import options_of
from topologies.spec_source import SpecSource
from underlay.faults import Crash
from underlay.links.duty_cycle import PERIOD_S
from underlay.links.link import LinkSpec
from underlay.network import Network
from underlay.paths.transmissions import measured_changes
from underlay.radio.sensing import span_hops

ASSUMED = "assumed"
_FADES = ((0, "independent losses", ASSUMED), (2, "fades of 2 s", ASSUMED))
_LOSS_KEY = "profile_loss"
_HIGH_LOSS_MIN = 0.01
"""The lowest loss for the case "more frame loss". Three times a loss of 0.01 % would test nothing."""
_ATTEMPT_KEY = "attempt_loss_ratio"
_PATH_LOSS_DB = 10
"""How far measured signals scatter around a model (docs/design/validation.md)."""
_UNICAST_ONLY = ("star", "caching", "unconfirmed", "offload")
_REPAIR_KEY = "route_convergence_s"
_DUTY_KEY = "duty_cycle_period_s"
_DUTY_RULES = (
    (int(PERIOD_S), "an hourly duty-cycle budget", "ERC Recommendation 70-03"),
    (0, "a duty-cycle pause after each frame", ASSUMED),
)
"""A budget allows the bursts that handshakes need. Pauses do not, although the airtime is the same."""
_HopsOf = Callable[[Network], list[LinkSpec]]
_STACK_KEYS = ("deaf_backoff", "sends_all_fragments")
_SENSING_KEY = "sensing_hops"
_SENSING_HOPS = {
    1: "carrier sense over 1 hop",
    2: "carrier sense over 2 hops",
    3: "carrier sense over 3 hops",
}


class Alternative(NamedTuple):
    """Another value for an assumption."""

    label: str
    """Follows the word "with", as in `with fades of 2 s`."""
    overrides: dict[str, Any]
    basis: str = ASSUMED
    """Where the value comes from."""


class Assumption(NamedTuple):
    name: str
    cases: list[Alternative]


_REPAIRS = [
    Alternative("route repair in 1 s", {_REPAIR_KEY: 1}),
    Alternative(f"route repair in {repair_s('babel'):g} s", {_REPAIR_KEY: "babel"}, "Babel, measured"),
    Alternative(f"route repair in {repair_s('rpl'):g} s", {_REPAIR_KEY: "rpl"}, "RPL's timer"),
]


def open_assumptions(
    source: SpecSource,
    variants: Sequence[Mapping[str, Any]] = ({},),
    *,
    crashes: bool = False,
    architectures: Sequence[str] = (),
) -> list[Assumption]:
    """The assumptions that affect at least one variant, and that no variant sets. Raises InputError.

    Args:
        variants: the overrides of each version of the spec that is compared.
        crashes: whether the caller adds crashes, as `--kill` does.
        architectures: those that are run, without their variants' names.
    """
    with errors_in_file(source.file):
        specs = [_Variant(source, overrides) for overrides in variants]
        user_keys = {key for inspected in specs for key in inspected.keys_set()}
        fades = _hop_cases(specs, user_keys, "fade_s", _FADES, _lossy)
        losses = _loss_cases(specs)
        repairs = _repair_cases(specs, user_keys, crashes=crashes)
        duty_rules = _hop_cases(specs, user_keys, _DUTY_KEY, _DUTY_RULES, _duty_limited)
    sharing = _sharing_cases(specs, user_keys)
    assumptions = [
        Assumption("frame loss", losses),
        Assumption("loss without retries", _attempt_loss_cases(specs, architectures)),
        Assumption("path loss", _path_loss_cases(specs)),
        Assumption("fade length", fades),
        Assumption("route repair time", repairs),
        Assumption("channel sharing", sharing),
        Assumption("duty-cycle rule", duty_rules),
        Assumption("sensing range", _sensing_cases(specs)),
        Assumption("radio stack", _stack_cases(specs)),
        Assumption("CoAP's timers", _coap_cases(specs, architectures)),
    ]
    return [assumption for assumption in assumptions if assumption.cases]


def _hop_cases(
    variants: Sequence[_Variant],
    user_keys: set[str],
    name: str,
    values: Sequence[tuple[int, str, str]],
    hops_of: _HopsOf,
) -> list[Alternative]:
    """An alternative for each value, label and basis with which the link key `name` changes some hop."""
    cases = []
    for value, label, basis in values:
        keys = [key for variant in variants for key in variant.hop_keys(name, value, hops_of, user_keys)]
        if keys:
            cases.append(Alternative(label, dict.fromkeys(keys, value), basis))
    return cases


def _repair_cases(variants: Sequence[_Variant], user_keys: set[str], *, crashes: bool) -> list[Alternative]:
    if _REPAIR_KEY in user_keys:
        return []
    if crashes or any(variant.reroutes() for variant in variants):
        return _REPAIRS
    return []


def _sharing_cases(variants: Sequence[_Variant], user_keys: set[str]) -> list[Alternative]:
    overrides: dict[str, Any] = {}
    for variant in variants:
        overrides |= {key: True for key in variant.sharing_keys() if key not in user_keys}
    if not overrides:
        return []
    return [Alternative("a shared radio channel", overrides)]


def _loss_cases(variants: Sequence[_Variant]) -> list[Alternative]:
    """Alternatives with less and more loss, for each profile whose default loss is in use."""
    user_losses = variants[0].profile_loss
    if any(variant.profile_loss != user_losses for variant in variants):
        return []  # The user sweeps the key.
    assumed = {
        name: link_profile(name).loss_ratio for variant in variants for name in variant.lossy_profiles()
    }
    if not assumed:
        return []
    less = {name: round(ratio / 10, 9) for name, ratio in assumed.items()}
    more = {name: max(round(3 * ratio, 9), _HIGH_LOSS_MIN) for name, ratio in assumed.items()}
    return [
        Alternative("less frame loss", {_LOSS_KEY: user_losses | less}),
        Alternative("more frame loss", {_LOSS_KEY: user_losses | more}),
    ]


def _attempt_loss_cases(variants: Sequence[_Variant], architectures: Sequence[str]) -> list[Alternative]:
    """Alternatives with a lower and a higher `attempt_loss_ratio`.

    The key is an error without a channel, so it is varied only if every variant uses its default. If the
    variants have different defaults, the alternatives lie below and above all of them.
    """
    assumed = [variant.assumed_attempt_losses() for variant in variants]
    used = [key for variant in variants for key in variant.used_attempt_loss_keys(architectures)]
    less, more = {}, {}
    for key in used:
        if all(key in ratios for ratios in assumed):
            less[key] = round(min(ratios[key] for ratios in assumed) / 10, 9)
            more[key] = round(max(ratios[key] for ratios in assumed) * 3, 9)
    if not less:
        return []
    return [Alternative("less loss without retries", less), Alternative("more loss without retries", more)]


def _path_loss_cases(variants: Sequence[_Variant]) -> list[Alternative]:
    """Alternatives with less and more path loss.

    A key is varied only if it applies to every variant and none sets it. Otherwise it could give a signal
    model to a channel that has none.
    """
    keys = sorted(set.intersection(*(set(variant.path_loss_keys()) for variant in variants)))
    if not keys:
        return []
    return [
        Alternative(f"{_PATH_LOSS_DB} dB {word} path loss", dict.fromkeys(keys, loss_db), "measured scatter")
        for word, loss_db in (("less", -_PATH_LOSS_DB), ("more", _PATH_LOSS_DB))
    ]


def _sensing_cases(variants: Sequence[_Variant]) -> list[Alternative]:
    """The other sensing ranges. A key is varied only if it applies to every variant and none sets it."""
    ranges = [variant.other_sensing_hops() for variant in variants]
    keys = sorted(set.intersection(*map(set, ranges)))
    cases = []
    for hops, label in _SENSING_HOPS.items():
        overrides = {key: hops for key in keys if any(hops in others[key] for others in ranges)}
        if overrides:
            cases.append(Alternative(label, overrides))
    return cases


def _stack_cases(variants: Sequence[_Variant]) -> list[Alternative]:
    """The alternative with IoT-LAB's radio stack.

    Its keys are an error without CSMA, so they are varied only if they apply to every variant and none sets
    them.
    """
    keys = set.intersection(*(set(variant.stack_keys()) for variant in variants))
    if not keys:
        return []
    return [Alternative("IoT-LAB's radio stack", dict.fromkeys(sorted(keys), True), "RIOT, measured")]


def _coap_cases(variants: Sequence[_Variant], architectures: Sequence[str]) -> list[Alternative]:
    """Caching fits its timers and its window to the network, but many devices have the standard's built in.

    If the user has set one of them, the others alone would not make the case standard.
    """
    if "caching" not in architectures or any(variant.sets_coap_timers() for variant in variants):
        return []
    overrides = {f"caching.{option}": value for option, value in STOCK_OPTIONS.items()}
    return [Alternative("stock CoAP", overrides, "RFC 7252, RFC 7641")]


class _Variant:
    """One version of the spec, and the keys that would have an effect on it."""

    def __init__(self, source: SpecSource, overrides: Mapping[str, Any]) -> None:
        self._source = source
        self._overrides = overrides
        self._spec = spec = source.read(overrides.items())
        self._topology = build_topology(spec, source.file.parent)
        self.profile_loss = spec.profile_loss
        self._classes = msgspec.structs.asdict(spec.links)
        self._tables: dict[str, LinkSettings] = {
            **{f"links.{kind}": table for kind, table in self._classes.items()},
            **{f"channel.{n}": table for n, table in enumerate(spec.channel)},
            # A link without its own profile inherits from its class.
            **{f"link.{n}": table for n, table in enumerate(spec.link) if table.profile},
        }
        explicit = {table.name: f"channel.{n}" for n, table in enumerate(spec.channel)}
        channels = {
            explicit.get(channel.name, f"links.{channel.name}"): channel
            for channel in self._topology.network.channels
        }
        # Links with their own profile form a channel that has no table, and so no keys to vary.
        self._channels = {name: channel for name, channel in channels.items() if name in self._tables}

    def keys_set(self) -> Iterator[str]:
        """The keys of assumptions that the user has decided."""
        for name, table in self._tables.items():
            if table.given().keys() & {"fade_s", "burst_frames"}:
                yield f"{name}.fade_s"
            if _DUTY_KEY in table.given():
                yield f"{name}.{_DUTY_KEY}"
        for kind, link_class in self._classes.items():
            if link_class.shared is not None:
                yield f"links.{kind}.shared"
        in_file = self._file_chooses(_REPAIR_KEY)
        if in_file or _REPAIR_KEY in self._overrides or self._spec.route_convergence_s != DEFAULT_REPAIR_S:
            yield _REPAIR_KEY

    def sets_coap_timers(self) -> bool:
        _, options = options_of(self._spec, "caching")
        defaults = CachingOptions()
        for option in STOCK_OPTIONS:
            key = f"caching.{option}"
            differs = getattr(options, option) != getattr(defaults, option)
            if differs or _has_key(self._overrides, key) or self._file_chooses(key):
                return True
        return False

    def _file_chooses(self, key: str) -> bool:
        written = parse_toml(self._source.text)
        return _has_key(written, key) and not lists_every_key(written, self._spec)

    def hop_keys(self, name: str, value: int, hops_of: _HopsOf, user_keys: set[str]) -> Iterator[str]:
        """The unset keys called `name` at which this value would change one of the hops."""
        for key in (f"{table}.{name}" for table in self._tables):
            if key not in user_keys and self._changes(hops_of, key, value):
                yield key

    def lossy_profiles(self) -> Iterator[str]:
        """The profiles whose assumed loss applies to some hop."""
        network = self._topology.network
        used = {link.profile for link in network.links} | {channel.profile for channel in network.channels}
        # A channel's loss may not fall below the common part that the user set.
        used -= {channel.profile for channel in network.channels if channel.common}
        for name in sorted(used - {"custom", *self.profile_loss}):
            # Try a loss of 1 for the profile. If no hop changes, none uses the profile's assumed loss.
            losses = self.profile_loss | {name: 1}
            if link_profile(name).loss_ratio and self._changes(_lossy, _LOSS_KEY, losses):
                yield name

    def _changes(self, hops_of: _HopsOf, key: str, value: object) -> bool:
        before = hops_of(self._topology.network)
        if not before:
            return False
        changed = self._source.read([*self._overrides.items(), (key, value)])
        return hops_of(build_topology(changed, self._source.file.parent).network) != before

    def sharing_keys(self) -> Iterator[str]:
        """The classes whose radios could share a channel. Links with their own values would stay private."""
        overridden_pairs = {frozenset(link.between) for link in self._spec.link}
        for kind, links in self._topology.links_by_class.items():
            if kind == "radio" and shares_by_default(self._spec):
                continue  # Those that are still private cannot be on a channel.
            default_links = [link for link in links if frozenset((link.a, link.b)) not in overridden_pairs]
            if shareable_profile(default_links):
                yield f"links.{kind}.shared"

    def path_loss_keys(self) -> Iterator[str]:
        """The keys that shift the signal of the channels whose range is predicted."""
        for name, channel in self._channels.items():
            # A file of positions gives a signal model to a channel that has no such table.
            signal_table = getattr(self._tables.get(name), "signal", None) or SignalSettings()
            if channel.signal and signal_table.range_m is None and signal_table.extra_loss_db is None:
                yield f"{name}.signal.extra_loss_db"

    def other_sensing_hops(self) -> dict[str, list[int]]:
        """By unset key: the ranges with which other devices would sense each other."""
        others = {}
        for name, channel in self._channels.items():
            access = channel.access
            if not access or not access.csma or channel.signal or channel.measured:
                continue
            if getattr(self._tables[name], _SENSING_KEY) is None:
                span = span_hops(channel.pairs_in_range)
                current = min(access.sensing_hops, span)
                useful = [hops for hops in _SENSING_HOPS if hops <= span and hops != current]
                others[f"{name}.{_SENSING_KEY}"] = useful
        return others

    def stack_keys(self) -> Iterator[str]:
        """The unset keys of the channels that use the CSMA of 802.15.4."""
        for name, channel in self._channels.items():
            if channel.access and channel.access.csma and not channel.access.csma.freezes:
                yield from (
                    f"{name}.{key}" for key in _STACK_KEYS if getattr(self._tables[name], key) is None
                )

    def assumed_attempt_losses(self) -> dict[str, float]:
        """The defaults of the channels' `attempt_loss_ratio`, by key."""
        return {
            f"{name}.{_ATTEMPT_KEY}": channel.spec.attempt_loss_ratio
            for name, channel in self._channels.items()
            if channel.spec.attempt_loss_ratio and getattr(self._tables[name], _ATTEMPT_KEY) is None
        }

    def used_attempt_loss_keys(self, architectures: Sequence[str]) -> Iterator[str]:
        """The keys of the channels on which some frames are sent only once."""
        broadcasts = any(name not in _UNICAST_ONLY for name in architectures)
        for name, channel in self._channels.items():
            access = channel.access
            has_retries = True
            if access is not None:
                has_retries = access.csma is not None and access.csma.retries > 0
            if broadcasts or not has_retries:
                yield f"{name}.{_ATTEMPT_KEY}"

    def reroutes(self) -> bool:
        """Whether routes can change during a run."""
        network = self._topology.network
        if self._spec.has_triggers:
            return True
        if any(time_s != 0 for time_s in measured_changes(network)):
            return True
        some_device_moves = any(
            len(set(device.track.points_m)) > 1 for device in network.devices if device.track
        )
        if some_device_moves:
            return True
        faults = timeline(self._spec, self._topology)
        return any(planned.fault.cuts or isinstance(planned.fault, Crash) for planned in faults)


def _has_key(tables: Mapping[str, Any], key: str) -> bool:
    """Whether a dotted key is present, as it is or inside its table."""
    table, _, name = key.partition(".")
    return key in tables or name in tables.get(table, ())


def _lossy(network: Network) -> list[LinkSpec]:
    return [hop for hop in _hops(network) if 0 < hop.loss_ratio < 1]


def _duty_limited(network: Network) -> list[LinkSpec]:
    return [hop for hop in _hops(network) if hop.duty_cycle_ratio < 1]


def _hops(network: Network) -> list[LinkSpec]:
    specs = [link_spec for link in network.links for link_spec in (link.forward, link.backward)]
    for channel in network.channels:
        specs += [channel.spec, *(link_spec for _, _, link_spec in channel.pair_specs)]
    return specs
