"""Jobs and SQL give the same answers over imported records as over their files. A list plays the store."""

import re
import shlex
from pathlib import Path
from random import Random

import duckdb
import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.inputs.splits import BadFile
from gateway.mapreduce.inputs.stored.stored_view import StoredView
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.loading.job_input import with_imported
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.loading.usage import wanted_of
from gateway.mapreduce.model.job import JobSource
from gateway.observations.validation import UNNUMBERED
from gateway.sql import job_sql
from gateway.storage.import_records.tables import REMAINDER_KIND
from gateway.tables.options import TableOptions
from tests.gateway.imports.client.list_store import answer, rows_of, written
from tests.gateway.mapreduce.scene import IMPORT
from underlay.errors import InputError

GARDEN = "time,device,P2,Temp (°F)\n2024-05-01T10:00Z,Site 1,4,70\n2024-05-01T11:00Z,Site 1,,71\n"
TABLES = {
    "converted units": GARDEN,
    "notes, split times and empty rows": "Date;Time;a;b;note\n13.05.2024;05:00:00;1,5;2;wet\n"
    "13.05.2024;06:00:00;;;off\n13.05.2024;07:00:00;;;\n13.05.2024;08:00:00;2,5;3;\n",
    "rows of one date": "date,a,b\n2024-05-01,1,5\n2024-05-01,2,3\n2024-05-01,2,3\n",
    "rows of one date that are apart": "date,a,b\n2024-05-01,1,5\n2024-05-02,7,7\n2024-05-01,2,3\n"
    "2024-05-02,,8\n2024-05-01,0,\n",
    "a column of units": "time,device,kind,value,unit\n1700000000,007,Power,1000,W\n"
    "1700000060,007,Power,1.5,kW\n1700000060,007,temp,70.1234567,°F\n",
    "events": "time,station,Species,Ring,Seen\n" + "2024-05-01T06:00Z,hedge,Robin,0041,2024-04-30\n" * 2,
}


@pytest.mark.parametrize("name", TABLES)
def test_source_has_the_headings_rows_and_types_of_the_file(store, name):
    path, shape = written(TABLES[name]), "events" if name == "events" else "readings"
    store.add(path, shape=shape)
    assert answer("from source") == answer("from source", path, shape=shape)


def test_days_that_are_dated_by_their_names_form_one_table(store):
    for day in (14, 15, 16):
        path = Path(f"2025-05-{day}.csv")
        path.write_text(f"time,temperature\n06:00,{day}\n18:00,20\n")
        store.add(path, device="box")
    assert len(store.tables) == 1
    means = answer("select day(time), avg(temperature) from source group by 1 order by 1")[1]
    assert means == [(14, 17), (15, 17.5), (16, 18)]


def test_a_remainder_does_not_bring_a_deleted_value_back(store):
    rows = "2024-05-01T10:00Z,4,70.123456789\n2024-05-01T11:00Z,5,71\n"
    store.add(written("time,level,Temp (°F)\n" + rows))
    query = 'select level, "Temp (°F)" from source'
    assert any(b"70.123456789" in record.payload for record in store.records)
    assert answer(query)[1] == [(4, 70.123456789), (5, 71)]
    store.records.remove(next(record for record in store.records if record.kind.startswith("temp")))
    assert answer(query)[1] == [(4, None), (5, 71)]
    store.records.remove(next(record for record in store.records if record.kind == "level"))
    assert answer(query)[1] == [(5, 71)]


def test_the_numbers_of_a_log_can_be_read_as_kinds(store):
    path = written("time,Species,Score,Calls\n2024-05-01T06:00Z,Robin,0.5,3\n2024-05-01T06:00Z,Wren,0.25,\n")
    store.add(path, shape="events")
    query = "select kind, value from readings where kind != 'Calls' or value > 0"
    assert answer(query) == answer(query, path, shape="events")
    assert answer("select kind, Species from readings")[1] == [("event", "Robin"), ("event", "Wren")]
    source = with_imported(ready_made("hourly", {"kind": "calls"}), store.tables)
    view = StoredView(wanted_of(source, load(source)), imported=load(source).imported)
    assert [record.value for record in map(view.record, store.records) if not view.is_foreign(record)] == [3]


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
    store.records = [row for row in store.records if row.kind == REMAINDER_KIND]  # as retention may do
    assert answer("from source")[1] == []


