"""A split of the store gives the same rows and warnings through DuckDB as record by record."""

from io import BytesIO
from math import inf, nan

import pytest
from msgspec.msgpack import encode

from edge.datasets import Measurement
from edge.observation import Observation, ObservationId
from gateway.mapreduce import JobSource
from gateway.mapreduce.columnar.readings import Wanted
from gateway.mapreduce.columnar.stored import scan_stored
from gateway.mapreduce.compute import map_attempt
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.tasks import MapRequest, ReduceRequest, map_with_retries, reduce_task
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.job import load
from gateway.mapreduce.model.stored_view import StoredView
from gateway.mapreduce.output.results import Result
from gateway.readings import event_payload
from tests.gateway.mapreduce.scene import IMPORT
from underlay.data.tables import views

PLAIN = {
    "numbers": [encode(each) for each in (1, 1.0, -0.0, 0.1, -9999, 0.1)],
    "with a unit": [encode({"value": n, "unit": "mm"}) for n in (1, 2)],
    "built-in": [Measurement(n, "Cel").encode() for n in (390, 391, 390)],
    "events": [
        event_payload({"h": n, "u": "Cel", "Tag": tag}) for n, tag in ((1, "007"), (None, 7), (2, None))
    ],
}
UNUSUAL = {
    "odd values": [encode(each) for each in (1, True, 2**60, None, {"value": "ERR"}, {"value": nan}, [1])],
    "two units": [encode({"celsius": 1}), encode({"fahrenheit": 50})],
    "guessed": [encode({"battery": 3})],
}
SPLIT = b"".join(
    len(data).to_bytes(4) + data
    for device, payloads in (PLAIN | UNUSUAL).items()
    for n, payload in enumerate(payloads)
    for data in [Observation(ObservationId(device, 2 * n), "temperature", 1000.0 * n, n, payload).encode()]
)


def test_plain_series_and_events_become_columns():
    pieces = list(scan_stored(BytesIO(SPLIT), Wanted(), StoredView(views.Wanted()), 1 << 20))
    assert {device for piece in pieces for device in piece.batch.device.values} == PLAIN.keys()
    assert {record.device for piece in pieces for record in piece.others} == UNUSUAL.keys()


@pytest.mark.parametrize(
    "job",
    [
        "Observations().key('device').window('1h').aggregate(m=Mean(), low=Min(), q=Quantile(0.5))",
        "Observations().key('Tag', 'kind').aggregate(n=Count(), c=('celsius', Sum()), t=('t_gen', Max()))",
        "Observations().key('tag').aggregate(t=('Temperature', Max()), s=('TAG', Sum()))",
        "Observations(device='[nbe]*', since=1000, until=4000).key('value', 'sequence').aggregate(n=Count())",
    ],
)
def test_columns_give_the_result_of_records(job, tmp_path, monkeypatch):
    source = JobSource("j", "j.py", f"{IMPORT}job = {job}")

    def outcome(threshold):
        monkeypatch.setattr(map_attempt, "COLUMNAR_BYTES_MIN", threshold)
        scratch = DiskScratch(tmp_path / str(threshold), isolated=False)
        scratch.append("split", SPLIT)
        mapped = map_with_retries(MapRequest(source, "split", "m"), scratch)
        runs = tuple(f"m.{part}" for part in range(len(mapped.sizes)))
        assert reduce_task(ReduceRequest(source, runs, "r"), scratch).rows
        rows = scratch.piece("r", 0, 1 << 20)
        return rows, mapped.records, mapped.bad_count, mapped.watermark_s, mapped.counters, mapped.facts

    expected = outcome(inf)
    monkeypatch.delattr(map_attempt.MapAttempt, "_by_records")
    assert outcome(0) == expected


@pytest.fixture(params=[0, inf], ids=["columns", "records"])
def over_store(request, tmp_path, monkeypatch):
    monkeypatch.setattr(map_attempt, "COLUMNAR_BYTES_MIN", request.param)

    def run(name, parameters, **payloads):
        source, scratch = ready_made(name, parameters), DiskScratch(tmp_path, isolated=False)
        for kind, series in payloads.items():
            for n, payload in enumerate(series):
                data = Observation(ObservationId("box", n), kind, n, n, payload).encode()
                scratch.append("split", len(data).to_bytes(4) + data)
        mapped = map_with_retries(MapRequest(source, "split", "m"), scratch)
        reduce_task(ReduceRequest(source, tuple(f"m.{n}" for n in range(len(mapped.sizes))), "r"), scratch)
        return Result.of(load(source), [(tmp_path / "r").read_bytes()], [mapped], [])

    return run


def test_a_heading_also_finds_the_live_readings_of_its_kind(over_store):
    payloads = map(encode, [660, {"battery": 87, "co2": 640}, {"co2": 650}])
    ((_, row),) = over_store("hourly", {"value": "CO2"}, co2=payloads, light=[encode(5)]).rows()
    assert (row["n"], row["mean"]) == (3, 650)


def test_a_series_that_a_heading_selects_is_checked(over_store):
    result = over_store("hourly", {"value": "Light"}, light=map(encode, [5, -9999]), co2=[encode(-999)])
    assert ["-9999" in name for name in result.facts.suspect_series] == [True]


def test_a_count_by_a_column_leaves_out_other_tables(over_store):
    events = [event_payload({"Species": name}) for name in ("wren", None, "wren")]
    result = over_store("count", {"by": "species"}, event=events, light=[encode(5)] * 4)
    assert dict(result.rows()) == {(None,): {"n": 1}, ("wren",): {"n": 2}}
