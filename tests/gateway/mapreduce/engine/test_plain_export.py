"""SQL's views are the same whether the store exports columns or only lines."""

import pytest
from msgspec.msgpack import encode
from msgspec.structs import replace

from edge.observation import Observation, ObservationId
from gateway.imports.client.checking import InputFiles
from gateway.mapreduce.compute.requests import MapRequest, ReduceRequest
from gateway.mapreduce.compute.scratch import MemoryScratch
from gateway.mapreduce.compute.tasks import map_task, reduce_task
from gateway.mapreduce.inputs.split_file import framed
from gateway.mapreduce.inputs.splits import Selection
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.sql import export
from gateway.observations.readings import GAP_PAYLOAD, event_payload
from gateway.sql import stored_source
from gateway.sql.database import load_on_disk, open_database
from gateway.sql.usage import QueryUsage
from gateway.storage.import_records.catalogue import ImportedSource, ImportEntry, tables_of
from gateway.tables.options import TableOptions
from tests.gateway.imports.client.pipeline import read_and_sort

WIDE = (
    "time;device;a;Air (°C);P (kW)\n2024-05-01T10:00Z;Site 1;4;1,5;2\n2024-05-01T11:00Z;Site 1;;2,0;0,00001\n"
)
LONG = "device,kind,t_event,sequence,value,unit\nx,Power,1700000000.25,1,1000,W\nx,Power,1700000060,2,1.5,W\n"
TABLES = {  # with the number of their records that Python must join
    "wide": (WIDE, 0),
    "long": (LONG, 0),
    "two values at an instant": (LONG + "x,Power,1700000060,2,7,W\n", 2),
    "converted": ("time,a,Temp (°F)\n2024-05-01T10:00Z,4,70\n2024-05-01T11:00Z,5,\n", 2),
    "a note": ("time,a,b,note\n2024-05-01T10:00Z,4.5,1.5,wet\n2024-05-01T11:00Z,5.5,2.5,\n", 3),
    "markers": ("time,a,b\n1700000000,4.5,1\n1700000060,unavailable,2\n1700000120,5.5,NA\n", 0),
    "only markers in a row": ("time,a,b\n1700000000,4.5,1\n1700000060,unavailable,unavailable\n", 1),
    "dates": ("date,a,b\n2024-05-01,1,5\n2024-05-02,2,3\n", 4),
}
FALLS_BACK = "rows in Python are five times slower: see `scan_stored`, `plain_rows._is_template` and `merged`"
LIVE = [
    Observation(ObservationId("live", n), f"k{n}", 5.0 + n, 6.0, payload)
    for n, payload in enumerate([encode(1e22), encode({"value": -0.0, "unit": "m"}), event_payload({"n": 1})])
]


def views(source, observations, tables):
    scratch = MemoryScratch()
    for observation in sorted(observations, key=Observation.key):
        scratch.append("split", framed(observation.encode()))
    mapped = map_task(MapRequest(source, "split", "m"), scratch)
    reduce_task(ReduceRequest(source, tuple(f"m.{n}" for n in range(len(mapped.sizes))), "r"), scratch)
    result = Result.of(load(source), [scratch.files["r"]], [mapped], [])
    with open_database() as (database, folder):
        stored_source.views_of_store(database, folder, result, tables, QueryUsage("from source.all"), "")
        contents = [result.records, result.counters, result.facts]
        for view in map(database.sql, ("from readings", "from source.all")):
            contents += [
                view.columns,
                list(map(str, view.types)),
                view.project("columns(*)::VARCHAR").fetchall(),
            ]
        return contents, len(database.table("exported_lines"))


@pytest.mark.parametrize(("text", "irregular"), TABLES.values(), ids=TABLES)
def test_columns_give_the_views_of_lines(text, irregular, tmp_path, monkeypatch):
    (path := tmp_path / "t.csv").write_text(text)
    reader, readings = read_and_sort(InputFiles([path], TableOptions(), keep_conflicts=True), tmp_path)
    observations = [row for part in readings.ordered(distinct=True) for row in part.observations()] + LIVE
    source = export.export_source(Selection(), remainders=True)
    contents, lines = views(source, observations, reader.imported_tables())

    with monkeypatch.context() as as_if_large:
        as_if_large.setattr(stored_source, "IN_MEMORY_RECORDS_MAX", 0)
        as_if_large.setattr(stored_source, "SPAN_RECORDS", 2)
        assert views(source, observations, reader.imported_tables()) == (contents, lines)

    monkeypatch.setattr(export, "_ColumnExport", export._Export)
    records = sum(observation.payload != GAP_PAYLOAD for observation in observations)
    only_lines = replace(source, name="not cached")
    assert views(only_lines, observations, reader.imported_tables()) == (contents, records)
    assert lines == irregular + 1, FALLS_BACK  # one is the event


@pytest.mark.parametrize(("length", "place"), [(1, "on_disk"), (3_000_000, "memory")])
def test_only_what_exceeds_the_memory_limit_is_loaded_again(length, place, monkeypatch):
    monkeypatch.setattr("gateway.sql.database._LOADING_MEMORY_MB", 16)
    with open_database() as (database, folder):
        create = f"CREATE TABLE t AS SELECT len(list(range)) FROM range({length})"
        load_on_disk(database, folder, lambda: database.execute(create))
        assert database.sql("SELECT *, current_database() FROM t").fetchall() == [(length, place)]
        assert database.sql("SELECT len(list(range)) FROM range(3000000)").fetchall() == [(3_000_000,)]


@pytest.mark.parametrize(
    "text",
    [
        "device,time,temperature\nx,170000{n}000,1.5\ny,170000{n}060,{value}\n",
        "time,device,a,P (kW)\n2024-05-1{n}T10:00Z,x,4,1.5\n2024-05-1{n}T11:00Z,x,5,{value}\n",
        "device,kind,t_event,value\nx,power,170000{n}000,1.5\nx,power,170000{n}060,{value}\n",
    ],
    ids=["one column", "wide", "long"],
)
def test_further_imports_of_a_logger_leave_no_row_to_python(text, tmp_path):
    entries, observations = [], []
    for n, value in enumerate(["2", "2.5", "unavailable" if "kW" in text else "3"]):
        (folder := tmp_path / str(n)).mkdir()
        (path := folder / f"week{n}.csv").write_text(text.format(n=n, value=value))
        inputs = InputFiles([path], TableOptions(), keep_conflicts=False, entries=entries)
        assert bool(inputs.remembered) == bool(entries)
        reader, readings = read_and_sort(inputs, folder)
        observations += [row for part in readings.ordered(distinct=True) for row in part.observations()]
        (table,) = reader.imported_tables()
        source = ImportedSource(
            schema=inputs.files[0].schema, devices=(*table.devices,), kinds=(*table.kinds,)
        )
        entries.append(
            ImportEntry(
                id=str(n), started_s=n, state="complete", readings=2, sources=(source,), tables=(table,)
            )
        )
    _, lines = views(export.export_source(Selection(), remainders=True), observations, tables_of(entries))
    assert lines == 0, FALLS_BACK
