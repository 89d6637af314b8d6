"""Only an experiment's own processes get priority, only where it is permitted, and only while it runs."""

import os
from concurrent.futures import ThreadPoolExecutor
from math import inf
from pathlib import Path

import pytest

from tests.needs import skip_or_fail
from tests.underlay.emulation.lab import line, plan
from tests.underlay.emulation.run.live import TALKER, kept_up
from underlay.emulation.run import priority
from underlay.kernel import cgroups

pytestmark = pytest.mark.linux


@pytest.mark.parametrize("obstacle", [None, "no root", "nice", "quota", "no controller"])
def test_the_weight_in_version_2(tmp_path, monkeypatch, obstacle):
    (tmp_path / "cgroup.controllers").touch()
    (tmp_path / "cgroup.subtree_control").write_text("cpuset" if obstacle == "no controller" else "cpu io")
    monkeypatch.setattr(cgroups, "ROOT", tmp_path)
    monkeypatch.setattr(cgroups, "is_root", lambda: obstacle != "no root")
    monkeypatch.setattr(os, "nice", lambda _: 10 if obstacle == "nice" else 0)
    monkeypatch.setattr(priority, "has_cpu_quota", lambda: obstacle == "quota")
    priority.raise_priority("run", [], lambda _: None)
    written = {path.name: path.read_text() for path in tmp_path.glob("birdhouse-run/**/c*")}
    assert written == ({} if obstacle else {"cpu.weight": str(100 * priority.WEIGHT), "cgroup.procs": "0"})


@pytest.mark.root
@pytest.mark.parametrize(("before", "within"), [(0, -10), (5, 5)])
def test_the_caller_and_its_new_threads_get_their_niceness_back(monkeypatch, before, within):
    monkeypatch.setattr(priority, "has_cpu_quota", lambda: False)

    def caller():
        os.setpriority(os.PRIO_PROCESS, 0, before)
        with ThreadPoolExecutor(1) as library:
            with priority.caller_priority():
                assert library.submit(os.nice, 0).result() == within
            assert library.submit(os.nice, 0).result() == os.nice(0) == before

    with ThreadPoolExecutor(1) as pool:
        pool.submit(caller).result()


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.parametrize("duration_s", [1000.0, inf], ids=["experiment", "live network"])
def test_the_group_holds_an_experiments_processes_until_its_end(tmp_path, monkeypatch, duration_s):
    hierarchy = cgroups.ROOT if (cgroups.ROOT / "cgroup.controllers").exists() else cgroups.ROOT / "cpu"
    if not os.access(hierarchy, os.W_OK):
        skip_or_fail("writable control groups")
    monkeypatch.setattr(os, "nice", lambda _: 0)
    monkeypatch.setattr(priority, "has_cpu_quota", lambda: False)
    with kept_up(plan(line("ab"), {}, duration_s, programs={"b": (TALKER,)}), tmp_path) as run:
        group = hierarchy / f"birdhouse-{run}"
        pids = [pid for path in group.glob("*/cgroup.procs") for pid in path.read_text().split()]
        names = {Path("/proc", pid, "comm").read_text().strip() for pid in pids}
    assert not group.exists()
    runner = run.partition("-")[0]
    assert runner not in pids
    if duration_s == inf:
        assert not names
    else:
        assert names >= {"bh-a", "bh-b"}
        assert names & {"sh", "sleep"}
