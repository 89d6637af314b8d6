"""Decides what each column of a job gets from a batch, as `model.marker_operands` does for one record.

A *marker* says that a sensor has no value (`inputs.markers`). It ends the previous value of a time-weighted
aggregate, and other aggregates skip it. In a batch, it is either None and in `Batch.marked`, or a word such
as `unavailable`, which a table's reader keeps in a column that has other text.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.aggregates.time_weighted import TimeWeighted
from gateway.mapreduce.columnar.batch import NO_TEXT, Batch, Mask, Texts, Values
from gateway.mapreduce.columnar.readings import VALUE as VALUE_NAME
from gateway.mapreduce.model.grouping import Column, Field, Grouping
from gateway.mapreduce.model.query import ATTRIBUTES, ONE, TIMED, VALUE, Getter, event, is_off, reading
from gateway.tables.parsing.cells import GAP_FIELD, is_marker

Cells = Texts | Values | NDArray[Any]

ATTRIBUTE_OF = {
    **{ATTRIBUTES[name]: name for name in ("device", "kind", "sequence", "t_event", "t_gen")},
    **dict.fromkeys((VALUE, TIMED, reading, event), "value"),
}
"""The attribute of a batch that stands for a getter."""
_READING = "\0reading"
"""The field that `without_fields` adds to a batch."""


class Operand(NamedTuple):
    """What one column of a job gets from each record."""

    cells: Cells
    taken: Mask
    """Which records add to the column's state. A time-weighted aggregate also takes markers, as None."""


def operand_of(batch: Batch, grouping: Grouping, column: Column) -> Operand:
    cells = cells_of(batch, column.value)
    if isinstance(column.aggregate, TimeWeighted):
        taken = present(cells)
        if batch.marked:
            taken |= batch.marked[column.value.name if isinstance(column.value, Field) else VALUE_NAME]
        return Operand(_without_texts(cells, _has_marker_word(cells)), taken)
    cells = _without_texts(cells, _skipped_words(batch, grouping, column))
    taken = present(cells)
    if batch.marked:  # a gap record only ends holds, and is not counted
        taken &= ~batch.marked[GAP_FIELD]
    return Operand(cells, taken)


def cells_of(batch: Batch, getter: Getter) -> Cells:
    """What a getter returns for each record. Of `TIMED`, that is the value without its time."""
    if isinstance(getter, Field):
        return batch.fields[getter.name]
    if getter is reading:
        return batch.fields.get(_READING, batch.value)
    if getter is event:
        values = batch.fields.get(_READING, batch.value)
        numbers = np.where(values.numbers == 0, np.nan, values.numbers)
        return _without_texts(values._replace(numbers=numbers), values.texts.test(is_off))
    if getter is ONE:
        return np.ones(len(batch), np.int8)
    attribute: Cells = getattr(batch, ATTRIBUTE_OF[getter])
    return attribute


def present(cells: Cells) -> Mask:
    if isinstance(cells, Values):
        return cells.present()
    if isinstance(cells, Texts):
        return cells.codes >= 0
    return np.ones(len(cells), bool)


def without_fields(batch: Batch) -> Batch:
    """Mark the batch of a table that has no values. Each of its rows still counts as a `reading`."""
    ones = Values.of([1]).take(np.zeros(len(batch), int))
    return replace(batch, fields={**batch.fields, _READING: ones})


def _skipped_words(batch: Batch, grouping: Grouping, column: Column) -> Mask:
    """Where a column has the same marker word as a getter of numbers. See `without_markers`."""
    skipped = np.zeros(len(batch), bool)
    for getter in dict.fromkeys(grouping.numeric):
        for word, has_word in _marker_words(cells_of(batch, getter)).items():
            skipped |= has_word & _marker_words(cells_of(batch, column.value)).get(word, False)
    if skipped.any() and _has_times(column):
        # The row path looks for markers only if a column without times gets one.
        untimed = [cells_of(batch, other.value) for other in grouping.stateful if not _has_times(other)]
        skipped &= np.any([_has_marker_word(cells) for cells in untimed], axis=0)
    return skipped


def _has_times(column: Column) -> bool:
    return column.takes_times or column.value is TIMED


def _marker_words(cells: Cells) -> dict[str, Mask]:
    """The words for "no value" among the cells, and the rows of each."""
    texts = cells.texts if isinstance(cells, Values) else cells
    if not isinstance(texts, Texts):
        return {}
    return {text: texts.codes == code for code, text in enumerate(texts.values) if is_marker(text)}


def _has_marker_word(cells: Cells) -> Mask:
    texts = cells.texts if isinstance(cells, Values) else cells
    if isinstance(texts, Texts):
        return texts.test(is_marker)
    return np.zeros(len(texts), bool)


def _without_texts(cells: Cells, rows: Mask) -> Cells:
    if not rows.any():
        return cells
    texts = cells.texts if isinstance(cells, Values) else cells
    assert isinstance(texts, Texts)
    remaining = Texts(texts.values, np.where(rows, NO_TEXT, texts.codes))
    return cells._replace(texts=remaining) if isinstance(cells, Values) else remaining
