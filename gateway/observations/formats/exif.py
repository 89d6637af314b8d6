"""Reads the capture time from a JPEG's header. It runs on the ingest path, so it looks up only three tags."""

from __future__ import annotations

import struct
from contextlib import suppress
from datetime import datetime

_SEGMENTS_MAX = 16
_APP1 = 0xFFE1
_START_OF_SCAN = 0xFFDA
_SIGNATURE = b"Exif\0\0"
_EXIF_DIRECTORY = 0x8769
_DATE_TIME_ORIGINAL = 0x9003
_OFFSET_TIME_ORIGINAL = 0x9011
_SUBSEC_TIME_ORIGINAL = 0x9291
_ENTRY_BYTES = 12
_ENTRY_LENGTH_OFFSET = 4
_ENTRY_VALUE_OFFSET = 8
_ENTRY_VALUE_BYTES = 4
_MAIN_DIRECTORY_POINTER = 4
"""The position in the TIFF header that holds the position of the main directory."""
_UINT16 = "H"
_UINT32 = "I"


def exif_time(jpeg: bytes) -> datetime | None:
    """`DateTimeOriginal`, with a zone if the camera states one. None if it is absent or damaged."""
    try:
        tiff = _Tiff(_exif_segment(jpeg))
        main = tiff.directory(pointer=_MAIN_DIRECTORY_POINTER)
        exif = tiff.directory(pointer=main[_EXIF_DIRECTORY] + _ENTRY_VALUE_OFFSET)
        moment = datetime.strptime(tiff.text(exif[_DATE_TIME_ORIGINAL]), "%Y:%m:%d %H:%M:%S")  # noqa: DTZ007
    except (struct.error, KeyError, ValueError):
        return None
    with suppress(struct.error, KeyError, ValueError):
        digits = tiff.text(exif[_SUBSEC_TIME_ORIGINAL])
        millisecond_digits = digits[:3]
        moment = moment.replace(microsecond=int(millisecond_digits.ljust(6, "0")))
    with suppress(struct.error, KeyError, ValueError):
        offset = tiff.text(exif[_OFFSET_TIME_ORIGINAL])
        moment = moment.replace(tzinfo=datetime.strptime(offset, "%z").tzinfo)
    return moment


def _exif_segment(jpeg: bytes) -> bytes:
    # Skip the JPEG's start marker. A segment's length counts its own two bytes, but not its marker.
    start = 2
    for _ in range(_SEGMENTS_MAX):
        marker, length = struct.unpack_from(">HH", jpeg, start)
        end = start + 2 + length
        content_start = start + 4  # after the marker and the length
        if marker == _APP1 and jpeg.startswith(_SIGNATURE, content_start):
            return jpeg[content_start + len(_SIGNATURE) : end]
        if marker == _START_OF_SCAN:
            break
        start = end
    return b""


class _Tiff:
    """Reads the TIFF structure of an EXIF segment.

    A directory entry has a tag and a type of two bytes each, then a length and a value of four bytes each.
    """

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._byte_order = "<" if data.startswith(b"II") else ">"

    def directory(self, pointer: int) -> dict[int, int]:
        """The position of each entry, by tag."""
        start = self._number(_UINT32, pointer)
        entry_count = self._number(_UINT16, start)
        first_entry = start + 2  # after the count
        entries = (first_entry + index * _ENTRY_BYTES for index in range(entry_count))
        return {self._number(_UINT16, entry): entry for entry in entries}

    def text(self, entry: int) -> str:
        length = self._number(_UINT32, entry + _ENTRY_LENGTH_OFFSET)
        start = entry + _ENTRY_VALUE_OFFSET
        if length > _ENTRY_VALUE_BYTES:  # The entry holds only a pointer.
            start = self._number(_UINT32, start)
        return self._data[start : start + length].decode("ascii").strip("\0 ")

    def _number(self, code: str, position: int) -> int:
        return int(struct.unpack_from(self._byte_order + code, self._data, position)[0])