def test_queries_for_rows_and_for_records_work_beside_live_readings(store):
    store.add(written(GARDEN))
    assert len(store.records) == 3
    for device in ("Site_1", "pond"):
        store.records.append(Observation(ObservationId(device, UNNUMBERED), "p2", 1.8e9, 1.8e9, b"\x06"))
    assert answer("select count(*), sum(P2) from source")[1] == [(3, 10)]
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
    assert [record.value for record in map(view.record, store.records) if record.kind == name] == values
    assert f"obs:{{*}}:{kind}:*".encode() in job.key_ranges.patterns


WIDE = """time,Station,Rain,Temp (°C),Soil (°F),Field notes
2024-05-01T10:00Z,Site 1,4,20.5,50,wet
2024-05-01T10:20Z,Site 1,,21.5,59,
2024-05-01T10:40Z,Site 1,,,,off
2024-05-01T10:00Z,007,2,18,68,wet
2024-05-01T11:00Z,007,1,18,41,dry
"""
NUMBERED = WIDE.replace("Site 1", "12").replace("007", "7")
SITES = "time,device,a,b,Habitat\n2024-05-01T10:00Z,x,1,2,wood\n2024-05-01T10:10Z,y,3,4,wood\n"
LONG = "time,Station,Variable,Value\n" + "".join(
    f"2024-05-01T10:0{n}Z,Site {n % 2},{kind},{n}\n" for n in range(3) for kind in ("Wind Speed", "Rain")
)
WARM_SOIL = "Observations(records='rows', columns=['Soil']).where(lambda r: (r.fields['Soil'] or 0) > 55)"
FORGIVING = """Observations("rain").map(lambda r: [(note(r.fields), 1)], lambda key, ones: sum(ones))
def note(row):
    try:
        return row["Field notes"]
    except Exception:
        return ""
"""


def job_of(text):
    """An expression, or the name and parameters of a ready-made job."""
    if text.startswith("Observations"):
        return JobSource("j", "j.py", f"{IMPORT}job = {text}")
    name, *settings = shlex.split(text)
    return ready_made(name, dict(setting.split("=") for setting in settings))


@pytest.mark.integration
@pytest.mark.parametrize(
    ("table", "job"),
    [
        (WIDE, "hourly value=Rain by=Station"),
        (NUMBERED, "hourly by=station"),
        (SITES, "hourly value=b by=Habitat"),
        (WIDE, "count by=Station"),
        (NUMBERED, "count window=1h"),
        (NUMBERED, "count by=kind"),
        (WIDE, "count by=Station,Temp"),
        (WIDE, "count by=Station,kind"),
        (WIDE, "Observations().key('Station').aggregate(r=('Rain', Sum()), t=('Temp', Max()))"),
        (WIDE, "Observations('rain').where(lambda r: r.fields['Station'] == '007').aggregate(s=Sum())"),
        (WIDE, f"{WARM_SOIL}.aggregate(n=Count())"),
        (
            WIDE,
            "Observations(records='readings', columns=['Rain'])"
            ".where(lambda r: r.kind != 'visit' or r.fields['Rain']).aggregate(n=Count())",
        ),
        (WIDE, "hourly value=Rain by=field_notes"),
        (WIDE, "hourly kind=rain by=Temp"),
        (WIDE, "count 'by=Station,Field notes' sum=Rain"),
        (WIDE, "count by=Rain"),
        (WIDE, "Observations('temp').where(lambda r: r.fields.get('Rain')).aggregate(m=Mean())"),
        (
            WIDE,
            "Observations(records='rows').where(lambda r: r.fields['Temp'])"
            ".aggregate(m=('Soil (°F)', Mean()))",
        ),
        (WIDE, FORGIVING),
        (WIDE, f"{WARM_SOIL}.aggregate(m=('Soil', Mean()))"),
        (WIDE.replace("Field", "Keeper's"), FORGIVING.replace("Field", "Keeper's")),
        (NUMBERED, "hourly value=Rain"),
        ("date,device,a,b\n2024-05-01,x,1,5\n2024-05-02,x,7,7\n2024-05-01,x,2,3\n", "count by=date,a sum=b"),
        ("time,device,seq,a,b\n1700000000,x,1,1,2\n1700000060,x,2,,\n1700000120,x,4,3,4\n", "gaps"),
        (LONG, "count by=Station,Variable sum=Value"),
    ],
    ids=lambda text: "" if "\n" in text else text,
)
def test_a_job_gets_the_columns_of_the_file(store, table, job):
    store.add(path := written(table))
    assert store.job(job_of(job)) == rows_of(run_local(job_of(job), [Path(path)])) != []


