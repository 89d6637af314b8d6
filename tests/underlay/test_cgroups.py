"""The files that a memory limit writes, in a folder that stands for the kernel's."""

import pytest

from underlay.kernel import cgroups


@pytest.mark.parametrize("accounts_for_swap", [True, False])
@pytest.mark.parametrize(
    ("top", "memory", "swap", "swap_limit"),
    [
        ("", "memory.max", "memory.swap.max", "0"),
        ("memory", "memory.limit_in_bytes", "memory.memsw.limit_in_bytes", "1048576"),
    ],
    ids=["version 2", "version 1"],
)
def test_a_memory_limit_leaves_no_swap(
    tmp_path, monkeypatch, top, memory, swap, swap_limit, accounts_for_swap
):
    monkeypatch.setattr(cgroups, "ROOT", tmp_path)
    monkeypatch.setattr(cgroups, "is_root", lambda: True)
    group = tmp_path / top / "birdhouse-run" / "cam1"
    group.mkdir(parents=True)
    (tmp_path / top / "cgroup.controllers").touch()
    if accounts_for_swap:
        (group / swap).touch()
    assert cgroups.limit("run", "cam1", None, 1, lambda _: None)
    written = {path.name: path.read_text() for path in group.iterdir()}
    assert written == {memory: "1048576"} | ({swap: swap_limit} if accounts_for_swap else {})
