"""Records as columns, and as a relation of DuckDB. Files and the store both produce them.

A batch holds only what its types hold exactly: finite doubles, integers below `WHOLE_LIMIT`, valid Unicode
and None. A record with any other value stays a `Record`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import repeat
from math import isfinite, nan
from typing import Any, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

Doubles = NDArray[np.float64]
Integers = NDArray[np.signedinteger[Any]]
Mask = NDArray[np.bool_]

WHOLE_LIMIT = 1 << 53
"""A double holds every integer of smaller magnitude."""
NO_TEXT = -1
"""The code of a row without text. As an index, it selects the last element of a lookup table."""


def is_held_number(cell: Any) -> bool:
    """Whether a cell is a number that a batch holds exactly."""
    if type(cell) is float:
        return isfinite(cell)
    return type(cell) is int and abs(cell) < WHOLE_LIMIT


def is_held(cell: Any) -> bool:
    return cell is None or type(cell) is str or is_held_number(cell)


class Texts(NamedTuple):
    """A dictionary-encoded column of text."""

    values: list[str]
    """The distinct texts. Some may be unused."""
    codes: Integers
    """Each row's index in `values`, or `NO_TEXT` if it has no text."""

    @classmethod
    def of(cls, cells: Iterable[Any]) -> Texts:
        """Encode the cells that are text."""
        cells = list(cells)
        texts = [cell for cell in dict.fromkeys(cells) if isinstance(cell, str)]
        code_of = {text: code for code, text in enumerate(texts)}
        # This is `code_of.get(cell, NO_TEXT)`, without a Python step for each cell.
        codes = map(code_of.get, cells, repeat(NO_TEXT))
        return cls(texts, np.fromiter(codes, np.int32, len(cells)))

    @classmethod
    def joined(cls, parts: Sequence[Texts]) -> Texts:
        if all(part.values == parts[0].values for part in parts):
            return cls(parts[0].values, np.concatenate([part.codes for part in parts]))
        code_of: dict[str, int] = {}
        codes = []
        for part in parts:
            renumbered = [code_of.setdefault(text, len(code_of)) for text in part.values]
            renumbered.append(NO_TEXT)  # for the rows without text
            codes.append(np.array(renumbered, np.int32)[part.codes])
        return cls(list(code_of), np.concatenate(codes))

    def take(self, rows: Integers | Mask) -> Texts:
        return Texts(self.values, self.codes[rows])

    def test(self, accepts: Callable[[str], object]) -> Mask:
        """Which rows have an accepted text."""
        is_accepted = list(map(bool, map(accepts, self.values)))
        is_accepted.append(False)  # for the rows without text
        return np.array(is_accepted, bool).take(self.codes)


class Values(NamedTuple):
    """A column of numbers and text. A row with neither is None."""

    numbers: Doubles
    """NaN where a row has no number."""
    whole: Mask
    """Where the number is an `int`."""
    texts: Texts

    @classmethod
    def of(cls, cells: Sequence[Any]) -> Values:
        if set(map(type, cells)) == {float}:  # the usual case, without a Python step for each cell
            size = len(cells)
            no_texts = Texts([], np.full(size, NO_TEXT, np.int32))
            return cls(numbers=np.array(cells), whole=np.zeros(size, bool), texts=no_texts)
        numbers = [cell if isinstance(cell, int | float) else nan for cell in cells]
        whole = [isinstance(cell, int) for cell in cells]
        return cls(np.array(numbers, np.float64), np.array(whole, bool), Texts.of(cells))

    @classmethod
    def joined(cls, parts: Sequence[Values]) -> Values:
        return cls(
            numbers=np.concatenate([part.numbers for part in parts]),
            whole=np.concatenate([part.whole for part in parts]),
            texts=Texts.joined([part.texts for part in parts]),
        )

    def take(self, rows: Integers | Mask) -> Values:
        return Values(self.numbers[rows], self.whole[rows], self.texts.take(rows))

    def present(self) -> Mask:
        return ~np.isnan(self.numbers) | (self.texts.codes >= 0)


