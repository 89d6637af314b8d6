"""Job files run with the sudo caller's privileges. These tests use real processes and users."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from gateway.mapreduce import JobSource
from gateway.mapreduce.compute.isolation import job_user
from gateway.mapreduce.compute.requests import MapRequest, ReduceRequest
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.tasks import map_task, reduce_task
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.sorted_runs import pairs_of
from gateway.mapreduce.engine.messages import Submit
from gateway.mapreduce.engine.submission import inspect_job
from tests.gateway.mapreduce.scene import observations
from tests.needs import skip_or_fail
from underlay.kernel.privileges import become
from underlay.kernel.users import User

pytestmark = pytest.mark.root

INVOKER, GROUP = 65_534, 65_533
WHO = """
import os

from gateway.mapreduce import Job

def who():
    return (*os.getresuid(), *os.getresgid(), len(os.getgroups()))

LOADED_BY = who()

def mapper(record):
    yield (LOADED_BY, who()), None

def reducer(key, values):
    return [list(who())]

job = Job(mapper, reducer, reduces=1)
"""
SECRETIVE = """
from pathlib import Path

from gateway.mapreduce import Observations, Count

Path("{path}").read_text()
job = Observations().aggregate(n=Count())
"""
NOBODY = (INVOKER, INVOKER, INVOKER, GROUP, GROUP, GROUP, 0)


@pytest.fixture(autouse=True)
def called_by_sudo(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SUDO_UID", str(INVOKER))
    monkeypatch.setenv("SUDO_GID", str(GROUP))


def in_a_child(work: Callable[[], Any]) -> Any:
    """What it returns in a process of its own, as workers run tasks; what it raises is in words."""
    reading, writing = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            os.setgroups([0])
            os.write(writing, msgspec.msgpack.encode(work()))
        except BaseException as error:
            os.write(writing, msgspec.msgpack.encode(repr(error)))
        finally:
            os._exit(0)
    os.close(writing)
    with os.fdopen(reading, "rb") as file:
        data = file.read()
    os.waitpid(child, 0)
    return msgspec.msgpack.decode(data)


def test_a_job_runs_as_whoever_called_sudo(tmp_path: Path) -> None:
    source = JobSource("who", "who.py", WHO)
    scratch = DiskScratch(tmp_path / "scratch", user=job_user(allow_root=True))
    for observation in observations(1, devices=1, each=3):
        data = observation.encode()
        scratch.append("split", len(data).to_bytes(4, "big") + data)
    in_a_child(lambda: map_task(MapRequest(source, "split", "m"), scratch))
    in_a_child(lambda: reduce_task(ReduceRequest(source, ("m.0",), "r"), scratch))
    mapped, reduced = tmp_path / "scratch" / "m.0", tmp_path / "scratch" / "r"
    assert [keys.unpack(key) for key, _ in pairs_of(mapped.read_bytes())] == [(NOBODY, NOBODY)] * 3
    assert [msgspec.msgpack.decode(row) for _, row in pairs_of(reduced.read_bytes())] == [[list(NOBODY)]]
    for path in (mapped, reduced):
        assert (path.stat().st_uid, path.stat().st_gid) == (INVOKER, GROUP)
    assert os.getuid() == 0


def test_a_job_is_inspected_as_the_sudo_caller(tmp_path: Path) -> None:
    secret = tmp_path / "secret"
    secret.write_text("of root")
    secret.chmod(0o600)
    submit = Submit(1, JobSource("nosy", "nosy.py", SECRETIVE.format(path=secret)))
    told = in_a_child(lambda: inspect_job(1, submit, 1 << 20, job_user(allow_root=True), True).problem)
    assert told.startswith("job nosy: nosy.py:6: PermissionError")
    assert inspect_job(1, submit, 1 << 20, None, True).problem == ""


@pytest.mark.parametrize(("allow_root", "uid"), [(True, 0), (False, 65_534)])
def test_without_sudo_a_job_is_root_only_where_allowed(tmp_path, monkeypatch, allow_root, uid):
    monkeypatch.delenv("SUDO_UID")
    scratch = DiskScratch(tmp_path / "scratch", user=job_user(allow_root))

    def entered() -> int:
        scratch.enter()
        return os.getuid()

    assert in_a_child(entered) == uid


START_WORKER = """
import pathlib, tempfile
from gateway.mapreduce import JobSource
from gateway.mapreduce.compute.isolation import job_user
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.engine.messages import Submit
from gateway.mapreduce.engine.submission import inspect_job

user = job_user(allow_root=False)
with tempfile.TemporaryDirectory(dir="/tmp") as folder:
    DiskScratch(pathlib.Path(folder), user=user)
text = "from gateway.mapreduce import *; job = Observations().aggregate(n=Count())"
submit = Submit(1, JobSource("count", "count.py", text))
print(inspect_job(1, submit, 1 << 20, user, True).problem or "accepted")
"""


@pytest.mark.parametrize(("uid", "answer"), [(1000, "accepted"), (0, "jobs must not run as root")])
def test_a_worker_starts_in_a_namespace_that_has_only_root(monkeypatch, uid, answer):
    monkeypatch.delenv("SUDO_UID")

    def start() -> str:
        become(User(uid, uid))
        command = ["unshare", "-r", sys.executable, "-c", START_WORKER]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    output = in_a_child(start)
    if output.startswith("unshare:"):
        skip_or_fail("unprivileged user namespaces")
    assert output.startswith(answer)


def test_of_a_private_folder_a_job_sees_only_the_import_path(tmp_path, monkeypatch):
    (tmp_path / "library").mkdir()
    (tmp_path / "library" / "private_module.py").write_text("VALUE = 7")
    (tmp_path / "notes").write_text("of root")
    monkeypatch.setattr("sys.path", [*sys.path, str(tmp_path / "library")])
    scratch = DiskScratch(tmp_path / "scratch", user=job_user(allow_root=False))

    def look():
        scratch.enter()
        return __import__("private_module").VALUE, os.listdir(tmp_path)

    assert in_a_child(look) == [7, ["library"]]
    assert (tmp_path / "notes").exists()


@pytest.mark.parametrize("link", [os.symlink, os.link])
def test_the_worker_follows_no_link_that_a_job_left(tmp_path, link):
    scratch = DiskScratch(tmp_path / "scratch")
    (tmp_path / "secret").write_text("of root")
    link(tmp_path / "secret", scratch.path("out"))
    with pytest.raises(OSError, match="scratch/out"):
        scratch.piece("out", 0, 100)
    with pytest.raises(OSError, match="scratch/out"):
        scratch.append("out", b"more")
    assert (tmp_path / "secret").read_text() == "of root"
