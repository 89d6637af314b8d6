"""Repeated rows count once, and downloads that disagree stop a sum, on every route."""

import pytest

from gateway.imports.client import usual_rows
from gateway.imports.client.checking import InputFiles
from gateway.mapreduce.api.job_runs import source_of
from gateway.mapreduce.compute import findings, input_size
from gateway.mapreduce.duplicates import marking
from gateway.mapreduce.executors.local import run_local
from gateway.sql import job_sql
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.options import TableOptions
from gateway.tables.series import meanings_of
from tests.gateway.imports.client.list_store import Store, answer
from tests.gateway.mapreduce.downloads import MAPPER, SUM, job, json_lines, sql, table, write
from tests.gateway.mapreduce.scene import Scene
from underlay.errors import InputError

pytestmark = pytest.mark.integration

KEEP = {"input.same_instant": "keep"}
ONCE = {"input.same_instant": "once"}


APPENDED = ["10,1", "11,2", "12,4", "11,2", "12,4", "13,3"]
LONG = [f"{row[:2]},g,rain{row[2:]}" for row in APPENDED]
INPUTS = {
    "appended": {"a.csv": table("rain", *APPENDED)},
    "wide": {"a.csv": table("rain,wind", *(f"{row},7.5" for row in APPENDED))},
    "long": {"a.csv": table("device,kind,value", *LONG)},
    "with both headers": {"a.csv": table("rain", *APPENDED[:3]) + table("rain", *APPENDED[3:])},
    "in opposite orders": {"a.csv": table("rain", *APPENDED[:3], "13,3", *APPENDED[2::-1])},
    "also in another file": {
        "a.csv": table("device,kind,value", *LONG),
        "b.csv": table("device,kind,value", *LONG[:3]),
    },
    "a further key": {
        "a.jsonl": json_lines(
            *((row[:2], {"rain": int(row[3:])}) for row in APPENDED[:3]),
            *((row[:2], {"rain": int(row[3:]), "wind": 7.5}) for row in APPENDED[3:]),
        )
    },
    "a further column in the second file": {
        "a.csv": table("device,kind,value", *LONG[:3]),
        "b.csv": table("device,kind,value,quality", *(f"{row},good" for row in LONG[3:])),
    },
    "a further column in the first file": {
        "a.csv": table("device,kind,value,quality", *(f"{row},good" for row in LONG[:3])),
        "b.csv": table("device,kind,value", *LONG[3:]),
    },
    "a different further column in each file": {
        "a.csv": table("device,kind,value,quality", *(f"{row},good" for row in LONG[:3])),
        "b.csv": table("device,kind,value,remark", *(f"{row},checked" for row in LONG[3:])),
    },
    "tips": {"a.csv": table("rain", "10,2", "10,2", "11,3", "11,3")},
}
"""Each has four rows, with 10 mm of rain."""
CONFLICTING = {
    "mon.csv": table("device,rain,wind", "10,g,1,5", "11,g,2,6", "12,g,1,7"),
    "tue.csv": table("device,rain,wind", "12,g,4,7", "13,g,3,8"),
}


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("files", INPUTS.values(), ids=INPUTS)
def test_jobs_and_sql_count_each_row_once(files, monkeypatch):
    paths = write(files)
    assert job("resample", SUM, paths) == 10
    assert job("count", {}, paths) == 4
    assert dict(run_local(MAPPER, paths).rows())["rain"] == 10
    assert sql("select sum(value) from readings where kind = 'rain'", paths) == 10
    assert sql("select count(*) from source", paths) == 4
    engine = Scene()
    engine.finished(submitted := engine.submit(MAPPER, *paths))
    assert dict(engine.result(submitted).rows())["rain"] == 10
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    assert job("resample", SUM, paths) == 10


@pytest.mark.parametrize("bytes_min", [0, 1 << 20], ids=["by column", "by row"])
@pytest.mark.parametrize("files", INPUTS.values(), ids=INPUTS)
def test_an_import_stores_each_row_once(files, bytes_min, monkeypatch):
    monkeypatch.setattr(usual_rows, "FILE_BYTES_MIN", bytes_min)
    store = Store()
    store.add(*write(files))
    monkeypatch.setattr(job_sql, "run", store.run)
    monkeypatch.setattr(job_sql, "_imported_tables", lambda _: store.tables)
    monkeypatch.setattr(job_sql, "_full_kinds", lambda _: {})
    assert store.job(source_of("resample", SUM))[0][-2:] == (4, 10)
    if len(store.tables) == 1:
        assert answer("select count(*) from source")[1] == [(4,)]


@pytest.mark.slow
def test_dask_counts_a_repeated_stretch_once():
    assert job("resample", SUM, write(INPUTS["also in another file"]), "dask") == 10


@pytest.mark.parametrize("split_bytes", [3000, 1 << 20])
def test_a_repeat_is_found_across_splits_and_summaries(split_bytes, monkeypatch):
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    rows = [f"{1_750_000_000 + 600 * n},{n % 7}.5\n" for n in range(1000)]
    paths = write({"a.csv": "time,rain\n" + "".join(rows[:700] + rows[400:])})
    result = run_local(source_of("resample", SUM), paths, split_bytes=split_bytes)
    assert sum(row["n"] for _, row in result.rows()) == 1000


def test_an_appended_event_log_keeps_its_equal_events():
    songs = ["10,Wren,0.5", "10,Wren,0.5", "11,Robin,0.7", "12,Wren,0.9"]
    paths = write({"a.csv": table("Common name,Confidence", *songs[:3], *songs)})
    assert job("count", {}, paths) == sql("select count(*) from source", paths) == 4
    assert job("count", {"since": "2025-03-01T11:00Z"}, paths) == 2


