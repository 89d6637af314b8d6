"""A spec's `[[gateway.source]]`, which maps the messages under an MQTT topic to readings.

This module has its settings and topics. `source_reader` reads the messages.
"""

import re
from collections.abc import Sequence
from typing import Literal, NamedTuple

import msgspec

from edge.mqtt.messages import topic_matches
from edge.star.topics import FILTER
from gateway.observations.formats.filters import disjoint, is_filter, wildcard_values
from gateway.observations.formats.reading import kind_name
from gateway.observations.validation import KIND
from gateway.times import zone_of
from underlay.errors import InputError

ARRIVAL = "arrival"
"""As a source's `time`, this dates every reading by its arrival."""
MALFORMED_TOPICS = ("birdhouse", "birdhouse/+", "birdhouse/+/+/+/#")
"""Topics under `birdhouse` with the wrong number of levels. `birdhouse/#` would overlap `FILTER`."""
PLACEHOLDER = re.compile(r"\{([^{}]+)\}")
_ZIGBEE2MQTT_IGNORED = re.compile(
    r"^[^/]+/bridge/|/(set|get)(/|$)|/availability$|/bridge/(state|info|devices|groups|definitions|converters"
    r"|extensions|logging|log|config|event|health|request|response)(/|$)"
)
"""The base topic may have several levels, and a friendly name may contain `bridge`."""


class _Topics(NamedTuple):
    """Where a platform publishes. `dialects` knows its messages."""

    usual: str = ""
    """The topic filter of a sender with default settings."""
    device_wildcard: int = 0
    """The index of the topic's wildcard that names the device."""
    ignored: re.Pattern[str] | None = None
    """The topics that carry commands or status instead of readings."""


_PLATFORMS = {
    "": _Topics(),
    "tasmota": _Topics("tele/+/SENSOR"),
    "zigbee2mqtt": _Topics("zigbee2mqtt/#", ignored=_ZIGBEE2MQTT_IGNORED),
    "home-assistant": _Topics("homeassistant/+/+/state", device_wildcard=-1),
    "the-things-network": _Topics("v3/+/devices/+/up", device_wildcard=-1),
    "chirpstack": _Topics("application/+/device/+/event/up", device_wildcard=-1),
}


