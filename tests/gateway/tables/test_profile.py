"""Profiles merge alike in any order, and the shortcuts for large inputs find what a full reading finds."""

from random import Random

import numpy as np
import pytest

from gateway.tables.checking import file_rules
from gateway.tables.checking.profile import Coded, Profile, sentinels_in
from gateway.tables.checking.series_rules import check_series
from gateway.tables.detecting import distinct
from gateway.tables.layout import Layout
from gateway.tables.options import TableOptions
from gateway.tables.series import layouts_of
from tests.gateway.tables.forms import T


def merged(splits):
    whole = Profile()
    for rows in filter(None, splits):
        series, times_s, values = zip(*rows, strict=True)
        part = Profile()
        part.add(Coded.of(series), np.array(times_s, float), np.array(values, float))
        whole.merge(list(part.rows), part.table)
    return dict(zip(whole.rows, whole.table, strict=True))


@pytest.mark.parametrize("seed", range(20))
def test_a_profile_does_not_depend_on_the_splits_or_their_order(seed):
    rng = Random(seed)
    rows = [(rng.randrange(30), rng.randrange(20), rng.choice([None, -999, 0, 1.5, 7])) for _ in range(120)]
    if seed % 2:
        rows.sort(key=lambda row: row[1])
    size = rng.choice([1, 7, 50, 120])
    splits = [rows[at : at + size] for at in range(0, len(rows), size)]
    for order in (splits, rng.sample(splits, len(splits))):
        profiles = merged(order)
        assert profiles.keys() == {row[0] for row in rows}
        for series, row in profiles.items():
            _, times_s, values = zip(*(reading for reading in rows if reading[0] == series), strict=True)
            numbers = set(values) - {None, -999}
            assert (row["readings"], row["first_s"], row["last_s"]) == (
                len(times_s),
                min(times_s),
                max(times_s),
            )
            assert (row["low"], row["high"]) == (min(numbers, default=np.inf), max(numbers, default=-np.inf))
            assert sentinels_in(row) == [-999] * (-999 in values)
            assert row["suspect"] or len(set(times_s)) == len(times_s)


def test_only_the_series_whose_spans_touch_is_a_suspect():
    splits = [[("a", 1, 0), ("b", 1, 0), ("a", 2, 0), ("b", 2, 0)], [("b", 2, 0), ("a", 3, 0)]]
    for order in (splits, splits[::-1]):
        assert {name: row["suspect"] for name, row in merged(order).items()} == {"a": False, "b": True}


@pytest.mark.parametrize(
    "odd",
    [
        b'"c,\nd",1,"K"',
        b"c, ,K",
        b"c, 1,",
        b"c,1",
        b"c,1,K,9",
        b'c,"1,K',
        b"c,1,\xb0F",
        b"c,1,K\r",
        b'c,1,  "K"',
        b"d,v,u",
        b"",
    ],
)
def test_duckdb_finds_the_distinct_cells_of_the_row_reader(odd, tmp_path, monkeypatch):
    path, layout = tmp_path / "a.csv", Layout(names=("d", "v", "u"), first_line=2)
    path.write_bytes(b"d,v,u\na,1,C\n" + odd + b"\nb,1,F\na,2,C\n")
    expected = {(row[0], row[2]) for row in distinct.distinct_rows(path, layout, (0, 2), 1)}
    monkeypatch.setattr(distinct, "_CONDENSED_BYTES_MIN", 0)
    assert {(row[0], row[2]) for row in distinct.distinct_rows(path, layout, (0, 2), 1)} == expected
    assert expected >= {("a", "C"), ("b", "F")}


def days(folder, header, row, count=40):
    folder.mkdir(exist_ok=True)
    for day in range(count):
        rows = (f"{T + 86_400 * day + n},{row(day, n)}\n" for n in range(10))
        (folder / f"{day}.csv").write_text(f"time,{header}\n" + "".join(rows))
    return sorted(folder.iterdir())


def test_of_many_files_only_those_that_overlap_are_compared(tmp_path):
    paths = days(tmp_path / "x", "device,temperature", lambda day, n: f"d,{n}")
    assert file_rules._first_readings(paths, layouts_of(paths, TableOptions())) == {}
    paths += days(tmp_path / "y", "device,temperature", lambda day, n: f"d,{n}.5", count=1)
    assert [layout.device_prefix for layout in layouts_of(paths, TableOptions())] == ["x/"] * 40 + ["y/"]


def test_a_channel_in_one_of_many_files_is_a_series(tmp_path):
    paths = days(tmp_path, "device,channel,temperature", lambda *at: f"d,{'AB'[at == (17, 5)]},20")
    assert {layout.tags for layout in layouts_of(paths, TableOptions())} == {(2,)}


def test_a_rare_channel_does_not_make_a_message_id_part_of_the_device(tmp_path, monkeypatch):
    monkeypatch.setattr(distinct, "_CONDENSED_BYTES_MIN", 0)
    path, names = tmp_path / "a.csv", ("time", "channel", "id")
    rows = [[str(T + n), "AB"[n == 9], f"m{n}"] for n in range(10)]
    path.write_text("\n".join(map(",".join, rows)))
    files = [(path, Layout(names=names, time=(0,)))]
    assert check_series(files, rows[:5], whole=False, stated=False).questions[0].likely == (1,)


def test_a_sensor_that_is_added_in_a_later_file_is_a_question(tmp_path):
    paths = [tmp_path / "1.csv", tmp_path / "2.csv"]
    for day, path in enumerate(paths, 1):
        rows = (f"d,{T + 100 * day + n // day},{('air', 'soil')[n % day]},{n}\n" for n in range(8))
        path.write_text("device,time,lage,temperature\n" + "".join(rows))
    assert {layout.questions[0].likely for layout in layouts_of(paths, TableOptions())} == {(2,)}
