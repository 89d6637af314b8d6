"""`source` has the input's own rows with one type for each column, and `readings` has a job's records."""

from pathlib import Path

import pytest

import birdhouse
from gateway.sql import job_sql
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.options import TableOptions
from underlay.errors import InputError

SONGS = """Date;Time;Com_Name;Confidence;Lat;Tag
13.05.2024;05:00:00;Wren;0,9;50,5;0041
13.05.2024;05:00:00;Wren;NA;50,5;41000012E3
14.05.2024;06:30:00; Robin ;0,5;50,5;
"""


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run(query, *texts, since=None, **options):
    paths = [Path(f"{name}.csv") for name in "abc"[: len(texts)]]
    for path, text in zip(paths, texts, strict=True):
        path.write_text(text)
    return job_sql.run_sql(query, paths, TableOptions(**options), since=since)


def rows(outcome):
    return list(outcome.result.table().rows)


def warnings(outcome):
    return [diagnostic.code for diagnostic in outcome.diagnostics if diagnostic.severity == "warning"]


def test_source_has_each_row_once_with_typed_columns():
    outcome = run("select *, Date + Time as both from source", SONGS)
    assert rows(outcome) == [
        ("2024-05-13", "05:00:00", "Wren", 0.9, 50.5, "0041", "2024-05-13T05:00:00"),
        ("2024-05-13", "05:00:00", "Wren", None, 50.5, "41000012E3", "2024-05-13T05:00:00"),
        ("2024-05-14", "06:30:00", "Robin", 0.5, 50.5, None, "2024-05-14T06:30:00"),
    ]
    assert warnings(outcome) == []


def test_since_applies_to_a_time_in_two_columns():
    assert rows(run("select Com_Name from source", SONGS, since="2024-05-14T06:30")) == [("Robin",)]


def test_a_table_without_times_is_read_except_for_its_bad_rows():
    text = "bird,eggs,Eggs\nwren,-999,a\n# note\n\nbird,eggs,Eggs\ntit,4\nx,1,2,3\n,,\njay,5,b\n"
    outcome = run("from source", text, missing=(-999,))
    assert outcome.result.table().columns == ("bird", "eggs", "Eggs_1")
    assert rows(outcome) == [("wren", None, "a"), ("tit", 4, None), ("jay", 5, "b")]
    assert "a.csv line 7: 4 columns" in outcome.diagnostics[0].message


@pytest.mark.parametrize(
    ("good", "bad", "problem"), [(200, 101, "101 bad rows in 301 lines"), (0, 2, "no other")]
)
def test_source_has_the_limit_of_jobs_on_bad_rows(good, bad, problem):
    text = "bird,eggs\n" + "wren,4\n" * good + "tit,1,2,3\n" * bad
    with pytest.raises(InputError, match=problem):
        run("select count(*) from source", text, header_line=1)


@pytest.mark.parametrize(("line", "count"), [(",g", 2), ("name,[oz]", 2), ("jay,ERR", 3), ("jay,n/a", 3)])
def test_a_line_of_units_is_no_row_of_a_table_without_times(line, count):
    text = f"bird,mass\n{line}\nwren,9.5\ntit,18\n"
    assert rows(run("select count(*), max(mass) from source", text)) == [(count, 18)]


def test_a_table_of_words_has_its_first_line_as_the_header():
    assert rows(run("select species from source", "species,site\nwren,oak\ntit,ash\njay,elm\n")) == [
        ("wren",),
        ("tit",),
        ("jay",),
    ]


def test_files_are_united_by_name():
    texts = "time,a,b\n2024-01-01,1,\n", "b;time\n2,5;2024-01-02\n", "time,a,b\n2024-01-03,3,\n"
    selected = rows(run("select filename, a, b from source order by time", *texts))
    assert selected == [("a.csv", 1, None), ("b.csv", None, 2.5), ("c.csv", 3, None)]


def test_a_late_cell_decides_the_type_of_its_column():
    lines = "".join(f"{1_700_000_000 + n},12,1,2.5\n" for n in range(1500))
    text = f"time,ring,n,mass\n{lines}1700009000,012,1.5,ERR\n"
    outcome = run("select count(distinct ring), sum(n), count(mass), year(max(time)) from source", text)
    assert (rows(outcome), warnings(outcome)) == ([(2, 1501.5, 1500, 2023)], ["non-numeric-values"])


def test_a_word_among_whole_readings_is_null_unless_it_may_be_a_name():
    text = "time,wind,perch\n2024-01-01,90,12\n2024-01-02,MM,12b\n2024-01-03,120,13\n"
    assert rows(run("select max(wind), count(perch) from source", text)) == [(120, 3)]


def test_a_repeated_hour_and_a_row_without_a_time_are_kept():
    text = "time,t\n" + "".join(f"2024-10-27 02:{minute},1\n" for minute in (10, 50, 10, 50)) + ",1\n"
    hours = rows(run("select hour(time at time zone 'UTC') from source", text, timezone="Europe/Berlin"))
    assert hours == [(0,), (0,), (1,), (1,), (None,)]


def test_unclear_dates_and_numbers_stay_text():
    outcome = run("from source", 'date,mass\n03/04/2024,"1,234"\n')
    assert (rows(outcome), warnings(outcome)) == (
        [("03/04/2024", "1,234")],
        ["ambiguous-time", "ambiguous-number"],
    )
    assert any("--time-format dmy or --time-format mdy" in str(found) for found in outcome.diagnostics)


