"""A job's limits hold outside the engine, and its failures are named."""

import subprocess
import sys
from functools import partial
from subprocess import PIPE

import pytest
from distributed import LocalCluster

from gateway.mapreduce import JobFailed, JobSource
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.inputs.splits import FileSplit, InputPlan
from tests.gateway.mapreduce.dask_runs import run_on_dask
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
        yield partial(run_on_dask, scheduler=cluster.scheduler_address)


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


MORTAL = """
import os

def die(log, deaths):
    with open(log, "a") as file:
        file.write("x")
    if os.path.getsize(log) <= deaths:
        os.kill(os.getpid(), 9)

def job(log="", deaths=0, phase=""):
    def mapper(line):
        if phase == "map":
            die(log, deaths)
        return [(word, 1) for word in line.text.split()]

    def reducer(word, counts):
        if phase == "reduce":
            die(log, deaths)
        return sum(counts)

    return Job(mapper, reducer, reduces=1)
"""


@pytest.mark.parametrize("phase", ["map", "reduce"])
def test_a_killed_task_has_four_attempts(dask, tmp_path, phase):
    path, log = tmp_path / "words.txt", tmp_path / "log"
    path.write_text("wren robin\nwren\n")

    def dying(deaths):
        log.write_text("")
        return JobSource("j", "j.py", IMPORT + MORTAL, {"log": str(log), "deaths": deaths, "phase": phase})

    for run in (run_local, dask):
        assert list(run(dying(3), [path]).rows()) == [("robin", 1), ("wren", 2)]
        with pytest.raises(JobFailed, match=f"a {phase} task ended.*failed 4 times"):
            run(dying(4), [path])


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
        [sys.executable, "-u", "-c", script], stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True, bufsize=1
    ) as process:
        for _ in range(2):
            assert process.stderr.readline().endswith("mapper()\n")
            process.stdin.write("p r.value * 6\ncontinue\n")
            assert process.stderr.readline() == "(Pdb) 42\n"
        assert process.stdout.read() == "[(1, 14)]\n"
