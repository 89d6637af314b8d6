"""Birdhouse's own formats: observations in JSON and in msgpack."""

from __future__ import annotations

import re
from base64 import b64decode
from binascii import Error as Base64Error
from codecs import BOM_UTF8
from typing import Any

import msgspec
from msgspec.structs import replace

from edge.observation import Observation, ObservationId
from gateway.messages import Undated
from gateway.observations.formats.credentials import MASK, is_credential_name, masked
from gateway.observations.formats.malformed import Malformed, packed
from gateway.observations.readings import MAP_OR_ARRAY, json_value
from gateway.observations.times import as_unix, gateway_time, parse_time

BATCH_MAX = 1000
FIELDS_MAX = 1000
"""The most fields in one object, and in the whole message of a source."""
MESSAGE_FIELDS_MAX = 50_000
"""The most fields in all objects of a message. This bounds how long one sender keeps the others waiting."""
NAME_LENGTH_MAX = 256
"""The most characters in a topic, a device, a kind, a unit, or a field's name with the names around it.

One such name can be copied for each field of a message.
"""
_DEPTH_MAX = 32
_VALUES_MAX = 2**21
"""The most JSON values in a message. This bounds memory: a parsed value takes up to 100 bytes."""
_TEXT_OR_FAILED = re.compile(
    rb'"(?:[^"\\]++|\\.)*+"?|(?<![\w.+-])(?P<failed>-?(?i:nan|inf|infinity|ovf))(?=\s*+[,}\]])', re.DOTALL
)
_MSGPACK_LONG_ARRAY = b"\xdd"
_INTEGERS = range(-(2**63), 2**64)
"""The integers that msgpack can encode."""


