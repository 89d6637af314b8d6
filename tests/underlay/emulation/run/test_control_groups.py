"""Whole runs stay within their caller's limits, and leave the control groups as they found them.

Version 1 is tested where the machine has it. The mark `netem` tests version 2 on Debian's kernel.
"""

import ctypes
import os
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from importlib import import_module
from math import inf
from pathlib import Path

import pytest
from msgspec.structs import replace

from tests.needs import skip_or_fail
from tests.underlay.emulation.lab import line, plan
from tests.underlay.emulation.run.live import TALKER
from tests.underlay.emulation.run.syn_probe import syn_timeout_s
from tests.waiting import until
from underlay.emulation.run import cleanup, control
from underlay.emulation.run.fabric import Emulation
from underlay.emulation.run.priority import caller_priority
from underlay.errors import InputError
from underlay.faults import SlowDevice
from underlay.kernel.cgroups import ROOT
from underlay.kernel.processes import bind_mount, die_with_parent, fork, unshare_mounts, wait_for_exit
from underlay.network import Network

pytestmark = pytest.mark.timeout(900)  # In QEMU, a run may need minutes to start.

IS_VERSION_2 = (ROOT / "cgroup.controllers").exists()
CLONE_NEWCGROUP = 0x0200_0000
LIMITED = {"cpu_share": 0.9, "memory_mb": 200}
CALLER_LIMITS = {"cpu.max": "150000 100000", "memory.max": str(500 << 20), "pids.max": "300"}


class Run:
    """A run of the devices a and b. Only a may have limits, and only b has a program."""

    def __init__(self, runner):
        self.runner = runner
        (self.id,) = (run for run in control.runs() if run.startswith(f"{runner}-"))
        self.name = f"birdhouse-{self.id}"
        self.is_killed = False

    def processes(self):
        """The id of each process, by its name."""
        pids = children(self.runner)
        found = {"supervisor": pids[0]}
        for pid in pids:
            pids += children(pid)
            found[Path(f"/proc/{pid}/comm").read_text().strip()] = pid
        return found

    def groups(self, controller=""):
        """The groups of the supervisor, of both devices' nodes and of the program."""
        until(lambda: "sleep" in self.processes())
        pids = self.processes()
        return [group_of(pids[name], controller) for name in ("supervisor", "bh-a", "bh-b", "sleep")]

    def kill(self):
        os.kill(self.runner, signal.SIGKILL)
        os.waitpid(self.runner, 0)
        self.is_killed = True

    def clean(self):
        cleanup.remove(cleanup.state_directory() / self.id)


