"""Readings that several files have are sent once."""

from collections import Counter
from contextlib import closing

import msgspec

from birdhouse import TableOptions
from gateway.imports.client import copies
from gateway.imports.client.bodies import bodies
from gateway.imports.client.checking import InputFiles
from tests.gateway.imports.client.pipeline import read_and_sort, received
from tests.gateway.tables.workbooks import csv_file


def test_rows_with_a_further_column_replace_their_twins_and_go_in_blocks(tmp_path):
    rows = [[1_740_000_000 + 900 * n, n / 4, n % 3] for n in range(500)]
    paths = [csv_file(tmp_path / "a.csv", rows), csv_file(tmp_path / "b.csv", [[*row, 7] for row in rows])]
    options = TableOptions(device="box", columns="t_event=1,value=2", kind="temperature")
    _, readings = read_and_sort(InputFiles(paths, options, keep_conflicts=False), tmp_path)
    with closing(readings.ordered(distinct=False)) as ordered:
        (body,) = bodies(ordered)
    assert isinstance(msgspec.msgpack.decode(body.data), dict)
    assert (len(received(body)), body.twins) == (500, 500)


def test_each_table_keeps_its_remainders_without_a_comparison(tmp_path, monkeypatch):
    monkeypatch.delattr(copies, "content_of")
    rows = [[1_740_000_000 + 900 * n, n / 4, n % 3] for n in range(500)]
    paths = [csv_file(tmp_path / "a.csv", rows), csv_file(tmp_path / "b.csv", [[*row, 7] for row in rows])]
    options = TableOptions(device="box", columns="t_event=1,temperature=2")
    _, readings = read_and_sort(InputFiles(paths, options, keep_conflicts=False), tmp_path)
    with closing(readings.ordered()) as ordered:
        kinds = Counter(row.kind for columns in ordered for row in columns.observations())
    assert kinds == {"temperature": 500, "_row": 1000}
