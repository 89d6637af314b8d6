"""Reads a message under `birdhouse/DEVICE/KIND` that is only a value, or says what is wrong with it."""

from __future__ import annotations

import re
from typing import Any

from gateway.meaning import QUANTITIES, is_one_of
from gateway.observations.formats.credentials import masked_text
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.values import has_failed, scalar
from gateway.tables.parsing.cells import GAP_FIELDS, is_marker

_TEXT_BYTES_MAX = 64
_FAILED_NUMBERS = ("inf", "infinity", "ovf")
_QUANTITY = re.compile(
    r"\+?(?P<number>-?[0-9]{1,15}(?:[.,][0-9]{1,15})?) ?"
    r"(?P<unit>(?:[°%]|[^\W\d_])(?:[/°]|[^\W\d_]|[23]$){0,7})?"
)
_WORD = re.compile(r"[+-]?[A-Za-z]{1,12}")
"""Only such a text is quoted in a reason. A longer one may hold a credential."""
_PICTURE = re.compile(rb"\x89(PNG)\r\n|(GIF)8[79]a|RIFF....(WEBP)", re.DOTALL)


def bare_value(body: bytes, kind: str) -> Any:
    """A number, a state, a short text, or `GAP_FIELDS` for a failed reading. Raises Malformed."""
    check_is_no_picture(body)
    written = body.decode("utf-8-sig", errors="replace").rstrip("\0")
    value = scalar(written)
    if isinstance(value, int | float):
        return value
    text = written.strip()
    if has_failed(text, kind):
        return GAP_FIELDS
    if value and len(body) <= _TEXT_BYTES_MAX and _is_text(text) and not is_one_of(kind, QUANTITIES):
        return masked_text(text)
    if is_marker(text):
        return GAP_FIELDS
    raise Malformed(_problem(text))


def check_is_no_picture(body: bytes) -> None:
    """Raise Malformed for a picture in a format other than JPEG."""
    picture = _PICTURE.match(body)
    if picture:
        name = next(filter(None, picture.groups())).decode()
        raise Malformed(f"the picture is a {name}, and only JPEG is stored: send it as a JPEG")


def _is_text(text: str) -> bool:
    """Whether a bare message is really text, and not a badly written number.

    A mistake such as `21,5` or `level=3,5` must be reported, because jobs would not see its number.
    """
    if "=" in text or "\N{REPLACEMENT CHARACTER}" in text or text.lower() in _FAILED_NUMBERS:
        return False
    return text[0].isalpha() and text.isprintable()


def _problem(text: str) -> str:
    quantity = _QUANTITY.fullmatch(text)
    if quantity:
        number, unit = quantity["number"].replace(",", "."), quantity["unit"]
        if re.fullmatch(r"-?[1-9]\d{0,2},\d{3}", quantity["number"]):  # The comma may separate thousands.
            return f"{text!r} has a comma: send {number} or {number.replace('.', '')}"
        if unit:
            return f'{text!r} has a unit after its number: send {{"value": {number}, "unit": "{unit}"}}'
        if "," in text:
            return f"{text!r} has a decimal comma: send {number}"
    if _WORD.fullmatch(text):
        return f"{text!r} is not a number: send one such as 21.5, or nan if the sensor has failed"
    return "expected a number such as 21.5, JSON, SenML, a JPEG or an observation in msgpack"
