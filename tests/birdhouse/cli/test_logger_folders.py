"""A logger's files as they come: a file for each day, a broken line, or no header."""

import json
from pathlib import Path

import pytest

from birdhouse import TableOptions
from gateway.mapreduce.api.job_runs import run, source_of
from gateway.sql.job_sql import run_sql
from gateway.tables.device_patterns import matched_device
from tests.launcher import invoke
from underlay.errors import InputError

pytestmark = pytest.mark.smoke

READERS = {
    "job": ["job", "run", "hourly", "--input"],
    "readings": ["job", "sql", "select device, avg(value) from readings group by 1", "--input"],
    "look": ["data", "look"],
    "import": ["import", "--dry-run"],
}
START_S = 1_746_057_600
LAYOUTS = {
    "{folder}": "{device}/day{day}.csv",
    "{folder}/*/*": "{device}/{day:02}/data.csv",
    "{file}_*": "{device}_download{day}.csv",
    "*_{file}": "day{day}_sensor_{device}.csv",
    "{file}-*": "{device}-{day}.csv",
}
"""For each pattern, the names of files that it suits."""


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(name, text):
    path = Path("logs", name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(text if isinstance(text, bytes) else text.encode())


def write_days(names, devices=("north", "south"), days=(1, 2, 3)):
    """Each device has two readings a day. Its mean is 10 times its number, plus 2.5."""
    for number, device in enumerate(devices, 1):
        for day in days:
            rows = [(START_S + 86_400 * day + 3600 * n + number, 10 * number + day + n) for n in (0, 1)]
            text = "time,temperature\n" + "".join(f"{time},{value}\n" for time, value in rows)
            write(names.format(device=device, day=day), text)


def read(reader, *options):
    return invoke([*READERS[reader], "logs", *options])


def sql(query, **options):
    outcome = run_sql(query, ["logs"], TableOptions(**options))
    return list(map(tuple, outcome.result.table().rows)), outcome.diagnostics


def job(name, parameters=None, **options):
    outcome = run(source_of(name, parameters, TableOptions(**options)), "local", ["logs"])
    return list(map(tuple, outcome.result.table().rows)), outcome.diagnostics


def codes(diagnostics):
    return [diagnostic.code for diagnostic in diagnostics]


# -- devices from paths


@pytest.mark.parametrize(
    ("pattern", "path", "device"),
    [
        ("{folder}", "/hives/north/may.csv", "north"),
        ("{folder}/*", "/hives/north/may.csv", "north"),
        ("{folder}/*.csv", "/hives/north/may.csv", "north"),
        ("{folder}/*/*", "/hives/north/2025/may.csv", "north"),
        ("hive-{folder}", "/hive-7/may.csv", "7"),
        ("hives/{folder}", "/farm/hives/north/may.csv", "north"),
        ("hives/{folder}", "/farm/sheds/north/may.csv", ""),
        ("farm/*/{folder}/*/*", "/farm/hives/north/2025/may.csv", "north"),
        ("logs/{file}_*", "/farm/logs/a_b.csv", "a"),
        ("{file}_*", "/logs/a_b_c.csv.gz", "a"),
        ("*_{file}", "/logs/a_b_c.csv.gz", "c"),
        ("{file}_export_*", "/logs/Living room_export_2025.csv", "Living room"),
        ("[{file}]*", "/logs/[a]1.log", "a"),
        ("{file}_*", "/my_logs/may.csv", ""),
        ("{folder}/*/*/*", "/north/may.csv", ""),
    ],
)
def test_a_pattern_takes_the_device_from_the_end_of_a_path(pattern, path, device):
    assert matched_device(pattern, Path(path)) == device


@pytest.mark.parametrize("pattern", LAYOUTS)
def test_a_pattern_joins_the_files_of_each_device(pattern):
    write_days(LAYOUTS[pattern])
    query = "select device, count(*), avg(value) from readings group by 1 order by 1"
    assert sql(query, device=pattern) == ([("north", 6, 12.5), ("south", 6, 22.5)], ())
    assert job("count", device=pattern) == ([("north", 6), ("south", 6)], ())


def test_a_saved_schema_keeps_the_pattern():
    write_days(LAYOUTS["{folder}"])
    assert read("look", "--device", "{folder}", "--save-schema", "hive.toml").exit_code == 0
    write_days(LAYOUTS["{folder}"], devices=["west"])
    assert job("count", schema="hive.toml")[0] == [("north", 6), ("south", 6), ("west", 6)]


def test_a_table_without_times_takes_the_pattern_too():
    for name in ("oak/1.csv", "oak/2.csv", "ash/1.csv"):
        write(name, "species,score\nwren,0.5\n")
    assert job("count", device="{folder}")[0] == [("ash", 1), ("oak", 2)]


def test_loggers_that_agree_stay_apart_if_the_user_has_named_them():
    for device in ("north", "south"):
        write(f"{device}/may.csv", "time,rain\n" + "".join(f"{START_S + 60 * n},{n}\n" for n in range(50)))
    assert sql("select sum(value) from readings", device="{folder}")[0] == [(2450,)]


@pytest.mark.parametrize(
    ("pattern", "problem"),
    [("{file}_*", "does not match this file"), ("{folder}/{file}", "more than one placeholder")],
)
def test_a_pattern_that_gives_no_device_is_refused(pattern, problem):
    write_days("{device}.csv", days=[1])
    with pytest.raises(InputError, match=problem):
        job("count", device=pattern)


def test_downloads_without_a_header_may_overlap_under_other_row_numbers():
    for name, minutes in (("first.csv", range(6)), ("second.csv", range(3, 9))):
        write(
            name, "".join(f"{n};2025.05.01 10:{minute:02};{minute}.5;4\n" for n, minute in enumerate(minutes))
        )
    assert sql("select count(*) from readings", columns="t_event=2,value=3", device="box")[0] == [(9,)]


# -- broken lines of JSON


def json_lines(shape):
    rows = [{"time": START_S + 600 * n, "device": "Küche", "temperature": 12.5 + n} for n in range(4)]
    if shape == "export":
        rows = [
            {"device": "shed", "sequence": n, "kind": "temperature", "t_event": row["time"]}
            | {"payload": {"celsius": row["temperature"]}}
            for n, row in enumerate(rows)
        ]
    return [json.dumps(row, ensure_ascii=False).encode() for row in rows]


@pytest.mark.parametrize("shape", ["table", "export"])
@pytest.mark.parametrize("place", [0, 1, 3])
def test_a_line_that_is_cut_anywhere_is_one_bad_row(shape, place):
    lines = json_lines(shape)
    expected = [(12.5 + n,) for n in range(4) if n != place]
    within_a_character = lines[place].find(b"\xbc")
    for length in {1, 9, 20, max(2, within_a_character), len(lines[place]) - 1}:
        write("log.jsonl", b"\n".join([*lines[:place], lines[place][:length], *lines[place + 1 :]]))
        rows, diagnostics = sql("select value from readings")
        assert (rows, codes(diagnostics)) == (expected, ["bad-records"])
        assert f"log.jsonl line {place + 1}: it is not" in str(diagnostics[0])


@pytest.mark.parametrize("broken", [b'ture": 12.5}', b"\0\0\0\0", b"42", b"[1, 2]", b'{"a": 1}{"a": 2}'])
@pytest.mark.parametrize("reader", [*READERS, "source"])
def test_every_reader_skips_a_broken_line(reader, broken, monkeypatch):
    monkeypatch.setitem(READERS, "source", ["job", "sql", "select count(*) from source", "--input"])
    first, *others = json_lines("table")
    write("log.txt", b"\n".join([first, broken, *others]))
    write("next.txt", b"\n".join([*others, broken]).replace(b"K", b"k"))
    result = read(reader)
    assert result.exit_code == 0
    assert "log.txt line 2: it is not" in result.output
    is_padding = not broken.strip(b"\0")
    assert ("next.txt line 4: it is not" in result.output) != is_padding


def test_a_file_may_begin_in_the_middle_of_a_line():
    write("log.jsonl", b"\n".join(json_lines("table"))[30:])
    assert sql("select count(*) from readings")[0] == [(3,)]


def test_broken_lines_have_the_limit_of_bad_rows():
    write("log.jsonl", b"\n".join([*json_lines("table"), *[b'{"time": 1'] * 101]))
    result = read("job")
    assert result.exit_code != 0
    assert "not valid JSON" in result.output


def test_a_file_of_only_broken_lines_is_refused_with_the_cause():
    write("log.jsonl", "{'time': 1}\n{'time': 2}\n")
    with pytest.raises(InputError, match="no line can be read; line 1 is not valid JSON"):
        job("hourly")


# -- the first row of a table without times


@pytest.mark.parametrize(
    ("text", "rows", "is_said"),
    [
        pytest.param("wren,0.81,hedge\nrobin,0.75,gate\n", 2, True, id="a fraction"),
        pytest.param("wren;0,81\nrobin;0,75\ntit;0,5\n", 3, True, id="a decimal comma"),
        pytest.param("wren,3\nrobin,5\nwren,2\n", 3, False, id="a word that recurs"),
        pytest.param("wren,NA,0.8\nrobin,5,0.7\n", 2, True, id="a missing value"),
        pytest.param("oak,900123456\nash,900123457\n", 2, True, id="a long number"),
        pytest.param("D7 14/05 10:00:01,in\nD8 14/05 10:02:00,out\n", 2, True, id="an unknown time"),
        pytest.param("bird,score\nwren,0.81\nrobin,0.75\n", 2, False, id="words above numbers"),
        pytest.param("bird,PM2.5\nwren,0.81\nrobin,0.75\n", 2, False, id="a heading with a fraction"),
        pytest.param("station,0.5\noak,0.81\nash,0.75\n", 2, False, id="a usual heading"),
        pytest.param("variety,0.5,1.0\nrye,13.5,12.5\noat,11.5,10.5\n", 2, True, id="depths"),
        pytest.param("borehole,-0.5,-1.0\nB1,8.5,9.1\nB2,8.9,9.7\n", 2, True, id="negative depths"),
        pytest.param("country,2020,2021\nPeru,500,600\nChad,9000,9100\n", 2, True, id="years"),
        pytest.param("place,2.4 GHz,5 GHz\nattic,-66,-79\ncellar,-72,-88\n", 2, False, id="units"),
        pytest.param("0.5 m,1.5 m\n8.5,9.1\n8.9,9.7\n", 2, False, id="only numbers with units"),
        pytest.param("bed,2025-05-01,2025-05-08\nA,3,4\nB,5,6\n", 2, False, id="dates above numbers"),
        pytest.param("0,0,0\n1,20.5,900\n2,20.7,910\n", 3, False, id="a logger's first zeros"),
        pytest.param(
            "wren,NaN\nrobin,0.75\nwren,0.5\n", 3, False, id="a missing value and a word that recurs"
        ),
        pytest.param("wren,ERR\nrobin,0.75\nwren,0.5\n", 2, True, id="an error and a word that recurs"),
        pytest.param("wren,hedge\nrobin,gate\ntit,gate\n", 2, True, id="only words"),
        pytest.param("wren,3\nrobin,5\ntit,2\n", 2, True, id="a small number"),
        pytest.param("wren,,\nrobin,0.75,gate\ntit,0.5,gate\n", 2, True, id="a mostly empty row"),
        pytest.param("Garden survey,\nspecies,count\nrobin,3\nwren,4\n", 2, False, id="a padded title"),
        pytest.param("Garden survey,\n,\nspecies,count\nrobin,3\n", 1, False, id="a title and a gap"),
        pytest.param(",count\nrobin,3\nwren,4\n", 2, False, id="no heading for the index"),
        pytest.param("species,\nrobin,3\nwren,4\n", 2, True, id="no heading for the values"),
        pytest.param("wren,\nrobin,3\nwren,4\n", 2, True, id="a first row without a value"),
    ],
)
def test_no_first_row_is_lost_silently(text, rows, is_said):
    write("birds.csv", text)
    for found, diagnostics in (job("count", {"by": ""}), sql("select count(*) from source")):
        assert found[0][-1] == rows
        assert ("header-guessed" in codes(diagnostics)) == is_said
    if is_said:
        lines = text.count("\n")
        assert job("count", {"by": ""}, header_line=0)[0][0][-1] == lines
        assert job("count", {"by": ""}, header_line=1)[0][0][-1] == lines - 1


@pytest.mark.parametrize(
    "first_row",
    [
        pytest.param("crop,20481234,20471111", id="serial numbers"),
        pytest.param("variety,0.5,1.0", id="rising fractions like those below"),
        pytest.param("400,500,600", id="wavelengths"),
    ],
)
def test_a_first_row_that_may_be_either_is_a_question(first_row):
    labels = ("1", "2") if first_row[0].isdigit() else ("rye", "oat")
    write("birds.csv", f"{first_row}\n{labels[0]},3.5,2.5\n{labels[1]},1.5,0.5\n")
    for read_rows in (lambda: job("count"), lambda: sql("from source")):
        with pytest.raises(InputError, match="may be the header or a row of data"):
            read_rows()


# -- columns that the job does not read


@pytest.mark.parametrize(("value", "expected"), [("value", []), ("ver", ["ambiguous-number"])])
def test_a_further_field_is_checked_only_if_the_job_reads_it(value, expected):
    cells = enumerate(["1.1", "1.10", "1.2"])
    rows = [f"shed,temperature,{START_S + 60 * n},{n},{version}\n" for n, version in cells]
    write("long.csv", "device,kind,time,value,ver\n" + "".join(rows))
    assert codes(job("hourly", {"value": value})[1]) == expected
