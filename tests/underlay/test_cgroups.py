"""The files that limits write, in a folder that stands for the kernel's.

`tests/underlay/emulation/run/test_control_groups.py` tests whole runs on a real kernel.
"""

import os

import pytest

from underlay.kernel import cgroups, dilation


@pytest.fixture(autouse=True)
def as_root(tmp_path, monkeypatch):
    monkeypatch.setattr(cgroups, "ROOT", tmp_path)
    monkeypatch.setattr(cgroups, "is_root", lambda: True)


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def call_from(top, path=""):
    """Make `top` a hierarchy in which this process is at `path`. The top itself is of version 2."""
    write(top, {"cgroup.controllers": "", "cgroup.subtree_control": "cpu memory"})
    write(top / path, {"cgroup.procs": str(os.getpid())})


def new_run():
    return cgroups.RunGroups("run", lambda _kind, _path: None)


@pytest.mark.parametrize("accounts_for_swap", [True, False])
@pytest.mark.parametrize(
    ("top", "memory", "swap", "swap_limit"),
    [
        ("", "memory.max", "memory.swap.max", "0"),
        ("memory", "memory.limit_in_bytes", "memory.memsw.limit_in_bytes", "1048576"),
    ],
    ids=["version 2", "version 1"],
)
def test_a_memory_limit_leaves_no_swap(tmp_path, top, memory, swap, swap_limit, accounts_for_swap):
    group = tmp_path / top / "birdhouse-run" / "cam1"
    group.mkdir(parents=True)
    call_from(tmp_path / top)
    if accounts_for_swap:
        (group / swap).touch()
    assert new_run().limit("cam1", None, 1)
    written = {path.name: path.read_text() for path in group.iterdir()}
    assert written == {memory: "1048576"} | ({swap: swap_limit} if accounts_for_swap else {})


def test_a_dilated_share_keeps_its_quota_in_a_longer_period(tmp_path, monkeypatch):
    monkeypatch.setattr(dilation, "factor", lambda: 10)
    monkeypatch.setattr(dilation, "real_s", lambda duration: 10 * duration)
    call_from(tmp_path)
    new_run().limit("cam1", 0.25, None)
    assert (tmp_path / "birdhouse-run/cam1/cpu.max").read_text() == "25000 1000000"


def test_version_1_puts_the_weight_below_the_caller(tmp_path):
    call_from(tmp_path / "cpu", "job")
    new_run().enter_weighted(10)
    assert (tmp_path / "cpu/job/birdhouse-run/cpu.shares").read_text() == "10240"


@pytest.mark.parametrize(
    ("name", "text", "copy"),
    [
        ("memory.max", "500\n", "500"),
        ("cpu.max", "150000 100000\n", "150000 100000"),
        ("pids.max", "64\n", "64"),
        ("cpu.weight", "0\n", "1"),
    ],
)
def test_version_2_leaves_a_limited_group_only_for_a_devices_limit(tmp_path, name, text, copy):
    call_from(tmp_path, "job")
    write(tmp_path / "job", {"cgroup.type": "domain", name: text})
    run = new_run()
    with pytest.raises(OSError, match="has limits"):
        run.enter_weighted(10)
    assert run.limit("cam1", 0.5, None, required=False) is None
    assert not list(tmp_path.rglob("birdhouse-*"))
    assert run.limit("cam1", 0.5, None)
    assert (tmp_path / "birdhouse-run" / name).read_text() == copy


@pytest.mark.parametrize(("quota", "is_released"), [("max 100000", True), ("5000 100000", False)])
def test_a_controller_stays_while_another_program_uses_it(tmp_path, quota, is_released):
    write(tmp_path, {"cgroup.subtree_control": "cpu", "service/cpu.max": quota})
    marker = tmp_path / "birdhouse-enabled-cpu"
    assert not cgroups.release(marker)
    marker.mkdir()
    assert cgroups.release(marker) == is_released
    assert (tmp_path / "cgroup.subtree_control").read_text() == ("-cpu" if is_released else "cpu")


def test_processes_in_a_containers_top_group_are_an_obstacle(tmp_path):
    call_from(tmp_path)
    assert not cgroups.obstacle()
    write(tmp_path, {"cgroup.type": "domain"})
    assert "holds processes" in cgroups.obstacle()
    assert new_run().limit("cam1", 0.5, None) is None
