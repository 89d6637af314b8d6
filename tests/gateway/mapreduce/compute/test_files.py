"""Files of readings give the right values, or an error that names the cause."""

from pathlib import Path

import pytest

from gateway.mapreduce import JobFailed
from gateway.mapreduce.compute.files import records_of_file
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.inputs.splits import BadFile, Selection, split_files
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.output.diagnosis import diagnose

pytestmark = pytest.mark.integration

HEADER = "device,kind,t_event,value\n"
PLAIN = HEADER + "Köln,t,1,12.5\n"


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def hourly(data, name="a.csv"):
    Path(name).write_bytes(data if isinstance(data, bytes) else data.encode())
    return run_local(ready_made("hourly", {"kind": "*"}), [Path(name)])


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.csv", "device,kind,t_event,battery,value\nKöln,t,1,87,12.5\n"),
        ("a.csv", 'device,kind,t_event,battery,value\n"Köln",t,1,87,12.5\n'),
        ("a.csv", "device,kind,t_event,celsius,battery\nKöln,t,1,12.5,87\n"),
        ("a.csv", "\ufeff" + PLAIN + ",,,\n\n"),
        ("a.jsonl", '{"device":"Köln","sequence":1,"kind":"t","t_event":1,"value":12.5}'),
        ("a.jsonl", '{"device":"Köln","sequence":1,"kind":"t","t_event":1,"payload":{"b":87,"value":12.5}}'),
    ],
)
def test_the_value_is_found(name, text):
    assert hourly(text, name).table().rows == (("Köln", "t", "1970-01-01T00:00:00Z", 1, 12.5, 12.5, 12.5),)


def test_too_many_bad_rows_fail_the_job():
    with pytest.raises(
        JobFailed, match=r"101 bad rows in 102 lines, and the limit is 100: .*t_event is empty"
    ):
        hourly(PLAIN + "a,t,,1\n" * 101)


@pytest.mark.parametrize("name", ["a.tsv", "a.CSV", "a.txt", "a"])
def test_a_job_gets_records_or_lines_as_it_needs(name):
    assert hourly(PLAIN, name).digest == hourly(PLAIN).digest
    assert ("device", 1) in run_local(ready_made("wordcount"), [Path(name)]).table().rows


def test_a_row_without_a_time_is_left_out_and_reported():
    result = hourly(PLAIN + "Köln,t,,99\n")
    assert [bad.error for bad in result.bad] == ["a.csv line 3: t_event is empty"]
    assert result.digest == hourly(PLAIN).digest


def test_line_numbers_do_not_depend_on_the_splits():
    path = Path("a.csv")
    path.write_text(HEADER + "".join(f"{'a' * n},t,1,{n}\n" for n in range(1, 13)))
    for split_bytes in range(1, 60):
        rows = [
            row for split in split_files([path], split_bytes) for row in records_of_file(split, Selection())
        ]
        assert [(row.sequence, row.value) for row in rows] == [(n, n) for n in range(1, 13)]


def test_gaps_need_sequence_numbers_and_may_be_many():
    path = Path("a.csv")
    path.write_text(PLAIN)
    gaps = ready_made("gaps")
    with pytest.raises(BadFile, match=r"a\.csv: has no column of sequence numbers"):
        run_local(gaps, [path])
    path.write_text("sequence," + HEADER + "".join(f"{2 * n},a,t,1,1\n" for n in range(20_000)))
    result = run_local(gaps, [path])
    assert diagnose(gaps, [path], result) == ()
    assert result.table().rows == (("a", 0, 39_998, 20_000, 19_999, 0),)


def test_files_of_the_same_name_are_told_apart():
    paths = [Path("a/x.txt"), Path("b/x.txt"), Path("b/y.txt")]
    for path in paths:
        path.parent.mkdir(exist_ok=True)
        path.write_bytes("wren °\n".encode() + b"\xff\n")
    result = run_local(ready_made("index"), paths)
    assert result.table().rows == (("wren", 3, ["a/x.txt", "b/x.txt", "y.txt"]),)
    assert result.counters == {"lines that are not UTF-8": 3}
