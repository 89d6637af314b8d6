"""A result gives the same files however it is batched, and need not fit in memory."""

import pickle
import tempfile
import tracemalloc
from math import inf
from random import Random

import pytest

from gateway.mapreduce.api.job_outputs import write
from gateway.mapreduce.api.job_runs import Outcome
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.data.sorted_runs import frame
from gateway.mapreduce.model.operators import pack_value
from gateway.mapreduce.output import parts, results
from gateway.mapreduce.output.parts import fold_parts, keep_parts
from gateway.mapreduce.output.results import Result

FORMS = ("csv", "jsonl", "parquet")
CELLS = [None, 1, -1, 2**53 + 1, 2**63, 0.5, 1e-7, 1e22, inf, True, "", "=a,b", "庭", b"\0"]
CELLS += [[], [1], [0.5, None], [{"x": 1}], [{"y": "a"}], [{"X": 1}], {}, {"x": 1}, {"y": {"z": 2}}, {1: 2}]


@pytest.fixture(autouse=True)
def on_disk(monkeypatch):
    monkeypatch.setattr(parts, "MEMORY_BYTES_MAX", 1)


def runs_of(rows, count=3):
    """Two consecutive rows share a key."""
    runs = [[] for _ in range(count)]
    for number, row in enumerate(rows):
        key = number // 2
        runs[key % count].append(frame(keys.pack((key,)), pack_value(row)))
    return runs


def result_of(rows):
    return Result(("key",), 0.0, keep_parts(runs_of(rows)))


def random_rows(seed):
    rng = Random(seed)
    choices = {name: rng.sample(CELLS, 2) for name in "abcdefghijkl"}
    rows = [{name: rng.choice(choices[name]) for name in rng.sample(list(choices), 5)} for _ in range(9)]
    return [*rows, rng.choice(CELLS)]


def written(result, path):
    write(Outcome("job", result), path, "table")
    return path.read_bytes()


def test_later_batches_add_columns_and_a_key_keeps_the_order_of_its_rows(monkeypatch):
    monkeypatch.setattr(results, "BATCH_ROWS", 1)
    result = result_of([{"a": 9, "n": None}, {"a": 1}, {"n": {"seen": 2}}, 7])
    lines = "".join(result.texts("csv")).splitlines()
    assert lines == ["key,a,n.seen,value", "0,9,,", "0,1,,", "1,,2,", "1,,,7"]


@pytest.mark.parametrize("form", FORMS)
def test_batches_on_disk_give_the_bytes_of_one_table_in_memory(form, tmp_path, monkeypatch):
    path = tmp_path / f"a.{form}"
    for rows in map(random_rows, range(15)):
        monkeypatch.setattr(results, "BATCH_ROWS", len(rows))
        expected = written(Result(("key",), 0.0, tuple(map(b"".join, runs_of(rows)))), path)
        monkeypatch.setattr(results, "BATCH_ROWS", 1)
        assert written(result_of(rows), path) == expected


@pytest.mark.parametrize("form", FORMS)
def test_writing_needs_much_less_memory_than_the_rows(form, tmp_path, monkeypatch):
    monkeypatch.setattr(results, "BATCH_BYTES", 100_000)
    path = tmp_path / f"a.{form}"
    written(result_of([1]), path)  # loads the modules
    runs = runs_of([{"text": "x" * 10_000}] * 1500)
    tracemalloc.start()
    try:
        write(Outcome("job", Result(("key",), 0.0, keep_parts(runs))), path, form)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 4_000_000


@pytest.mark.parametrize("form", FORMS)
def test_an_interrupt_after_the_first_batch_keeps_the_earlier_file(form, tmp_path, monkeypatch):
    path = tmp_path / f"a.{form}"
    earlier = written(result_of([1]), path)

    def interrupted(_):
        yield [[0], [2]]
        raise KeyboardInterrupt

    monkeypatch.setattr(Result, "_column_batches", interrupted)
    with pytest.raises(KeyboardInterrupt):
        written(result_of([2]), path)
    assert {file: file.read_bytes() for file in tmp_path.iterdir()} == {path: earlier}


@pytest.mark.parametrize(
    ("first", "last", "lines"),
    [
        ({"a": 1, "b": 2.0}, {"b": 3, "a": True}, ["key,a,b", "0,1,2.0", "0,true,3"]),
        ({"a": 1}, {"a": 2, "b": 3}, ["key,a,b", "0,1,", "0,2,3"]),
        ({"a": 1}, {"a": b"A"}, ["key,a", "0,1", "0,41"]),
        ({"a": 1}, {}, ["key,a,value", "0,1,", "0,,{}"]),
        ({'"': 1}, {'"': 2}, ['key,""""', "0,1", "0,2"]),
        (1, {"a": 2}, ["key,value,a", "0,1,", "0,,2"]),
    ],
)
def test_the_first_row_does_not_decide_how_the_last_is_read(first, last, lines):
    assert "".join(result_of([first, last]).texts("csv")).splitlines() == lines


def test_folded_parts_are_those_of_fewer_reducers():
    rows = range(50, 0, -1)
    folded = fold_parts(keep_parts(runs_of(rows, 6)), 2)
    assert list(map(bytes, folded)) == list(map(b"".join, runs_of(rows, 2)))


def test_a_result_on_disk_can_be_sent_to_another_process():
    assert pickle.loads(pickle.dumps(result_of("abc"))).table().rows == ((0, "a"), (0, "b"), (1, "c"))


def test_an_unusable_temporary_folder_is_named(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    with pytest.raises(JobFailed, match=r"missing.*TMPDIR"):
        result_of([1])
