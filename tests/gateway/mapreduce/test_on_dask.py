"""Dask gives the local plan, rows and warnings, although the client reads no input."""

import os
from pathlib import Path
from random import Random

import pytest

from gateway.mapreduce import JobFailed, JobSource
from gateway.mapreduce.api import job_runs
from gateway.mapreduce.duplicates import comparison
from gateway.mapreduce.executors import dask_findings, dask_reduce, dask_workspace
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.loading.job_loading import load
from gateway.tables.opening import containers
from tests.gateway.mapreduce.dask_runs import run_on_dask
from tests.gateway.mapreduce.scene import IMPORT
from underlay.support.pool import dask_client

pytestmark = pytest.mark.integration

HOURLY = ready_made("hourly")
TOTAL = JobSource("j", "j.py", f"{IMPORT}job = Job(lambda r: [(r.value, 1)], lambda _, ones: sum(ones))")
HEADER = "device,time,temperature\n"


def rows(count):
    return [f"box{n % 3},{1_717_200_000 + n // 3 * 1200},{n * 7 % 101 / 4}\n" for n in range(count)]


LOG = rows(300)


@pytest.fixture(scope="module")
def client():
    with dask_client("", 2) as client:
        yield client


@pytest.fixture(autouse=True)
def no_file_is_small(monkeypatch):
    monkeypatch.setattr(dask_workspace, "SMALL_FILE_BYTES", 0)


def files(folder, *parts, header=HEADER):
    for number, part in enumerate(parts):
        (folder / f"log{number}.csv").write_text(header + "".join(part))
    return sorted(folder.glob("*.csv"))


def summary(result):
    findings = result.findings
    repeats = findings.repeated, findings.repeated_within_files, findings.conflicting, findings.examples[:1]
    return result.digest, result.records, findings.files, repeats


@pytest.mark.parametrize(
    ("parts", "records", "repeated"),
    [
        pytest.param([LOG[:150], LOG[90:210], LOG[210:]], 300, 0, id="overlapping"),
        pytest.param([LOG[:90], LOG[210:], LOG[90:210]], 300, 0, id="files out of order"),
        pytest.param([Random(1).sample(LOG + LOG[:9], 309)], 309, 9, id="shuffled with repeats"),
        pytest.param([LOG[:150], [LOG[149].replace("\n", "1\n"), *LOG[150:]]], 301, 0, id="a conflict"),
    ],
)
def test_workers_find_the_copies_and_repeats(parts, records, repeated, client, tmp_path, monkeypatch):
    paths = files(tmp_path, *parts)
    expected = run_local(HOURLY, paths, split_bytes=2000)
    monkeypatch.setattr(comparison, "_ENTRIES_MAX", 20)
    monkeypatch.setattr(dask_findings, "_ROUND_BYTES", 2000)
    monkeypatch.delattr(containers, "unpacked")  # only the workers can read
    result = run_on_dask(HOURLY, paths, scheduler=client.scheduler.address, split_bytes=2000)
    assert (result.records, result.findings.repeated) == (records, repeated)
    assert summary(result) == summary(expected)


@pytest.mark.parametrize(
    ("header", "start", "problem"),
    [
        ("time,temperature\n", 30, "no device column"),
        ("time,temperature\n", 58, "no device column"),
        ("\0\1\n", 0, "^log0.csv: is not CSV"),
    ],
)
def test_errors_are_the_local_ones(header, start, problem, client, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    log = [row.removeprefix("box0,") for row in LOG[::3]]
    paths = files(Path(), log[:60], log[start:], header=header)
    errors = []
    for executor in ("local", "dask"):
        with pytest.raises(JobFailed, match=problem) as raised:
            job_runs.run(TOTAL, executor, paths, scheduler=client.scheduler.address)
        errors.append((raised.type, str(raised.value)))
    assert errors[0] == errors[1]


@pytest.mark.parametrize(
    ("source", "count"),
    [(HOURLY, 120_000), (TOTAL, 300), (ready_made("resample", {"window": "5m", "fill": "linear"}), 300)],
    ids=["columns", "functions", "filling"],
)
def test_more_reducers_and_small_pieces_give_the_same_bytes(source, count, client, tmp_path, monkeypatch):
    paths = files(tmp_path, rows(count))
    monkeypatch.setattr(dask_reduce, "reducer_count", lambda *_: 12)
    monkeypatch.setattr(dask_reduce, "PIECE_BYTES", count + 3001)
    expected = job_runs.run(source, "local", paths)
    outcome = job_runs.run(source, "dask", paths, scheduler=client.scheduler.address)
    assert (outcome.result.digest, outcome.diagnostics) == (expected.result.digest, expected.diagnostics)


@pytest.mark.parametrize(
    ("options", "size_mib", "count"),
    [("", 1024, 32), ("", 0, 4), ("", 10**6, 1000), ("reduces=1", 1024, 1), ("partition=min", 1024, 4)],
)
def test_reducers_follow_the_size_unless_the_job_chooses(options, size_mib, count):
    job = load(JobSource("j", "j.py", f"{IMPORT}job = Job(lambda r: [], lambda k, v: 0, {options})"))
    assert dask_reduce.reducer_count(job, size_mib << 20) == count


@pytest.mark.timeout(120)
def test_workers_that_are_killed_while_the_result_is_fetched_change_nothing(client, tmp_path, monkeypatch):
    paths = files(tmp_path, LOG[:200], LOG[100:])
    pids = list(client.run(os.getpid).values())
    fetch = dask_reduce._pieces

    def pieces(*arguments):
        for piece in fetch(*arguments):
            yield piece
            while pids:
                os.kill(pids.pop(), 9)

    monkeypatch.setattr("underlay.support.dask_cluster.NO_WORKERS_S_MAX", 100)
    monkeypatch.setattr(dask_reduce, "PIECE_BYTES", 1000)
    monkeypatch.setattr(dask_reduce, "_pieces", pieces)
    result = run_on_dask(HOURLY, paths, scheduler=client.scheduler.address)
    assert not pids
    assert result.digest == run_local(HOURLY, paths).digest
