"""SQL's views are the same whether the store exports columns or, as for release 0.3.0, only lines."""

import pytest
from msgspec.msgpack import encode
from msgspec.structs import replace

from edge.observation import Observation, ObservationId
from gateway.importing.checking import InputFiles
from gateway.mapreduce.compute.scratch import MemoryScratch
from gateway.mapreduce.compute.tasks import MapRequest, ReduceRequest, map_task, reduce_task
from gateway.mapreduce.model.inputs import Selection
from gateway.mapreduce.model.job import load
from gateway.mapreduce.model.split_file import framed
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.sql import export
from gateway.mapreduce.sql.database import open_database
from gateway.mapreduce.sql.readings import readings_of_export
from gateway.mapreduce.sql.stored_source import source_of_store
from gateway.mapreduce.sql.usage import QueryUsage
from gateway.observations.readings import event_payload
from tests.gateway.importing.pipeline import read_and_sort
from underlay.data.tables.options import TableOptions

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
    "dates": ("date,a,b\n2024-05-01,1,5\n2024-05-02,2,3\n", 4),
}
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
        readings_of_export(database, folder, result)
        source_of_store(database, folder, result, tables, QueryUsage("from source.all"), "")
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

    monkeypatch.delattr(export, "job_with_columns")
    released = replace(source, name="not cached")
    assert views(released, observations, reader.imported_tables()) == (contents, len(observations))
    assert lines == irregular + 1  # the event
