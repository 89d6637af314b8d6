"""Which topics belong to a device that has its own token.

One list of filters serves both checks. The node (`local`) applies it before it stores a message.
mosquitto applies it to whatever it passes on, which covers wildcards, retained messages and last wills.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import cache

from edge.mqtt.messages import topic_matches
from edge.star.topics import FILTER
from gateway.observations.formats.filters import without_covered
from gateway.observations.formats.reading import device_name
from gateway.observations.formats.source import Source
from underlay.security.credentials import belongs_to

COMMANDS = r"birdhouse/[^/]+/command/.+"
"""A regular expression for the topics of commands to a device. They are not stored."""
_FOR_OTHERS = re.compile(rf"{COMMANDS}|homeassistant/.+/config|tasmota/discovery/.+|esphome/discover(/.+)?")
"""Commands, and the announcements by which devices make themselves known to a hub."""
_SHARED_ROOTS = ("birdhouse", "tele", "stat", "cmnd", "tasmota", "esphome", "homeassistant")
_NAMED_BY_WILDCARD = re.compile(r"\{(\d+)\}(\..+)?")


class DeviceTopics:
    def __init__(self, sources: Sequence[Source]) -> None:
        self._sources = sources
        self._source_filters = [source.filter for source in sources]
        self._stored = ("birdhouse/#", *self._source_filters)
        self.filters = cache(self._filters)

    def is_for_others(self, topic: str) -> bool:
        """Whether a topic is known to carry commands, discovery or a bridge's status, and no readings."""
        if topic_matches(FILTER, topic):
            return False
        for source in self._sources:
            if topic_matches(source.filter, topic):
                return source.ignores(topic)
        return _FOR_OTHERS.fullmatch(topic) is not None

    def is_unknown(self, topic: str) -> bool:
        """Whether no source covers a topic, and it is not known to be for others."""
        is_covered = topic_matches(FILTER, topic) or _matches(self._source_filters, topic)
        return not is_covered and not self.is_for_others(topic)

    def owns(self, device: str, topic: str) -> bool:
        return _matches(self.filters(device), topic)

    def error(self, device: str, topic: str) -> str:
        """Why a device's message must be refused, or an empty string.

        A foreign topic that is never stored is no error, because stock firmware announces itself under such
        topics. mosquitto drops those messages.
        """
        if self.owns(device, topic) or not _matches(self._stored, topic):
            return ""
        return f"the token of {device!r} can use only {', '.join(self.filters(device))}"

    def _filters(self, device: str) -> tuple[str, ...]:
        filters = [f"birdhouse/{device}/#"]
        shared_roots = list(_SHARED_ROOTS)
        for source in self._sources:
            device_filter = _narrowed_filter(source, device)
            root = source.filter.partition("/")[0]
            # The source also covers other devices, so a device named like its root must not own that root.
            if device_filter != source.filter:
                shared_roots.append(root)
            # These roots could reach into other devices' topics.
            if device_filter and root not in ("+", "#", "birdhouse"):
                filters += _with_commands(device_filter)
        if device not in shared_roots:
            filters.append(f"{device}/#")  # ESPHome's layout
        return without_covered(filters)


def _narrowed_filter(source: Source, device: str) -> str | None:
    """Narrow the source's filter to the topics of this device.

    Return None if the source belongs to another device, or if the topic does not determine the device.
    """
    template = source.device_template
    if template and "{" not in template:
        if not belongs_to(device_name(template), device):
            return None
        return source.filter
    named = _NAMED_BY_WILDCARD.fullmatch(template)
    if not named:
        return None
    levels = source.filter.split("/")
    wildcards = [index for index, level in enumerate(levels) if level in ("+", "#")]
    # The template `{2}` says that the second wildcard is the device's name.
    wildcard_number = int(named[1])
    device_level = wildcards[wildcard_number - 1]
    levels[device_level] = device
    return "/".join(levels)


def _with_commands(filter_: str) -> list[str]:
    """Extend a Tasmota sensor filter to the device's status and command topics. Keep other filters."""
    tasmota = re.fullmatch(r"(.*/|)tele/(.*/|)SENSOR", filter_)
    if not tasmota:
        return [filter_]
    before, after = tasmota.groups()
    return [f"{before}{prefix}/{after}+" for prefix in ("tele", "stat", "cmnd")]


def _matches(filters: Sequence[str], topic: str) -> bool:
    return any(topic_matches(filter_, topic) for filter_ in filters)
