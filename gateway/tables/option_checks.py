"""Checks the options of a table, whether they come from a command or from a schema."""

from __future__ import annotations

import codecs

from msgspec.structs import replace

from gateway.tables.options import TableOptions
from gateway.tables.parsing import times
from gateway.tables.parsing.error_codes import stated_numbers
from underlay.errors import InputError


def checked(options: TableOptions) -> TableOptions:
    """The options in their standard spelling. Raises InputError."""
    separator = {"tab": "\t", "\\t": "\t", "space": " "}.get(options.separator, options.separator)
    if len(separator.encode()) > 1 or separator in ('"', "\n", "\r"):
        raise InputError("must be one ASCII character, or `tab`", key="--separator")
    if options.shape not in ("", "readings", "events"):
        raise InputError("must be readings or events", key="--shape")
    if options.decimal not in ("", ".", ","):
        raise InputError("must be . or ,", key="--decimal")
    if options.time_format not in ("", *times.FORMATS) and "%" not in options.time_format:
        raise InputError(
            f"must be one of {', '.join(times.FORMATS)}, or a pattern with %", key="--time-format"
        )
    for word in options.not_missing:
        if not stated_numbers((str(word).rpartition("=")[2],), ()):
            raise InputError(
                f"{word!r} is not a number", key="--not-missing", hint="such as -9999 or co2=999"
            )
    times.table_zone(options.timezone)  # raises InputError for an unknown zone
    try:
        # Unlike `codecs.lookup`, this also refuses codecs that are not for text, such as `hex`.
        "a".encode(options.encoding or "ascii")
    except LookupError:
        raise InputError(
            f"unknown encoding {options.encoding!r}", key="--encoding", hint="such as cp1252"
        ) from None
    encoding = options.encoding
    if encoding:
        encoding = codecs.lookup(encoding).name
    return replace(options, separator=separator, encoding=encoding)
