"""Turns a message into observations, by its topic or its media type. The gateway node validates them.

A *source* is a spec's rule for the messages under one topic filter (`source`). A *series* is the readings of
one device and kind. A reading without its own time becomes `Unidentified`: each arrival counts as new.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

from msgspec.structs import replace

from edge.mqtt.messages import topic_matches
from edge.observation import Observation, ObservationId
from edge.star.topics import FILTER, topic_mismatch
from gateway.messages import Repeatable, Unidentified
from gateway.observations.formats.bare_values import bare_value
from gateway.observations.formats.batches import (
    check_json,
    has_documents,
    is_senml,
    long_list,
)
from gateway.observations.formats.credentials import MASK, is_credential_name, masked, masked_value
from gateway.observations.formats.documents import (
    check_fields,
    check_length,
    check_name,
    from_documents,
    from_json,
    from_msgpack,
    parse_message,
)
from gateway.observations.formats.exif import exif_time
from gateway.observations.formats.forms import numbers_in, parse_form
from gateway.observations.formats.full_kinds import note_kind
from gateway.observations.formats.last_contact import LastContacts
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.objects import ObjectReader
from gateway.observations.formats.reading import Reading, check_series, device_name, kind_name
from gateway.observations.formats.senml import ABSOLUTE_S_MIN, parse_cbor, read_pack
from gateway.observations.formats.source import ARRIVAL, MALFORMED_TOPICS, Source, repeats_setting
from gateway.observations.formats.source_reader import SourceReader, is_json
from gateway.observations.formats.timestamps import (
    UnplacedTime,
)
from gateway.observations.formats.values import stated_time
from gateway.observations.readings import GAP_PAYLOAD, JPEG_START, json_value
from gateway.observations.recent_runs import RecentRuns
from gateway.observations.times import SKEW_S_MAX, UNIX_S_MIN, gateway_time
from gateway.observations.validation import UNNUMBERED, Limits
from gateway.tables.parsing.cells import GAP_FIELDS
from gateway.times import zone_of
from underlay.support.bounded import BoundedMap

JSON = "application/json"
MSGPACK = "application/msgpack"
SENML_JSON = "application/senml+json"
SENML_CBOR = "application/senml+cbor"
MEDIA_TYPES = (JSON, MSGPACK, SENML_JSON, SENML_CBOR)
CAPTURED_AT = "captured_at"
"""The parameter of a request that has a photograph's time."""

EMPTY_BODY = "the body is empty: send a reading or a photograph"
"""Refuses a request. An empty MQTT message cannot be refused, and counts as a failed reading."""

_EXIF_AGE_S_MAX = 30 * 86_400
"""An older EXIF time is assumed to come from a clock that has restarted at its factory date."""
_AHEAD_S_MAX = Limits().future_s_max
_FAILED_NTP_S_MIN = 2_085_978_496 - 86_400
"""An empty answer to an NTP request sets a camera's clock to 2036-02-07. The day allows for its time zone."""
_CBOR_PACK = re.compile(rb"(?:[\x81-\x97\x9f]|\x98.|\x99..)[\xa1-\xb7\xbf]", re.DOTALL)
"""An array of maps. An observation in msgpack starts differently, with an array of arrays."""
_MSGPACK_ARRAY = re.compile(rb"[\x91-\x9f\xdc]|\xdd\x00")
_SERIES_MAX = 10_000
_CLOCK_STEP_S_MIN = 1.0
_LABELS_MAX = 8
_LABEL_LETTERS_MAX = 128
_VARIES = object()
_ABSENT = "(absent)"