class Source(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """How to read the messages that your own devices publish."""

    topic: str = ""
    """An MQTT topic filter, such as `tele/+/SENSOR`. Default: the usual one of `format`."""
    format: (
        Literal[
            "json", "senml", "tasmota", "zigbee2mqtt", "home-assistant", "the-things-network", "chirpstack"
        ]
        | None
    ) = None
    """Default: the format whose usual topic this is, or else `json`, which includes bare values and
    forms."""
    device: str = ""
    """The device's name. `{1}` is the topic's first wildcard (the default), and `{a.b}` is a field."""
    kind: str = ""
    """The kind of a bare value, the field `value`, a JPEG or an event, with the same placeholders. Default:
    the topic's last level, but `photograph` for a JPEG and `event` for an event."""
    fields: dict[str, str] = {}
    """The field of each kind, such as `temperature = "AM2301.Temperature"`. A credential that is named
    here is not masked. Default: all fields."""
    units: dict[str, str] = {}
    """The unit of each kind, such as `Cel`, `°F`, `%` or `hPa`."""
    time: str = ""
    """The field with the time: ISO 8601, or Unix time in s, ms, µs or ns. `readings.at` is the field `at`
    of each item in the list `readings`, and `arrival` ignores the message's times. Default: a field such as
    `timestamp` that has such a time, or else the time of arrival. For photographs: `exif` or
    `arrival`. Default: EXIF, if it is at most 30 days old."""
    timezone: str = ""
    """The zone of times that have none, such as `Europe/Berlin` or `+01:00`."""
    repeats: Literal["keep", "drop", "distinct"] | None = None
    """What `birdhouse serve` does with an MQTT message that equals the last one of its topic. Default: keep
    it, unless a bridge replays it when it connects. Equal messages with one time of their own are one
    event, unless this is `distinct`."""
    event: bool = False
    """Store each message as one record with all its `fields`, instead of a reading for each field."""

    @property
    def filter(self) -> str:
        """The effective topic filter."""
        return self.topic or _PLATFORMS[self.platform].usual

    @property
    def is_for_own_topic(self) -> bool:
        """Whether it only gives settings to topics of the form `birdhouse/DEVICE/KIND`."""
        return re.fullmatch(r"birdhouse/[^/]*/[^/#]*", self.topic) is not None

    @property
    def device_template(self) -> str:
        """The effective `device`."""
        count = len(wildcard_values(self.filter, self.filter))
        if self.device or not count:
            return self.device
        index = self.device_wildcard % count  # -1 becomes the last wildcard
        return "{" + str(index + 1) + "}"  # placeholders count from 1

    @property
    def platform(self) -> str:
        """The effective `format` if it names a platform, and else an empty string."""
        if self.format:
            return self.format if self.format in _PLATFORMS else ""
        for name, topics in _PLATFORMS.items():
            if topics.usual == self.topic:
                return name
        return ""

    @property
    def device_wildcard(self) -> int:
        """The index of the wildcard that names the device by default."""
        return _PLATFORMS[self.platform].device_wildcard

    def check(self, key: str) -> None:
        """Raise InputError for invalid settings. `key` is this table's path in the spec."""
        if not is_filter(self.filter):
            problem = f"invalid topic filter {self.topic!r}" if self.topic else "a topic is required"
            raise InputError(
                problem,
                key=f"{key}.topic",
                hint='such as "garden/+/air": + is one whole level, and a final # is all further levels',
            )
        if self.is_for_own_topic:
            self._check_own_topic(key)
        else:
            self._check_templates(key)
        for table in ("fields", "units"):
            for kind in getattr(self, table):
                if not KIND.match(kind):
                    hint = f"the keys of this table are kinds, such as {kind_name(kind)!r}"
                    raise InputError(f"invalid kind {kind!r}", key=f"{key}.{table}", hint=hint)
        if self.format == "senml":
            for name in ("fields", "time", "timezone", "event"):
                if getattr(self, name):
                    raise InputError("has no effect on SenML", key=f"{key}.{name}", hint="remove it")
        if self.event and self.units:
            hint = "remove it, and put the unit into the field's name"
            raise InputError("has no effect on an event", key=f"{key}.units", hint=hint)
        try:
            zone_of(self.timezone)
        except ValueError as error:
            raise InputError(str(error), key=f"{key}.timezone") from None

    def _check_own_topic(self, key: str) -> None:
        allowed = Source(self.topic, time=self.time, timezone=self.timezone, repeats=self.repeats)
        sets_other_keys = self != allowed
        sets_only_topic = self == Source(self.topic)
        if sets_other_keys or sets_only_topic:
            problem = "topics of the form birdhouse/DEVICE/KIND cannot be mapped"
            raise InputError(problem, key=f"{key}.topic", hint="publish under another first level")
        if self.topic.endswith("/photograph") and self.time not in ("", "exif", ARRIVAL):
            raise InputError("a photograph has no fields", key=f"{key}.time", hint='use "exif" or "arrival"')

    def _check_templates(self, key: str) -> None:
        count = len(wildcard_values(self.filter, self.filter))
        if not count and not self.device and self.format != "senml":
            hint = 'use a name, or a field such as "{id}"'
            raise InputError("is required if the topic has no wildcard", key=f"{key}.device", hint=hint)
        for name in ("device", "kind"):
            for placeholder in PLACEHOLDER.findall(getattr(self, name)):
                if placeholder.isdecimal() and not 1 <= int(placeholder) <= count:
                    hint = f"{self.filter!r} has {count}, counted from 1"
                    raise InputError(f"there is no wildcard {placeholder}", key=f"{key}.{name}", hint=hint)

    def ignores(self, topic: str) -> bool:
        """Whether a matching topic carries commands or status instead of readings."""
        ignored = _PLATFORMS[self.platform].ignored
        return bool(ignored and ignored.search(topic))

    @property
    def is_platform(self) -> bool:
        """Whether it reads the messages of a platform such as Zigbee2MQTT."""
        return bool(self.platform)


READY_MADE = tuple(Source(topics.usual) for topics in _PLATFORMS.values() if topics.usual)
ESPHOME = (
    Source("+/sensor/+/state", kind="{2}"),
    Source("+/binary_sensor/+/state", kind="binary_{2}"),
    Source("+/switch/+/state", kind="switch_{2}"),
)
"""Built in only on a service's own ports. These filters start with a wildcard, so they overlap the others,
and a subscription to all of them could bring a broker's whole traffic."""


def subscriptions(sources: Sequence[Source], extra: Sequence[str] = ()) -> tuple[str, ...]:
    """A gateway's topic filters. `FILTER` is last, so that all are active once a birdhouse is heard."""
    return disjoint([*(source.filter for source in sources), *extra, FILTER])


def repeats_setting(sources: Sequence[Source], topic: str) -> str | None:
    """`repeats` of the first source that matches."""
    for source in sources:
        if topic_matches(source.filter, topic):
            return source.repeats
    return None
