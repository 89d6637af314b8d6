"""Hides the credentials in input that could not be decoded. `credentials` says what counts as one.

Such input is often cut off or badly quoted, so it is searched and not parsed.
"""

from __future__ import annotations

import re
from contextlib import suppress
from urllib.parse import quote_plus, unquote_plus, unquote_to_bytes

import msgspec

from gateway.observations.formats.credentials import (
    LONG_NAMES,
    SHORT_NAMES,
    WIRELESS_NAMES,
    is_credential,
    is_credential_name,
)
from gateway.observations.formats.forms import has_credential_among_fields, parse_form
from gateway.observations.readings import JPEG_START

_HIDDEN = b'"***"'
_BINARY_START = re.compile(rb"[\x80-\xdf]")
"""A map, an array or a tag in CBOR or msgpack."""
_BINARY_NAME = re.compile(rf"[\x63-\x65\xa3-\xa5](?:{SHORT_NAMES})|{LONG_NAMES}".encode())
"""Short names occur in any bytes by chance, so they count only after the byte that starts such a text."""

_ANY_NAME = re.compile(rf"{SHORT_NAMES}|{LONG_NAMES}|pin.code|\\u00".encode())
"""Finds out quickly that a long text has no credential. A name may also be written with escapes."""
_NAME = re.compile(rb"""(?<=["'{,])([^"'{},:]{1,200}+)["']?\s*+:\s*+""")
_TEXT = rb""""(?:[^"\\]++|\\.?)*+"?|'[^']*+'?"""
"""A quoted text, which may be cut off."""
_SCALAR = re.compile(_TEXT + rb"|[^,}\]]*+", re.DOTALL)
_TEXT_OR_BRACKET = re.compile(_TEXT + rb"|[{}\[\]]", re.DOTALL)
_FLAT_OBJECT = re.compile(rb"\{(?:[^{}\"']++|%b)*+" % _TEXT, re.DOTALL)
_SENML_NAME = re.compile(rb'"n"\s*+:\s*+"(?:[^"]{0,256}[:/])?([^"]{0,256}+)"')
_SENML_VALUES = ("v", "vs", "vd")


def with_hidden_credentials(body: bytes) -> bytes:
    """Replace the credentials in a form or in JSON by `***`. Cut CBOR or msgpack off at the first one.

    >>> with_hidden_credentials(b"level=3,5&api%5Fkey=abc"), with_hidden_credentials(b"key=blue")
    (b'level=3,5&api%5Fkey=***', b'key=blue')
    >>> with_hidden_credentials(b'{"key": "blue", "token": "ab')
    b'{"key": "blue", "token": "***"'
    """
    if body.startswith(JPEG_START):
        return body
    if _BINARY_START.match(body):
        name = _BINARY_NAME.search(body.lower())
        return body[: name.end()] if name else body
    form = parse_form(body)
    if form:
        has_credential = has_credential_among_fields(form)
        body = b"&".join(_hide_in_form(field, by_name=has_credential) for field in body.split(b"&"))
    return _hide_in_json(body)


def _hide_in_form(field: bytes, *, by_name: bool) -> bytes:
    """Hide a form's field if its name is a credential's, or else the credentials of any JSON in it."""
    name, _, value = field.partition(b"=")
    if by_name and value and is_credential_name(unquote_plus(name.decode(errors="replace"))):
        return name + b"=***"
    unquoted = unquote_to_bytes(value.replace(b"+", b" "))
    hidden = _hide_in_json(unquoted)
    return field if hidden == unquoted else name + b"=" + quote_plus(hidden, safe="*").encode()


def _hide_in_json(text: bytes) -> bytes:
    if not _ANY_NAME.search(text.lower()):
        return text
    if b'"n"' in text:
        text = _FLAT_OBJECT.sub(_hide_in_senml_record, text)
    # Broken JSON does not show which object a field is in.
    is_wireless = any(name.encode() in text.lower() for name in WIRELESS_NAMES)
    return _hide_fields(text, aliases={"key": "wifi_key"} if is_wireless else {})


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
    for field in _NAME.finditer(text):
        name = _decoded_name(field[1])
        name = aliases.get(name, name)
        if field.start() < copied or not is_credential_name(name):
            continue
        end = _end_of_value(text, field.end())
        if _must_hide(name, text[field.end() : end]):
            parts += [text[copied : field.end()], _HIDDEN]
            copied = end
    return b"".join([*parts, text[copied:]])


def _decoded_name(written: bytes) -> str:
    if b"\\u" in written:
        with suppress(msgspec.DecodeError, UnicodeDecodeError):
            return msgspec.json.decode(b'"%b"' % written, type=str)
    return written.decode(errors="replace")


def _end_of_value(text: bytes, start: int) -> int:
    if not text.startswith((b"{", b"["), start):
        scalar = _SCALAR.match(text, start)
        assert scalar  # it may be empty
        return scalar.end()
    depth = 0
    for token in _TEXT_OR_BRACKET.finditer(text, start):
        if token[0] in (b"{", b"["):
            depth += 1
        elif token[0] in (b"}", b"]"):
            depth -= 1
        if not depth:
            return token.end()
    return len(text)


def _must_hide(name: str, written: bytes) -> bool:
    """Only a well-formed number, text or state can be shown to be an ordinary value."""
    if written.startswith((b"{", b"[")):
        return True
    try:
        return is_credential([name], msgspec.json.decode(written))
    except (msgspec.DecodeError, UnicodeDecodeError):
        return bool(written)
