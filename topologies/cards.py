"""The device card: what each group of equal devices is taken to be.

`planning.device_cards` reads the facts from an experiment. A run stores them in its manifest, because its
`spec.toml` has defaults written out, and so no longer tells which values the user stated.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import msgspec
from msgspec.structs import replace

from underlay.wording import abridged_list


class DeviceFact(msgspec.Struct, frozen=True):
    """One row of a card."""

    topic: str
    """Such as `board`, `sleep` or `forwarding`, or the kind of a sensor."""
    text: str
    default_key: str = ""
    """If the fact is a default, the key that changes it. Without a table's name, it is in `[[device]]`."""
    decides: bool = False
    """Whether it is a default that can decide this run, so that the answer shows it."""

    def __str__(self) -> str:
        return f"{self.text} [{self.default_key}]" if self.default_key else self.text


class DeviceCard(msgspec.Struct, frozen=True):
    """The facts about a group of equal devices."""

    devices: tuple[str, ...]
    facts: tuple[DeviceFact, ...]
    examples: tuple[str, ...] = ()
    """The first values of one of these devices, for each sensor that sends numbers."""


Cards = tuple[DeviceCard, ...]


def group_devices(facts_by_device: Mapping[str, tuple[DeviceFact, ...]]) -> Cards:
    """One card for the devices that have the same facts. The largest group comes first."""
    groups: dict[tuple[DeviceFact, ...], list[str]] = {}
    for device, facts in facts_by_device.items():
        groups.setdefault(facts, []).append(device)
    cards = [DeviceCard(tuple(devices), facts) for facts, devices in groups.items()]
    return tuple(sorted(cards, key=lambda card: -len(card.devices)))


def merge_cards(runs: Iterable[tuple[str, Cards]]) -> Cards:
    """Combine the cards of several runs, each with the name of its architecture.

    A fact that only some architectures have names them. One that differs between the runs of an architecture,
    as in a sweep, is left out.
    """
    facts_of: dict[str, dict[str, tuple[DeviceFact, ...]]] = {}
    examples: dict[str, tuple[str, ...]] = {}
    for architecture, cards in dict.fromkeys(runs):
        for card in cards:
            for device in card.devices:
                examples.setdefault(device, card.examples)
                by_architecture = facts_of.setdefault(device, {})
                earlier = by_architecture.get(architecture, card.facts)
                by_architecture[architecture] = tuple(fact for fact in earlier if fact in card.facts)
    merged = group_devices({device: _merge_facts(facts) for device, facts in facts_of.items()})
    return tuple(replace(card, examples=examples[card.devices[0]]) for card in merged)


def _merge_facts(by_architecture: Mapping[str, tuple[DeviceFact, ...]]) -> tuple[DeviceFact, ...]:
    by_topic: dict[str, dict[DeviceFact, list[str]]] = {}
    for architecture, facts in by_architecture.items():
        for fact in facts:
            by_topic.setdefault(fact.topic, {}).setdefault(fact, []).append(architecture)
    merged = []
    for architectures_of in by_topic.values():
        for fact, names in architectures_of.items():
            is_common = len(names) >= len(by_architecture)
            merged.append(
                fact if is_common else replace(fact, text=f"{fact.text} ({abridged_list(names, 3)})")
            )
    return tuple(merged)


def deciding_defaults(cards: Cards) -> dict[tuple[str, ...], list[DeviceFact]]:
    """The defaults that can decide the run, by the devices that have them. Each default appears once."""
    devices_of: dict[DeviceFact, list[str]] = {}
    for card in cards:
        for fact in card.facts:
            if fact.decides:
                devices_of.setdefault(fact, []).extend(card.devices)
    defaults: dict[tuple[str, ...], list[DeviceFact]] = {}
    for fact, devices in devices_of.items():
        facts = defaults.setdefault(tuple(devices), [])
        # A long list is cut short, and the modem's mode is the default that differs between contenders.
        facts.insert(0 if fact.default_key == "radio.modem" else len(facts), fact)
    return defaults
