"""The destination types of a spec, and their validation."""

import re
from posixpath import normpath
from typing import Annotated
from urllib.parse import urlsplit

import msgspec

from edge.mqtt.messages import topic_matches
from edge.star.topics import FILTER
from underlay.errors import InputError

_FIELD = re.compile(r"\{([^{}]*)\}")
_TOPIC_BYTES_MAX = 1000
"""Limits the template, so that the expanded topic stays below MQTT's 65,535 bytes."""


class Lines(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="lines", tag_field="type"):
    """A file of JSON lines."""

    file: str
    """The file's path, relative to the device's `files/` in the run's folder."""
    rotate_bytes: Annotated[int, msgspec.Meta(ge=1)] | None = None
    """Rotate the file before it exceeds this size. Default: no limit."""
    rotate_s: Annotated[float, msgspec.Meta(gt=0, le=1e9)] | None = None
    """Rotate at the first write this long after the file's first line or the last restart."""


class Images(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="images", tag_field="type"):
    """A folder of payloads named by content hash, with an index."""

    folder: str
    """The folder's path, relative to the device's `files/` in the run's folder."""


class Columnar(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="columnar", tag_field="type"):
    """Parquet files by kind and day, written by DuckDB."""

    folder: str
    """The folder's path, relative to the device's `files/` in the run's folder."""
    rows_max: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)] = 10_000
    """Write as soon as this many rows are buffered."""
    gather_s: Annotated[float, msgspec.Meta(ge=0, le=3600)] = 5.0
    """How long to buffer observations before writing. They stay in the spool meanwhile."""


class Topic(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="mqtt", tag_field="type"):
    """An MQTT topic. Each observation is published as JSON with QoS 1."""

    topic: str
    """`{device}` and `{kind}` are filled in."""
    broker: str = "hub"
    """A device or role. A broker is started there in every architecture."""
    retain: bool = False
    """Have the broker retain each topic's last message for later subscribers."""

    def topic_of(self, device: str, kind: str) -> str:
        """Expand the topic template.

        >>> Topic("garden/{kind}/{device}").topic_of("cam3", "motion")
        'garden/motion/cam3'
        """
        return self.topic.replace("{device}", device).replace("{kind}", kind)


class UpstreamGateway(
    msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="gateway", tag_field="type"
):
    """An upstream gateway to which observations are forwarded."""

    device: str
    """A device or role that runs a gateway."""


class Webhook(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="webhook", tag_field="type"):
    """An HTTP endpoint that gets a POST with JSON for each alert. Only for `birdhouse serve`.

    The URL of a Discord or Slack webhook, or of an ntfy topic, needs no further setting.
    """

    url: str = ""
    """An http or https URL, which must be given. It is treated as a secret."""
    report_silence: bool = False
    """Also report each device that goes silent, and its return."""

    def __repr__(self) -> str:
        return f"Webhook(url=..., report_silence={self.report_silence})"


OnDisk = Lines | Images | Columnar
"""Written by the binding `@files` (`gateway.delivery.destinations.disk`)."""
Destination = OnDisk | Topic | UpstreamGateway | Webhook


def type_of(destination: Destination) -> str:
    """Return the destination's `type` in the spec, such as `lines`."""
    return str(destination.__struct_config__.tag)


def check_target(destination: Destination, key: str) -> None:
    """Raise InputError for an invalid destination. `key` is its path in the spec."""
    match destination:
        case Topic(topic):
            _check_topic(topic, f"{key}.topic")
        case Lines(file):
            _check_place(file, f"{key}.file")
        case Images(folder) | Columnar(folder):
            _check_place(folder, f"{key}.folder")
        case Webhook(url) if not is_http_url(url):
            hint = "use a URL such as 'https://example.org/hook', in ASCII and without spaces"
            raise InputError("is not a valid http or https URL", key=f"{key}.url", hint=hint)


def place_of(destination: Destination) -> str | None:
    """Return the file or folder that the destination writes to, if any."""
    match destination:
        case Lines(file=name) | Images(folder=name) | Columnar(folder=name):
            return normpath(name)
        case _:
            return None


def is_http_url(url: str) -> bool:
    """Whether a request can be sent to this URL as it is."""
    if not re.fullmatch(r"https?://[!-~]+", url):
        return False
    try:
        parts = urlsplit(url)
        return bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False


def _check_place(name: str, key: str) -> None:
    if not name or normpath(name) in (".", "/") or "\0" in name:
        raise InputError(f"invalid path {name!r}", key=key, hint="for example 'alarms'")


def _check_topic(topic: str, key: str) -> None:
    for field in _FIELD.findall(topic):
        if field not in ("device", "kind"):
            raise InputError(f"unknown placeholder {{{field}}}", key=key, hint="use {device} or {kind}")
    # Fill in the placeholders, so that the result can be checked like a real topic.
    example_topic = _FIELD.sub("x", topic)
    has_forbidden_character = any(character in example_topic for character in "+#{}\0")
    if not topic or example_topic.startswith("$") or has_forbidden_character:
        raise InputError(
            f"invalid topic {topic!r}",
            key=key,
            hint="avoid +, # and a leading $, as in 'garden/{device}/{kind}'",
        )
    if len(topic.encode()) > _TOPIC_BYTES_MAX:
        raise InputError("is too long", key=key, hint=f"at most {_TOPIC_BYTES_MAX} bytes")
    if topic_matches(FILTER, example_topic):
        raise InputError(
            f"{topic!r} overlaps the birdhouses' topics, so the gateway would receive its own messages",
            key=key,
            hint="for example 'garden/{device}/{kind}'",
        )
