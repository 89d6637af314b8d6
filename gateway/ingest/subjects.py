"""Tells from a topic and a token whose message it is, even if the message cannot be decoded."""

from __future__ import annotations

import re
from collections.abc import Sequence

from edge.mqtt.messages import topic_matches
from edge.sink import Unreadable
from gateway.messages import Subject
from gateway.observations.formats.filters import wildcard_values
from gateway.observations.formats.malformed import OtherFields
from gateway.observations.formats.reading import device_name, kind_name
from gateway.observations.formats.source import Source
from underlay.security.credentials import belongs_to

NO_READING = "the message has no reading"
_WILDCARD = re.compile(r"\{(\d+)\}")


def subject_of(sources: Sequence[Source], topic: str, token_device: str | None = None) -> Subject:
    """Return the device and the kind that a topic names.

    A device's token wins over the topic, so that one device cannot make another look broken.

    >>> subject_of((), "birdhouse/attic/level")
    Subject(device='attic', kind='level', topic='birdhouse/attic/level', is_of_platform=False)
    >>> subject_of((), "birdhouse/attic/level", token_device="shed")
    Subject(device='shed', kind='', topic='birdhouse/attic/level', is_of_platform=False)
    """
    source = next((source for source in sources if topic_matches(source.filter, topic)), None)
    device, kind = _names(source, topic)
    device = device_name(device)
    if token_device and not belongs_to(device, token_device):
        return Subject(token_device, "", topic)
    return Subject(device, kind_name(kind), topic, is_of_platform=bool(source and source.is_platform))


def refusal_report(
    door: str, sender: str, subject: Subject, reason: str | Exception, body: bytes
) -> Unreadable:
    """Report a message that counts against its device."""
    return Unreadable(
        door,
        sender,
        str(reason),
        body,
        topic=subject.topic,
        device=subject.device,
        kind=subject.kind,
        state="refused",
        is_routine=isinstance(reason, OtherFields),
    )


def empty_report(door: str, sender: str, subject: Subject, body: bytes, *, is_read: bool) -> Unreadable:
    """Report a message that gave no reading.

    Working devices send their status under topics that are not read, so such a message is no fault.
    A platform also passes on messages without a value, such as a LoRaWAN uplink with only MAC commands.
    An empty message is no such message.
    """
    return Unreadable(
        door,
        sender,
        NO_READING if is_read else "no source reads this topic: add a [[gateway.source]]",
        body,
        topic=subject.topic,
        device=subject.device,
        kind=subject.kind,
        state="no-value" if is_read else "",
        is_routine=subject.is_of_platform and bool(body),
    )


def _names(source: Source | None, topic: str) -> tuple[str, str]:
    """The device and the kind as the topic spells them. Each is empty if the topic does not tell."""
    root, *levels = topic.split("/")
    if root == "birdhouse" and len(levels) == 2:
        return levels[0], levels[1]
    if source:
        if source.ignores(topic):
            return "", ""
        wildcards = wildcard_values(source.filter, topic)
        return _filled(source.device_template, wildcards), _filled(source.kind, wildcards)
    if root == "birdhouse" and levels:
        return levels[0], ""
    return "", ""


def _filled(template: str, wildcards: Sequence[str]) -> str:
    if "{" in _WILDCARD.sub("", template):  # It needs a field of the message.
        return ""
    return _WILDCARD.sub(lambda number: wildcards[int(number[1]) - 1], template)
