"""A job that returns the selected records themselves, as compressed batches.

As a job, it reads files like any other job, and each group of the store at one revision. Compression matters
because the store keeps the results of recent jobs. A batch is gzipped JSON lines or,
if a table is read by column, `Columns`.
"""

from __future__ import annotations

import gzip
from collections.abc import Iterable, Iterator
from typing import Any, BinaryIO

import msgspec
import numpy as np
from xxhash import xxh3_128_digest

from gateway.mapreduce.aggregates.coded import Doubles
from gateway.mapreduce.compute.batches import DEVICE, KIND, T_EVENT, T_GEN, Batch
from gateway.mapreduce.compute.tokenizer import NotVectorizable
from gateway.mapreduce.model import keys
from gateway.mapreduce.model.inputs import Selection
from gateway.mapreduce.model.job import Job, JobSource
from gateway.mapreduce.model.operators import VALUE_BYTES_MAX, Collector, pack_value
from gateway.mapreduce.model.query import SEQUENCE, VALUE, Getter
from gateway.mapreduce.model.sorted_runs import Pair
from gateway.mapreduce.model.usage import Usage
from gateway.mapreduce.output.results import Result
from gateway.validation import UNNUMBERED, UNNUMBERED_MIN
from underlay.data.tables.layout import Layout

_BATCH_BYTES = 1 << 20
_PIECE_BYTES = VALUE_BYTES_MAX - 16
_encode = msgspec.json.Encoder(enc_hook=str).encode
_GZIP = b"\x1f\x8b"
_COLUMNS = {
    DEVICE: "device",
    KIND: "kind",
    VALUE: "value",
    T_EVENT: "t_event",
    T_GEN: "t_gen",
    SEQUENCE: "sequence",
}


class Column(msgspec.Struct, frozen=True, array_like=True):
    """A dictionary-encoded column of names, or of doubles with NaN for None."""

    values: list[str] | bytes
    code_bytes: int
    codes: memoryview

    def indexes(self) -> Any:
        return np.frombuffer(self.codes, f"<u{self.code_bytes}")


Columns = dict[str, Column]


def export_source(selection: Selection) -> JobSource:
    """The job file that exports the records in the time span of `selection`."""
    # As text, because JSON has no infinity.
    span = {"since": str(selection.since_s), "until": str(selection.until_s)}
    return JobSource("sql", "sql.py", f"from {__name__} import job\n", dict(span))


def job(since: str, until: str) -> Job:
    return Job(operator=_Export(), source=Selection(since_s=float(since), until_s=float(until)))


def write_export(result: Result, file: BinaryIO) -> list[Columns]:
    """Write the batches of the job's result that are gzipped JSON lines, and return the others."""
    batch: dict[int, bytes] = {}
    others: list[Columns] = []
    for (_, piece, pieces), (copies, data) in result.rows():
        batch[piece] = data
        if len(batch) == pieces:
            whole = b"".join(batch.values())
            if whole.startswith(_GZIP):
                file.write(whole * copies)
            else:
                others += [msgspec.msgpack.decode(whole, type=Columns)] * copies
            batch.clear()
    return others


class _Export:
    """A key is (hash of the batch, piece, pieces). Equal batches share it, so rows count their copies."""

    combines = False
    usage = Usage(attributes=frozenset((*_COLUMNS.values(), "fields")))

    def collector(self) -> Collector:
        return _Batches()

    def getters(self, layout: Layout) -> list[Getter]:
        if not layout.wide and [field.name for field in layout.fields] not in ([], ["value"]):
            raise NotVectorizable("the table has further fields")
        absent = [getter for getter, at in ((T_GEN, layout.t_gen), (SEQUENCE, layout.sequence)) if at < 0]
        return [getter for getter in _COLUMNS if getter not in absent]

    def pairs_of(self, batch: Batch) -> list[Pair]:
        columns = {}
        for getter in filter(batch.__contains__, _COLUMNS):
            column = batch[getter].compact()
            if getter is SEQUENCE and max(map(abs, column.values), default=0) >= UNNUMBERED_MIN:
                raise NotVectorizable("a sequence number is very large")
            try:
                values = column.numbers if isinstance(column, Doubles) else column.values
                packed = column.values if getter in (DEVICE, KIND) else np.asarray(values, "<f8").tobytes()
            except OverflowError as error:
                raise NotVectorizable("a value is very large") from error
            size = np.min_scalar_type(len(values)).itemsize
            columns[_COLUMNS[getter]] = Column(packed, size, column.codes.astype(f"<u{size}").data)
        return _pieces(msgspec.msgpack.encode(columns)) if batch.rows else []

    def combine(self, key: bytes, values: Iterator[bytes]) -> Iterable[bytes]:
        return values

    def finish(self, key: bytes, values: Iterator[bytes], watermark_s: float) -> Iterable[bytes]:
        data = next(values)
        return (pack_value((1 + sum(1 for _ in values), data)),)


class _Batches:
    def __init__(self) -> None:
        self._lines = bytearray()
        self._pairs: list[Pair] = []
        self.size_bytes = 0

    def take(self, record: Any) -> None:
        value, fields = record.value, record.fields
        line = {"device": record.device, "kind": record.kind, "t_event": record.t_event}
        line["value" if type(value) in (int, float, bool) else "text"] = value
        if record.numbered and not UNNUMBERED_MIN <= record.sequence <= UNNUMBERED:
            line["sequence"] = record.sequence
        if record.t_gen != record.t_event:
            line["t_gen"] = record.t_gen
        if len(fields) > ("value" in fields):
            line["fields"] = fields
        self._lines += _encode(line) + b"\n"
        if len(self._lines) >= _BATCH_BYTES:
            self._close_batch()

    def drain(self) -> Iterator[Pair]:
        if self._lines:
            self._close_batch()
        pairs, self._pairs, self.size_bytes = self._pairs, [], 0
        return iter(sorted(pairs))

    def _close_batch(self) -> None:
        data = gzip.compress(self._lines, compresslevel=1, mtime=0)
        self._lines.clear()
        self._pairs += _pieces(data)
        self.size_bytes += len(data)


def _pieces(data: bytes) -> list[Pair]:
    name = xxh3_128_digest(data)
    starts = range(0, len(data), _PIECE_BYTES)
    return [
        (keys.pack((name, piece, len(starts))), data[start : start + _PIECE_BYTES])
        for piece, start in enumerate(starts)
    ]
