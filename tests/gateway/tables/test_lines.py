"""Long lines and padding, in the reader that all commands share."""

import gzip
import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks, parts
from gateway.tables.opening.lines import LONG_LINE, whole_lines
from underlay.support.text import encoding_of

LAYOUT = Layout(container="text", encoding="utf-8", separator=",", names=("time", "value"), first_line=1)


@given(
    lines=st.lists(st.text("ab\0", max_size=30).map(str.encode), max_size=8),
    last=st.text("ab", max_size=8).map(str.encode),
    padding_bytes=st.integers(0, 8),
    chunk_bytes=st.integers(1, 15),
)
def test_lines_do_not_depend_on_the_chunks(lines, last, padding_bytes, chunk_bytes):
    data = b"".join(line + b"\n" for line in lines) + last + bytes(padding_bytes)
    chunks = [data[at : at + chunk_bytes] for at in range(0, len(data), chunk_bytes)]
    pieces = list(whole_lines(chunks, line_bytes_max=16))
    expected = b"".join((line if len(line) <= 16 else LONG_LINE) + b"\n" for line in lines) + last
    assert b"".join(piece.text for piece in pieces) == expected
    size_bytes = sum(len(piece.text) + piece.dropped_bytes for piece in pieces)
    assert size_bytes == len(data) - (0 if last else padding_bytes)


@pytest.mark.parametrize("packing", ["", "gzip"])
@pytest.mark.parametrize("end", [b"", b"\n"], ids=["at the end", "in a line"])
def test_nul_bytes_cost_no_memory(tmp_path, packing, end):
    path = tmp_path / "padded"
    data = b"1,2\n" + bytes(40 << 20) + end
    path.write_bytes(gzip.compress(data, 1) if packing else data)
    layout = Layout(container="text", encoding="utf-8", separator=",", first_line=1, packing=packing)
    next(blocks(path, layout))  # imports are not measured
    tracemalloc.start()
    try:
        text = b"".join(text for _, text in blocks(path, layout))
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert text.replace(b"\0", b"") == b"1,2\n" + end
    assert peak_bytes < 4 << 20


def test_parts_begin_at_rows_after_a_hole(tmp_path):
    path = tmp_path / "hole.csv"
    rows = b"".join(b'%d,"a\nb"\n' % number for number in range(50_000))
    path.write_bytes(rows + bytes(1 << 20) + b"\n" + rows + bytes(1 << 20))
    extents = parts(path, LAYOUT, 100_000)
    assert sum(start > len(rows) + (1 << 20) for start, _, _ in extents) > 1
    content = path.read_bytes()
    assert [line for _, _, line in extents] == [content.count(b"\n", 0, start) + 1 for start, _, _ in extents]
    text = b"".join(text for extent in extents for _, text in blocks(path, LAYOUT, *extent))
    assert text.replace(b"\0", b"") == rows + b"\n" + rows


@pytest.mark.parametrize("encoding", ["utf-8", "cp1252", "utf-16-le", "utf-16-be", "utf-32-le"])
def test_padding_does_not_change_the_encoding(encoding):
    data = "time,Größe\n2025-05-01 10:00,12\n2025-05-01 11:00,13\n".encode(encoding)
    assert encoding_of(data + bytes(100_001)) == encoding_of(data)
