"""A fault reaches a user's programs and commands, or the test hears that it does not."""

import os
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from unittest.mock import Mock

import pytest

import birdhouse
from tests.needs import skip_or_fail
from underlay.emulation.run import program_clock, reach, sync_delay
from underlay.emulation.run.programs import Program
from underlay.faults import FailDisk, LoseDisk, Partition, RotDisk, SkewClock, SlowDisk
from underlay.faults.catalogue import KINDS
from underlay.kernel import disk_image
from underlay.kernel.executables import preload_obstacle
from underlay.kernel.system import find_program
from underlay.links.link import LinkSpec
from underlay.network import Device, Link, Network
from underlay.plan import DevicePlan, Plan, ProgramPlan

pytestmark = pytest.mark.integration

DAY_S = 86_400
WRITER = """
import os, time
file = os.open("data", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
while True:
    began = time.monotonic()
    os.write(file, b"x")
    os.fsync(file)
    os.write(1, f"synced {time.time()} {time.monotonic() - began}\\n".encode())
    time.sleep(0.05)
"""


def test_every_kind_has_a_row_or_ends_one_that_has():
    endings = {KINDS[kind].ended_by for kind in reach.REACH}
    assert set(reach.REACH) == set(KINDS) - endings


def test_the_manual_has_the_same_table():
    lines = (Path(__file__).parents[4] / "docs/failures/own-program.md").read_text().splitlines()
    for kind, row in reach.REACH.items():
        assert any(f"`{kind}`" in line and f"| {row.programs} | {row.commands} |" in line for line in lines)


def compiled(target, *flags, source=""):
    if not find_program("gcc"):
        skip_or_fail("gcc")
    source += "int pause(void); int main(int count, char **words) { return count > 1 ? 0 : pause(); }"
    subprocess.run(["gcc", *flags, "-xc", "-", "-o", target], input=source, text=True, check=True)
    return target


@pytest.fixture(scope="module")
def static(tmp_path_factory):
    return compiled(tmp_path_factory.mktemp("bin") / "static", "-static")


def test_executables_that_ignore_a_preloaded_library(tmp_path, static):
    go = compiled(tmp_path / "go", source='char mark __attribute__((section(".go.buildinfo"))) = 1;')
    assert preload_obstacle(go) == "is a Go program"
    assert preload_obstacle(static) == "is statically linked"
    assert not preload_obstacle(Path("/bin/sh"))
    for contents in (b"", b"#!/bin/sh\n", b"\x7fELF\x02" + b"\xff" * 99, go.read_bytes()[:70]):
        go.write_bytes(contents)
        assert not preload_obstacle(go)


def targets(*programs, **keys):
    wire = LinkSpec()
    line = Network(tuple(map(Device, "abc")), (Link("a", "b", wire, wire), Link("b", "c", wire, wire)))
    plan = Plan(1, float("inf"), line, {}, **keys)
    return reach.Targets(plan, {"a": Mock(programs=programs, processes=dict)})


@pytest.fixture
def program(tmp_path):
    return Program(ProgramPlan("db", ()), Mock(), "", tmp_path / "db", tmp_path / "log", "", ())


@pytest.mark.parametrize("convergence_s", [None, 5.0])
def test_a_partition_that_splits_its_own_group(convergence_s):
    line = targets(route_convergence_s=convergence_s)
    assert "separates a from c" in reach.gaps(Partition((("a", "c"),)), line)[0]
    assert not reach.gaps(Partition((("a", "b"), ("c",))), line)


def test_a_machine_without_root_or_the_tools(monkeypatch, program):
    monkeypatch.setattr(program_clock, "FOLDERS", ())
    monkeypatch.setattr(sync_delay, "find_program", lambda _: None)
    monkeypatch.setattr(sync_delay, "obstacle", sync_delay.obstacle.__wrapped__)
    monkeypatch.setattr(disk_image, "is_root", lambda: False)
    bare = targets(program)
    assert reach.gaps(SkewClock("a", 5), bare) == ["libfaketime is not installed"]
    assert reach.gaps(SlowDisk("a", 5), bare) == ["strace is not installed"]
    assert "db has no disk of its own: loop devices need root" in reach.gaps(FailDisk("a"), bare)
    assert not reach.gaps(SkewClock("a"), bare)


def test_jemalloc_is_found_behind_a_wrapper(tmp_path):
    server = compiled(tmp_path / "server", source='char text[] = "<jemalloc>: Error";')
    (tmp_path / "start.sh").write_text("exec server")
    for argv in (["server"], ["sh", "-c", "true;server -h"], ["sh", f"{tmp_path}/start.sh"]):
        assert program_clock.hanging_executable(argv, str(tmp_path)) == str(server)
    assert not program_clock.hanging_executable(["sh", "-c", "date", "", "x" * 5000])
    assert "jemalloc" in reach.reason_not_to_preload("a", server, targets(plain=True))


