"""`--attach` takes only a spare interface, and returns it. Each test is on a machine of its own."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

import birdhouse
from tests.launcher import MAIN, invoke
from tests.topologies.running.boards import interfaces, own_machine, run
from tests.waiting import PATIENCE_S, until
from underlay.emulation.run import board_router, cleanup, lending, spare_interfaces
from underlay.kernel.processes import Identity
from underlay.kernel.system import find_program

pytestmark = [
    pytest.mark.emulation,
    pytest.mark.patient,
    pytest.mark.needs("dnsmasq"),
    pytest.mark.needs("nft"),
]

BEFORE = {"lo": True, "eth1": True, "far1": False, "tap2": False}
BOTH = ("--attach", "a=eth1", "--attach", "b=tap2")


def ip(commands):
    for command in commands.split(";"):
        run("ip", *command.split())


@pytest.fixture(autouse=True)
def machine(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("plain.toml").write_text('network = { shape = "plain", hosts = ["a", "b"] }')
    with own_machine():
        ip("link add eth1 type veth peer far1; link set eth1 up; tuntap add tap2 mode tap")
        yield


@contextmanager
def running():
    """Yield the process of `birdhouse up` and its state folder, once it has both interfaces."""
    command = [sys.executable, "-c", MAIN, "up", "plain.toml", "--dir", "data", *BOTH]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, start_new_session=True) as up:
        directory = cleanup.state_directory() / f"{up.pid}-{Identity.of(up.pid).started}-0"
        try:
            said = ""
            while "Ctrl-C" not in said:
                line = up.stderr.readline()
                assert line, said
                said += line
            assert said.index("eth1 will serve DHCP") < said.index("coming up")
            assert interfaces() == {"lo": True, "far1": False}
            yield up, directory
        finally:
            up.kill()
            up.wait()
            cleanup.remove(directory)


def kill_everything(up):
    children = Path(f"/proc/{up.pid}/task/{up.pid}/children").read_text().split()
    (guard,) = [int(pid) for pid in children if Path(f"/proc/{pid}/comm").read_text() == "attach-guard\n"]
    os.kill(guard, signal.SIGKILL)
    up.kill()
    up.wait()


@pytest.mark.parametrize(
    ("commands", "name", "reason"),
    [
        ("link show", "eth9", "has no interface 'eth9'"),
        ("link show", "lo", "lo is the loopback interface"),
        ("address add 192.0.2.5/24 dev eth1", "eth1", "eth1 has the address 192.0.2.5"),
        ("address add 169.254.0.5/16 dev eth1 scope link", "eth1", "eth1 has the address 169.254.0.5"),
        ("address add fd00::5/64 dev eth1", "eth1", "eth1 has the address fd00::5"),
        ("route add 192.0.2.0/24 dev eth1 table 7", "eth1", "eth1 has a route to 192.0.2.0/24"),
        ("-6 route add default via fe80::1 dev eth1", "eth1", "eth1 has a route to default"),
        (
            "link set far1 up; route add 192.0.2.0/24 nexthop dev far1 nexthop dev eth1",
            "eth1",
            "eth1 has a route to 192.0.2.0/24",
        ),
        ("link add br0 type bridge; link set eth1 master br0", "eth1", "part of the bridge or bond br0"),
        ("link add br0 type bridge", "br0", "br0 is a bridge or bond"),
        ("link add upper link eth1 type macvlan", "eth1", "eth1 carries the interface upper"),
        ("tuntap add tun0 mode tun", "tun0", "tun0 is not an Ethernet interface"),
        ("tuntap add wlan0 mode tap", "wlan0", "wlan0 is a Wi-Fi adapter"),
    ],
)
def test_an_interface_in_use_is_refused(commands, name, reason, monkeypatch, tmp_path):
    (tmp_path / "wlan0" / "phy80211").mkdir(parents=True)
    monkeypatch.setattr(spare_interfaces, "SYSFS", tmp_path)
    monkeypatch.setattr(lending, "_borrow", None)  # Not even the spare interface may be taken.
    ip(commands)
    result = invoke(["up", "plain.toml", "--attach", "b=tap2", "--attach", f"a={name}"])
    assert result.exit_code == 2
    assert reason in " ".join(result.output.split())
    assert "coming up" not in result.output


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGKILL])
def test_the_interfaces_return_after_a_signal(number):
    with running() as (up, directory):
        os.killpg(up.pid, number)
        up.wait(PATIENCE_S)
        if number in (signal.SIGHUP, signal.SIGKILL):
            until(lambda: not lending.loans(directory))
        assert interfaces() == BEFORE
        assert str(directory) not in Path("/proc/mounts").read_text()
        assert "inet " not in run("ip", "address", "show", "eth1").stdout


def test_clean_returns_the_interfaces_of_a_killed_network_and_touches_no_other(monkeypatch):
    with running() as (up, directory):
        # Other tests' killed runs must be left alone.
        leftovers = cleanup.leftovers
        monkeypatch.setattr(
            cleanup, "leftovers", lambda: [x for x in leftovers() if x.directory == directory]
        )
        assert invoke("clean").output == ""
        kill_everything(up)
        ip(f"tuntap add {lending.BORROWED} mode tap")
        assert "to return: eth1" in invoke("clean --dry-run").output
        assert "eth1" not in interfaces()
        with own_machine():  # They return to where they came from.
            assert "returned eth1\nreturned tap2\n" in invoke("clean").output
            assert interfaces() == {"lo": True}
        assert interfaces() == BEFORE | {lending.BORROWED: False}
        assert not directory.exists()


def test_an_interface_returns_under_another_name_if_its_own_is_taken(tmp_path):
    with lending.borrowed(["eth1", "tap2"], tmp_path):
        ip("tuntap add eth1 mode tap; tuntap add tap2 mode tap")
        returned = lending.return_interfaces(tmp_path)
    assert returned == ["attached0", "attached1"]
    assert interfaces() == BEFORE | {"eth1": False, "attached0": True, "attached1": False}


def test_an_unplugged_interface_does_not_keep_the_others_away(tmp_path):
    with lending.borrowed(["eth1", "tap2"], tmp_path):
        ip("link delete far1")
    assert interfaces() == {"lo": True, "tap2": False}


def test_a_refusal_half_way_returns_what_was_taken(tmp_path):
    with pytest.raises(birdhouse.InputError, match="no interface"), lending.borrowed(["eth1", "x"], tmp_path):
        pass
    assert interfaces() == BEFORE


@pytest.mark.parametrize("program", ["nft", "dnsmasq"])
def test_a_failing_program_ends_the_start_and_the_filter_precedes_the_interface(
    program, monkeypatch, tmp_path
):
    broken, seen = tmp_path / "broken", tmp_path / "seen"
    broken.write_text(
        f"#!/bin/sh\n{find_program('ip')} link show up > {seen}\necho out of order >&2\nexit 1\n"
    )
    broken.chmod(0o755)
    monkeypatch.setattr(
        board_router, "find_program", lambda x: str(broken) if x == program else find_program(x)
    )
    with pytest.raises(birdhouse.RunFailed, match="out of order"):
        birdhouse.up("plain.toml", attach=["a=eth1", "b=tap2"], keep="data")
    assert (lending.BORROWED in seen.read_text()) == (program == "dnsmasq")
    assert interfaces() == BEFORE