def test_rows_that_differ_in_a_column_which_a_third_file_lacks_both_count():
    files = {f"{depth}.csv": table("device,kind,value,depth", f"10,g,rain,5,{depth}") for depth in (10, 20)}
    paths = write(files | {"a.csv": table("device,kind,value", "10,g,rain,5")})
    assert sql("select sum(depth + value) from source", paths) == 40


def test_keep_counts_every_row():
    paths = write(INPUTS["appended"])
    assert job("resample", SUM | KEEP, paths) == sql("select sum(rain) from source", paths, KEEP) == 16


def test_clean_files_are_read_only_once(monkeypatch):
    monkeypatch.delattr(marking, "within_files")
    paths = write({"a.csv": table("rain", "13,3", "12,4", "11,2", "10,1")})
    assert job("resample", SUM, paths) == sql("select sum(rain) from source", paths) == 10
    assert job("count", {}, paths) == sql("select count(*) from readings", paths) == 4


def test_a_corrected_download_within_one_file_is_a_question():
    paths = write({"a.csv": table("rain", "10,1", "11,2", "12,1", "11,2", "12,4", "13,3")})
    for total in (
        lambda parameters: job("resample", SUM | parameters, paths),
        lambda parameters: sql("select sum(rain) from source", paths, parameters),
        lambda parameters: sql("select sum(value) from readings", paths, parameters),
    ):
        with pytest.raises(Ambiguous, match=r"line 5 equals a.csv line 3, .* line 4 has no equal") as caught:
            total({})
        assert [total(choice.parameters) for choice in caught.value.choices] == [11, 13]
    with pytest.raises(InputError, match="keep_conflicts=True"):
        InputFiles(paths, TableOptions(), keep_conflicts=False)


@pytest.mark.parametrize("is_large", [False, True])
@pytest.mark.parametrize(
    "query",
    [
        "select sum(rain) from source",
        'select device, sum("Rain") from source where wind > 0 group by all',
        "select sum(value) from readings where kind = 'rain'",
    ],
)
def test_sql_stops_if_it_adds_up_values_about_which_files_disagree(query, is_large, monkeypatch):
    if is_large:
        monkeypatch.setattr(findings, "_ALL_EXAMPLES_READINGS_MAX", 0)
    paths = write(CONFLICTING)
    with pytest.raises(Ambiguous, match=r"mon.csv line 4.*\n.*tue.csv line 2") as caught:
        sql(query, paths)
    assert [sql(query, paths, choice.parameters) for choice in caught.value.choices] == [11, 11]


@pytest.mark.parametrize(
    ("query", "result"),
    [
        ("select sum(value) from readings where kind = 'wind'", 33),
        ("select rain from source order by rain desc limit 1", 4),
        ("select sum(rain) from source where filename = 'mon.csv'", 4),
        ("select sum(rain) from source where device = 'other'", None),
        ("select max(wind) from source", 8),
    ],
)
def test_sql_runs_if_its_result_does_not_depend_on_the_disagreement(query, result):
    assert sql(query, write(CONFLICTING)) == result


def closed_log(counter, last_rain=""):
    """A logger's download, which ends with two events at one instant."""
    rows = [f"{hour:02},{hour},0.5," for hour in range(1, 21)]
    return table(
        f"{counter},rain,event", *rows, f"21,21,{last_rain},open", f"21,22,{last_rain},stop"
    ).replace("02:00Z,2,0.5,", "02:00Z,2,0.5,open")


def test_a_conflict_stops_only_a_job_that_reads_its_column():
    paths = write({"a.csv": closed_log("battery")})
    assert job("resample", SUM, paths) == 10
    with pytest.raises(Ambiguous, match="several values"):
        job("resample", SUM | {"kind": "battery"}, paths)
    with pytest.raises(Ambiguous, match="several values"):
        job("resample", SUM, write({"a.csv": closed_log("battery", last_rain="1")}))


def test_a_row_id_is_no_reading_and_so_no_conflict():
    paths = write({"a.csv": closed_log("Water RowID")})
    store = Store()
    store.add(*paths)
    assert store.job(source_of("resample", SUM))[0][-2:] == (20, 10)
    assert sql("select count(distinct kind) from readings", paths) == 1
    assert sql('select max("Water RowID") from source', paths) == 22


@pytest.mark.parametrize("hours", [[10] * 6, [10, 11, 12, 13, 14, 15]], ids=["one time", "in turn"])
def test_a_row_id_that_names_places_is_no_row_number(hours):
    row_ids = range(1, 7) if len(set(hours)) == 1 else [1, 2, 3, 1, 2, 3]
    rows = (f"{hour},{row_id},0.5" for hour, row_id in zip(hours, row_ids, strict=True))
    (path,) = write({"a.csv": table("Row ID,rain", *rows)})
    (layout,) = meanings_of([path], TableOptions())
    assert not layout.bookkeeping


@pytest.mark.parametrize(
    "conflicting",
    [closed_log("battery"), table("battery,rain,event", "10,1,1,open", "11,2,1,shut", "11,3,1,stop")],
    ids=["in the sample", "found by the job"],
)
def test_no_choice_names_a_column_that_another_file_lacks(conflicting):
    paths = write({"a.csv": table("battery,rain", "22,1,1"), "b.csv": conflicting})
    parameters = SUM | {"kind": "battery"}
    with pytest.raises(Ambiguous) as alone:
        job("resample", parameters, paths[1:])
    assert "event" in alone.value.choices[0].options.column_map()["device"]
    with pytest.raises(Ambiguous) as together:
        job("resample", parameters, paths)
    assert [choice.options for choice in together.value.choices] == [TableOptions(shape="events")]
    assert "--columns" not in together.value.problem
