"""What a service's CSV exports and backups contain."""

import csv
from datetime import UTC, datetime

import httpx
import pytest

from birdhouse import import_files, kv
from gateway.cluster.folder import store_of
from tests.gateway.service.served import served
from tests.launcher import invoke

pytestmark = pytest.mark.integration

START_S = 1_700_000_000
READINGS = [
    (21.5, "21.5", ""),
    ({"time": START_S, "value": 22}, "22", ""),
    ({"value": -3, "unit": "Cel"}, "-3", "°C"),
    ({"h": 390, "u": "Cel"}, "3.9", "°C"),
    ({"battery": 80, "temp_f": 50}, "50", "°F"),
    ({"value": "=1+1"}, "'=1+1", ""),
    ({"value": None}, "", ""),
    ("/9j/", "", ""),
]
"""Payloads with their value and unit."""


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with served(tmp_path_factory.mktemp("exports") / "data", "--pack", "--replicas", "1") as running:
        yield running


def run(service, *arguments):
    result = invoke([*arguments, "--dir", str(service.folder)])
    assert result.exit_code == 0, result.output
    return result.stdout


def values_and_units(service, series):
    """Fetch them with the read token, and check that the other columns stay in place."""
    token = (service.folder / "tokens/read.token").read_text().strip()
    url = f"{service.url}/api/v1/devices/{series}/observations?format=csv"
    with httpx.Client(headers={"Authorization": f"Bearer {token}"}, trust_env=False, timeout=60) as client:
        plain = list(csv.reader(client.get(url).text.splitlines()))
        rows = list(csv.reader(client.get(f"{url}&values=true").text.splitlines()))
    assert [row[:-2] for row in rows] == plain
    assert rows[0][-2:] == ["value", "unit"]
    return [row[-2:] for row in rows[1:]]


def test_csv_has_the_value_and_unit_of_each_form_of_payload(service):
    batch = [
        {"device": "pond", "kind": "temperature", "sequence": n, "t_event": START_S + n, "payload": payload}
        for n, (payload, _, _) in enumerate(READINGS)
    ]
    token = (service.folder / "tokens/admin.token").read_text().strip()
    with httpx.Client(headers={"Authorization": f"Bearer {token}"}, trust_env=False, timeout=60) as client:
        client.post(f"{service.url}/api/v1/observations", json=batch).raise_for_status()
    assert values_and_units(service, "pond/temperature") == [[value, unit] for _, value, unit in READINGS]


def test_csv_of_a_packed_import_agrees_with_sql(service, tmp_path):
    lines = "".join(f"{datetime.fromtimestamp(START_S + 900 * n, UTC)},{n}.5,14.9\n" for n in range(200))
    (tmp_path / "shed.csv").write_text("Interval End,power (kW),temperature (°F)\n" + lines, encoding="utf-8")
    import_files(tmp_path / "shed.csv", service.folder)
    assert any(b"shed" in key for key in kv.scan(store_of(service.folder), b"packed:"))
    rows = values_and_units(service, "shed/power") + values_and_units(service, "shed/temperature")
    assert rows == [[f"{n}.5", "kW"] for n in range(200)] + [["-9.5", "°C"]] * 200
    query = "select value, unit from readings where device = 'shed' order by kind, t_event"
    # The service has temperatures in °F too, from another device.
    answer = run(service, "job", "sql", query, "--format=csv", "--set", "input.unit.*=convert")
    assert rows == list(csv.reader(answer.splitlines()))[1:]


def test_sql_has_a_unit_even_if_no_reading_has_that_field(service, tmp_path):
    (tmp_path / "barn.csv").write_text("time,temperature (°F)\n2020-01-01T00:00Z,50\n", encoding="utf-8")
    import_files(tmp_path / "barn.csv", service.folder)
    output = run(service, "job", "sql", "select unit from readings", "--until=2021-01-01", "--format=csv")
    assert output.split() == ["unit", "°C"]


def test_a_backup_omits_job_results_but_not_similar_keys_of_a_user(service, tmp_path):
    store = store_of(service.folder)
    service.patiently("/api/v1/topics/birdhouse/nest/temperature", b"20")
    run(service, "job", "run", "hourly", "--set=device=nest")
    results = kv.scan(store, b"job:")
    users_keys = [b"job:1", b"job:{j0000000a/0}:notes", results[0] + b":copy"]
    for key in users_keys:
        kv.put(store, key, b"mine")
    run(service, "kv", "backup", str(tmp_path / "backup"))
    kv.delete(store, *results, *users_keys)
    kv.restore_online(tmp_path / "backup", store, merge=True)
    assert set(kv.scan(store, b"job:")) == set(users_keys)
