"""Masks the credentials in a whole message: a dead letter, or one that goes to an MQTT subscriber.

`credentials` says what counts as one. A message without any stays as it is. One that is cut off or badly
quoted cannot be parsed, so it is searched.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection
from contextlib import suppress
from io import BytesIO
from typing import Any
from urllib.parse import quote_plus, unquote_plus, unquote_to_bytes

import cbor2
import msgspec

from gateway.meaning import key_of
from gateway.observations.formats.batches import has_documents, is_senml
from gateway.observations.formats.credentials import (
    HINT,
    LOGIN_FIELDS,
    LOGIN_OBJECTS,
    MASK,
    is_credential_name,
    is_credential_topic,
    masked,
    masked_text,
    masked_value,
)
from gateway.observations.formats.documents import NAME_LENGTH_MAX, check_fields, parse_json
from gateway.observations.formats.forms import credentials_in, parse_form
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.senml import CBOR_BYTES_MAX, INVALID_CBOR

PICTURE_STARTS = (b"\xff\xd8", b"\x89PNG")
"""A JPEG or a PNG is not searched."""
_MASK = MASK.encode()
_HIDDEN = b'"%b"' % _MASK
_CBOR_MAP = re.compile(rb"[\xa1-\xb9\xbf]")
_BINARY_START = re.compile(rb"[\x80-\xdf]")
"""A map, an array or a tag in CBOR or msgpack."""
_BINARY_NAME = re.compile(rb"[\x63-\x77\xa3-\xbf](?=([ -~]{3,31}))|[\x78\xd9](?=.([ -~]{24,255}))", re.DOTALL)
"""The start of a text in CBOR or msgpack. The first byte has its length, or else the second."""
_SHORT_LENGTH = 0x1F

_ANY_CREDENTIAL = re.compile(rf"{HINT}|:\\?/|%[0-7]|\\u00".encode())
"""Finds out quickly that a long text has no credential. A name may also be written with escapes."""
_LOGIN_OBJECTS = "|".join(LOGIN_OBJECTS).encode()
_LOGIN_FIELDS = "|".join(LOGIN_FIELDS).encode()
_BINARY_LOGIN = re.compile(rb"(?:%b)[ -~]{0,64}+[\x80-\xbf]|%b" % (_LOGIN_OBJECTS, _LOGIN_FIELDS))
_LOGIN = re.compile(
    rb"""\b(?:(?:%b)[\w-]{0,64}+["']?\s*+:\s*+[{\[]|(?:%b)["']?\s*+:)""" % (_LOGIN_OBJECTS, _LOGIN_FIELDS)
)
_NAME_START = rb"""(?<=["'{,])|(?<![^:\n])(?=[ \t]*+[\w.-]++:)"""
"""As in JSON, or a single word that begins a line of YAML or a part of a log's line."""
_NAME = re.compile(rb"""(?:%b)([^"'{},:]{1,200}+)["']?\s*+:""" % _NAME_START)
_TEXT = rb""""(?:[^"\\]++|\\.?)*+"?|'[^']*+'?"""
"""A quoted text, which may be cut off."""
_SCALAR = re.compile(rb"\s*+(%b|[^,}\]\n]*+)" % _TEXT, re.DOTALL)
_TEXT_OR_BRACKET = re.compile(_TEXT + rb"|[{}\[\]]", re.DOTALL)
_FLAT_OBJECT = re.compile(rb"\{(?:[^{}\"']++|%b)*+" % _TEXT, re.DOTALL)
_SENML_NAME = re.compile(rb'"n"\s*+:\s*+"(?:[^"]{0,256}[:/])?([^"]{0,256}+)"')
_SENML_VALUES = ("v", "vs", "vd")


def with_hidden_credentials(body: bytes, topic: str = "") -> bytes:
    """Replace the credentials in a text, a form, JSON or a map in CBOR by `***`.

    Other CBOR, and msgpack, is cut off at the first credential.

    >>> with_hidden_credentials(b"level=3,5&api%5Fkey=abc"), with_hidden_credentials(b"key=blue")
    (b'level=3,5&api%5Fkey=***', b'key=blue')
    >>> with_hidden_credentials(b'{"key": "blue", "token": "ab')
    b'{"key": "blue", "token": "***"'
    """
    value_is_secret = is_credential_topic(topic)
    if not body or body.startswith(PICTURE_STARTS):
        return body
    if not value_is_secret and not _ANY_CREDENTIAL.search(body.lower()):
        return body
    with suppress(Malformed, *INVALID_CBOR):
        return _hide_in_parsed(body, value_is_secret=value_is_secret)
    if value_is_secret and masked_value(body.decode(errors="replace")) == MASK:
        return _MASK
    if _BINARY_START.match(body):
        body = _hide_in_binary(body)
    elif form := parse_form(body):
        credentials = set(map(key_of, credentials_in(form)))
        return b"&".join(_hide_in_form(field, credentials) for field in body.split(b"&"))
    return _hide_in_text(body)


def _hide_in_parsed(body: bytes, *, value_is_secret: bool) -> bytes:
    """Mask valid JSON, or a map in CBOR, by the rule for stored readings. Raises for any other body."""
    encode: Callable[[Any], bytes]
    if _CBOR_MAP.match(body) and len(body) <= CBOR_BYTES_MAX:
        stream = BytesIO(body)
        message, encode = cbor2.load(stream), cbor2.dumps
        if stream.tell() < len(body):
            raise Malformed("more follows the map")
    else:
        message, encode = parse_json(body, dict[str, Any] | list[Any]), msgspec.json.encode
    check_fields(message)
    safe = masked(message, value_is_secret=value_is_secret)
    if is_senml(safe) or has_documents(safe):
        _hide_in_records(safe if isinstance(safe, list) else [safe], all_secret=value_is_secret)
    return body if safe == message else encode(safe)


def _hide_in_records(records: list[Any], *, all_secret: bool) -> None:
    """In SenML and in a complete observation, other fields hold the name of the value."""
    base_name = ""
    for record in records:
        if not isinstance(record, dict):
            continue
        base_name = str(record.get("bn", base_name))[-NAME_LENGTH_MAX:]
        name = record.get("kind") or base_name + str(record.get("n", ""))
        if all_secret or is_credential_name(re.split("[:/]", str(name))[-1]):
            for label in (*_SENML_VALUES, "payload"):
                if label in record:
                    record[label] = masked_value(record[label])


def _hide_in_binary(body: bytes) -> bytes:
    in_login = _BINARY_LOGIN.search(body.lower()) is not None
    for start in _BINARY_NAME.finditer(body):
        length = start[0][0] & _SHORT_LENGTH if start[1] else body[start.end()]
        text = (start[1] or start[2])[:length]
        if len(text) == length and is_credential_name(text.decode(), in_login=in_login):
            return body[: start.start(1 if start[1] else 2) + length] + _MASK
    return body


def _hide_in_form(field: bytes, credentials: Collection[str]) -> bytes:
    """Hide a form's field if it is a credential, or else the credentials of any JSON or URL in it."""
    name, _, value = field.partition(b"=")
    if value and key_of(unquote_plus(name.decode(errors="replace"))) in credentials:
        return name + b"=" + _MASK
    unquoted = unquote_to_bytes(value.replace(b"+", b" "))
    hidden = _hide_in_text(unquoted)
    return field if hidden == unquoted else name + b"=" + quote_plus(hidden, safe="*").encode()


def _hide_in_text(text: bytes) -> bytes:
    if b'"n"' in text:
        text = _FLAT_OBJECT.sub(_hide_in_senml_record, text)
    text = _hide_fields(text, aliases={})
    return masked_text(text.decode("latin-1")).encode("latin-1")


def _hide_in_senml_record(record: re.Match[bytes]) -> bytes:
    """In SenML, the name of a value is the text of the field `n`."""
    name = _SENML_NAME.search(record[0])
    if not name:
        return record[0]
    return _hide_fields(record[0], aliases=dict.fromkeys(_SENML_VALUES, _decoded_name(name[1])))


def _hide_fields(text: bytes, aliases: dict[str, str]) -> bytes:
    """Hide the values of `NAME: VALUE`. A field in `aliases` is judged by the name that it has there."""
    parts = []
    copied = 0
    # Broken JSON does not show which object a field is in.
    in_login = _LOGIN.search(text.lower()) is not None
    for field in _NAME.finditer(text):
        name = _decoded_name(field[1])
        name = aliases.get(name, name)
        if field.start() < copied or not is_credential_name(name, in_login=in_login):
            continue
        start, end = _span_of_value(text, field.end())
        if text[start:end].strip() not in (b"", b'""', b"true", b"false", b"null"):
            parts += [text[copied:start], _HIDDEN]
            copied = end
    return b"".join([*parts, text[copied:]])


def _decoded_name(written: bytes) -> str:
    if b"\\u" in written:
        with suppress(msgspec.DecodeError, UnicodeDecodeError):
            return msgspec.json.decode(b'"%b"' % written, type=str)
    return written.decode(errors="replace")


def _span_of_value(text: bytes, after_colon: int) -> tuple[int, int]:
    scalar = _SCALAR.match(text, after_colon)
    assert scalar  # it may be empty
    start = scalar.start(1)
    if not text.startswith((b"{", b"["), start):
        return start, scalar.end()
    depth = 0
    for token in _TEXT_OR_BRACKET.finditer(text, start):
        if token[0] in (b"{", b"["):
            depth += 1
        elif token[0] in (b"}", b"]"):
            depth -= 1
        if not depth:
            return start, token.end()
    return start, len(text)
