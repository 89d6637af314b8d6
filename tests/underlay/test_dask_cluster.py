"""A job or a campaign ends with one error when its Dask cluster is lost or unsuitable."""

import logging
import signal
import subprocess
import sys

import pytest
from distributed import Client

from gateway.mapreduce.jobs import ready_made
from tests.gateway.mapreduce.dask_runs import run_on_dask
from topologies.running.parallel import dask_workers
from underlay.errors import BirdhouseError
from underlay.support.dask_cluster import DaskCluster

CLUSTER = """
import asyncio, os, signal, sys
from distributed import Scheduler, Worker

async def main(failure, folder):
    local = {"host": "127.0.0.1", "port": 0, "dashboard_address": "127.0.0.1:0", "dashboard": False}
    scheduler = await Scheduler(**local)
    worker = await Worker(scheduler.address, nthreads=1, local_directory=folder, **local)
    if failure != "none":  # no task may end before the failure
        worker.stream_handlers["compute-task"] = lambda **task: None
    print(scheduler.address, flush=True)
    while failure == "none" or not scheduler.tasks:
        await asyncio.sleep(0.01)
    if failure.startswith("SIG"):
        os.kill(os.getpid(), getattr(signal, failure))
    await worker.close()
    if failure == "replaced":
        await asyncio.sleep(1)
        await Worker(scheduler.address, nthreads=1, local_directory=folder, **local)
    await asyncio.Event().wait()

asyncio.run(main(*sys.argv[1:]))
"""

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(not hasattr(signal, "SIGSTOP"), reason="needs POSIX signals"),
]


@pytest.fixture
def address(failure, tmp_path):
    """A cluster that fails when it gets its first task."""
    command = [sys.executable, "-c", CLUSTER, failure, str(tmp_path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        yield process.stdout.readline().strip()
        process.kill()


def job(address, folder):
    (path := folder / "words.txt").write_text("a b\n")
    run_on_dask(ready_made("wordcount"), [path], scheduler=address)


def campaign(address, _):
    with dask_workers(address) as workers:
        list(workers.unordered(abs, range(5)))


@pytest.mark.parametrize("work", [job, campaign])
@pytest.mark.parametrize("failure", ["SIGKILL"])
@pytest.mark.slow
def test_a_lost_scheduler_is_reported(work, address, tmp_path, caplog, monkeypatch):
    monkeypatch.setattr(logging.getLogger("distributed.client"), "handlers", [caplog.handler])
    with pytest.raises(BirdhouseError, match=f"lost the connection to the Dask scheduler at {address}"):
        work(address, tmp_path)
    assert not [record for record in caplog.records if record.levelno >= logging.ERROR]


@pytest.mark.parametrize("failure", ["SIGSTOP"])
def test_a_silent_scheduler_is_reported(address, tmp_path, monkeypatch):
    monkeypatch.setattr("underlay.support.dask_cluster.SILENCE_S_MAX", 0.2)
    with pytest.raises(BirdhouseError, match="lost the connection"):
        job(address, tmp_path)


@pytest.mark.parametrize("work", [job, campaign])
@pytest.mark.parametrize("failure", ["worker"])
def test_the_loss_of_the_last_worker_is_reported(work, address, tmp_path, monkeypatch):
    monkeypatch.setattr("underlay.support.dask_cluster.NO_WORKERS_S_MAX", 0)
    with pytest.raises(BirdhouseError, match="lost its last worker"):
        work(address, tmp_path)


@pytest.mark.parametrize("failure", ["replaced"])
def test_a_new_worker_takes_over_and_a_call_keeps_its_own_error(address, tmp_path):
    with dask_workers(address) as workers:
        assert list(workers.map(abs, [-1, -2])) == [1, 2]
        with pytest.raises(FileNotFoundError):
            list(workers.map(open, [tmp_path / "absent"]))


@pytest.fixture
def other_release(tmp_path, monkeypatch):
    """Processes that start from now on have a release without our modules."""
    (tmp_path / "underlay").mkdir()
    (tmp_path / "underlay/__init__.py").touch()
    (tmp_path / "pyproject.toml").write_text('[project]\nname = "birdhouse"\nversion = "0.1.0"\n')
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("failure", ["none"])
def test_another_release_is_named_and_its_workers_stay(other_release, address, tmp_path, monkeypatch):
    problem = f"scheduler at {address} has Birdhouse 0.1.0, and 1 more .* .install Birdhouse"
    with Client(address, set_as_default=False) as client:
        workers = client.nthreads()
        for work in (job, campaign):
            with pytest.raises(BirdhouseError, match=problem):
                work(address, tmp_path)
        assert client.run_on_scheduler(lambda dask_scheduler: dask_scheduler.transition_counter) == 0

        # A worker that joins after the check does get tasks.
        monkeypatch.setattr(DaskCluster, "check", lambda _: None)
        with pytest.raises(BirdhouseError, match=problem):
            job(address, tmp_path)
        assert client.submit(abs, -1).result() == 1
        assert client.nthreads() == workers


@pytest.mark.parametrize("failure", ["none"])
def test_a_worker_without_a_library_is_named(address):
    problem = "worker at tcp://127.0.0.1:.* No module named 'absent'"
    with pytest.raises(BirdhouseError, match=problem), dask_workers(address, modules=["absent"]):
        pass
