"""`make demo` uses Mininet where it can run, and otherwise simulates and says why."""

import os

import pytest

from tools import demo, mininet_access

pytestmark = pytest.mark.integration


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """An ordinary user's Linux with mosquitto. The function sets the scripts that stand for its programs."""

    def install(**scripts):
        for name, script in scripts.items():
            (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
            (tmp_path / name).chmod(0o755)

    install(mosquitto="", python="", sudo="exit 1", birdhouse='echo "ran $*"')
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setattr("sys.executable", str(tmp_path / "python"))
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    monkeypatch.setattr(demo, "COMPARE", (str(tmp_path / "birdhouse"), *demo.COMPARE[1:]))
    return install


def output_of_demo(capfd, status=0):
    assert demo.main() == status
    out, err = capfd.readouterr()
    assert err == ""
    return out


def test_with_sudo_it_runs_on_mininet_as_root(machine, capfd):
    machine(sudo='shift 3; AS=root exec "$@"', birdhouse='echo "$AS ran $*"')
    assert output_of_demo(capfd) == "root ran compare --fabric mininet\n"


def test_if_sudo_refuses_it_runs_on_mininet_without_root(machine, capfd):
    machine(sudo="echo 'student is not in the sudoers file.' >&2; exit 1")
    output = output_of_demo(capfd)
    assert "without root" in output
    assert output.endswith("ran compare --fabric mininet\n")


def test_without_namespaces_it_simulates_and_ends_with_the_reason(machine, capfd):
    machine(python="echo 'namespaces: not permitted'")
    *_, ran, _, reason, remedy = output_of_demo(capfd).splitlines()
    assert ran == "ran compare --fabric simulation"
    assert reason.endswith("namespaces: not permitted.")
    assert "docs/start/virtual-machine.md" in remedy


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("LINUX", False, "it needs Linux"),
        ("find_program", lambda _: None, "mosquitto"),
        ("find_spec", lambda _: None, "rocksdict"),
    ],
    ids=["macOS", "no broker", "Python 3.15"],
)
def test_sudo_is_not_asked_for_if_root_cannot_help(
    machine, tmp_path, monkeypatch, capfd, name, value, reason
):
    machine(sudo='touch "$0.asked"')
    monkeypatch.setattr(mininet_access, name, value)
    output = output_of_demo(capfd)
    assert "ran compare --fabric simulation" in output
    assert reason in output
    assert not (tmp_path / "sudo.asked").exists()


def test_a_failed_simulation_fails_the_demo(machine, capfd):
    machine(python="echo 'namespaces: not permitted'", birdhouse="exit 3")
    output_of_demo(capfd, status=3)


@pytest.mark.parametrize(("status", "simulates"), [(1, True), (130, False)], ids=["failed", "interrupted"])
def test_a_failed_emulation_is_followed_by_the_simulation(machine, capfd, status, simulates):
    machine(birdhouse=f'echo "ran $*"; [ "$3" = simulation ] || exit {status}')
    assert ("ran compare --fabric simulation" in output_of_demo(capfd, status)) == simulates
