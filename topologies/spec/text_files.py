"""Decodes the text files that make up a spec, as editors save them."""

from __future__ import annotations

import re
from xml.etree.ElementTree import Element, fromstring

from underlay.support.text import decode

__all__ = ["decode", "parse_xml"]


def parse_xml(data: bytes) -> Element:
    """The root of a document. Raises ValueError, LookupError or ParseError."""
    declared = re.match(rb"\s*<\?xml[^>]*encoding\s*=\s*[\"']([\w.-]+)", data)
    if declared and not declared[1].lower().startswith(b"utf"):
        return fromstring(data.decode(declared[1].decode()).strip())
    # the XML parser recognises UTF-16 without a byte order mark
    return fromstring(data if data.startswith((b"<\0", b"\0<")) else decode(data).strip())