def children(pid):
    return [int(word) for word in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def group_of(pid, controller=""):
    """A process's group in version 1 of the controller, or else in version 2."""
    for row in Path(f"/proc/{pid}/cgroup").read_text().splitlines():
        _, controllers, path = row.split(":", 2)
        if controller in controllers.split(","):
            top = ROOT / (controller or ("" if IS_VERSION_2 else "unified"))
            return top / path.lstrip("/")
    return skip_or_fail(f"a hierarchy of control groups for {controller or 'version 2'}")


@contextmanager
def started(folder, callers, *, limits=None, duration_s=1000.0, dilation=1.0, in_container=False):
    """Start a run from these groups, as the command `run` does."""
    graph = line("ab")
    graph = Network((replace(graph.devices[0], **(limits or {})), graph.devices[1]), graph.links)
    given = plan(graph, {}, duration_s, programs={"b": (replace(TALKER, dilated=lambda _: TALKER),)})
    reader, writer = os.pipe()
    import_module("underlay.emulation.run.supervisor")  # Once for all runners: it is slow in QEMU.

    def main():
        die_with_parent()
        os.setpriority(os.PRIO_PROCESS, 0, 0)
        for group in callers:
            (group / "cgroup.procs").write_text("0")
        if in_container:
            unshare_mounts()
            assert ctypes.CDLL(None).unshare(CLONE_NEWCGROUP) == 0
            for group in callers:
                bind_mount(group, ROOT if IS_VERSION_2 else ROOT / group.relative_to(ROOT).parts[0])
        with caller_priority():
            Emulation().run(
                given, folder, verify=False, dilation=dilation, on_start=lambda: os.write(writer, b"!")
            )

    sys.stdout.flush()
    runner = fork(main)
    os.close(writer)
    with open(reader, "rb") as pipe:
        assert pipe.read(1), "the run did not start"
    run = Run(runner)
    try:
        yield run
    finally:
        if not run.is_killed:
            control.stop(run.id)
            assert wait_for_exit(runner) == 0


@contextmanager
def new_group(path, settings=None):
    path.mkdir()
    try:
        for name, value in (settings or {}).items():
            (path / name).write_text(value)
        yield path
    finally:
        path.rmdir()


@contextmanager
def unchanged(*tops):
    """Check that the block leaves these trees of groups as they were."""

    def snapshot():
        groups = [Path(directory) for top in tops for directory, _, _ in os.walk(top)]
        files = [group / name for group in groups for name in ("cgroup.subtree_control", "cgroup.type")]
        return set(groups), {file: file.read_text() for file in files if file.exists()}

    before = snapshot()
    yield
    assert snapshot() == before


def read(file):
    return file.read_text().strip()


# ------------------------------------------------------------------------------------------------- version 1


@pytest.fixture
def callers():
    """New groups for the CPU, for memory and of version 2. The first has a quota of 0.8 cores."""
    if IS_VERSION_2:  # Also in CI, because no machine has the controllers in both versions.
        pytest.skip("this machine has no control groups of version 1")
    name = f"caller-{os.getpid()}"
    with ExitStack() as stack:
        groups = [
            stack.enter_context(new_group(group_of("self", controller) / name, settings))
            for controller, settings in (("cpu", {"cpu.cfs_quota_us": "80000"}), ("memory", {}), ("", {}))
        ]
        with unchanged(*groups):
            yield groups


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.parametrize("in_container", [False, True], ids=["host", "container"])
def test_version_1_puts_a_run_below_its_caller(tmp_path, callers, in_container):
    with started(tmp_path, callers, limits=LIMITED, in_container=in_container) as run:
        cpu, memory, _ = (caller / run.name for caller in callers)
        shared = cpu / ".supervisor"
        assert run.groups("cpu") == [shared, cpu / "a", shared, shared]
        assert run.groups("memory") == [callers[1], memory / "a", callers[1], callers[1]]
        assert group_of(run.runner, "cpu") == callers[0]
        assert read(cpu / "cpu.shares") == "10240"
        assert read(memory / "a/memory.limit_in_bytes") == str(200 << 20)
        assert read(cpu / "a/cpu.cfs_quota_us") == "-1", "the caller's quota is below the device's share"
        control.inject(SlowDevice("a", 0.5), run.id)
        assert read(cpu / "a/cpu.cfs_quota_us") == "50000"
        niceness = {name: os.getpriority(os.PRIO_PROCESS, pid) for name, pid in run.processes().items()}
        assert (niceness["bh-a"], niceness["sleep"]) == (0, 0)


@pytest.mark.emulation
@pytest.mark.patient
def test_version_1_is_clean_after_a_dilated_run_is_killed(tmp_path, callers):
    with started(tmp_path, callers, limits=LIMITED, dilation=2) as run:
        cpu, _, unified = (caller / run.name for caller in callers)
        assert run.groups("cpu") == [cpu / ".supervisor", cpu / "a", cpu / "b", cpu / "b"]
        assert set(run.groups()) == {unified / ".supervisor"}
        assert syn_timeout_s(unified / ".supervisor") == 2
        run.kill()
    run.clean()


@pytest.mark.emulation
@pytest.mark.patient
def test_a_live_network_without_limits_makes_no_group(tmp_path, callers):
    """The exception is a group without controllers, if CUBIC needs a BPF program (`default_congestion`)."""
    allows_cubic = "cubic" in Path("/proc/sys/net/ipv4/tcp_allowed_congestion_control").read_text().split()
    untouched = [group for group in callers if allows_cubic or not (group / "cgroup.type").exists()]
    with unchanged(*callers), ExitStack() as stack, unchanged(*untouched):
        run = stack.enter_context(started(tmp_path, callers, duration_s=inf))
        assert set(run.groups("cpu")) == {callers[0]}


# ------------------------------------------------------------------------------------------------- version 2


@pytest.fixture
def session():
    """Return a function that makes a login session as systemd does: a scope with a shell, in a slice."""
    if not IS_VERSION_2:
        skip_or_fail("control groups of version 2")
    with ExitStack() as stack:

        def make(controllers, limits=None):
            enabled = read(ROOT / "cgroup.subtree_control").split()
            for controller in set(controllers.split()) - set(enabled):
                (ROOT / "cgroup.subtree_control").write_text(f"+{controller}")
                stack.callback((ROOT / "cgroup.subtree_control").write_text, f"-{controller}")
            passed_on = {"cgroup.subtree_control": " ".join(f"+{name}" for name in controllers.split())}
            user = stack.enter_context(new_group(ROOT / f"test-{os.getpid()}.slice", passed_on))
            scope = stack.enter_context(new_group(user / "session.scope", limits))
            shell = stack.enter_context(subprocess.Popen(["sleep", "inf"]))
            stack.callback(shell.kill)
            (scope / "cgroup.procs").write_text(str(shell.pid))
            stack.enter_context(unchanged(ROOT))
            return scope

        yield make


@pytest.mark.netem
def test_a_run_from_a_login_session_gets_its_weight_in_the_users_slice(tmp_path, session):
    scope = session("cpu memory pids")
    with started(tmp_path, [scope]) as run:
        group = scope.parent / run.name
        assert set(run.groups()) == {group / ".supervisor"}
        assert read(group / "cpu.weight") == "1000"
        assert {int(pid) for pid in read(scope / "cgroup.procs").split()} > {run.runner}


@pytest.mark.netem
def test_no_controller_is_enabled_for_the_weight(tmp_path, session):
    scope = session("memory pids")
    with ExitStack() as stack, unchanged(ROOT):
        assert set(stack.enter_context(started(tmp_path, [scope])).groups()) == {scope}


@pytest.mark.netem
@pytest.mark.parametrize("dilation", [1, 2])
def test_a_run_stays_in_a_limited_group_until_a_device_needs_a_limit(tmp_path, session, dilation):
    scope = session("cpu memory pids", CALLER_LIMITS)
    with started(tmp_path, [scope], dilation=dilation) as run:
        assert set(run.groups()) == {scope if dilation == 1 else scope / run.name / ".supervisor"}
        control.inject(SlowDevice("a", 0.5), run.id)
        group = scope.parent / run.name
        shared = group / ".supervisor"
        assert run.groups() == [shared, group / "a", shared, shared]
        assert {group_of(pid) for pid in run.processes().values()} == {shared, group / "a"}
        assert {name: read(group / name) for name in CALLER_LIMITS} == CALLER_LIMITS
        assert syn_timeout_s(shared) == dilation


@pytest.mark.netem
def test_a_run_with_device_limits_takes_the_callers_limits_and_no_weight(tmp_path, session):
    limits = CALLER_LIMITS | {"cpuset.cpus": "0"}
    scope = session("cpu cpuset memory pids", limits)
    with started(tmp_path, [scope], limits=LIMITED) as run:
        group = scope.parent / run.name
        shared = group / ".supervisor"
        assert run.groups() == [shared, group / "a", shared, shared]
        assert {name: read(group / name) for name in limits} == limits
        assert read(group / "cpu.weight") == "100"


@pytest.mark.netem
def test_the_last_run_disables_the_controllers_also_after_a_kill(tmp_path, session):
    scope = session("pids")
    with ExitStack() as later:
        with started(tmp_path / "first", [scope], limits=LIMITED):
            run = later.enter_context(started(tmp_path / "second", [scope], limits=LIMITED, dilation=2))
        device = scope.parent / run.name / "a"
        assert run.groups()[1] == device
        assert read(device / "cpu.max") == "90000 200000"
        assert read(device / "memory.max") == str(200 << 20)
        run.kill()
    run.clean()


@pytest.mark.netem
def test_a_container_with_processes_in_its_top_group_stays_usable(tmp_path, session):
    top = session("cpu memory pids", CALLER_LIMITS)
    with started(tmp_path, [top], limits=LIMITED, dilation=2, in_container=True) as run:
        assert set(run.groups()) == {top / run.name / ".supervisor"}
        with pytest.raises(InputError, match="cannot create a control group"):
            control.inject(SlowDevice("b", 0.5), run.id)
        assert (read(top / "cgroup.type"), read(top / "cgroup.subtree_control")) == ("domain", "")


@pytest.mark.netem
def test_a_run_from_the_root_group_limits_its_devices(tmp_path, session):
    session("pids")
    with started(tmp_path, [ROOT], limits=LIMITED) as run:
        shared = ROOT / run.name / ".supervisor"
        assert run.groups() == [shared, ROOT / run.name / "a", shared, shared]