class Decoder:
    """The decoder of one endpoint. In all methods, `now` is the gateway's clock.

    `own_topics` is a regular expression for the topics of the gateways' output, which are not malformed.
    With `orders_states`, it dates the states that return. That suits messages that a broker has acknowledged.
    """

    def __init__(
        self, sources: Sequence[Source] = (), own_topics: str = "", *, orders_states: bool = True
    ) -> None:
        self._own_topics = re.compile(own_topics)
        self._sources = sources
        self._own_sources = [source for source in sources if source.is_for_own_topic]
        self._has_distinct = any(source.repeats == "distinct" for source in sources)
        self._arrival_ms = BoundedMap[tuple[str, str], int](_SERIES_MAX)
        """The last time given to a reading of each device and kind."""
        self._last_arrival_s = 0.0
        self._runs = RecentRuns() if orders_states else None
        self._contacts = LastContacts()
        self._object_topics = BoundedMap[str, None](_SERIES_MAX)
        """The topics of JSON objects whose sender may also publish each field alone."""
        self._labels = BoundedMap[tuple[str, str], dict[str, Any]](_SERIES_MAX)
        """The first value of each label of a series, or `_VARIES`."""
        self._repeated_s = BoundedMap[tuple[str, str], float](_SERIES_MAX)
        """The time of each series' last reading in an hour that a clock change repeats."""

    def topic_problem(self, topic: str) -> str:
        """Why messages under this topic are not read, or an empty string."""
        filters = [FILTER, *(source.filter for source in self._sources)]
        if any(topic_matches(filter_, topic) for filter_ in filters):
            return ""
        return f"no source matches this topic: use {', '.join(filters)}, or add a [[gateway.source]]"

    def reads(self, topic: str) -> bool:
        """Whether messages under this topic can have readings. A source may ignore its status topics."""
        if topic_matches(FILTER, topic):
            return True
        return not self.topic_problem(topic) and not self._source_of(topic).ignores(topic)

    def is_repeat(self, topic: str, body: bytes) -> bool:
        """Whether a message is a copy of one field of a JSON object that was read already."""
        return not body.startswith((b"{", JPEG_START)) and (
            SourceReader(self._source_of(topic)).copied_topic(topic) in self._object_topics
        )

    def by_media_type(self, media_type: str, body: bytes, now: float, unix_now: float) -> list[Observation]:
        """Decode a body of one of the `MEDIA_TYPES`. Raises Malformed."""
        return self._in_order(self._decode_media(media_type, body, now, unix_now), now)

    def _in_order(self, message: list[Observation], now: float) -> list[Observation]:
        return self._runs.add(message, now) if self._runs else message

    def _decode_media(self, media_type: str, body: bytes, now: float, unix_now: float) -> list[Observation]:
        if media_type == MSGPACK:
            return from_msgpack(body)
        if media_type != SENML_CBOR:
            check_length(len(long_list(body)))
        if media_type == JSON:
            try:
                return from_json(body, now, unix_now)
            except Malformed:
                # SenML may also be sent as plain JSON. If so, it is read below.
                if not is_senml(parse_message(body)):
                    raise
        pack = parse_cbor(body) if media_type == SENML_CBOR else parse_message(body)
        check_fields(pack)
        return self._observations(read_pack(pack, unix_now), now, unix_now)

    def by_topic(self, topic: str, body: bytes, now: float, unix_now: float) -> list[Observation]:
        """Decode a message with the first source that matches its topic.

        Unrelated topics give no readings.

        Raises Malformed, also for a topic under our prefix that has too few or too many levels.
        """
        observations = self._decode(topic, body, now, unix_now)
        if self._has_distinct and repeats_setting(self._sources, topic) == "distinct":
            return [self._repeatable(observation, unix_now) for observation in observations]
        return self._in_order(observations, now)

    def nulls(self, topic: str, body: bytes, unix_now: float) -> tuple[Observation, ...]:
        """A gap record for each null that a source has skipped in a message that had readings.

        They are not stored. Only the gateway knows whether such a series has had numbers.
        """
        if topic_matches(FILTER, topic) or not self.reads(topic):
            return ()
        gaps = []
        for reading in SourceReader(self._source_of(topic)).nulls(topic, body, unix_now):
            series = ObservationId(device_name(reading.device), UNNUMBERED)
            time_s = unix_now if reading.unix_s is None else reading.unix_s
            gaps.append(Observation(series, kind_name(reading.kind), time_s, time_s, GAP_PAYLOAD))
        return tuple(gaps)

    def captured_at(
        self, time: str, topic: str, body: bytes, now: float, unix_now: float
    ) -> list[Observation]:
        """Like `by_topic`, for a photograph whose request states its time."""
        if not body.startswith(JPEG_START):
            raise Malformed("only a JPEG can have this parameter", CAPTURED_AT)
        try:
            unix_s = stated_time(time)
        except ValueError as error:
            raise Malformed(str(error), CAPTURED_AT) from None
        if unix_s is None or _is_from_wrong_clock(unix_s, now, unix_now):
            return self.by_topic(topic, body, now, unix_now)
        pictures = [picture._replace(unix_s=unix_s) for picture in self._pictures(topic, body)]
        return self._observations(pictures, now, unix_now)

    def _pictures(self, topic: str, jpeg: bytes) -> list[Reading]:
        """The undated picture, or nothing if its topic has no readings."""
        if topic_matches(FILTER, topic):
            _, device, kind = topic.split("/")
            return [Reading(device, kind, jpeg)]
        return (
            SourceReader(self._source_of(topic)).read(topic, jpeg, unix_now=0.0) if self.reads(topic) else []
        )

    def _repeatable(self, event: Observation, unix_now: float) -> Observation:
        """Mark an event as `Repeatable`, so that equal events with the same time are all stored.

        An event with a sequence number, or dated by its arrival, is already distinct. Equal files count as
        one.
        """
        is_file = isinstance(json_value(event.payload), str)
        if type(event) is not Observation or event.id.sequence != UNNUMBERED or is_file:
            return event
        # The microseconds distinguish events that reach two endpoints in the same millisecond.
        arrival_s = self._arrival_s((event.id.device, event.kind), unix_now) + unix_now % 0.001
        return Repeatable(event.id, event.kind, event.t_event, arrival_s, event.payload)

    def _decode(self, topic: str, body: bytes, now: float, unix_now: float) -> list[Observation]:
        if self.reads(topic):
            check_name(topic, "topic")
        if body.startswith(JPEG_START) and self.reads(topic):
            (picture,) = self._observations(self._pictures(topic, body), now, unix_now)
            return [self._with_exif_time(picture, topic, unix_now)]
        if topic_matches(FILTER, topic):
            return self._by_content(topic, body, now, unix_now)
        for source in self._sources:
            if topic_matches(source.filter, topic):
                if self.is_repeat(topic, body):
                    return []
                reader = SourceReader(source)
                readings = reader.read(topic, body, unix_now)
                if readings and reader.copied_topic(topic):
                    self._object_topics.put(topic, None)
                return self._observations(readings, now, unix_now)
        if self._own_topics.fullmatch(topic):
            return []
        if body and any(topic_matches(filter_, topic) for filter_ in MALFORMED_TOPICS):
            raise Malformed("the topic must be birdhouse/DEVICE/KIND, or match a [[gateway.source]]")
        return []

    def retained(self, topic: str, body: bytes, now: float, unix_now: float) -> list[Observation]:
        """Like `by_topic`, for a message that the broker has retained. It may be of any age.

        Only what has its own time or number is kept, because the gateway recognises it if it is a repeat.
        """
        try:
            observations = self._decode(topic, body, now, unix_now)
        except UnplacedTime:
            return []
        if all(observation.id.sequence != UNNUMBERED for observation in observations):
            return observations
        # Decode again as if the message arrived at time 0, which reveals the readings without their own time.
        at_zero = Decoder(self._sources)._decode(topic, body, now, 0.0)
        return [observation for observation in at_zero if observation.t_event >= ABSOLUTE_S_MIN]

    def _by_content(self, topic: str, body: bytes, now: float, unix_now: float) -> list[Observation]:
        """Detect a message's format and decode it. `birdhouse/<device>/<kind>` allows any format."""
        _, device, kind = topic.split("/")
        if not body:
            return self._observations([Reading(device, kind, GAP_FIELDS)], now, unix_now)
        if _CBOR_PACK.match(body):
            return self._observations(read_pack(parse_cbor(body), unix_now, device, kind), now, unix_now)
        if _MSGPACK_ARRAY.match(body):
            return _under_topic(from_msgpack(body), topic)
        objects = ObjectReader(device, kind, _first_match(self._own_sources, topic), unix_now)
        is_secret = is_credential_name(kind)
        if not is_json(body):
            form = parse_form(body)
            check_fields(form)
            if is_secret and masked_value(body.decode(errors="replace")) == MASK:
                reading = Reading(device, kind, MASK)
            elif numbers_in(form):
                reading = objects.of_form(form)
            else:
                reading = Reading(device, kind, bare_value(body, kind))
            return self._observations([reading], now, unix_now)
        check_json(body)
        value = parse_message(body)
        check_fields(value)
        if is_senml(value):
            return self._observations(read_pack(value, unix_now, device, kind), now, unix_now)
        if has_documents(value):  # the topic supplies a missing device or kind
            observations = from_documents(value, {"device": device, "kind": kind}, now, unix_now)
            return _under_topic(observations, topic)
        value = masked(value, value_is_secret=is_secret, kept=kind)
        return self._observations(objects.of_json(value), now, unix_now)

    def _with_exif_time(self, picture: Observation, topic: str, unix_now: float) -> Observation:
        """Date a picture by its EXIF time instead of its arrival, if that is plausible and its zone known.

        A retry may be judged differently, because it comes later. So the picture stays `Unidentified`, and
        `gateway.delivery.undated` gives the retry the time of the first attempt.
        """
        source = self._source_of(topic)
        moment = exif_time(picture.payload)
        if moment is None or source.time == ARRIVAL:
            return picture
        if not moment.tzinfo and not source.timezone:
            return picture
        moment = moment.replace(tzinfo=moment.tzinfo or zone_of(source.timezone))
        time_s = moment.timestamp()
        again_s = moment.replace(fold=1).timestamp()
        # If the clocks go back, the local time occurs twice.
        if again_s > time_s:
            time_s = self._choose_occurrence_s((picture.id.device, picture.kind), time_s, again_s, unix_now)
        if not UNIX_S_MIN <= time_s <= unix_now + SKEW_S_MAX:
            return picture
        if unix_now - time_s > _EXIF_AGE_S_MAX and source.time != "exif":
            return picture
        return replace(picture, t_event=time_s)

    def _source_of(self, topic: str) -> Source:
        return _first_match(self._sources, topic)

    def _observations(self, readings: list[Reading], now: float, unix_now: float) -> list[Observation]:
        check_length(len(readings))
        check_series(readings)
        now = gateway_time(now, unix_now)
        observations = []
        for reading in (self._contacts.dated(reading, unix_now) for reading in readings):
            device = device_name(reading.device)
            kind = note_kind(reading.kind)
            if reading.unix_s is None:
                t_event = self._arrival_s((device, kind), unix_now)
                t_gen = now
            elif reading.again_s is not None:
                t_event = t_gen = self._choose_occurrence_s(
                    (device, kind), reading.unix_s, reading.again_s, unix_now
                )
            else:
                t_event = reading.unix_s
                t_gen = reading.unix_s if reading.unix_s >= UNIX_S_MIN else now
            payload = reading.payload(self._varying((device, kind), reading))
            observation_type = Unidentified if reading.unix_s is None else Observation
            observations.append(
                observation_type(ObservationId(device, UNNUMBERED), kind, t_event, t_gen, payload)
            )
        return observations

    def _varying(self, series: tuple[str, str], reading: Reading) -> dict[str, Any]:
        """Return the reading's labels, such as `channel`, whose value has varied within its series.

        A source stores each field of a message as a series of its own. If two sensors write to the same
        series, only these labels let a job notice that. Constant labels are not stored.
        """
        if not reading.labels:
            return {}
        known = self._labels.get(series) or {}
        labels = {
            name: label[:_LABEL_LETTERS_MAX] if isinstance(label, str) else label
            for name, label in reading.labels[:_LABELS_MAX]
        }
        labels.pop(reading.kind, None)
        # A label that disappears has varied too.
        for name in list(known)[:_LABELS_MAX]:
            if name not in labels:
                labels[name] = _ABSENT
        # The first message sets the expected values. Once a label differs, it stays `_VARIES`.
        expected: dict[str, Any] = {}
        varying: dict[str, Any] = {}
        for name, label in labels.items():
            if not known or known.get(name) == label:
                expected[name] = label
            else:
                expected[name] = _VARIES
                varying[name] = label
        self._labels.put(series, expected)
        return varying

    def _choose_occurrence_s(
        self, series: tuple[str, str], first_s: float, again_s: float, unix_now: float
    ) -> float:
        """Choose between the two meanings of a local time that occurs twice when the clocks go back.

        Take the instant that is close to the arrival. If neither is, take the first instant, unless the
        series' previous reading already lies between the two.
        """
        time_s = min(first_s, again_s, key=lambda candidate_s: abs(candidate_s - unix_now))
        if 2 * abs(time_s - unix_now) > again_s - first_s:
            # Even the nearer instant is further from the arrival than half of the clock change.
            if first_s < self._repeated_s.get(series, 0.0) <= again_s:
                time_s = again_s
            else:
                time_s = first_s
        self._repeated_s.put(series, time_s)
        return time_s

    def _arrival_s(self, series: tuple[str, str], unix_now: float) -> float:
        """Return the arrival time, at least a millisecond after that of the series' previous reading.

        A burst then keeps its order, and its equal values are not mistaken for duplicates.
        """
        if unix_now < self._last_arrival_s - _CLOCK_STEP_S_MIN:
            # The clock was set back. Counting on from its wrong times would date readings in the future.
            self._arrival_ms = BoundedMap(_SERIES_MAX)
        self._last_arrival_s = unix_now
        arrival_ms = max(round(unix_now * 1000), self._arrival_ms.get(series, -1) + 1)
        self._arrival_ms.put(series, arrival_ms)
        return arrival_ms / 1000


def _first_match(sources: Sequence[Source], topic: str) -> Source:
    """The first source that matches the topic, or else one with default settings."""
    for source in sources:
        if topic_matches(source.filter, topic):
            return source
    return Source()


def _under_topic(observations: list[Observation], topic: str) -> list[Observation]:
    for observation in observations:
        problem = topic_mismatch(observation, topic)
        if problem:
            raise Malformed(problem)
    return observations


def _is_from_wrong_clock(stated_s: float, now: float, unix_now: float) -> bool:
    """Whether to ignore a picture's stated time because it is far ahead.

    A service's host may have booted with an old date, so there only the date of a failed NTP request is
    ignored. An experiment, whose `now` starts at 0, would make a dead letter of any such picture.
    """
    is_far_ahead = UNIX_S_MIN <= unix_now < stated_s - _AHEAD_S_MAX
    return is_far_ahead and (stated_s >= _FAILED_NTP_S_MIN or now < UNIX_S_MIN)
