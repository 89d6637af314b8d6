"""Bad rows, long lines and padding give the same result in every command."""

import gzip
import shlex
from datetime import UTC, datetime
from pathlib import Path

import pytest

from tests.birdhouse.cli.table_readers import COUNT, COUNT_JOB, READERS, count_in, read
from tests.launcher import invoke

pytestmark = pytest.mark.integration

HEADER = "time,temperature\n"
START_S = 1_746_057_600


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("logs").mkdir()
    Path("count.py").write_text(COUNT_JOB.format(""))


def row(number):
    return f"{START_S + 60 * number},{20 + number % 7}.5\n"


def write_folder(rows, bad_rows, bad_row=lambda number: "17460,2,1746\n"):
    """Write four files. All bad rows are in the first, so no file alone shows their share."""
    lines = [bad_row(n) if n % 4 == 3 and n < 4 * bad_rows else row(n) for n in range(rows)]
    for part in range(4):
        Path(f"logs/{part}.csv").write_text(
            HEADER + "".join(lines[part * rows // 4 : (part + 1) * rows // 4])
        )


@pytest.mark.parametrize("reader", READERS)
def test_one_line_in_a_hundred_may_be_bad(reader):
    write_folder(12_000, bad_rows=120)
    assert count_in(read(reader)) == 11_880
    write_folder(12_000, bad_rows=121)
    refused = read(reader)
    assert refused.exit_code == 2
    assert "--bad-rows-max 121" in refused.output
    assert "0.csv line 5" in refused.output
    assert count_in(read(reader, "--bad-rows-max", "121")) == 11_879


@pytest.mark.parametrize("reader", READERS)
@pytest.mark.parametrize(("limit", "exit_code"), [("10", 0), ("9", 2), ("2.5%", 0), ("2.4%", 2), ("many", 2)])
def test_the_limit_is_a_number_or_a_share(reader, limit, exit_code):
    write_folder(400, bad_rows=10)
    assert read(reader, "--bad-rows-max", limit).exit_code == exit_code


def test_the_share_includes_the_rows_that_a_job_does_not_select():
    write_folder(12_000, bad_rows=120)
    assert count_in(read("built-in job", "--until", str(START_S + 120))) == 2
    assert count_in(read("job with functions", "--until", str(START_S + 120))) == 2


def test_a_job_s_own_limit_includes_bad_rows_unless_the_command_states_one():
    write_folder(12_000, bad_rows=120)
    Path("count.py").write_text(COUNT_JOB.format("bad_records_max=100"))
    assert read("job with functions").exit_code == 2
    assert count_in(read("job with functions", "--bad-rows-max", "1%")) == 11_880


@pytest.mark.parametrize(
    ("rows", "options"), [(12_000, []), (2000, ["--bad-rows-max", "6%"])], ids=["by column", "by row"]
)
def test_text_among_numbers_is_a_bad_row(rows, options):
    write_folder(rows, bad_rows=120, bad_row=lambda number: f"{START_S + 60 * number},ERR\n")
    hourly = ["job", "run", "hourly", "--set", "window=1000d", *COUNT, "--input", "logs"]
    result = invoke([*hourly, *options])
    assert result.stdout.split()[-1].split(",")[3] == str(rows - 120)
    assert invoke([*hourly, "--bad-rows-max", "119"]).exit_code == 2


@pytest.mark.parametrize("reader", READERS)
@pytest.mark.parametrize("form", ["csv", "without a last line end", "gzip", "UTF-16", "JSON lines"])
def test_padding_after_the_last_row_is_no_bad_row(reader, form):
    text = HEADER + "".join(map(row, range(5)))
    if form == "JSON lines":
        text = "".join(f'{{"time": {START_S + n}, "temperature": 20}}\n' for n in range(5))
    if form == "without a last line end":
        text = text.rstrip()
    data = text.encode("utf-16" if form == "UTF-16" else "utf-8") + bytes(1_000_001)
    Path("logs/a.log").write_bytes(gzip.compress(data) if form == "gzip" else data)
    result = read(reader, "--bad-rows-max", "0")
    assert count_in(result) == 5
    assert "warning" not in result.stderr


@pytest.mark.parametrize("reader", READERS)
def test_a_reserved_file_without_rows_is_empty(reader):
    write_folder(8, bad_rows=0)
    Path("logs/4.csv").write_bytes(HEADER.encode() + bytes(1_000_000))
    Path("logs/5.csv").write_bytes(bytes(1_000_000))
    assert count_in(read(reader, "--bad-rows-max", "0")) == 8


@pytest.mark.parametrize("reader", [name for name in READERS if name != "source"])
def test_nul_bytes_do_not_join_two_cut_rows(reader):
    hole = row(5)[:5] + "\0" * 1_000_000 + row(99)[5:]
    Path("logs/a.csv").write_text(HEADER + "".join(map(row, range(5))) + hole + row(100))
    result = read(reader)
    assert "line 7" in result.output
    assert count_in(result) == 6


@pytest.mark.parametrize("reader", READERS)
def test_a_long_line_is_a_bad_row(reader):
    Path("logs/a.csv").write_text(HEADER + row(0) + row(1) + "x" * (33 << 20) + "\n" + row(2) + "cut,,1\n")
    result = read(reader)
    assert count_in(result) == 3
    assert "line 4: it is longer than 32 MiB" in result.stderr
    assert "line 6: 3 columns" in result.stderr


def test_a_long_first_line_is_refused():
    Path("logs/a.csv").write_text("x" * (33 << 20))
    result = invoke(["data", "look", "logs"])
    assert result.exit_code == 2
    assert "line 1 is longer than 32 MiB" in result.output


def test_a_job_over_text_has_the_same_limit():
    Path("a.txt").write_text("wren\n" + "x" * (33 << 20) + "\nwren" + "\0" * 1_000_000)
    result = invoke(["job", "run", "wordcount", "--input", "a.txt", "--format", "csv"])
    assert result.stdout.split()[1:] == ["wren,2"]
    assert "line 2: it is longer than 32 MiB" in result.stderr


@pytest.mark.parametrize("reader", ["built-in job", "source"])
def test_the_commands_of_a_question_about_the_header_work(reader):
    Path("logs/a.csv").write_text("bed,crop,202401,202402\nA,rye,3.5,2.5\nB,oat,1.5,0.5\n")
    asked = read(reader)
    assert asked.exit_code == 2
    commands = [line for line in asked.output.splitlines() if line.startswith("  birdhouse ")]
    assert [count_in(invoke(shlex.split(command)[1:])) for command in commands] == [2, 3]


def test_one_option_says_that_a_table_has_no_times():
    Path("logs/a.csv").write_text("bird,eggs,hatch_date\ntit,9,2025-05-02\nwren,7,2025-05-04\ntit,10,\n")
    Path("count.py").write_text(COUNT_JOB.format('records="rows"'))
    option = ["--columns", "t_event=none"]
    assert shlex.join(option) in read("built-in job").stderr
    for reader in ("built-in job", "job with functions", "source"):
        assert count_in(read(reader, *option)) == 3
    for reader in ("readings", "import"):
        refused = read(reader, *option)
        assert refused.exit_code == 2
        assert "t_event=none" in refused.output
    assert invoke(["data", "look", "logs", *option, "--save-schema", "nests.toml"]).exit_code == 0
    assert count_in(read("built-in job", "--schema", "nests.toml")) == 3


@pytest.mark.parametrize("reader", READERS)
@pytest.mark.parametrize(("pack", "count"), [(gzip.compress, 4), (bytes, 12_000)], ids=["small", "large"])
def test_a_last_row_that_was_cut_off_is_a_bad_row(reader, pack, count):
    rows = "".join(row(n).replace("\n", ",ok\n") for n in range(count))
    Path("logs/a.csv").write_bytes(pack(f"time,temperature,status\n{rows[:-7]}".encode()))
    result = read(reader)
    assert count_in(result) == count - 1
    assert f"line {count + 1}: the file ends within this row" in result.stderr


@pytest.mark.parametrize("reader", ["readings", "source", "import"])
@pytest.mark.parametrize("odd_row", [1, 1200])
def test_a_time_without_the_offset_of_the_others_is_a_question(reader, odd_row):
    times = (datetime.fromtimestamp(START_S + 61 * n, UTC) for n in range(1400))
    rows = (f"{time:%FT%T}{'+02:00' * (n != odd_row)},20\n" for n, time in enumerate(times))
    Path("logs/a.csv").write_text(HEADER + "".join(rows))
    refused = read(reader)
    assert refused.exit_code == 2
    assert "--timezone UTC+02:00" in refused.output
    assert count_in(read(reader, "--timezone", "UTC+02:00")) == 1400
    assert "warning[ambiguous-timezone]" in invoke(["data", "look", "logs"]).output


def write_levels(cells, header="time,level,humidity", end="\n"):
    rows = (f"{START_S + 60 * n},{cell}" for n, cell in enumerate(cells))
    Path("logs/a.csv").write_text("\n".join([header, *rows]) + end)


def levels(count):
    return [f"{8 + n % 30 / 2:.1f}" for n in range(count)]


@pytest.mark.parametrize("reader", READERS)
@pytest.mark.parametrize("count", [30, 60_000])
def test_a_complete_last_row_without_a_line_end_counts(reader, count):
    write_levels([*levels(count), "2"], "time,level", end="")
    result = read(reader)
    assert count_in(result) == count + 1
    assert "warning" not in result.stderr


@pytest.mark.parametrize("reader", READERS)
def test_a_short_row_with_a_line_end_counts(reader):
    cells = [f"{level},ok" for level in levels(30)]
    cells[22] = "2"
    write_levels(cells, "time,level,status")
    result = read(reader)
    assert count_in(result) == 30
    assert "warning" not in result.stderr


@pytest.mark.parametrize("reader", READERS)
def test_a_last_row_may_omit_empty_cells_as_the_others_do(reader):
    write_levels(["1.0,ok", *levels(30), "45"], "time,level,status", end="")
    assert count_in(read(reader)) == 32
