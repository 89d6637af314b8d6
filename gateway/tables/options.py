"""What a user can state about a table, in a command, a spec or a job file."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Literal

import msgspec

from underlay.errors import InputError

MissedKeys = Literal["stop", "add-or-stop", "add", "leave", "keep"]
"""What to do if columns outside the device's name separate several series of one device.

`stop`: ask the user, because the devices already have names.

`add-or-stop`: add the columns to the name if they are unambiguous, and otherwise ask.

`add`: the same, but rows may still share an instant afterwards.

`leave`: do nothing, because the job tells its rows apart itself.

`keep`: do nothing, because the user wants all values to count.
"""

ALL_SHEETS = "*"
SHEET_SEPARATOR = "/"
"""Neither sign can be part of a sheet's name."""


class TableOptions(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """How to read a table. Whatever is not given is detected."""

    columns: dict[str, str] | str = ""
    """The columns of `device`, `kind`, `t_event`, `value`, `sequence` and `t_gen`, by name or number.
    `t_event` and `device` may join several, as in `Date+Time`. Any other key is a kind with a column.
    `t_event=none` says that the table has no times."""
    device: str = ""
    """The device of a table without such a column. The default is the file's name. `{folder}` is its
    folder's name, and `{file}_*` is the part of its own name before the first `_`."""
    kind: str = ""
    """The kind of a table without such a column."""
    missing: tuple[str | float, ...] = ()
    """Values that mean "no reading", such as `ERR` or -1. `co2=999` applies to one kind or column."""
    not_missing: tuple[str | float, ...] = ()
    """Numbers that are readings although they look like error codes, such as -9999 or `co2=999`."""
    timezone: str = ""
    """The zone of times without an offset, such as `Europe/Berlin`. The default is UTC."""
    time_format: str = ""
    """`s`, `ms`, `us`, `ns`, `excel`, `iso`, `dmy`, `mdy`, `ymd`, or a pattern for `strptime`."""
    separator: str = ""
    """One character, or `tab`."""
    decimal: str = ""
    """The decimal sign: a point or a comma."""
    encoding: str = ""
    """The text encoding, such as `cp1252`."""
    sheet: str = ""
    """A workbook's sheet. Jobs and imports also take several, as in `May/June`, or `*` for all."""
    header_line: int | None = None
    """The line with the column names, counted from 1. It is 0 if there is none."""
    shape: Literal["", "readings", "events"] = ""
    """`readings` have one value per series and instant. With `events`, each row is one record."""
    schema: str = ""
    """A file from `birdhouse data look --save-schema`, or its text. With it, nothing is detected."""

    def column_map(self) -> dict[str, str]:
        """`columns` as a dictionary. Raises InputError.

        >>> TableOptions(columns="device=id, value=Temp, outside").column_map()
        {'device': 'id', 'value': 'Temp, outside'}
        """
        if isinstance(self.columns, dict):
            return self.columns
        by_role: dict[str, str] = {}
        hint = "such as device=entity_id,value=state"
        # Split only at the commas before a `NAME=`, because a heading may contain commas too.
        for pair in filter(None, re.split(r",(?=[^,]*=)", self.columns)):
            role, _, column = map(str.strip, pair.partition("="))
            if role in by_role:
                raise InputError(f"{role} is given twice", key="--columns", hint=hint)
            if not role or not column:
                raise InputError(f"{pair!r} is not NAME=COLUMN", key="--columns", hint=hint)
            by_role[role] = column
        return by_role

    def updated(self, other: TableOptions) -> TableOptions:
        """These options, overridden by those that `other` gives. Raises InputError for a wrong type."""
        merged: dict[str, Any] = msgspec.to_builtins(self) | msgspec.to_builtins(other)
        try:
            return msgspec.convert(merged, TableOptions)
        except msgspec.ValidationError as error:
            raise InputError(str(error).replace("`", ""), key="table") from error


def states_no_times(options: TableOptions) -> bool:
    """Whether the options say that no column is the time. Raises InputError."""
    return options.column_map().get("t_event", "").casefold() == "none"


def flags_of(options: TableOptions) -> Iterator[str]:
    """The arguments that give these options."""
    for name, value in msgspec.to_builtins(options).items():
        if value not in ("", ()):
            yield f"--{name.replace('_', '-')}"
            if name == "columns":
                yield ",".join(f"{role}={column}" for role, column in options.column_map().items())
            elif name in ("missing", "not_missing"):
                yield ",".join(map(str, value))
            else:
                yield str(value)


def mismatch(problem: str, hint: str = "correct the file, or edit the schema") -> InputError:
    """The error for a file that differs from `TableOptions.schema`."""
    return InputError(f"does not match the schema: {problem}", hint=hint)


def as_spec_keys(text: str) -> str:
    """Name the spec's keys in place of the command line's flags."""

    def table_key(flag: re.Match[str]) -> str:
        key = flag["name"].replace("-", "_")
        return f"`table.{key}`"

    def table_list(flag: re.Match[str]) -> str:
        words = [f'"{word}"' if "=" in word else word for word in flag["words"].split(",")]
        return f"table.{flag['name'].replace('-', '_')} = [{', '.join(words)}]"

    text = re.sub(r"--(columns|kind)", r"`\1`", text)
    text = re.sub(r"--(?P<name>(not-)?missing)(=| (?=\S+=))(?P<words>\S+)", table_list, text)
    return re.sub(r"--(?P<name>[a-z][a-z-]+)", table_key, text)
