"""The commands with which an owner looks after a store or a service, against real processes."""

import json
import shutil
from functools import partial
from pathlib import Path

import pytest

from tests.compat.interface import birdhouse
from tests.gateway.service.served import served
from tests.kv.command_line import serving
from tests.ports import free_port
from tests.waiting import until

pytestmark = [pytest.mark.linux, pytest.mark.smoke]

GARDEN = Path(__file__).parents[2] / "examples/garden.csv"


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run_in(folder, command, codes=(0,)):
    return birdhouse(*command.split(), "--dir", folder, codes=codes)


def test_a_stores_keys_move_to_a_new_group_and_are_in_its_backup(tmp_path):
    run = partial(run_in, tmp_path / "store")
    size = ("--hosts", "1", "--groups", "1", "--replicas", "1")
    with serving(tmp_path / "store", *size, "--port", str(free_port())):
        for name in "abc":
            run(f"kv put {{nest}}{name} value-{name} --deadline 60")
        assert run("kv delete {nest}b {nest}x") == "1\n"
        run("kv join g2 store1")
        run("kv move 0-99 g2")
        run("kv leave g1")
        assert run("kv get {nest}a") == "value-a"
        assert run("kv scan") == "{nest}a\n{nest}c\n"
        assert run("kv range {nest}b {nest}z") == "{nest}c\tvalue-c\n"
        # A group counts as leaderless while its leader is stalled.
        until(lambda: "16384 of 16384 slots are served" in run("kv status", codes=(0, 1)))
        assert [group["group"] for group in json.loads(run("kv check --json", codes=(0, 1)))] == ["ctl", "g2"]
        run("kv backup backup")
    assert "restored 2 keys" in run_in("restored", "kv restore backup")
    # Without --yes, this only reads the disks.
    assert "store1: intact, log position 0, 2 keys" in run_in("restored", "kv refound g1", codes=(1,))


def test_a_services_tokens_and_imports_are_listed_and_withdrawn(tmp_path):
    run = partial(run_in, tmp_path / "data")

    def tokens():
        return {device["name"]: device["token"] for device in json.loads(run("device list --json"))}

    shutil.copy(GARDEN, ".")
    with served(tmp_path / "data", "--replicas", "1") as service:
        run("device add nest")
        assert tokens() == {"nest": "active"}
        run("device revoke nest")
        assert tokens() == {"nest": "revoked"}

        imported = json.loads(run("import garden.csv --json"))
        assert [entry["id"] for entry in json.loads(run("imports list --json"))] == [imported["id"]]
        assert json.loads(run(f"imports undo {imported['id']} --json"))["removed"] == imported["new"] == 191
        assert service.request("/api/v1/devices/pond/temperature/observations?format=ndjson") == b""
        assert "the limits apply" in run("cluster confirm")