@pytest.mark.integration
@pytest.mark.sweep(3)
def test_random_overlapping_exports_give_the_answers_of_the_whole_table(store, seed):
    rng = Random(seed)
    lines = []
    for minute in range(12):
        cells = [rng.choice(("", "1", "2", "2.5")) for _ in "abc"] + [rng.choice(("", "", "wet", "dry"))]
        if minute == 6:  # Both exports need a value in each column.
            cells = ["1.5", "2.5", "3.5", "wet"]
        lines.append(f"2024-05-01T10:{minute:02}Z,{rng.choice('xy')},{','.join(cells)}\n")
    whole, *exports = (
        written("time,device,a,b,c,note\n" + "".join(part), f"{number}.csv")
        for number, part in enumerate((lines, lines[:9], lines[4:]))
    )
    store.add(*exports)
    first, second = rng.sample("abc", 2)
    key = rng.choice(("device", "note", second))
    for job in (
        f"count by={key} sum={first}",
        f"hourly value={first} by={key}",
        f"hourly kind={first} by={key}",
        f"Observations().key('{key}').aggregate(s=('{first}', Sum()), m=('{second}', Max()))",
        f"Observations(records='rows', columns=['{first}', '{second}'])"
        f".map(lambda r: [(r.fields['{first}'], r.fields['{second}'] or 0)], "
        "lambda _, values: sum(values))",
    ):
        assert store.job(job_of(job)) == rows_of(run_local(job_of(job), [Path(whole)])), job


def test_a_job_gets_text_that_a_later_import_changes(store):
    store.add(written(SITES))
    store.add(written(SITES.replace("05-01", "06-01").replace("wood", "field").replace("Habitat", "habitat")))
    assert store.job(job_of("count by=Habitat sum=b")) == [("field", 2, 6), ("wood", 2, 6)]


@pytest.mark.parametrize("others", ["", ", v=('Volts', Max())"])
def test_rebuilt_rows_report_units_that_do_not_convert(store, others):
    for unit in ("W", "VA"):
        store.add(written(f"time,device,Volts,Power ({unit}),note\n1700000000,{unit},230,5,wet\n"))
    with pytest.raises(BadFile, match="is in VA and in W"):
        store.job(job_of(f"Observations().key('note').aggregate(p=('Power', Sum()){others})"))


@pytest.mark.parametrize("test", ["r.fields['Rain'] is None", "not r.fields.get('Rain')"])
def test_a_filter_by_a_heading_leaves_out_other_tables(store, test):
    store.add(written(WIDE))
    store.add(written(SITES))
    steps = f"where(lambda r: {test}).key('device').aggregate(n=Count())"
    line = 'records="rows", columns=["Rain"]'
    with pytest.raises(BadFile, match=re.escape(line)):
        store.job(job_of(f"Observations(records='rows').{steps}"))
    assert store.job(job_of(f"Observations({line}).{steps}")) == [("Site_1", 2)]


@pytest.mark.parametrize(
    ("other", "factor", "rule"), [("VA", 1000, ""), ("kW", 1, "convert"), ("kW", 1000, "keep")]
)
def test_a_rebuilt_column_of_two_imports_follows_the_rule_for_units(store, other, factor, rule):
    for unit in ("W", other):
        store.add(written(f"time,device,Volts,Power ({unit}),note\n1700000000,{unit},5,5,wet\n"))
    pairs = f"[(r.fields['note'], r.fields['Power'] * (1 if r.device == 'W' else {factor}))]"
    functions = f"map(lambda r: {pairs}, lambda _, values: dict(p=sum(values)))"
    declared = "records='rows', columns=['note', 'Power']"
    assert store.job(job_of(f"Observations({declared}, units={rule!r}).{functions}")) == [("wet", 5005)]
    if rule:
        with pytest.raises(BadFile, match="does not state who converts"):
            store.job(job_of(f"Observations({declared}).{functions}"))


