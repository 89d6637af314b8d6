"""Device names resolve inside a network without any server, however the machine resolves its own."""

import os
import sys
from math import inf
from pathlib import Path

import pytest

from tests.underlay.emulation.lab import line
from tests.underlay.emulation.run.live import kept_up, output_of
from tests.waiting import until
from underlay.emulation.run import control
from underlay.faults import Crash
from underlay.links.link import LinkSpec
from underlay.plan import DevicePlan, Plan, ProgramPlan

pytestmark = [pytest.mark.emulation, pytest.mark.patient]

LOOK_UP = """
import encodings.idna, os, socket

def address(name):
    try:
        return socket.getaddrinfo(name, 80)[0][4][0]
    except OSError:
        return "unknown"

os.setuid(65534)
names = "a", "b", "b.birdhouse.test", "b.birdhouse.test.", "hub"
print(*map(address, names), socket.getnameinfo(("10.77.0.2", 80), 0)[0])
"""
FILES = [Path("/etc", name) for name in ("hosts", "resolv.conf", "nsswitch.conf")]


def two_devices(devices, **more):
    return Plan(seed=1, duration_s=inf, network=line("ab", LinkSpec()), devices=devices, **more)


@pytest.fixture
def strict_umask():
    before = os.umask(0o077)
    yield
    os.umask(before)


@pytest.mark.usefixtures("strict_umask")
@pytest.mark.parametrize(
    ("dns", "canonical"),
    [
        pytest.param({}, "b", id="in a run"),
        pytest.param(
            {"name_servers": ("b",), "search_domain": "birdhouse.test"},
            "b.birdhouse.test",
            id="with a name server that never answers",
        ),
    ],
)
def test_names_resolve_at_the_start_and_after_a_crash(tmp_path, dns, canonical):
    before = [file.read_bytes() for file in FILES if file.exists()]
    command = sys.executable, "-c", LOOK_UP
    program = ProgramPlan("first", ("sh", "-c", '"$@"; exec sleep 1000', "sh", *command))
    run_plan = two_devices({"a": DevicePlan(programs=(program,))}, aliases={"hub": "b"}, **dns)
    expected = f"10.77.0.1 {'10.77.0.2 ' * 4}{canonical}\n"
    log = tmp_path / "logs/a-first.log"
    with kept_up(run_plan, tmp_path) as run:
        until(lambda: log.exists() and log.read_text().endswith("\n"))
        assert log.read_text() == expected
        control.inject(Crash("b"), run)
        assert output_of(run, "a", *command) == (0, expected)
        assert [file.read_bytes() for file in FILES if file.exists()] == before


def test_the_resolver_daemons_of_the_machine_are_hidden(tmp_path, monkeypatch):
    nscd, nsswitch = tmp_path / "nscd", tmp_path / "nsswitch.conf"
    nscd.mkdir()
    (nscd / "socket").touch()
    nsswitch.write_text("hosts: resolve [!UNAVAIL=return] files\n")
    monkeypatch.setattr("underlay.emulation.run.names.NSCD", nscd)
    monkeypatch.setattr("underlay.emulation.run.names.NSSWITCH", nsswitch)
    with kept_up(two_devices({}), tmp_path / "run") as run:
        assert output_of(run, "a", "ls", str(nscd)) == (0, "")
        assert output_of(run, "a", "cat", str(nsswitch)) == (0, "hosts: files dns\n")
        assert (nscd / "socket").exists()
