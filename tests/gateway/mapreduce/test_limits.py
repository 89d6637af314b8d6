"""A job's limits hold outside the engine, and its failures are named."""

import subprocess
import sys
from functools import partial
from subprocess import PIPE

import pytest
from distributed import LocalCluster

from gateway.mapreduce import JobFailed, JobSource
from gateway.mapreduce.executors import on_dask
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.model.inputs import FileSplit, InputPlan
from tests.gateway.mapreduce.scene import HOURLY, IMPORT
from underlay.support.pool import LOCAL_SCHEDULER

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def dask(tmp_path_factory):
    folder = str(tmp_path_factory.mktemp("dask"))
    with LocalCluster(
        n_workers=1,
        threads_per_worker=1,
        dashboard_address=None,
        scheduler_kwargs=LOCAL_SCHEDULER,
        host="127.0.0.1",
        local_directory=folder,
    ) as cluster:
        yield partial(on_dask.run_on_dask, scheduler=cluster.scheduler_address)


@pytest.mark.parametrize(
    ("job", "problem"),
    [
        ("lambda r: sum(range(1 << 60)), min, deadline_s=0.2", "longer than deadline_s = 0.2"),
        ("lambda r: [(1, 1)], lambda k, v: sum(range(1 << 60)), deadline_s=0.2", "longer than deadline_s"),
        ("lambda r: [(1, len(bytes(2 << 30)))], min, memory_mb=64", "memory_mb"),
        ("lambda r: [(1, 1)], lambda k, v: len(bytes(2 << 30)), memory_mb=64", "memory_mb.*reducer"),
        ("lambda r: os._exit(3) if r.value == 2 else [], min", "exit status 3., at the record b in line 3"),
        ("lambda r: r.devise if r.value == 2 else [], min", "no other gives any output"),
    ],
)
def test_a_job_ends_with_the_reason(dask, tmp_path, job, problem):
    path = tmp_path / "a.csv"
    path.write_text("device,kind,t_event,value\na,t,1,1\nb,t,1,2\n")
    for run in (run_local, dask):
        with pytest.raises(JobFailed, match=problem):
            run(JobSource("j", "j.py", f"{IMPORT}import os\njob = Job({job})"), [path])


def test_a_file_that_a_dask_worker_lacks_is_named(dask, tmp_path):
    path = tmp_path / "only-on-the-client.csv"
    plan = InputPlan((path,), (FileSplit(str(path), 0, 1 << 30),))
    with pytest.raises(JobFailed, match=r"client\.csv: a worker cannot read this file"):
        dask(HOURLY, plan)


def test_breakpoints_take_turns_at_the_terminal(tmp_path):
    for name in ("a.csv", "b.csv"):
        (tmp_path / name).write_text(f"device,kind,t_event,value\n{name},t,1,7\n")
    mapper = "def mapper(r):\n    breakpoint()\n    yield 1, r.value\n"
    job = f"{IMPORT}{mapper}job = Job(mapper, lambda k, v: sum(v))"
    script = (
        "from pathlib import Path; from gateway.mapreduce import JobSource\n"
        "from gateway.mapreduce.executors.local import run_local\n"
        f"paths = sorted(Path({str(tmp_path)!r}).iterdir())\n"
        f"print(list(run_local(JobSource('j', 'j.py', {job!r}), paths, split_bytes=100).rows()))"
    )
    with subprocess.Popen(
        [sys.executable, "-u", "-c", script], stdin=PIPE, stdout=PIPE, text=True, bufsize=1
    ) as process:
        for _ in range(2):
            assert process.stdout.readline().endswith("mapper()\n")
            process.stdin.write("p r.value * 6\ncontinue\n")
            assert process.stdout.readline() == "(Pdb) 42\n"
        assert process.stdout.read().endswith("[(1, 14)]\n")
