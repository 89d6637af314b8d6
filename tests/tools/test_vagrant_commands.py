"""The real Vagrant runs the Vagrantfile, with stand-ins for the providers."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tools.vm.checks import HTTP_PORT, REPORTS_PORT

ROOT = Path(__file__).parents[2]

pytestmark = [pytest.mark.slow, pytest.mark.needs("vagrant")]


@pytest.fixture
def vagrant(tmp_path):
    home = tmp_path / "home"
    home.mkdir()
    (home / "setup_version").write_text("1.5")
    shutil.copy(Path(__file__).with_name("vagrant_providers.rb"), home / "Vagrantfile")
    shutil.copy(ROOT / "Vagrantfile", tmp_path)

    def run(command, processor="x86_64", **variables):
        variables |= {"PATH": os.environ["PATH"], "HOME": str(home), "TEST_PROCESSOR": processor}
        variables |= {"VAGRANT_HOME": str(home), "VAGRANT_CHECKPOINT_DISABLE": "1"}
        variables["VAGRANT_NO_PLUGINS"] = "1"  # the real vagrant-libvirt may be installed
        return subprocess.run(
            ["vagrant", *command.split()],
            cwd=tmp_path,
            env=variables,
            capture_output=True,
            text=True,
            check=False,
        )

    return run


@pytest.mark.parametrize(
    ("provider", "processor"),
    [("libvirt", "arm64"), ("vmware_desktop", "x86_64"), ("parallels", "arm64"), ("virtualbox", "arm64")],
)
def test_up_stops_with_advice_if_the_box_has_no_source(vagrant, provider, processor):
    done = vagrant(f"up --provider {provider}", processor)
    assert done.returncode == 1
    assert "provider: up" not in done.stdout
    assert "BIRDHOUSE_BOX_URL" in done.stderr
    (lima,) = [line.strip() for line in done.stderr.splitlines() if "limactl" in line]
    assert lima in (ROOT / "docs/start/virtual-machine.md").read_text()


@pytest.mark.parametrize(
    ("provider", "variables", "source"),
    [
        ("virtualbox", {}, "https://cloud-images.ubuntu.com/"),
        ("libvirt", {"BIRDHOUSE_BOX_URL": "own.box"}, "own.box"),
        ("libvirt", {"VAGRANT_SERVER_URL": "file:///mirror"}, "debian/bookworm64"),
    ],
)
def test_up_continues_if_the_box_has_a_source(vagrant, provider, variables, source):
    assert f"provider: up from {source}" in vagrant(f"up --provider {provider}", **variables).stdout


def test_a_downloaded_box_is_used_without_checking_for_updates(vagrant, tmp_path):
    box = tmp_path / "home/boxes/debian-VAGRANTSLASH-bookworm64/12.0/libvirt"
    box.mkdir(parents=True)
    (box / "metadata.json").write_text('{"provider": "libvirt"}')
    assert "provider: up from debian/bookworm64, updates: false" in vagrant("up --provider libvirt").stdout


@pytest.mark.parametrize("command", ["up", "ssh", "halt", "destroy"])
def test_an_existing_machine_needs_no_box(vagrant, tmp_path, command):
    machine = tmp_path / ".vagrant/machines/default/libvirt"
    machine.mkdir(parents=True)
    (machine / "id").write_text("1")
    assert f"provider: {command}" in vagrant(command).stdout


def test_libvirt_uses_the_box_of_the_command_that_it_prints(vagrant, tmp_path):
    refused = vagrant("up --provider libvirt")
    assert refused.returncode == 1
    (script,) = re.findall(r"tools/\S+", refused.stderr)
    assert os.access(ROOT / script, os.X_OK)

    (name,) = re.findall(r"box add .*--name (\S+)", (ROOT / script).read_text())
    box = tmp_path / "home/boxes" / name / "0/libvirt"
    box.mkdir(parents=True)
    (box / "metadata.json").write_text('{"provider": "libvirt"}')
    assert f"provider: up from {name}," in vagrant("up --provider libvirt").stdout


def test_virtualbox_forwards_each_port_to_a_relay(vagrant):
    output = vagrant("up --provider virtualbox").stdout
    relays = set(re.findall(r"(tcp|udp)@(\d+)", output))
    forwarded = set(re.findall(r"forwards (tcp|udp) to (\d+)", output))
    assert forwarded - {("tcp", "22")} == {(protocol, f"1{port}") for protocol, port in relays}
    assert {("tcp", str(HTTP_PORT)), ("tcp", str(REPORTS_PORT))} <= relays
