"""SQL's `source` over imported records equals that over their files. A list plays the store."""

from pathlib import Path

import duckdb
import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway.imported_tables import REMAINDER_KIND, ImportedTable, merged
from gateway.importing.checking import InputFiles
from gateway.importing.sorting import SortedReadings
from gateway.importing.tables import TableReader
from gateway.mapreduce.api import job_sql
from gateway.mapreduce.api.job_runs import Outcome
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.job import load, wanted_of, with_imported
from gateway.mapreduce.model.sorted_runs import write_run
from gateway.mapreduce.model.stored_view import StoredView
from gateway.mapreduce.output.results import Result
from gateway.validation import UNNUMBERED
from underlay.data.tables.options import TableOptions

GARDEN = "time,device,P2,Temp (°F)\n2024-05-01T10:00Z,Site 1,4,70\n2024-05-01T11:00Z,Site 1,,71\n"
TABLES = {
    "converted units": GARDEN,
    "notes, split times and empty rows": "Date;Time;a;b;note\n13.05.2024;05:00:00;1,5;2;wet\n"
    "13.05.2024;06:00:00;;;off\n13.05.2024;07:00:00;;;\n13.05.2024;08:00:00;2,5;3;\n",
    "rows of one date": "date,a,b\n2024-05-01,1,5\n2024-05-01,2,3\n2024-05-01,2,3\n",
    "a column of units": "time,device,kind,value,unit\n1700000000,007,Power,1000,W\n"
    "1700000060,007,Power,1.5,kW\n1700000060,007,temp,70.1234567,°F\n",
    "events": "time,station,Species,Ring,Seen\n" + "2024-05-01T06:00Z,hedge,Robin,0041,2024-04-30\n" * 2,
}


class Store:
    def __init__(self):
        self.records, self.tables = [], ()

    def add(self, *paths, **options):
        inputs = InputFiles(paths, TableOptions(**options), keep_conflicts=True)
        reader, readings = TableReader(100), SortedReadings(Path())
        for number, file in enumerate(inputs.files):
            for observation in reader.observations(file):
                readings.add(number, observation)
        self.records += [Observation.decode(each[0]) for each in readings.ordered(distinct=True)]
        tables = msgspec.json.decode(msgspec.json.encode(reader.imported_tables()), type=list[ImportedTable])
        self.tables = merged((*self.tables, *tables))

    def run(self, source, *_, **__):
        job = load(source)
        view = StoredView(wanted_of(source, job), remainders="remainders" in source.parameters)
        collector = job.operator.collector()
        for record in map(view.record, self.records):
            if not view.is_foreign(record):
                collector.take(record)
        with open("part", "wb") as part:
            write_run(
                part, ((key, *job.operator.finish(key, iter([data]), 0)) for key, data in collector.drain())
            )
        return Outcome("sql", Result((), 0.0, (Path("part").read_bytes(),)), from_files=False)


@pytest.fixture
def store(tmp_path, monkeypatch):
    store = Store()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(job_sql, "run", store.run)
    monkeypatch.setattr(job_sql, "_imported_tables", lambda at: store.tables)
    return store


def written(text, name="a.csv"):
    Path(name).write_text(text, encoding="utf-8")
    return name


def answer(query, *paths, **options):
    result = job_sql.run_sql(query, paths, TableOptions(**options), at="store").result
    return list(result.column_types.items()), sorted(result.table().rows, key=repr)


@pytest.mark.parametrize("name", TABLES)
def test_source_has_the_headings_rows_and_types_of_the_file(store, name):
    path, shape = written(TABLES[name]), "events" if name == "events" else "readings"
    store.add(path, shape=shape)
    assert answer("from source") == answer("from source", path, shape=shape)


def test_the_numbers_of_a_log_can_be_read_as_kinds(store):
    path = written("time,Species,Score,Calls\n2024-05-01T06:00Z,Robin,0.5,3\n2024-05-01T06:00Z,Wren,0.25,\n")
    store.add(path, shape="events")
    query = "select kind, value from readings where kind != 'Calls' or value > 0"
    assert answer(query) == answer(query, path, shape="events")
    assert answer("select kind, Species from readings")[1] == [("event", "Robin"), ("event", "Wren")]
    source = with_imported(ready_made("hourly", {"kind": "calls"}), store.tables)
    view = StoredView(wanted_of(source, load(source)), imported=load(source).imported)
    assert [each.value for each in map(view.record, store.records) if not view.is_foreign(each)] == [3]


def test_parquet_keeps_its_types(store):
    cells = "timestamp '2024-05-01 10:00:00' as time, 7 as device, 2::double as a, 3 as b, [1, 2] as c"
    with duckdb.connect() as database:
        database.sql(f"select {cells}").write_parquet("a.parquet")
    store.add("a.parquet")
    assert answer("from source") == answer("from source", "a.parquet")


def test_overlapping_exports_have_each_row_once_whatever_its_number(store):
    for name, first in (("a.csv", 1), ("b.csv", 2)):
        rows = (f"{n + 1},2024-05-01T0{first + n}:00Z,shed,{first + n}.5,5.5\n" for n in range(3))
        written("#,time,device,temp,rh\n" + "".join(rows), name)
    store.add("a.csv", "b.csv")
    assert answer("select count(*), sum(temp) from source")[1] == [(4, 12)]
    store.records = [each for each in store.records if each.kind == REMAINDER_KIND]  # as retention may do
    assert answer("from source")[1] == []


def test_queries_for_rows_and_for_records_work_beside_live_readings(store):
    store.add(written(GARDEN))
    assert len(store.records) == 3
    for device in ("Site_1", "pond"):
        store.records.append(Observation(ObservationId(device, UNNUMBERED), "p2", 1.8e9, 1.8e9, b"\x06"))
    assert answer("select count(*), sum(P2) from source")[1] == [(4, 10)]
    assert answer("select count(*), sum(value) from source where kind = 'p2'")[1] == [(3, 16)]
    assert answer("select count(*) from readings where kind = 'P2' and device = 'Site 1'")[1] == [(2,)]


@pytest.mark.parametrize(
    ("name", "kind", "values"),
    [("P2", "dust", [4]), ("Temp (°F)", "temp", [70, 71]), ("temperature", "temp", [21.111111, 21.666667])],
)
def test_a_job_selects_a_kind_as_in_the_file(store, name, kind, values):
    store.add(written(GARDEN), columns="dust=P2,temp=4")
    store.records.append(Observation(ObservationId("live", UNNUMBERED), kind, 1.8e9, 1.8e9, b"\x06"))
    source = with_imported(ready_made("hourly", {"kind": name}), store.tables)
    job = load(source)
    view = StoredView(wanted_of(source, job), imported=job.imported)
    assert [each.value for each in map(view.record, store.records) if each.kind == name] == values
    assert f"obs:{{*}}:{kind}:*".encode() in job.key_ranges.patterns
