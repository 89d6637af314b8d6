"""A marker ends a hold on every route, and other jobs do not notice it."""

from pathlib import Path

import msgspec
import pytest

from gateway.delivery.routing.routes import Route, Table
from gateway.devices.registry import Registry
from gateway.imports.client import usual_rows
from gateway.mapreduce.compute import input_size
from gateway.mapreduce.compute.stored_series import StoredSeries
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.inputs.splits import BadFile
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.job import JobSource, with_table
from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.source import Source
from gateway.observations.readings import json_value
from gateway.tables.options import TableOptions
from tests.gateway.imports.client.list_store import Store, rows_of, written
from tests.gateway.mapreduce.scene import IMPORT

pytestmark = pytest.mark.integration

CELLS = [10, "", "unavailable", 20, "MM", 30, -999, 40, 50]
"""One for each hour."""
ROWS = [f"2025-01-10T0{hour}:00Z,{cell}" for hour, cell in enumerate(CELLS)]
WIDE = "time,power,level,note\n" + "".join(f"{row},1.5,dry\n" for row in ROWS)
LONG = "time,value,kind\n" + "".join(f"{row},power\n" for row in ROWS if not row.endswith(","))
EMPTY_ROW = WIDE.replace(",note", "").replace(",dry", "").replace("unavailable,1.5", ",")
ONE_COLUMN = "time,power\n" + "".join(f"{row.removesuffix('MM')}\n" for row in ROWS if not row.endswith(","))
INTEGRAL = {"how": "integral", "window": "1d"}
OWN_CODE = """job = (Observations("power").where(lambda r: r.value > 0).value(lambda r: r.value / 10)
    .key("device").window("1d").aggregate(i=Integral()))"""
JOBS = [
    (ready_made("resample", INTEGRAL | {"kind": "power"}), (5, 110, 5 / 24)),
    (ready_made("hourly", {"kind": "power", "window": "1d"}), (5, 30, 10, 50)),
    (JobSource("own", "own.py", IMPORT + OWN_CODE), (11,)),
]
WIDE_JOBS = [
    (ready_made("resample", INTEGRAL | {"value": "power", "by": "note"}), (5, 110, 5 / 24)),
    (ready_made("resample", INTEGRAL | {"value": "power"}), (5, 110, 5 / 24)),
    (JobSource("n", "n.py", IMPORT + 'job = Observations("power").aggregate(n=Count())'), (5,)),
]


@pytest.fixture
def store(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(StoredSeries, "warnings", lambda _: {})  # it reports the markers
    return Store()


def exported(store):
    lines = [
        {
            "device": row.id.device,
            "sequence": row.id.sequence,
            "kind": row.kind,
            "t_event": row.t_event,
            "payload": json_value(row.payload),
        }
        for row in store.records
    ]
    return Path(written(msgspec.json.Encoder().encode_lines(lines).decode(), "export.jsonl"))


def stored_rows(store, source):
    Path("tasks/split").unlink(missing_ok=True)
    Path("tasks/split.tables").unlink(missing_ok=True)
    return store.job(source)


def assert_ends_with(rows, expected):
    assert [tuple(row[-len(expected) :]) for row in rows] == [expected]


@pytest.mark.parametrize("by_columns", [False, True])
@pytest.mark.parametrize(
    ("table", "jobs"),
    [
        (WIDE, JOBS + WIDE_JOBS),
        (LONG, JOBS),
        (EMPTY_ROW, JOBS + WIDE_JOBS[1:]),
        (ONE_COLUMN, JOBS + WIDE_JOBS[1:]),
    ],
    ids=["wide", "long", "an empty row", "one column"],
)
def test_a_file_its_import_and_their_export_agree(store, monkeypatch, table, jobs, by_columns):
    if by_columns:
        monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
        monkeypatch.setattr(usual_rows, "FILE_BYTES_MIN", 0)
    path = Path(written(table))
    store.add(path, missing=("-999",))
    for source, expected in jobs:
        from_file = run_local(with_table(source, TableOptions(missing=("-999",))), [path])
        assert not from_file.bad_records
        assert_ends_with(rows_of(from_file), expected)
        assert_ends_with(stored_rows(store, source), expected)
        if "value" not in source.parameters:
            assert_ends_with(rows_of(run_local(source, [exported(store)])), expected)


@pytest.mark.parametrize("topic", ["birdhouse/shed/power", "homeassistant/sensor/shed_power/state"])
def test_a_live_marker_ends_a_hold(store, topic):
    decoder = Decoder([Source(format="home-assistant")])
    for hour, body in enumerate([b"10", None, b"unavailable", b"20", b"MM", b"30", b"nan", b"40", b"50"]):
        if body:
            store.records += decoder.by_topic(topic, body, 0.0, 1_736_467_200.0 + 3600 * hour)
    for source, expected in [JOBS[0], JOBS[2]]:
        assert_ends_with(stored_rows(store, source), expected)


def test_the_store_needs_the_length_of_intervals_for_an_integral(store):
    rows = "".join(f"12345678901,2,2025-03-{time}Z\n" for time in ("01T23:00", "01T23:30", "02T00:00"))
    path = Path(written("Account,Load (kW),Interval End Time\n" + rows))
    store.add(path)
    with pytest.raises(BadFile, match="interval_end=LENGTH"):
        store.result(ready_made("resample", INTEGRAL))
    source = ready_made("resample", INTEGRAL | {"interval_end": "30min"})
    assert_ends_with(rows_of(run_local(source, [path])), (3, 3, 1.5 / 24))
    assert_ends_with(stored_rows(store, source), (3, 3, 1.5 / 24))


def test_a_gap_reaches_only_stores_and_keeps_the_latest_reading():
    registry = Registry()
    reading, gap = (
        Decoder([]).by_topic("birdhouse/shed/power", body, 0.0, 1_736_467_200.0 + second)[0]
        for second, body in enumerate([b"10", b"nan"])
    )
    for observation in (reading, gap):
        registry.kept(observation, 50, 0.0, 0.0)
    assert registry.entry("shed", "power").latest.payload == reading.payload
    routes = [{"to": "store", "where": {"value": {"above": 5}}}, {"to": "phone"}]
    routes += [{"to": "hub", "continue": True}, {"to": "broker"}]
    table = Table(msgspec.convert(routes, tuple[Route, ...]), webhooks=["phone"], gateways=["hub"])
    assert {route.to for route in table.match(gap, 50, 0)} == {"store", "hub"}
    assert [len(table.match_alerts(observation, 50, 0)) for observation in (reading, gap)] == [1, 0]
