"""Who may use a live network, tried with real clients of real Unix users."""

from __future__ import annotations

import json
import stat
import subprocess

import pytest

from gateway.mapreduce import JobSource
from gateway.mapreduce.executors.deployed import JobApiClient, run_deployed
from tests.topologies.running.live_system import PATIENCE_S, PAXOS_SPEC, await_newer, await_stored_once, up

pytestmark = [pytest.mark.emulation, pytest.mark.patient]

SPEC = PAXOS_SPEC.format(birdhouses=2, period_s=0.5)
ROOT, CALLER, GUEST, NOBODY = 0, 4321, 4322, 65_534
TOKEN = "open-sesame"
WHO = """
import colorsys  # not imported before the switch of user
import os
from birdhouse import Count, Observations

LOADED_BY = os.getuid()
job = Observations().key(loaded=lambda _: LOADED_BY, mapped=lambda _: os.getuid()).aggregate(n=Count())
"""


def run_as(uid, *command, lines=""):
    options = {"user": uid, "group": uid, "extra_groups": [], "cwd": "/", "timeout": PATIENCE_S}
    return subprocess.run(command, input=lines, capture_output=True, text=True, check=False, **options).stdout


def status(system, uid, path, *options):
    url = f"http://127.0.0.1:{system.port('http')}/api/v1/{path}"
    return int(run_as(uid, "curl", "-s", "--noproxy", "*", "-o/dev/null", "-w%{http_code}", url, *options))


def redis(system, uid, *commands, options=()):
    """The first word of each reply."""
    port = str(system.port("redis-store1"))
    replies = run_as(uid, "redis-cli", "-c", "-p", port, *options, lines="\n".join(commands))
    return [line.split()[0] for line in replies.splitlines() if line and not line.startswith("->")]


def users_of_a_job(system):
    with system.http() as http:
        await_stored_once(http, "cam1", await_newer(http, {"cam1": 0}).values())
        _, result = run_deployed(JobApiClient(str(http.base_url)), JobSource("who", "who.py", WHO))
    return {uid for row in result.table().rows for uid in row[:2]}


def test_only_the_owner_needs_no_token(tmp_path, monkeypatch):
    monkeypatch.setenv("SUDO_UID", str(CALLER))
    monkeypatch.setenv("SUDO_GID", str(CALLER))
    (tmp_path / "token").write_text(f"{TOKEN}\n")
    job, fault = json.dumps({"name": "devices"}), json.dumps({"kind": "pause", "device": "cam2"})
    requests = {("jobs", "-d", job): 201, ("faults", "--json", fault): 200, ("devices",): 200}
    with up(tmp_path, "--token-file", "token", "--dir", "data", spec=SPEC) as system:
        assert users_of_a_job(system) == {CALLER}
        for request, success in requests.items():
            assert status(system, GUEST, *request) == 401
            for uid in (ROOT, CALLER, GUEST):
                assert status(system, uid, *request, "-H", "X-Forwarded-For: 127.0.0.1") == 401
                assert status(system, uid, *request, "--oauth2-bearer", "wrong") == 401
            assert status(system, GUEST, *request, "--oauth2-bearer", TOKEN) == success
        for uid in (ROOT, CALLER):
            assert status(system, uid, "devices") == 200
            assert redis(system, uid, "SET key kept") == ["OK"]

        commands = ("GET key", "DEL key", "MGET key key", "SCAN 0", "MULTI", "HELLO 3")
        assert redis(system, GUEST, *commands) == ["NOAUTH"] * len(commands)
        for uid in (CALLER, GUEST):
            assert redis(system, uid, "AUTH wrong", "GET key") == ["WRONGPASS", "NOAUTH"]
        assert redis(system, GUEST, f"AUTH {TOKEN}", "RESET", "GET key") == ["OK", "RESET", "NOAUTH"]
        assert redis(system, GUEST, f"HELLO 2 AUTH default {TOKEN}", "PING")[-1] == "PONG"
        assert redis(system, GUEST, "GET key", options=("-a", TOKEN)) == ["kept"]
    folder = (tmp_path / "data").stat()
    assert (folder.st_uid, stat.S_IMODE(folder.st_mode)) == (CALLER, 0o700)


def test_without_sudo_or_token_guests_are_refused_and_jobs_run_as_nobody(tmp_path, monkeypatch):
    monkeypatch.delenv("SUDO_UID", raising=False)
    with up(tmp_path, spec=SPEC) as system:
        assert status(system, GUEST, "devices") == 401
        assert status(system, GUEST, "devices", "-H", "Authorization: Bearer ") == 401
        assert redis(system, GUEST, 'AUTH default ""', "GET key") == ["WRONGPASS", "NOAUTH"]
        for version in ("31", "311", "5"):
            publish = (
                "mosquitto_pub",
                "-d",
                "-h",
                "127.0.0.1",
                "-p",
                str(system.port("mqtt")),
                "-V",
                version,
            )
            for client_id, accepted in (("sink", False), ("phone", True)):
                log = run_as(GUEST, *publish, "-i", client_id, "-t", "hello", "-n")
                assert ("received CONNACK (0)" in log) == accepted
        assert users_of_a_job(system) == {NOBODY}
        assert status(system, GUEST, "../..", "--location") == 200  # the dashboard, which asks for the token
        with system.http() as http:
            refused = http.post("/api/v1/jobs", json={"name": "devices", "paths": [str(tmp_path / "said")]})
        assert (refused.status_code, "the user nobody" in refused.text) == (422, True)
