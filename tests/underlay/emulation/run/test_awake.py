"""Where cores are kept awake, and that the spinners give way to all other work."""

import os
from pathlib import Path

import pytest

from underlay.emulation.run import awake
from underlay.kernel import cgroups

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    ("cores", "files", "expected"),
    [
        pytest.param(2, {"a/b/cpu.max": "max 100", "cpu/cpu.cfs_quota_us": "-1"}, [0, 1], id="a small VM"),
        pytest.param(2, {"cpuinfo": "flags : fpu"}, [], id="real hardware"),
        pytest.param(64, {}, [], id="a large VM"),
        pytest.param(2, {"a/cpu.max": "50 100"}, [], id="a quota above the group"),
        pytest.param(2, {"cpu/cpu.cfs_quota_us": "50"}, [], id="a container's quota of version 1"),
    ],
)
def test_only_a_small_virtual_machine_without_a_quota_spins(tmp_path, monkeypatch, cores, files, expected):
    usual = {"cpuinfo": "flags : fpu hypervisor", "self/cgroup": "1:cpu:/c\n0::/a/b\n"}
    for name, text in (usual | files).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.setattr(awake, "PROC", tmp_path)
    monkeypatch.setattr(cgroups, "ROOT", tmp_path)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(cores)))
    assert awake.cores_to_keep_awake() == expected


def test_a_spinner_has_the_lowest_priority_and_ends_with_the_block(tmp_path, monkeypatch):
    monkeypatch.setattr(cgroups, "ROOT", tmp_path)
    core = max(os.sched_getaffinity(0))
    with awake.kept_awake([core], "run", lambda _: None) as (pid,):
        assert (os.sched_getscheduler(pid), os.sched_getaffinity(pid)) == (os.SCHED_IDLE, {core})
        if (autogroup := Path(f"/proc/{pid}/autogroup")).exists():
            assert autogroup.read_text().endswith("nice 19\n")
    assert not Path(f"/proc/{pid}").exists()