def test_a_job_over_a_table_needs_no_rule_for_the_units_of_other_tables(store):
    for unit in ("W", "kW"):
        store.add(written(f"time,device,Power ({unit})\n1700000000,{unit},5\n"))
    store.add(written("time,device,rain,wind\n1700000000,roof,2,30\n"))
    windy = "Observations(records='rows').where(lambda r: r.fields['wind'] > 20)"
    assert store.job(job_of(f"{windy}.key('device').aggregate(x=('rain', Sum()))")) == [("roof", 2)]


def test_a_job_that_needs_the_text_of_the_times_is_refused(store):
    store.add(written(WIDE))
    with pytest.raises(BadFile, match="use t_event"):
        store.job(job_of("count by=time"))


def test_the_readings_of_conflicting_imports_are_never_paired_by_guessing(store):
    for cells in ("1,5", "2,3"):
        store.add(written(f"time,device,a,b\n1700000000,x,{cells}\n"))
    assert store.job(job_of("count")) == [("x", 2)]
    assert answer("select count(*), sum(b) from source")[1] == [(2, 8)]
    with pytest.raises(BadFile, match="which share a row"):
        store.job(job_of("count by=a sum=b"))
    for query in ("select sum(a * b) from source", "from source"):
        with pytest.raises(InputError, match="which share a row"):
            answer(query)


def live(device, kind, value):
    return Observation(ObservationId(device, UNNUMBERED), kind, 1.8e9, 1.8e9, msgspec.msgpack.encode(value))


@pytest.mark.parametrize("column", ["Species", "Station", "device"])
def test_a_filter_by_a_column_says_whether_it_takes_live_readings(store, column):
    rows = "2024-05-01T06:00Z,Robin,3\n2024-05-01T07:00Z,Wren,4\n"
    store.add(written(f"time,{column},calls\n{rows}"), shape="events" if column == "Species" else "readings")
    store.records.append(live("pond", "light", 6))
    job = f"Observations({{}}).where(lambda r: r.fields.get({column!r}) != 'Wren').aggregate(n=Count())"
    with pytest.raises(BadFile) as stopped:
        store.job(job_of(job.format("")))
    for line, count in ((f'records="rows", columns=["{column}"]', 1), ('records="readings"', 2)):
        assert line in str(stopped.value)
        assert store.job(job_of(job.format(line))) == [(count,)]


@pytest.mark.integration
def test_a_job_says_whether_it_counts_the_rows_without_their_only_value(store):
    path = written("time,device,level,note\n1700000000,x,5,wet\n1700000060,x,,wet\n1700000120,x,6,wet\n")
    store.add(path)
    job = "Observations({}).where(lambda r: r.fields['note'] == 'wet').aggregate(n=Count())"
    for run in (store.job, lambda source: rows_of(run_local(source, [Path(path)]))):
        with pytest.raises(BadFile, match='records="rows"'):
            run(job_of(job.format("")))
        assert run(job_of(job.format("records='rows'"))) == [(3,)]
        assert run(job_of(job.format("records='readings'"))) == [(2,)]


def test_a_stored_row_lists_only_its_columns(store):
    store.add(written("time,rain,wind\n1700000000,2,30\n"))
    job = "Observations(records='rows').value(lambda r: sum(r.fields.values()) + r.value).aggregate(x=Sum())"
    assert store.job(job_of(job)) == [(34,)]


def test_a_table_with_an_undeclared_column_is_not_skipped_silently(store):
    store.add(written(SITES))
    store.add(written(WIDE))
    job = "Observations(records='rows', {}).where(lambda r: r.fields.get('Rain')).key('Habitat')"
    job += ".aggregate(n=Count())"
    line = 'columns=["Rain"]'
    with pytest.raises(BadFile, match=re.escape(line)):
        store.job(job_of(job.format("")))
    assert store.job(job_of(job.format(line))) == [(None, 3)]


def test_a_live_field_in_another_spelling_must_be_declared(store):
    store.records.append(live("pond", "light", {"value": 6, "depth": 3}))
    job = "Observations('light', {}).value(lambda r: r.fields.get('Depth', 0)).aggregate(x=Sum())"
    line = 'columns=["Depth"]'
    with pytest.raises(BadFile, match=re.escape(line)):
        store.job(job_of(job.format("")))
    assert store.job(job_of(job.format(line))) == [(3,)]