class Document(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An observation. A string `payload` is base64 (RFC 4648 §4); any other value is stored as msgpack."""

    device: str
    sequence: int
    kind: str
    payload: Any
    t_gen: float | str | None = None
    """Seconds on the gateway's clock, Unix seconds or ISO 8601. Default: now."""
    t_event: float | str | None = None
    """Unix seconds or ISO 8601. Default: the time of `t_gen`."""
    ends_interval: bool = False
    """An export may have this key. Only an import stores it."""

    def observation(self, now: float, unix_now: float, where: str = "") -> Observation:
        """Convert to an observation, filling in missing times. Raises Malformed."""
        t_gen = gateway_time(now, unix_now)
        t_event = unix_now
        if self.t_gen is not None:
            t_gen = _seconds(self.t_gen, f"{where}.t_gen")
            t_event = as_unix(t_gen, now, unix_now)
        if self.t_event is not None:
            t_event = _seconds(self.t_event, f"{where}.t_event")
        if self.sequence not in _INTEGERS:
            raise Malformed("integers must fit in 64 bits", f"{where}.sequence")
        is_undated = self.t_gen is None and self.t_event is None
        observation_type = Undated if is_undated else Observation
        payload = self._bytes(where)
        return observation_type(ObservationId(self.device, self.sequence), self.kind, t_event, t_gen, payload)

    def _bytes(self, where: str) -> bytes:
        if not isinstance(self.payload, str):
            return packed(_masked_value(self.payload, self.kind), f"{where}.payload")
        try:
            return _masked_payload(b64decode(self.payload, validate=True), self.kind)
        except (Base64Error, ValueError) as error:
            raise Malformed(f"a string payload must be base64: {error}", f"{where}.payload") from error


def from_json(body: bytes, now: float, unix_now: float | None = None) -> list[Observation]:
    """Decode one `Document` or a list of them. `now` is the gateway's clock. Raises Malformed."""
    documents = parse_json(body, Document | list[Document])
    if unix_now is None:
        unix_now = now
    batch = documents if isinstance(documents, list) else [documents]
    check_fields([document.payload for document in batch])
    return _observations(documents, now, unix_now)


def from_documents(parsed: Any, defaults: dict[str, str], now: float, unix_now: float) -> list[Observation]:
    """Like `from_json`, for parsed JSON whose missing fields have `defaults`."""
    documents = converted(parsed, dict[str, Any] | list[dict[str, Any]])
    if isinstance(documents, dict):
        return _observations(converted(defaults | documents, Document), now, unix_now)
    check_length(len(documents))
    with_defaults = [defaults | document for document in documents]
    return _observations(converted(with_defaults, list[Document]), now, unix_now)


def _observations(parsed: Document | list[Document], now: float, unix_now: float) -> list[Observation]:
    if isinstance(parsed, Document):
        return [parsed.observation(now, unix_now)]
    check_length(len(parsed))
    return [document.observation(now, unix_now, f"[{n}]") for n, document in enumerate(parsed)]


def from_msgpack(body: bytes) -> list[Observation]:
    """Decode one encoded observation or an array of them. Raises Malformed."""
    try:
        parts = _items(body)
        # One observation begins with its id, an array of two; a batch with an observation, an array of five.
        if parts and len(_items(parts[0])) == 2:
            return [_decode_observation(body)]
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise _malformed(error) from error
    check_length(len(parts))
    observations = []
    for n, part in enumerate(parts):
        try:
            observations.append(_decode_observation(bytes(part)))
        except msgspec.DecodeError as error:
            raise _malformed(error, f"[{n}]") from error
    return observations


def _decode_observation(data: bytes) -> Observation:
    observation = Observation.decode(data)
    return replace(observation, payload=_masked_payload(observation.payload, observation.kind))


def _masked_payload(payload: bytes, kind: str) -> bytes:
    """Apply the limits and the masking to an encoded payload, because the API shows it decoded."""
    if not MAP_OR_ARRAY.match(payload):
        return payload
    value = json_value(payload)
    if isinstance(value, str):  # It is no msgpack after all.
        return payload
    check_fields(value)
    safe = _masked_value(value, kind)
    return payload if packed(safe) == packed(value) else packed(safe)


def _masked_value(value: Any, kind: str) -> Any:
    safe = masked(value, value_is_secret=is_credential_name(kind), kept=kind)
    return {"value": MASK} if safe == MASK else safe


def _items(array: bytes | msgspec.Raw) -> list[msgspec.Raw]:
    header = memoryview(array)[:5]  # a long array has one byte of type and four of length
    # Check the length in the header first, so that a huge array is refused without being decoded.
    if header[:1] == _MSGPACK_LONG_ARRAY:
        check_length(int.from_bytes(header[1:]))
    return msgspec.msgpack.decode(array, type=list[msgspec.Raw])


def to_document(observation: Observation) -> dict[str, Any]:
    """Return the API's JSON form, with a reading's payload decoded and any other in base64."""
    return {
        "device": observation.id.device,
        "sequence": observation.id.sequence,
        "kind": observation.kind,
        "t_event": observation.t_event,
        "t_gen": observation.t_gen,
        "payload": json_value(observation.payload),
    }


def parse_json(body: bytes, type_: Any = Any) -> Any:
    """Parse JSON, ignoring a byte order mark and the terminator of a C string. Raises Malformed."""
    # Commas and opening brackets give an upper estimate of the number of values, without parsing.
    if len(body) > _VALUES_MAX and sum(map(body.count, b",[{")) > _VALUES_MAX:
        raise Malformed(f"the message has more than {_VALUES_MAX} values")
    try:
        return msgspec.json.decode(body.removeprefix(BOM_UTF8).rstrip(b"\0"), type=type_)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise _malformed(error) from error


def parse_message(body: bytes, failed: bytes = b"null") -> Any:
    """Like `parse_json`, but read a bare `nan` or `inf`, which firmware prints, as `failed`."""
    try:
        return parse_json(body)
    except Malformed:
        if len(body) > _VALUES_MAX:  # The search would hold up the other senders.
            raise
        return parse_json(_TEXT_OR_FAILED.sub(lambda token: failed if token["failed"] else token[0], body))


def converted(parsed: Any, type_: Any) -> Any:
    """Convert parsed input to a type. Raises Malformed."""
    try:
        return msgspec.convert(parsed, type_)
    except (msgspec.ValidationError, OverflowError) as error:
        raise _malformed(error) from error


def check_length(count: int) -> None:
    """Raise Malformed if a message has too many observations."""
    if count > BATCH_MAX:
        raise Malformed(f"the batch has {count} observations and the limit is {BATCH_MAX}")


def check_name(name: str, what: str) -> None:
    """Raise Malformed if a name is too long. `what` is a noun, such as `topic`."""
    if len(name) > NAME_LENGTH_MAX:
        raise Malformed(f"the {what} has {len(name)} characters and the limit is {NAME_LENGTH_MAX}")


def check_fields(message: Any) -> None:
    """Raise Malformed if a parsed message has too many fields or levels, or too long a name.

    Call this before anything looks at the names. CBOR can refer to one container many times, or to itself.
    """
    field_count = value_count = 0
    containers = [(message, "", 1)] if isinstance(message, dict | list) else []
    while containers:
        container, prefix, depth = containers.pop()
        if depth > _DEPTH_MAX:
            raise Malformed(f"the message is nested more than {_DEPTH_MAX} levels deep")
        value_count += len(container)
        if value_count > _VALUES_MAX:
            raise Malformed(f"the message has more than {_VALUES_MAX} values")
        if isinstance(container, list):
            containers += [(item, prefix, depth + 1) for item in container if isinstance(item, (dict, list))]
            continue
        if len(container) > FIELDS_MAX:
            raise Malformed(f"an object of the message has more than {FIELDS_MAX} fields")
        field_count += len(container)
        if field_count > MESSAGE_FIELDS_MAX:
            raise Malformed(f"the message has more than {MESSAGE_FIELDS_MAX} fields")
        for key, value in container.items():
            name = prefix + key if isinstance(key, str) else prefix
            check_name(name, "name of a field, with the names around it,")
            if isinstance(value, (dict, list)):
                containers.append((value, name + ".", depth + 1))


def _seconds(time: float | str, where: str) -> float:
    try:
        return parse_time(time) if isinstance(time, str) else time
    except ValueError as error:
        raise Malformed(str(error), where) from error


def _malformed(error: Exception, where: str = "") -> Malformed:
    """Split a msgspec error into its message and its path, such as `$[3].t_gen`."""
    problem, _, at = str(error).partition(" - at `$")
    return Malformed(problem.replace("`", ""), where or at.rstrip("`"))
