"""A split of the store gives the same rows and warnings by column as record by record."""

import sys
from io import BytesIO
from math import inf, nan
from unittest.mock import Mock

import pytest
from msgspec.msgpack import encode

from edge.observation import Observation, ObservationId
from edge.sensors.datasets import Measurement
from gateway.mapreduce import JobSource
from gateway.mapreduce.columnar.readings import BatchSpec
from gateway.mapreduce.columnar.stored import scan_stored
from gateway.mapreduce.compute import input_size, map_attempt
from gateway.mapreduce.compute.requests import MapRequest, ReduceRequest
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.tasks import map_with_retries, reduce_task
from gateway.mapreduce.inputs.split_file import framed, page_value
from gateway.mapreduce.inputs.stored.stored_view import StoredView
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.output.task_diagnostics import task_diagnostics
from gateway.observations.readings import event_payload
from gateway.storage.series.block import Block
from gateway.storage.series.codec import encode_blocks
from gateway.storage.series.reader import SeriesPage
from gateway.tables.columns import views
from tests.gateway.mapreduce.scene import IMPORT

PLAIN = {
    "numbers": [encode(number) for number in (1, 1.0, -0.0, 0.1, -9999, 0.1)],
    "with-a-unit": [encode({"value": n, "unit": "mm"}) for n in (1, 2)],
    "built-in": [Measurement(n, "Cel").encode() for n in (390, 391, 390)],
    "converted": [encode({"value": n, "unit": "°F"}) for n in (-40, 70.7, 71.3)],
    "events": [
        event_payload({"h": n, "u": "Cel", "Tag": tag}) for n, tag in ((1, "007"), (None, 7), (2, None))
    ],
}
UNUSUAL = {
    "odd-values": [encode(raw) for raw in (1, True, 2**60, None, {"value": "ERR"}, {"value": nan}, [1])],
    "two-units": [encode({"celsius": 1}), encode({"fahrenheit": 50})],
    "too-large": [encode(n) for n in (1, 2**53)],
    "guessed": [encode({"battery": 3})],
}
FORMS = ("loose", "packed", "mixed")


def split_of(series, form):
    frames = []
    for device, payloads in series.items():
        rows = [
            Observation(ObservationId(device, 2 * n), "temperature", 50.0 * n, float(n), payload)
            for n, payload in enumerate(payloads)
        ]
        if form == "loose":
            frames += map(Observation.encode, rows)
            continue
        loose = {row.key(): row.encode() for row in rows[1::40] if form == "mixed"}
        block = Block.of({row.key(): row for row in rows if row.key() not in loose}, 0)
        frames.append(page_value(SeriesPage(b"", b"~", loose, encode_blocks(block))))
    return b"".join(map(framed, frames))


SERIES = {device: (payloads * 70)[:70] for device, payloads in (PLAIN | UNUSUAL).items()}


def test_noisy_packed_values_are_not_decoded_one_by_one(monkeypatch):
    split = split_of({"a": [encode({"celsius": n / 7}) for n in range(9000)]}, "packed")
    view = StoredView(views.Wanted())
    monkeypatch.setattr(view, "record", Mock(wraps=view.record))
    piece, _ = scan_stored(BytesIO(split), BatchSpec(), view, 1 << 26)
    assert piece.batch.value.numbers.tolist() == [n / 7 for n in range(9000)]
    assert view.record.call_count < 10


def test_a_small_file_of_many_packed_readings_is_worth_columns(tmp_path):
    scratch = DiskScratch(tmp_path, isolated=False)
    scratch.append("split", split_of({"a": [encode(1.5)] * 9000}, "packed"))
    assert input_size.is_worth_columns("split", scratch)


@pytest.mark.parametrize("form", FORMS)
def test_plain_series_and_events_become_columns(form):
    pieces = list(
        scan_stored(BytesIO(split_of(SERIES, form)), BatchSpec(), StoredView(views.Wanted()), 1 << 24)
    )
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
    source = JobSource("j", "j.py", f"{IMPORT}job = {job}", {"input.unit.temperature": "°C"})

    def outcome(threshold, form):
        monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", threshold)
        scratch = DiskScratch(tmp_path / str(threshold), isolated=False)
        scratch.append("split", split_of(SERIES, form))
        mapped = map_with_retries(MapRequest(source, "split", "m"), scratch)
        runs = tuple(f"m.{part}" for part in range(len(mapped.sizes)))
        assert reduce_task(ReduceRequest(source, runs, "r"), scratch).rows
        rows = scratch.piece("r", 0, 1 << 20)
        return rows, mapped.records, mapped.bad_count, mapped.watermark_s, mapped.counters, mapped.facts

    expected = outcome(inf, "loose")
    assert outcome(inf, "mixed") == expected
    monkeypatch.delattr(map_attempt.MapAttempt, "_by_records")
    monkeypatch.setitem(sys.modules, "duckdb", None)  # starting it would slow down every task
    for form in FORMS:
        assert outcome(0, form) == expected


@pytest.fixture(params=[0, inf], ids=["columns", "records"])
def over_store(request, tmp_path, monkeypatch):
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", request.param)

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
    assert "readings)" not in " ".join(diagnostic.message for diagnostic in task_diagnostics(result))


def test_a_count_by_a_column_leaves_out_other_tables(over_store):
    events = [event_payload({"Species": name}) for name in ("wren", None, "wren")]
    result = over_store("count", {"by": "species"}, event=events, light=[encode(5)] * 4)
    assert dict(result.rows()) == {(None,): {"n": 1}, ("wren",): {"n": 2}}
