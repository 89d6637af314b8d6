"""Reads a form such as `level=3&battery=97` (`application/x-www-form-urlencoded`).

A form is recognised by its bytes. curl declares every body as a form, and MQTT declares nothing. The URL
standard can parse any text, so `_is_form` first sets aside the texts that merely contain a `=`.
"""

from __future__ import annotations

import re
from typing import Any
from urllib.parse import parse_qsl

from gateway.observations.formats.credentials import MASK, has_login_field, is_credential_name, masked_value
from gateway.observations.formats.values import scalar

FORM_BYTES_MAX = 64 * 1024
_NAME = r"[\w.%+*~\[\]-]+"
"""A name as encoders write it."""
_LONE_FIELD = re.compile(_NAME + "=[^=]*=*")
"""A value may end with the padding of base64."""


def parse_form(body: bytes) -> dict[str, Any]:
    """The text of each field, or a list if its name is repeated. Empty if the body is not a form.

    A flag, which is a name without `=`, has None.

    >>> parse_form(b"at=12%3A00&t=1&t=2&debug&"), parse_form(b"https://example.org/?a=1")
    ({'at': '12:00', 't': ['1', '2'], 'debug': None}, {})
    """
    if len(body) > FORM_BYTES_MAX or b"=" not in body:
        return {}
    text = body.decode("utf-8-sig", errors="replace").rstrip("\0").strip()
    if not _is_form(text):
        return {}
    texts: dict[str, list[str]] = {}
    for name, value in parse_qsl(text.removeprefix("?"), keep_blank_values=True):
        texts.setdefault(name, [])
        if value:
            texts[name].append(value)
    form = {name: values if len(values) > 1 else "".join(values) for name, values in texts.items()}
    return form | {flag: None for flag in text.removeprefix("?").split("&") if form.get(flag) == ""}


def _is_form(text: str) -> bool:
    """Whether a text is a form, and not JSON, a URL, several lines, or a sentence with a `=`.

    Firmware often leaves names and values unescaped, which is clear only if there are several fields.

    >>> [_is_form(text) for text in ("air temp=21&key=a=b", "air temp=21", "R&D room=21", "/set?a=1&b=2")]
    [True, False, False, False]
    """
    if "\n" in text or text.startswith(("{", "[", '"')):
        return False
    if len(list(filter(None, text.split("&")))) == 1:
        return _LONE_FIELD.fullmatch(text.strip("&")) is not None
    fields = text.removeprefix("?").split("&")
    names = [field.partition("=")[0] for field in fields if "=" in field]
    is_url = "?" in names[0] or "://" in names[0]
    if is_url or not all(name.isprintable() for name in names):
        return False
    return len(names) > 1 or re.fullmatch(_NAME, names[0]) is not None


def credentials_in(form: dict[str, Any]) -> dict[str, str]:
    """`MASK` for each credential of a form. Many senders log in with a `key` beside their readings."""
    in_login = has_login_field(form)
    names = [name for name in form if is_credential_name(name, in_login=in_login)]
    if len(form) > 1:
        names += [name for name in form if name.lower() == "key"]
    return {name: MASK for name in names if masked_value(form[name]) == MASK}


def numbers_in(form: dict[str, Any]) -> dict[str, Any]:
    """The fields that are numbers or states, except credentials. A failed number is None."""
    numbers: dict[str, Any] = {}
    credentials = credentials_in(form)
    for name, written in form.items():
        texts = written if isinstance(written, list) else [written]
        values = [scalar(text, name) for text in texts]
        if all(texts) and name not in credentials and not any(isinstance(value, str) for value in values):
            numbers[name] = values if isinstance(written, list) else values[0]
    return numbers