def test_commands_get_libfaketime_on_request_or_on_a_plain_network(program):
    shell, requesting = Path("/bin/sh"), Mock(plan=ProgramPlan("db", (), faketime=True))
    assert "set faketime = true" in reach.reason_not_to_preload("a", shell, targets(program))
    assert not reach.reason_not_to_preload("a", shell, targets(requesting))
    assert not reach.reason_not_to_preload("a", shell, targets(plain=True))


def test_faults_that_miss_the_built_in_broker():
    hub = targets()
    hub.plan.devices["a"] = DevicePlan(programs=(ProgramPlan("broker", (), dilated=Mock()),))
    for fault in (SkewClock("a", 5), SlowDisk("a", 5), FailDisk("a"), RotDisk("a")):
        assert "built-in broker" in reach.gaps(fault, hub)[0]
    assert not reach.gaps(LoseDisk("a"), hub)


def test_rot_flips_one_used_bit_and_follows_no_link(tmp_path, program):
    (tmp_path / "foreign").write_text("data")
    (program.folder / "file").symlink_to(tmp_path / "foreign")
    (program.folder / "folder").symlink_to(tmp_path)
    os.link(tmp_path / "foreign", program.folder / "hard")
    assert not program.rot(1)
    before = b"data" + bytes(200_000)
    (program.folder / "wal").write_bytes(before)
    assert program.rot(1)
    after = (program.folder / "wal").read_bytes()
    assert (int.from_bytes(before[:4]) ^ int.from_bytes(after[:4])).bit_count() == 1
    assert after[4:] == before[4:]


@pytest.fixture
def net(tmp_path, static):
    if disk_image.obstacle() or sync_delay.obstacle() or not program_clock.installed_library():
        skip_or_fail("disk images, strace and libfaketime")
    writer = {"devices": "a", "argv": [sys.executable, "-c", WRITER], "ready": {"log": "synced"}}
    wrapped = {"devices": "b", "argv": ["sh", "-c", f"{static}; true"]}
    spec = {
        "network": {"shape": "plain", "hosts": ["a", "b", "c"]},
        "program": [writer | {"name": "db", "faketime": True}, wrapped | {"name": "app", "faketime": True}],
        "fault": [{"kind": "fail-disk", "device": "c", "at_s": 0}],
    }
    network = birdhouse.live(spec, keep=tmp_path / "kept").start()
    yield network
    with suppress(birdhouse.RunFailed):
        network.stop()


def syncs(net):
    """The time of day and the duration of each of the writer's syncs."""
    lines = net.logs("a", "db").splitlines()
    return [tuple(map(float, line.split()[1:])) for line in lines if line.startswith("synced")]


def assert_clock_faults_work(net, static):
    for offset_s in (-2 * DAY_S, 2 * DAY_S):
        net.fault("skew-clock", device="a", offset_s=offset_s)
        net.wait_for(lambda ahead_s=offset_s: abs(syncs(net)[-1][0] - time.time() - ahead_s) < DAY_S)
    assert int(net.exec("a", ["date", "+%s"]).stdout) > time.time() + DAY_S
    net.exec("a", [static, "exit"], check=True)
    assert "statically linked" in net.status()["missed_faults"][-1]
    net.fault("skew-clock", device="a", offset_s=0)
    net.wait_for(lambda: syncs(net)[-1][0] < time.time() + DAY_S)


def assert_disk_faults_work(net):
    net.fault("slow-disk", device="a", commit_ms=200)
    net.wait_for(lambda: syncs(net)[-1][1] >= 0.2)
    net.fault("slow-disk", device="a", commit_ms=600_000)
    assert "TracerPid:\t0" not in net.exec("a", ["cat", "/proc/self/status"], check=True).stdout
    net.fault("crash", device="a")
    count = len(syncs(net))
    net.fault("restart", device="a")
    net.fault("fail-disk", device="a")
    net.fault("slow-disk", device="a", factor=1)
    net.wait_for(lambda: net.status()["devices"]["a"]["failed"])
    assert "OSError" in net.logs("a", "db")
    assert len(syncs(net)) == count
    net.fault("restart", device="a")
    net.wait_for(lambda: len(syncs(net)) > count)


@pytest.mark.emulation
@pytest.mark.patient
def test_a_plain_network_applies_a_fault_or_refuses_it(net, static):
    assert_clock_faults_work(net, static)
    assert_disk_faults_work(net)
    for kind, keys, reason in (
        ("skew-clock", {"device": "b", "offset_s": 5}, "static keeps the real time"),
        ("skew-clock", {"device": "a", "drift_ppm": 5}, "drift_ppm does not reach"),
        ("rot-disk", {"device": "b"}, "no program on b has data"),
        ("lose-disk", {"device": "c"}, "c runs no"),
    ):
        with pytest.raises(birdhouse.InputError, match=reason):
            net.fault(kind, **keys)
    assert not net.status()["faults"]

    count = len(syncs(net))
    net.fault("fail-disk", device="a")
    with pytest.raises(birdhouse.RunFailed, match="fail-disk c cannot work"):
        net.stop()
    assert (net.folder / "devices/a/db/data").stat().st_size >= count
