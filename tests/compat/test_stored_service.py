"""The folders and the backup of a 0.3.0 service give the answers that they gave in that release."""

import json
import shutil

import pytest

from tests.compat.corrected import changed
from tests.compat.credentials import restore_secrets
from tests.compat.service import API, IMPORTS, Owner

pytestmark = [*map(pytest.mark.needs, ("curl", "redis-cli", "mosquitto")), pytest.mark.timeout(600)]


@pytest.mark.parametrize("name", ["service", pytest.param("cluster", marks=pytest.mark.slow)])
def test_a_folder_is_served_whole_and_takes_readings(stored, name):
    folder = stored(f"9b1b428f/{name}")
    restore_secrets(folder)
    token = (folder / "birdhouse-data/tokens/ingest.token").read_text().strip()
    with Owner(folder) as owner:
        owner.serve()
        assert changed(json.loads((folder / "answers.json").read_text()), owner.answers()) == []
        for arguments, count in IMPORTS.items():
            repeated = json.loads(owner.output(f"birdhouse import {arguments} --json"))
            assert (repeated["new"], repeated["known"]) == (0, count)
        owner.output(f"curl -sf {API}/topics/birdhouse/nest/level -d 43.5 -H 'Authorization: Bearer {token}'")
        levels = json.loads(owner.output(f"curl -sf {API}/devices/nest/level/observations"))["observations"]
    assert sorted(level["payload"] for level in levels) == [41.5, 42.5, 43.5]


@pytest.mark.slow
def test_a_backup_is_restored_into_a_new_service(stored):
    folder = stored("9b1b428f/service")
    shutil.rmtree(folder / "birdhouse-data")
    with Owner(folder) as owner:
        owner.serve()
        owner.output("birdhouse kv restore store.backup --dir birdhouse-data")
        assert changed(json.loads((folder / "answers.json").read_text()), owner.answers()) == []
