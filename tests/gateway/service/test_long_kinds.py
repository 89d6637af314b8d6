"""A long kind keeps its stored name, and people see and select its full one."""

import json

import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway.delivery.routing.routes import Route, Table
from gateway.devices.registry import Registry
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.inputs.stored.long_kinds import about_unknown_names, names_for_job
from gateway.messages import Devices
from gateway.observations.formats import full_kinds
from gateway.observations.formats.reading import kind_name
from gateway.peers import merge
from tests.gateway.service.served import served
from tests.launcher import invoke

FULL = "data.tags.c4-11-22-33-44-55.temperature"
STORED = "data.tags.c4-11-22-33-4-5b34cf4e"
"""As release 0.9.0 stores it."""
MESSAGE = {
    "data": {"timestamp": 1747216800, "tags": {"C4:11:22:33:44:55": {"temperature": 41.5, "humidity": 38}}}
}


@pytest.fixture(autouse=True)
def _no_noted_names():
    full_kinds._recent.clear()


def reading(t_event):
    return Observation(ObservationId("loft", 0), STORED, t_event, t_event, msgspec.msgpack.encode(41.5))


def test_the_stored_name_is_that_of_earlier_releases():
    assert full_kinds.note_kind("data.tags.C4:11:22:33:44:55.temperature") == STORED
    assert full_kinds.noted_full_name(STORED) == FULL
    assert full_kinds.as_stored(FULL) == full_kinds.as_stored(STORED) == STORED


@pytest.mark.parametrize(
    ("pattern", "matches"), [("*temperature", True), (STORED, True), ("*humidity", False)]
)
def test_a_route_matches_either_name(pattern, matches):
    table = Table((Route(to="archive", kind=pattern),))
    table.match(
        reading(1.0), 10, 0.0
    )  # as for a reading from another gateway, which has only the stored name
    full_kinds.note_kind(FULL)
    assert [route.to for route in table.match(reading(2.0), 10, 0.0)] == ["archive" if matches else "store"]


@pytest.mark.parametrize("named_s", [1.0, 3.0])
def test_a_series_keeps_its_full_name_whichever_reading_is_the_latest(named_s):
    knowing, other = Registry(), Registry()
    for registry in (knowing, other):
        registry.kept(reading(2.0), 10, now=0.0, made_s=0.0)
    full_kinds.note_kind(FULL)
    knowing.kept(reading(named_s), 10, now=1.0, made_s=1.0)
    full_kinds._recent.clear()
    knowing.kept(reading(4.0), 10, now=2.0, made_s=2.0)
    other.kept(reading(5.0), 10, now=3.0, made_s=3.0)
    states = [knowing.states(3.0), other.states(3.0)]
    for parts in (states, states[::-1]):
        ((latest,),) = (device.latest for device in merge(Devices(), parts))
        assert (latest.t_event, latest.full_kind) == (5.0, FULL)


@pytest.mark.parametrize(
    ("patterns", "shown"),
    [
        pytest.param([], FULL, id="no pattern"),
        pytest.param(["humidity"], FULL, id="fits neither"),
        pytest.param(["*temperature"], FULL, id="fits the full name"),
        pytest.param(["data.*"], FULL, id="fits both"),
        pytest.param(["*"], FULL, id="fits everything"),
        pytest.param([STORED], STORED, id="fits the stored name"),
        pytest.param(["data.*", "*5b34cf4e"], STORED, id="one of two fits only the stored name"),
    ],
)
def test_a_job_sees_the_full_name_unless_a_pattern_fits_only_the_stored_one(patterns, shown):
    assert names_for_job({STORED: FULL}, patterns).get(STORED, STORED) == shown


def test_a_job_over_very_many_long_kinds_gets_the_names_that_it_needs():
    names = {kind_name(name): name for name in (f"{'tag.' * 9}{n}.level" for n in range(1000))}
    assert names_for_job(names, ["*"]) == {}
    assert list(names_for_job(names, ["*.999.level"]).values()) == [f"{'tag.' * 9}999.level"]
    with pytest.raises(JobFailed, match="selects 1,000 kinds by their full names"):
        names_for_job(names, ["*level"])


@pytest.mark.parametrize(
    ("pattern", "name", "warns"),
    [
        ("*temperature", STORED, True),
        ("*temperature", FULL, False),
        ("data.*", STORED, False),
        ("x*y", STORED, False),
    ],
)
def test_a_pattern_that_may_miss_an_unknown_name_gets_a_warning(pattern, name, warns):
    assert bool(list(about_unknown_names(pattern, {STORED: name}))) == warns


@pytest.mark.integration
def test_a_service_shows_and_selects_full_names_also_after_a_restart(tmp_path):
    folder = tmp_path / "home"

    def rows(*arguments):
        result = invoke(["job", *arguments, "--dir", str(folder), "--format", "jsonl"])
        assert result.exit_code == 0, result.output
        return [json.loads(line) for line in result.stdout.splitlines()]

    def hourly(kind):
        return [(row["kind"], row["mean"]) for row in rows("run", "hourly", "--set", f"kind={kind}")]

    with served(folder), (folder / "cluster.toml").open("a") as settings:
        settings.write('\n[[gateway.source]]\ntopic = "tags/+"\n')
    with served(folder) as service:
        service.patiently("/api/v1/topics/tags/loft", json.dumps(MESSAGE).encode())
    table = tmp_path / "attic.csv"
    table.write_text("time,Northern roof beam above the hatch temperature\n2025-05-14T10:00Z,30\n")
    imported = "northern_roof_beam_above_the_hatch_temperature"
    with served(folder) as service:
        assert invoke(["import", str(table), "--dir", str(folder)]).exit_code == 0
        assert hourly("*temperature") == [(imported, 30), (FULL, 41.5)]
        assert hourly(FULL) == [(FULL, 41.5)]
        assert hourly(STORED) == [(STORED, 41.5)]
        query = "select kind, value from readings where device = 'loft' and kind like '{}'"
        assert rows("sql", query.format("%temperature")) == [{"kind": FULL, "value": 41.5}]
        assert rows("sql", query.format("%5b34cf4e")) == [{"kind": STORED, "value": 41.5}]
        latest = json.loads(service.request("/api/v1/devices/loft"))["latest"]
        assert (STORED, FULL) in [(series["kind"], series["full_kind"]) for series in latest]
        page = json.loads(service.request(f"/api/v1/devices/loft/{FULL}/observations"))
        assert [observation["kind"] for observation in page["observations"]] == [STORED]
        assert invoke(["delete", "loft", "--kind", FULL, "--yes", "--dir", str(folder)]).exit_code == 0
        assert hourly("*temperature") == [(imported, 30)]
