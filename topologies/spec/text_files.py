"""Unpacks and decodes the files of networks and tracks. The content decides both, as for a table."""

from __future__ import annotations

import lzma
import re
import zlib
from pathlib import Path
from typing import NamedTuple
from zipfile import BadZipFile, ZipFile, is_zipfile

from gateway.tables.opening.containers import packing_of, unpacked
from gateway.tables.opening.encodings import warn_about_guess
from gateway.tables.option_checks import checked
from gateway.tables.options import TableOptions
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError
from underlay.support.text import decode, encoding_of

_START_BYTES = 65_536
_XML_CODE_PAGE = re.compile(rb"\s*<\?xml[^>]*encoding\s*=\s*[\"'](?!(?i:utf))([\w.-]+)")


class TextFile(NamedTuple):
    """A file's unpacked content. It may still turn out to be binary, such as a workbook."""

    data: bytes
    encoding: str
    guesses: list[Diagnostic]
    """The warning if the encoding is a guess."""

    def start(self) -> str:
        """Enough text to recognise the format, also if it is invalid."""
        return self.data[:_START_BYTES].decode(self.encoding, "replace").lstrip("\ufeff\0\x1e \t\r\n")

    def text(self) -> str:
        """The whole text, without the end-of-file mark of DOS. Raises ValueError."""
        return decode(self.data, self.encoding).rstrip("\x1a")


def text_file(data: bytes, table: TableOptions, key: str) -> TextFile:
    """Take the encoding from the spec's `key`, from XML's declaration, or detect it. Raises InputError."""
    encoding = checked(TableOptions(encoding=table.encoding)).encoding
    declaration = _XML_CODE_PAGE.match(data)
    if declaration and not encoding:
        encoding = checked(TableOptions(encoding=declaration[1].decode())).encoding
    if encoding:
        return TextFile(data, encoding, [])
    encoding = encoding_of(data)
    return TextFile(data, encoding, warn_about_guess(data, encoding, f"{key}.table.encoding"))


def unpack(path: Path, bytes_max: int) -> bytes:
    """The first `bytes_max` of a file's content, or of a KMZ file's main document. Raises InputError."""
    is_kmz = path.suffix.lower() == ".kmz"
    if path.is_file() and (is_kmz or is_zipfile(path)):
        try:
            with ZipFile(path) as archive:
                names = [name for name in archive.namelist() if name.lower().endswith(".kml")]
                if names:
                    # The main document is the one nearest to the archive's root.
                    with archive.open(min(names, key=lambda name: name.count("/"))) as document:
                        return document.read(bytes_max)
        except (OSError, EOFError, RuntimeError, BadZipFile, zlib.error, lzma.LZMAError) as error:
            raise InputError(f"the archive cannot be unpacked: {error}") from error
        if is_kmz:
            raise InputError("the archive holds no .kml file")
    with unpacked(path, packing_of(path)) as file:
        return file.read(bytes_max)
