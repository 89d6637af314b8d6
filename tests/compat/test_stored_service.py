"""The folders and the backups of a released service give the answers that they gave in that release."""

import json
import re
import shutil

import pytest

from tests.compat import named_service, packed_service
from tests.compat.corrected import changed
from tests.compat.credentials import restore_secrets
from tests.compat.service import API, IMPORTS, Owner
from tests.waiting import until

pytestmark = [*map(pytest.mark.needs, ("curl", "redis-cli", "mosquitto")), pytest.mark.timeout(600)]


@pytest.mark.parametrize(
    "name",
    [
        "9b1b428f/service",
        pytest.param("9b1b428f/cluster", marks=pytest.mark.slow),
        pytest.param("ff4af002/cluster", marks=pytest.mark.slow),
        pytest.param("655defdc/cluster", marks=pytest.mark.slow),
        pytest.param("bbeac72e/cluster", marks=pytest.mark.slow),
        pytest.param("dbc936d1/cluster", marks=pytest.mark.slow),
        pytest.param("3a1bec65/cluster", marks=pytest.mark.slow),
        pytest.param("31dee8a8/cluster", marks=pytest.mark.slow),
        pytest.param("e00c6254/cluster", marks=pytest.mark.slow),
        pytest.param("2460824e/cluster", marks=pytest.mark.slow),
    ],
)
def test_a_folder_is_served_whole_and_takes_readings(stored, name):
    folder = stored(name)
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
def test_a_folder_keeps_its_long_kinds_its_job_and_its_device_pattern(stored):
    folder = stored("e00c6254/named")
    restore_secrets(folder)
    released = json.loads((folder / "answers.json").read_text())
    assert released["full_kind"] == named_service.LIVE_KIND
    for name in (named_service.LIVE_KIND, named_service.IMPORTED_KIND, *named_service.HIVES):
        assert name in released["result"]
    with Owner(folder) as owner:
        owner.serve()
        assert changed(released, named_service.answers(owner)) == []
        assert owner.output(named_service.JOB) == released["result"]
        repeated = json.loads(owner.output(named_service.IMPORT))
    assert (repeated["new"], repeated["known"]) == (0, len(named_service.HIVES))


def exports(owner):
    """Every series in every format, two jobs, and some readings by their keys."""
    keys = owner.output("birdhouse kv scan obs: --dir birdhouse-data").split()
    first_keys = {"/".join(re.split("[{}:]+", key)[1:3]): key for key in reversed(keys)}
    answers = {
        "keys": keys,
        "hourly": owner.output("birdhouse job run hourly --format csv"),
        "events": owner.output("birdhouse job run count --set kind=visit --set by=species --format csv"),
    }
    for series, key in first_keys.items():
        url = f"{API}/devices/{series}/observations"
        answers[series] = {
            "json": json.loads(owner.output(f"curl -sf {url}"))["observations"],
            "csv": owner.output(f"curl -sf '{url}?format=csv'"),
            "ndjson": owner.output(f"curl -sf '{url}?format=ndjson'"),
            "object": owner.output(f"curl -sfg '{API}/objects/{key}' -o object && base64 object"),
        }
    return answers


@pytest.mark.slow
def test_a_restored_backup_the_packed_folder_and_its_unpacked_backup_give_the_same_answers(stored):
    folder = stored("9b1b428f/service")
    restore_secrets(folder)
    released = json.loads((folder / "answers.json").read_text())
    original = (folder / "birdhouse-data").rename(folder / "original")
    with Owner(folder) as owner:
        owner.serve()
        owner.output("birdhouse kv restore store.backup --dir birdhouse-data")
        assert changed(released, owner.answers()) == []
        before = exports(owner)
    shutil.rmtree(folder / "birdhouse-data")
    original.rename(folder / "birdhouse-data")
    with Owner(folder) as owner:
        owner.serve("--pack")
        # The nest's readings have the date of the recording, which may not be old enough.
        until(lambda: all("{nest}" in key for key in owner.redis_keys()), 0.2)
        assert exports(owner) == before
        for arguments in IMPORTS:
            assert json.loads(owner.output(f"birdhouse import {arguments} --json"))["new"] == 0
        owner.output("birdhouse kv backup packed.backup --dir birdhouse-data")
    shutil.rmtree(folder / "birdhouse-data")
    with Owner(folder) as owner:
        owner.serve()
        owner.output("birdhouse kv restore packed.backup --dir birdhouse-data")
        assert changed(released, owner.answers()) == []


@pytest.mark.slow
def test_a_packed_folder_keeps_its_readings_and_tokens_and_undoes_an_import(stored):
    folder = stored("ff4af002/packed")
    restore_secrets(folder)
    released = json.loads((folder / "answers.json").read_text())
    with Owner(folder) as owner:
        owner.serve()
        assert changed(released, packed_service.answers(owner)) == []
        owner.output(f"birdhouse imports undo {released['imports'][-1]['id']}")
        header_and_first_import = released["pond"][: 1 + len(packed_service.ROWS["first.csv"])]
        assert packed_service.export(owner, "pond") == header_and_first_import


@pytest.mark.slow
def test_a_packed_backup_restores_readings_imports_and_tokens(stored):
    folder = stored("ff4af002/packed")
    shutil.rmtree(folder / "birdhouse-data")
    released = json.loads((folder / "answers.json").read_text())
    with Owner(folder) as owner:
        owner.serve("--pack --replicas 1")
        owner.output("birdhouse kv restore store.backup --dir birdhouse-data")
        until(lambda: packed_service.status_of_write(owner, "nest") != 401, 0.2)  # The gateway polls tokens.
        assert changed(released, packed_service.answers(owner)) == []
