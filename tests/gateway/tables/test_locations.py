"""Folders and globs give each data file once, and none is left out without a word."""

import os
from pathlib import Path

import duckdb
import pytest

from gateway.tables.opening import locations
from gateway.tables.opening.containers import parquet_errors
from underlay.errors import InputError, RunFailed


@pytest.fixture(autouse=True)
def warnings(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    reported = []
    monkeypatch.setattr(locations, "report", reported.extend)
    return reported


def create(*names):
    for path in map(Path, names):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()


def files(*names, text=False):
    return list(map(str, locations.input_files(names, text=text)))


@pytest.mark.parametrize("name", ["d", "d/", "d/*", "d/**", "?"])
def test_bookkeeping_is_left_out_quietly(name, warnings):
    data = ["d/LOG001", "d/_site=a/b.parquet", "d/deep/er/a.txt", "d/license.csv"]
    create(*data, "d/README.md", "d/deep/_SUCCESS", "d/__MACOSX/a.csv", "d/.git/a.csv", "d/~$a.xlsx")
    assert (files(name), warnings) == (data, [])


@pytest.mark.parametrize("name", ["d/_b.csv", "d/_temporary/b.csv", "d/a.csv.bak", "d/b.JPG", "d/notes.md"])
def test_a_doubtful_file_is_reported_unless_it_is_named(name, warnings):
    create("d/a.csv", name)
    assert (files("d", name), warnings) == (["d/a.csv", name], [])
    assert files("d") == ["d/a.csv"]
    assert [warning.code for warning in warnings] == ["data-skipped"]


def test_what_the_user_spells_out_is_not_judged():
    create(".d/_e/a.bak", ".d/_e/b.csv", ".d/_e/c.md")
    assert files(".d/_e/*.bak") == [".d/_e/a.bak"]
    assert files(".d/_e", text=True) == [".d/_e/b.csv", ".d/_e/c.md"]


def test_links_and_repeated_names_give_a_file_once():
    create("d/may.csv", "other/june.csv")
    os.symlink("may.csv", "d/latest.csv")
    os.symlink(".", "d/loop")
    os.symlink("../other", "d/more")
    assert files("d", "d/*.csv", Path("d/may.csv").absolute()) == ["d/may.csv", "d/more/june.csv"]


def test_an_existing_name_is_no_glob():
    create("a[1].csv", "a1.csv")
    assert files("a[1].csv") == ["a[1].csv"]


@pytest.mark.parametrize(
    "pair", [("d/a.csv", "d/a.csv.gz"), ("d/a.csv", "d/a.xlsx"), ("d/a/b.csv", "d/a.zip")]
)
def test_a_probable_copy_must_be_named(pair):
    create(*pair)
    with pytest.raises(InputError, match="may hold the same data"):
        files("d")
    assert files(*pair) == list(pair)


@pytest.mark.parametrize(
    ("name", "problem"),
    [
        ("a.csv", "no such file"),
        ("d/*.csv", "no file matches"),
        ("d", "no data files"),
        ("e", "broken link"),
        ("", "is empty"),
        ("gs://birds/a.csv", "gs:// is not supported"),
    ],
)
def test_an_input_without_data_is_an_error(name, problem):
    create("d/README", "e/a.csv")
    os.symlink("gone", "e/b.csv")
    with pytest.raises(InputError, match=problem):
        files(name)


@pytest.mark.parametrize(
    ("cause", "raised"),
    [
        (duckdb.InvalidInputException, InputError),
        (duckdb.OutOfMemoryException, MemoryError),
        (duckdb.IOException, RunFailed),
        (duckdb.InternalException, RunFailed),
    ],
)
def test_parquet_is_blamed_only_for_its_content(cause, raised):
    with pytest.raises(raised), parquet_errors(Path("a.parquet")):
        raise cause("reason")


PROGRESS = "Progress\n-----\nStart: 2023-06-16\nFields: a,b\nMaking request 1.\nMaking request 2.\nDone.\n"


def test_a_text_beside_tables_is_reported_unless_it_is_named(warnings):
    create("d/a.csv")
    Path("d/progress.log").write_text(PROGRESS)
    assert files("d", "d/progress.log") == files("d", text=True) == ["d/a.csv", "d/progress.log"]
    assert (files("d/*.log"), warnings) == (["d/progress.log"], [])
    assert files("d") == ["d/a.csv"]
    (warning,) = warnings
    assert "d/progress.log" in warning.message


@pytest.mark.parametrize(
    "text",
    [
        PROGRESS + "2023-06-16 12:00 21.5\n",
        PROGRESS + "Wren at 12:00\n",
        PROGRESS + "time: 1686916800 value: 3\n",
        "species,count\nWren,1\nRobin,2\n",
        "box 2023 6 16 21.5\nbox 2023 6 17 22\n",
        "level\n1\n2\n",
        "Logger\0\1\n",
    ],
)
def test_a_file_that_might_hold_readings_is_read(text, warnings):
    create("d/a.csv")
    Path("d/b.log").write_text(text)
    assert (files("d"), warnings) == (["d/a.csv", "d/b.log"], [])
