"""The ready-made jobs agree on empty values and on ties, and read text as it is saved."""

import gzip
import lzma
from itertools import permutations

import pytest

from gateway.mapreduce import First, Last
from gateway.mapreduce.compute.files import records_of_file
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.inputs.splits import ExpectedInput, Selection, split_files
from gateway.mapreduce.jobs import names, ready_made
from gateway.mapreduce.model.job import with_table
from gateway.tables.options import TableOptions
from tests.gateway.mapreduce.dask_runs import run_on_dask
from underlay.support.pool import LOCAL_SCHEDULER

pytestmark = pytest.mark.integration

READINGS = ["a,temperature,10:00,20", "a,motion,10:15,3", "a,temperature,10:20,22", "a,humidity,10:21,50"]
EMPTY = [
    "a,temperature,10:10,",
    "a,motion,10:16,",
    "a,humidity,10:19,",
    "b,motion,10:05,",
    "a,temperature,10:20,",
]
TEXT = "Grüße aus Köln\r\nplain words\r\nschöne Grüße\r\n"


def rows(tmp_path, job, lines, **parameters):
    path = tmp_path / "readings.csv"
    cells = (line.split(",") for line in lines)
    text = "".join(f"{device},{kind},2024-06-01T{time}:00Z,{value}\n" for device, kind, time, value in cells)
    path.write_text("device,kind,time,value\n" + text)
    result = run_local(ready_made(job, parameters), [path])
    assert not result.bad
    return result.table().rows


@pytest.mark.parametrize(
    "job", [name for name in names() if name not in ("count", "gaps", "index", "wordcount")]
)
def test_rows_without_a_value_change_no_result(tmp_path, job):
    expected = rows(tmp_path, job, READINGS)
    assert expected
    assert rows(tmp_path, job, EMPTY + READINGS) == expected


@pytest.mark.parametrize("values", [(101.5, 102, 7), (-2.5, -1, -40), (1e-3, 300, 255)])
def test_at_one_time_the_smallest_value_is_first_and_the_largest_is_last(values):
    for aggregate, expected in ((First(), min(values)), (Last(), max(values))):
        for order in permutations(values):
            a, b, c = (aggregate.add(None, (5.0, value)) for value in order)
            assert aggregate.finish(aggregate.merge(a, aggregate.merge(b, c))) == expected
            assert aggregate.finish(aggregate.add_many(None, [(5.0, value) for value in order])) == expected


@pytest.mark.parametrize("values", [(101.5, 102), (-1, -2.5)])
def test_all_jobs_break_a_tie_alike(tmp_path, values):
    lines = [*(f"a,temperature,10:00,{value}" for value in values), "a,motion,10:00,3"]
    assert rows(tmp_path, "resample", lines, kind="temperature", how="first")[0][-1] == min(values)
    assert rows(tmp_path, "resample", lines, kind="temperature", how="last")[0][-1] == max(values)
    assert rows(tmp_path, "join", lines)[0][-1] == max(values)
    assert rows(tmp_path, "nearest", lines, left="motion", right="temperature")[0][-2] == max(values)


@pytest.mark.parametrize("pack", [bytes, gzip.compress, lzma.compress])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32", "cp1252"])
@pytest.mark.parametrize("split_bytes", [7, 1000])
def test_text_is_unpacked_and_decoded_in_any_splits(tmp_path, pack, encoding, split_bytes):
    path = tmp_path / "words.txt"
    path.write_bytes(pack(TEXT.encode(encoding)))
    splits = split_files([path], split_bytes, ExpectedInput(records=False))
    lines = [(line.number, line.text) for split in splits for line in records_of_file(split, Selection())]
    assert lines == list(enumerate(TEXT.splitlines(), 1))


def test_wordcount_names_the_code_page_and_refuses_a_truncated_archive(tmp_path):
    path = tmp_path / "words.txt.gz"
    path.write_bytes(gzip.compress(TEXT.encode("cp1252")))
    result = run_local(ready_made("wordcount"), [path])
    assert ("Grüße", 2) in result.table().rows
    assert result.counters == {"lines read as cp1252": 2}
    path.write_bytes(path.read_bytes()[:-9])
    with pytest.raises(JobFailed, match=r"words\.txt\.gz: cannot be read"):
        run_local(ready_made("wordcount"), [path])


@pytest.mark.parametrize("encoding", ["cp1251", "utf-16-le"])
def test_wordcount_reads_a_stated_encoding(tmp_path, encoding):
    path = tmp_path / "words.txt"
    path.write_bytes("Крыша Крыша\n".encode(encoding))
    job = with_table(ready_made("wordcount"), TableOptions(encoding=encoding))
    assert list(run_local(job, [path]).table().rows) == [("Крыша", 2)]


def test_a_scheduler_without_workers_is_an_error(tmp_path):
    from distributed import LocalCluster

    (tmp_path / "words.txt").write_text("wren\n")
    with (
        LocalCluster(
            n_workers=0, dashboard_address=None, scheduler_kwargs=LOCAL_SCHEDULER, host="127.0.0.1"
        ) as cluster,
        pytest.raises(JobFailed, match="the Dask scheduler has no workers"),
    ):
        run_on_dask(ready_made("wordcount"), [tmp_path / "words.txt"], scheduler=cluster.scheduler_address)
