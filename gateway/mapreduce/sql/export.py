"""A job that returns the selected records themselves, as compressed batches.

As a job, it reads each group of the store at one revision. A batch is gzipped JSON lines, or columns of
`plain_readings`. Both are compressed, because they pass through the store (`engine.query_copies`).

A *plain* reading is one number and perhaps its unit. A *remainder* is a record with the cells of an imported
row that its readings do not hold (`gateway.storage.import_records.tables`).
"""

from __future__ import annotations

import gzip
from collections.abc import Iterable, Iterator
from typing import Any, BinaryIO

import msgspec
from xxhash import xxh3_128_digest

from gateway.mapreduce.columnar.stored import StoredPiece
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.sorted_runs import Pair
from gateway.mapreduce.inputs.splits import Selection
from gateway.mapreduce.model.job import Job, JobSource, Plain
from gateway.mapreduce.model.operators import VALUE_BYTES_MAX, Collector, pack_value
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.sql.plain_readings import encode_plain
from gateway.observations.readings import is_event, notes_of
from gateway.observations.validation import UNNUMBERED, UNNUMBERED_MIN
from gateway.storage.import_records.tables import REMAINDER_KIND

_BATCH_BYTES = 1 << 20
_PIECE_BYTES = VALUE_BYTES_MAX - 16
_GZIP = b"\x1f\x8b"
_JOB_FILE = f"from {__name__} import job_with_columns as job\n"
_encode = msgspec.json.Encoder(enc_hook=str).encode


def export_source(selection: Selection, *, remainders: bool = False, file_units: bool = False) -> JobSource:
    """The job file that exports the records in the time span of `selection`.

    With `remainders`, it adds those of imported rows.
    With `file_units`, it undoes the conversions of imports, and has no remainders.
    """
    # As text, because JSON has no infinity.
    parameters: dict[str, Plain] = {"since": str(selection.since_s), "until": str(selection.until_s)}
    if remainders:
        parameters["remainders"] = True
    if file_units:
        parameters["file_units"] = True
    return JobSource("sql", "sql.py", _JOB_FILE, parameters)


def job_with_columns(
    since: str, until: str, remainders: bool = False, file_units: bool = False, kind: str = "*"
) -> Job:
    """The export job. Clients name it in their job file, and so do those of release 0.10.0."""
    selection = Selection(kind=kind, since_s=float(since), until_s=float(until))
    if file_units:  # each reading needs its row
        return Job(operator=_Export(remainders=False), source=selection, units="keep")
    return Job(operator=_ColumnExport(remainders=remainders), source=selection)


def write_export(result: Result, file: BinaryIO) -> None:
    """Write the gzipped JSON lines of the job's result."""
    file.writelines(batch for batch in _batches(result) if batch.startswith(_GZIP))


def plain_batches(result: Result) -> Iterator[bytes]:
    """The rest of the result, for `load_plain`."""
    return (batch for batch in _batches(result) if not batch.startswith(_GZIP))


def _batches(result: Result) -> Iterator[bytes]:
    """Join the pieces of each batch, and yield it once for each of its copies."""
    batch: dict[int, bytes] = {}
    for (_, piece, pieces), (copies, data) in result.rows():
        batch[piece] = data
        if len(batch) == pieces:
            yield from [b"".join(batch.values())] * copies
            batch.clear()


def json_line(record: Any) -> bytes:
    """A record as a row of `readings`, without the cells that follow from the others."""
    value, fields = record.value, record.fields
    line = {"device": record.device, "kind": record.kind, "t_event": record.t_event}
    if type(value) in (int, float, bool):
        line["value"] = value
    else:
        line["text"] = value
    if record.numbered and not UNNUMBERED_MIN <= record.sequence <= UNNUMBERED:
        line["sequence"] = record.sequence
    if record.t_gen != record.t_event:
        line["t_gen"] = record.t_gen
    value_field_count = 1 if "value" in fields else 0
    if record.kind == REMAINDER_KIND:
        line["remainder"] = fields
    elif len(fields) > value_field_count:  # it has a field other than `value`
        line["fields"] = fields
    if is_event(record.payload):
        line["iso_times"] = notes_of(record.payload).times
    return _encode(line) + b"\n"


class _Export:
    """The operator that exports records as compressed batches, cut into pieces.

    A key is (hash of the batch, piece number, number of pieces). Equal batches have the same key, so each row
    also states how many copies there were.
    """

    combines = False

    def __init__(self, *, remainders: bool) -> None:
        self.remainders = remainders

    def collector(self) -> Collector:
        return _Batches()

    def combine(self, key: bytes, values: Iterator[bytes]) -> Iterable[bytes]:
        return values

    def finish(self, key: bytes, values: Iterator[bytes], watermark_s: float) -> Iterable[bytes]:
        data = next(values)
        # All values of a key are equal, so the row is their number and one of them.
        copies = 1 + sum(1 for _ in values)
        return (pack_value((copies, data)),)


class _ColumnExport(_Export):
    """An export that sends plain readings as columns. It implements `TakesPieces`."""

    fields = ("unit",)

    def pairs_of(self, piece: StoredPiece) -> list[Pair]:
        return _pieces(encode_plain(piece))


class _Batches:
    def __init__(self) -> None:
        self._lines = bytearray()
        self._pairs: list[Pair] = []
        self.size_bytes = 0

    def take(self, record: Any) -> None:
        self._lines += json_line(record)
        if len(self._lines) >= _BATCH_BYTES:
            self._close_batch()

    def drain(self) -> Iterator[Pair]:
        if self._lines:
            self._close_batch()
        pairs = self._pairs
        self._pairs = []
        self.size_bytes = 0
        return iter(sorted(pairs))

    def _close_batch(self) -> None:
        data = gzip.compress(self._lines, compresslevel=1, mtime=0)
        self._lines.clear()
        self._pairs += _pieces(data)
        self.size_bytes += len(data)


def _pieces(data: bytes) -> list[Pair]:
    digest = xxh3_128_digest(data)
    starts = range(0, len(data), _PIECE_BYTES)
    return [
        (keys.pack((digest, piece, len(starts))), data[start : start + _PIECE_BYTES])
        for piece, start in enumerate(starts)
    ]