@pytest.mark.parametrize(
    "query", ["select sum(voltage) from source", 'select 2 * max("Voltage") - 2 from source']
)
@pytest.mark.parametrize("header", ["time,Voltage,n", "site,Voltage,n"])
def test_a_query_that_names_unclear_numbers_asks_what_they_mean(header, query):
    starts = ["2025-06-01T00:00Z", "2025-06-01T00:01Z"] if "time" in header else ["north", "south"]
    text = f'{header}\n{starts[0]},"3,250",1\n{starts[1]},"3,500",2\n'
    with pytest.raises(Ambiguous, match="'3,250' can be 3250 or") as question:
        run(query, text)
    answers = [rows(run(query, text, decimal=choice.options.decimal)) for choice in question.value.choices]
    assert answers == ([[(6750,)], [(6.75,)]] if "sum" in query else [[(6998,)], [(5,)]])
    assert rows(run("select sum(n) from source", text)) == [(3,)]


@pytest.mark.parametrize(
    ("selected", "texts"),
    [
        ('avg("temp c")', ["'Temp C' is NULL in the rows of b.csv", "similar heading there is 'Temp.C'"]),
        ("avg(wind)", ["'wind' is NULL in the rows of b.csv"]),
        ('avg(coalesce("Temp C", "Temp.C"))', []),
        ("count(*), avg(rain) as wind", []),
    ],
)
def test_a_column_that_some_files_lack_is_reported(selected, texts):
    files = "Temp C,rain,wind\n1,2,3\n", "Temp.C,Rain\n4,5\n"
    found = [
        f"{each.message} {each.hint}" for each in run(f"select {selected} from source", *files).diagnostics
    ]
    assert len(found) == bool(texts)
    assert all(text in found[0] for text in texts)
    assert sum("similar" in text for text in found) == (len(texts) == 2)


@pytest.mark.parametrize(
    ("query", "mixes"),
    [
        ("select device, avg(value) from readings group by device", False),
        ("select device as d, avg(value) from readings group by all order by 1", False),
        ("select round(avg(value), 1), device from readings group by 2", False),
        ("select count(distinct device), avg(value) from readings group by time", True),
        ("select device[2:], avg(value) from readings group by all", True),
        ("select device, avg(value) from readings group by rollup (device)", True),
        ("select avg(m) from (select max(value) as m from readings group by device)", True),
    ],
)
def test_a_group_for_each_device_mixes_no_kinds_if_each_device_has_one(query, mixes):
    rain, wind = "time,rain\n2025-03-01T10:00Z,1\n", "time,wind\n2025-03-01T10:00Z,2\n"
    assert ("mixed-kinds" in warnings(run(query, rain, wind))) == mixes
    assert "mixed-kinds" in warnings(run(query, rain, "time,wind,gust\n2025-03-01T10:00Z,2,3\n"))


def test_errors_and_counts_of_readings_point_to_source():
    with pytest.raises(
        InputError, match="'Confidence' is a heading of the file: select it from the table source"
    ):
        run("select confidence from readings", SONGS)
    with pytest.raises(InputError, match="source needs no times"):
        run("from readings", "bird,eggs\nwren,4\n")
    assert "mixed-kinds" in warnings(run("select count(*) from readings", SONGS))


@pytest.mark.integration
def test_readings_are_the_same_by_column_and_by_row(monkeypatch):
    text = "device,kind,t_event,value,sequence,it's\na,t,1,1.5,1,x\na,t,2,on,2,\n"
    text += "b,t,3,,3,y\nb,t,4,99999999999999999,4,z\nb,t,,1,5,\n"
    by_column = run("from readings", text)
    monkeypatch.setattr(job_sql, "obstacle", lambda _: "a test")
    by_row = run("from readings", text)
    assert len(rows(by_row)) == 4
    assert (rows(by_column), by_column.diagnostics) == (rows(by_row), by_row.diagnostics)


@pytest.mark.integration
def test_queries_and_mappers_may_name_a_hobo_kind(tmp_path):
    table, job = tmp_path / "plot.csv", tmp_path / "total.py"
    table.write_text('#,Date Time,"Rain, mm (LGR S/N: 1)","RH, % (LGR S/N: 1)"\n1,2024-06-01T10:00Z,2,80\n')
    job.write_text(
        "from birdhouse import Job\n"
        "job = Job(lambda r: [(0, r.value * (r.kind == 'rain'))], lambda _, v: sum(v), kinds=['rain'])\n"
    )
    for query in ("select sum(value) as value from readings where kind = 'rain'", job):
        assert [row["value"] for row in birdhouse.query(query, table).rows] == [2]


@pytest.mark.integration
def test_durations_and_wide_integers_of_a_frame_keep_their_values():
    import polars

    lag = polars.Series([-90_500]).cast(polars.Duration("ms"))
    frame = polars.DataFrame({"lag": lag, "n": polars.Series([2**100], dtype=polars.Int128)})
    result = birdhouse.query("select epoch(lag) as s, n + 1 as more, n % 7 as rest from source", frame)
    assert result.rows == [{"s": -90.5, "more": str(2**100 + 1), "rest": 2**100 % 7}]
