"""Decodes the text files that make up a spec, as editors save them."""

from __future__ import annotations

import codecs
import re
from xml.etree.ElementTree import Element, fromstring

_MARKS = (  # UTF-32 first: its little-endian mark begins with that of UTF-16
    ((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE), "utf-32"),
    ((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE), "utf-16"),
)


def decode(data: bytes) -> str:
    """UTF-8, or what a byte order mark says, with any line ends. Raises ValueError that names the line."""
    encoding = next((name for marks, name in _MARKS if data.startswith(marks)), "utf-8")
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise ValueError(f"line {line} is not {encoding.upper()} text; save the file as UTF-8") from error
    if "\0" in text:
        raise ValueError("it is not UTF-8 text; save the file as UTF-8")
    return text.removeprefix("\ufeff").replace("\r\n", "\n").replace("\r", "\n")


def parse_xml(data: bytes) -> Element:
    """The root of a document. Raises ValueError, LookupError or ParseError."""
    declared = re.match(rb"\s*<\?xml[^>]*encoding\s*=\s*[\"']([\w.-]+)", data)
    if declared and not declared[1].lower().startswith(b"utf"):
        return fromstring(data.decode(declared[1].decode()).strip())
    # the XML parser recognises UTF-16 without a byte order mark
    return fromstring(data if data.startswith((b"<\0", b"\0<")) else decode(data).strip())
