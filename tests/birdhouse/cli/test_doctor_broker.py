"""`doctor` and `serve` try the real brokers.

A wrapper stands in for AppArmor, whose profiles a test must not load.
"""

import errno
import json
import os
import re
from pathlib import Path

import pytest
import typer

from birdhouse.cli import features
from birdhouse.cli.doctor import doctor
from edge.mqtt.broker_check import APPARMOR_RULES, check_private_broker, check_star_broker
from edge.mqtt.private_broker import PrivateBroker
from gateway.cluster.folder import ensure_local, open_machine
from gateway.service.serving import check_broker, serve
from tests.edge.mqtt.loopback import needs_mosquitto
from tests.ports import free_port
from tests.waiting import until
from underlay.emulation.run import doctor as checks
from underlay.errors import Unavailable
from underlay.kernel.system import find_program

pytestmark = needs_mosquitto

WITHOUT_ACL = "rm -f roles.acl"


@pytest.fixture
def wrap(tmp_path, monkeypatch):
    """A function that runs a shell command before each start of mosquitto, or runs it under a tracer."""

    def install(obstacle="true", tracer=""):
        wrapper = tmp_path / "bin" / "mosquitto"
        wrapper.parent.mkdir()
        real = find_program("mosquitto")
        wrapper.write_text(f'#!/bin/sh\n[ "$1" = -c ] && {obstacle}\nexec {tracer} {real} "$@"\n')
        wrapper.chmod(0o755)
        monkeypatch.setenv("PATH", str(wrapper.parent), prepend=os.pathsep)

    return install


@pytest.fixture
def examine(wrap, monkeypatch, capsys):
    def finding(obstacle):
        wrap(obstacle)
        monkeypatch.setattr(checks, "_PROBES", (checks._mosquitto,))
        monkeypatch.setattr(features, "try_features", list)
        with pytest.raises(typer.Exit):
            doctor(as_json=True)
        return json.loads(capsys.readouterr().out)["findings"][0]

    return finding


def test_a_working_broker_passes(examine):
    assert examine("true")["good"]


@pytest.mark.parametrize(
    ("obstacle", "problem"),
    [
        ('rm "$2"', "Unable to open config file"),
        ('mkdir "${2%.conf}.db.new"', "cannot save"),
        ('grep -q max_packet_size "$2" && exit 1', "does not start: its log is empty"),
    ],
    ids=["configuration", "database", "a setting of the real star"],
)
def test_a_failing_broker_is_reported(examine, obstacle, problem):
    finding = examine(obstacle)
    assert not finding["good"]
    assert problem in finding["detail"]


@pytest.mark.parametrize(
    ("profile", "place"), [("include if exists <local/mosquitto>", "local/mosquitto"), ("", "mosquitto")]
)
def test_the_apparmor_rules_are_printed_with_their_place(examine, tmp_path, monkeypatch, profile, place):
    monkeypatch.setattr("edge.mqtt.broker_check.APPARMOR_PROFILES", tmp_path)
    (tmp_path / "mosquitto").write_text(profile)
    remedy = examine('rm "$2"')["remedy"]
    assert f"{tmp_path / place}:\n  /**/mosquitto.conf r,\n" in remedy
    assert remedy.endswith(f"apparmor_parser -r {tmp_path / 'mosquitto'}`")


def test_doctor_reports_a_broker_that_fails_only_under_serve(wrap):
    wrap(WITHOUT_ACL)
    assert "Unable to open acl_file" in features._tried("serve", features._service).problem


def test_serve_stops_with_the_cause_and_a_remedy(wrap, tmp_path):
    wrap(WITHOUT_ACL)
    with pytest.raises(Unavailable, match=r"Unable to open acl_file.*AppArmor"):
        serve(tmp_path / "service", port=free_port(), say=pytest.fail)


def test_a_full_disk_does_not_stop_serve(tmp_path, monkeypatch):
    def fail(_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    ensure_local(tmp_path / "service")
    monkeypatch.setattr(PrivateBroker, "prepare_folder", fail)
    check_broker(open_machine(tmp_path / "service", ""))


def test_the_trial_leaves_the_saved_sessions_alone_and_names_a_damaged_file(tmp_path):
    database = tmp_path / "broker" / "mosquitto.db"
    check_private_broker(tmp_path)
    assert not database.exists()
    database.write_bytes(b"not a database" * 9)
    with pytest.raises(Unavailable, match=f"delete {re.escape(str(database))}"):
        check_private_broker(tmp_path)


@pytest.mark.needs("strace")
@pytest.mark.parametrize("check", [check_star_broker, check_private_broker])
def test_the_apparmor_rules_allow_every_file_that_a_broker_uses(check, wrap, tmp_path):
    folder, trace = tmp_path / "folder", tmp_path / "trace"
    folder.mkdir()
    wrap(f"readlink /proc/$$/fd/2 > {tmp_path}/log", tracer=f"strace -D -e trace=%file,bind -o {trace}")
    check(folder)
    until(lambda: "+++" in trace.read_text())  # the line about its exit
    log = Path((tmp_path / "log").read_text().strip())
    used = {(log, "w"), *accesses(trace.read_text(), working_folder=log.parent)}
    own = {(path, mode) for path, mode in used if path.is_relative_to(folder) and not path.is_dir()}
    assert {path for path, _ in own} >= set(log.parent.iterdir())
    assert [(path, mode) for path, mode in own if not is_allowed(path, mode)] == []


def accesses(trace, working_folder):
    """The paths in the output of strace, each with `r` or `w`."""
    for call in re.findall(r"^(?:open|rename|unlink|bind.*AF_UNIX).*", trace, re.MULTILINE):
        for name in re.findall(r'"(.+?)"', call):
            if "O_RD" in call:
                yield working_folder / name, "r"
            if "O_RDONLY" not in call:
                yield working_folder / name, "w"


def is_allowed(path, mode):
    as_regex = {"**": ".+", "*": "[^/]*", "{": "(", ",": "|", "}": ")", ".": r"\."}
    for glob, modes in (rule.split() for rule in APPARMOR_RULES if rule.startswith("/")):
        pattern = re.sub(r"\*\*|[*{,}.]", lambda symbol: as_regex[symbol[0]], glob)
        if mode in modes and re.fullmatch(pattern, str(path)):
            return True
    return False