@dataclass(frozen=True)
class Batch:
    """The attributes of `Record` as columns of equal length, in no particular order of rows."""

    device: Texts
    kind: Texts
    t_event: Doubles
    t_gen: Doubles
    sequence: Integers
    value: Values
    fields: dict[str, Values]
    """Only those that were asked for."""
    file: Integers
    """The index of each record's file among those of the task."""
    line: Integers
    marked: dict[str, Mask] = field(default_factory=dict)
    """Which records state that a field has no value (`inputs.markers`). Only time-weighted jobs ask for it.

    It has the names of `fields`, `readings.VALUE` for the value, and `GAP_FIELD` for gap records.
    """

    @classmethod
    def empty(cls, fields: Iterable[str]) -> Batch:
        texts = Texts.of([])
        values = Values.of([])
        times = np.zeros(0)
        numbers = np.arange(0)
        return cls(
            device=texts,
            kind=texts,
            t_event=times,
            t_gen=times,
            sequence=numbers,
            value=values,
            fields=dict.fromkeys(fields, values),
            file=numbers,
            line=numbers,
        )

    @classmethod
    def joined(cls, parts: Sequence[Batch]) -> Batch:
        if len(parts) == 1:
            return parts[0]
        fields: dict[str, Values] = {}
        for name in parts[0].fields:
            fields[name] = Values.joined([part.fields[name] for part in parts])
        return cls(
            device=Texts.joined([part.device for part in parts]),
            kind=Texts.joined([part.kind for part in parts]),
            t_event=np.concatenate([part.t_event for part in parts]),
            t_gen=np.concatenate([part.t_gen for part in parts]),
            sequence=np.concatenate([part.sequence for part in parts]),
            value=Values.joined([part.value for part in parts]),
            fields=fields,
            file=np.concatenate([part.file for part in parts]),
            line=np.concatenate([part.line for part in parts]),
            marked={name: np.concatenate([part.marked[name] for part in parts]) for name in parts[0].marked},
        )

    def __len__(self) -> int:
        return len(self.t_event)

    def take(self, rows: Integers | Mask) -> Batch:
        return Batch(
            device=self.device.take(rows),
            kind=self.kind.take(rows),
            t_event=self.t_event[rows],
            t_gen=self.t_gen[rows],
            sequence=self.sequence[rows],
            value=self.value.take(rows),
            fields={name: values.take(rows) for name, values in self.fields.items()},
            file=self.file[rows],
            line=self.line[rows],
            marked={name: mask[rows] for name, mask in self.marked.items()},
        )

    @contextmanager
    def relation(self, database: Any) -> Iterator[str]:
        """Show the batch to DuckDB without a copy, and yield the name of the view.

        Fields are called `f0`, `f1` and so on, so that no heading becomes SQL. Like `value`, each is a DOUBLE
        with the companions `_int`, `_text` and `_code`. Grouping by a code is faster than by its text, so
        `device` and `kind` have one too.
        """
        arrays: dict[str, NDArray[Any]] = {
            "t_event": self.t_event,
            "t_gen": self.t_gen,
            "sequence": self.sequence,
        }
        texts = {"device": self.device, "kind": self.kind}
        fields = {f"f{n}": values for n, values in enumerate(self.fields.values())}
        for name, values in {"value": self.value, **fields}.items():
            arrays |= {name: values.numbers, f"{name}_int": values.whole}
            texts[f"{name}_text"] = values.texts
        columns = ["*"]
        for name, text_column in texts.items():
            code = f"{name.removesuffix('_text')}_code"
            arrays[code] = text_column.codes
            texts_json = msgspec.json.encode(text_column.values).decode()
            database.execute(f"set variable {name}_values = ?", [texts_json]).fetchall()
            # SQL lists count from 1, so the code -1 gives the index 0 and thus NULL.
            columns.append(
                f"""from_json(getvariable('{name}_values'), '["varchar"]')[{code} + 1] as {name}"""
            )
        database.register("batch_arrays", arrays)
        database.execute(
            f"create or replace temp view batch as select {', '.join(columns)} from batch_arrays"
        )
        yield "batch"
        database.unregister("batch_arrays")
