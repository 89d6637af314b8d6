"""Root on a machine without control groups or loop devices gets no result that pretends to have them."""

import json

import pytest

import birdhouse
from topologies.running.live_networks import live_process
from underlay.kernel import cgroups, disk_image

pytestmark = [pytest.mark.emulation, pytest.mark.patient]

SPEC = {"architectures": ["unconfirmed"], "network": {"shape": "star", "birdhouses": 2}}
LIMIT = {"device": [{"devices": "cam1", "memory_mb": 500}]}
SLOW = {"fault": [{"kind": "slow-device", "device": "cam2", "cpu_share": 0.5, "at_s": 0.1}]}


@pytest.fixture(autouse=True)
def bare_machine(tmp_path, monkeypatch):
    missing, python_command = tmp_path / "missing", live_process.python_command
    monkeypatch.setattr(cgroups, "ROOT", missing)
    monkeypatch.setattr(disk_image, "LOOP_CONTROL", missing)
    patch = (
        "import pathlib; from underlay.kernel import cgroups, disk_image;"
        f"cgroups.ROOT = disk_image.LOOP_CONTROL = pathlib.Path({str(missing)!r});"
    )

    def patched(*arguments):
        return [word.replace(" main(", f" {patch} main(") for word in python_command(*arguments)]

    monkeypatch.setattr(live_process, "python_command", patched)


def program(name, script, **keys):
    argv = ["sh", "-c", f"{script}; echo up; exec sleep 999"]
    return {"name": name, "devices": "cam1", "argv": argv, "ready": {"log": "up"}, **keys}


def test_live_refuses_limits():
    with pytest.raises(birdhouse.Unavailable, match="limits of cam1, cam2"):
        birdhouse.live(SPEC | LIMIT | SLOW).start()


def test_a_run_without_its_limits_is_invalid(tmp_path):
    short = {"duration_s": 2, "warmup_s": 0, "deadline_s": 0.5, "fabric": {"dilation": 1}}
    birdhouse.run(SPEC | LIMIT | short, fabric="mininet", out=tmp_path / "run")
    report = json.loads((tmp_path / "run/verdict.json").read_text())
    assert report["validity"] == "invalid"
    assert "limits of cam1" in report["reason"]


def test_a_program_that_requires_a_disk_is_refused(tmp_path):
    spec = SPEC | {"program": [program("logger", "true", lose_unsynced_writes=True)]}
    with pytest.raises(birdhouse.Unavailable, match=r"program\[0\].lose_unsynced_writes: cannot give"):
        birdhouse.run(spec, fabric="mininet", out=tmp_path / "run")
    assert not (tmp_path / "run").exists()


def test_live_warns_if_a_crash_spared_files_by_default():
    programs = [
        program("logger", "touch queue"),
        program("diskless", "true"),
        program("accepted", "touch queue", lose_unsynced_writes=False),
    ]
    with birdhouse.live(SPEC | {"program": programs}) as net:
        net.fault("crash", device="cam1")
        with pytest.warns(RuntimeWarning, match="unsynced writes of logger on cam1, because .*loop"):
            net.stop()
