"""`doctor` starts a real broker. A wrapper stands in for AppArmor, whose profiles a test must not load."""

import json
import os

import pytest
import typer

from birdhouse.cli.doctor import doctor
from tests.edge.mqtt.loopback import needs_mosquitto
from underlay.emulation.run import doctor as checks
from underlay.kernel.system import find_program

pytestmark = needs_mosquitto


@pytest.fixture
def examine(tmp_path, monkeypatch, capsys):
    def finding(obstacle):
        wrapper = tmp_path / "bin" / "mosquitto"
        wrapper.parent.mkdir()
        wrapper.write_text(f'#!/bin/sh\n[ "$1" = -c ] && {obstacle}\nexec {find_program("mosquitto")} "$@"\n')
        wrapper.chmod(0o755)
        monkeypatch.setenv("PATH", str(wrapper.parent), prepend=os.pathsep)
        monkeypatch.setattr(checks, "_PROBES", (checks._mosquitto,))
        monkeypatch.setattr("birdhouse.cli.features.try_features", list)
        with pytest.raises(typer.Exit):
            doctor(as_json=True)
        return json.loads(capsys.readouterr().out)["findings"][0]

    return finding


def test_a_working_broker_passes(examine):
    assert examine("true")["good"]


@pytest.mark.parametrize(
    ("obstacle", "problem"),
    [('rm "$2"', "Unable to open config file"), ('mkdir "${2%.conf}.db.new"', "cannot save")],
)
def test_a_broker_that_cannot_use_its_folder_is_reported(examine, obstacle, problem):
    finding = examine(obstacle)
    assert not finding["good"]
    assert problem in finding["detail"]


@pytest.mark.parametrize(
    ("profile", "place"), [("include if exists <local/mosquitto>", "local/mosquitto"), ("", "mosquitto")]
)
def test_the_apparmor_rules_are_printed_with_their_place(examine, tmp_path, monkeypatch, profile, place):
    monkeypatch.setattr("underlay.emulation.run.broker_check.APPARMOR_PROFILES", tmp_path)
    (tmp_path / "mosquitto").write_text(profile)
    remedy = examine('rm "$2"')["remedy"]
    assert f"{tmp_path / place}:\n  /**/mosquitto.conf r,\n" in remedy
    assert remedy.endswith(f"apparmor_parser -r {tmp_path / 'mosquitto'}")
