"""Folders and globs give each data file once, and none is left out without a word."""

import os
from pathlib import Path

import duckdb
import pytest

from underlay.data.tables.opening import locations
from underlay.data.tables.opening.containers import parquet_errors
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