def test_a_plain_count_counts_rows_and_other_readings(store):
    store.add(written(WIDE))
    store.add(written("time,device,a,b\n1700000000,x,1,\n1700000060,x,,2\n1700000120,x,3,4\n"))
    store.records += [live("007", kind, 2) for kind in ("rain", "temp", "light")]
    store.records.append(msgspec.structs.replace(live("x", "b", 7), t_event=1700000030.0))
    assert store.job(job_of("count")) == [("007", 2 + 2), ("Site_1", 3), ("x", 3 + 1)]


@pytest.mark.slow
def test_a_heading_selects_the_tables_and_records_that_have_it(store):
    store.add(
        written("time,Species,count\n2024-05-01T06:00Z,Robin,1\n2024-05-01T07:00Z,,1\n"), shape="events"
    )
    store.add(written(SITES))
    store.records += [live("pond", "song", {"value": 1, "Species": "Wren"}), live("pond", "light", 6)]
    by_species = answer("select Species, count(*), count(time) from source group by 1")[1]
    assert by_species == [("Robin", 1, 1), ("Wren", 1, 0), (None, 1, 1)]
    by_device = answer("select device, Species from source")[1]
    assert by_device == [("a", "Robin"), ("a", None), ("pond", "Wren")]
    assert answer("select count(*) as a from source.all order by a")[1] == [(6,)]
    assert {row[0] for row in store.job(job_of("hourly value=value by=Habitat"))} == {"wood"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("query", "warns"),
    [
        ("select sum(P2) from source", False),
        ('select max("Temp (°F)") from source', True),
        ("select max(value) from readings where kind = 'p2'", False),
        ("select max(value) from readings where kind = 'temperature' and device = 'Site 1'", True),
    ],
)
def test_only_a_query_that_may_read_a_series_is_warned_of_its_units(store, query, warns):
    store.add(written(GARDEN))
    store.records.append(live("Site_1", store.records[-1].kind, 20))
    diagnostics = job_sql.run_sql(query, (), TableOptions(), at="store").diagnostics
    assert any("mixes the units" in warning.message for warning in diagnostics) == warns


HIVE = "time,temperature,weight,value\n2024-05-01T10:00Z,34,40,1\n2024-05-01T11:00Z,36,41,2\n"
YARD = "time,temperature,wind\n2024-05-01T10:00Z,14,3\n2024-05-01T11:00Z,16,5\n"


@pytest.mark.parametrize(
    ("query", "rows", "warns"),
    [
        ("select min(temperature) from source", [(14,)], True),
        ("select min(temperature), min(weight) from source", [(14, 40)], True),
        ("select min(temperature), min(weight) from source group by device", [(14, None), (34, 40)], True),
        ("select count(*) from source where temperature < 15 or weight < 41", [(2,)], True),
        ("select count(*) from source", [(4,)], True),
        ("select count(time) as wind, max(weight) from source order by wind", [(2, 41)], False),
        ("select min(temperature) from source.hive", [(34,)], False),
        ("select count(*), max(weight) from source.all", [(4, 41)], False),
    ],
)
def test_source_unites_the_tables_with_any_of_the_columns(store, query, rows, warns):
    store.add(written(HIVE, "hive.csv"))
    store.add(written(YARD, "yard.csv"))
    outcome = job_sql.run_sql(query, (), TableOptions(), at="store")
    assert sorted(outcome.result.table().rows) == rows
    assert any("source.hive, source.yard" in warning.message for warning in outcome.diagnostics) == warns


def test_a_query_may_span_tables_and_the_outcome_names_them(store):
    store.add(written(HIVE, "hive.csv"))
    store.add(written(YARD, "yard.csv"))
    store.add(written(YARD.replace("05-01", "05-02"), "another.csv"), shape="readings")
    assert len(store.tables) == 2
    outcome = job_sql.run_sql("select max(weight), sum(wind) from source", (), TableOptions(), at="store")
    assert list(outcome.result.table().rows) == [(41, 16)]
    assert outcome.columns == "from source.hive, source.yard (2 devices: yard, another)"
    joined = "select avg(hive.temperature - yard.temperature) from source.hive join source.yard using (time)"
    assert answer(joined)[1] == [(20,)]
