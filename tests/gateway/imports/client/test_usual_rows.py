"""An import by column gives exactly what the row reader gives."""

import csv
from datetime import UTC, datetime
from functools import partial
from math import inf
from random import Random

import msgspec
import pytest

from gateway.imports.client import tables, usual_rows
from gateway.imports.client.checking import InputFiles
from gateway.imports.client.tables import TableReader
from gateway.mapreduce.columnar import chunks
from gateway.tables.database import connect
from gateway.tables.opening.blocks import blocks
from gateway.tables.options import TableOptions
from tests.gateway.imports.client.pipeline import read_and_sort
from underlay.errors import InputError

ODD_VALUES = ["", "", "n/a", "-999", "0", "-0.0", "0.0", "1e3", "1e300", "inf", "err", " 7", "045", "1_0"]
ODD_VALUES += [str(2**53 + 1), str(2**70), "1700000000", "987654323"]
TIMES = ["%Y-%m-%dT%H:%M:%S.%fZ", "%Y-%m-%d %H:%M:%S", "%Y-%m-%d", ""]
TABLES = [
    "device,kind,time,value",
    "device,kind,time,value,unit",
    "#,device,kind,time,value,battery,note",
    "device,sequence,kind,time,t_gen,value",
    "device,kind,time,reading,unit,celsius,temperature",
    "device,time,temperature,unit",
    "time,Temperature (°F),Humidity (%),Pressure (hPa)",
    "#,device,time,temperature,power (kW),note",
    "date,clock,device,temperature,light",
]


def generated(rng, headings, rows, odd_share):
    """The rows of a table. A share of its cells and rows is unusual."""
    form, digits = rng.choice(TIMES), rng.choice([None, 1, 15])
    units = rng.choice([["°C"], ["°F"], ["°C", "°F", "K"], ["W", "kW"], ["hPa", "mbar"], ["%", ""]])

    def either(usual, odd):
        return rng.choice(odd) if rng.random() < odd_share else usual

    for n in range(rows):
        moment = datetime.fromtimestamp(1_700_000_000 + either(n, range(rows)) * 90_001.25, UTC)
        cells = {
            "#": n + 1,
            "device": either(rng.choice(["a b", "Küche", "c"]), [" c", "", "a_b", f"new{n}"]),
            "kind": either(rng.choice(["temperature", "Load"]), ["Load ", "", "load"]),
            "time": either(moment.strftime(form) or moment.timestamp(), ["", "never"]),
            "date": moment.strftime("%Y-%m-%d"),
            "clock": moment.strftime("%H:%M:%S"),
            "sequence": either(n, ["", "-1", "2.0", "2.5", "1e3", "1_0", 10**10]),
            "t_gen": either(n / 2, ["", " ", "x", "1e3", "-0", "inf", "-999"]),
            "unit": either(rng.choice(units), [""]),
            "note": either(rng.choice(["", "ok"]), ["a,b", 'say "x"', "two\nlines", " ", "12", "x" * 5000]),
        }
        row = [cells.get(name, either(round(rng.uniform(-9, 99), digits), ODD_VALUES)) for name in headings]
        yield from either([row], [[row, row], [row[:-1]], [[*row, "extra"]], [[]]])


def input_files(folder, seed, *, rows=300, odd_share=0.03):
    rng, headings = Random(seed), TABLES[seed % len(TABLES)].split(",")
    path = folder / "table.csv"
    with path.open("w", newline="", encoding="utf-8") as file:
        csv.writer(file).writerows([headings, *generated(rng, headings, rows, odd_share)])
    if seed % 4 == 3:
        with connect() as database:
            table = database.read_csv(str(path), header=True, sep=",", quotechar='"', ignore_errors=True)
            path = folder / "table.parquet"
            # The row reader drops the leading blanks of Parquet's cells, but only near a quote.
            table.filter("coalesce(columns(*)::varchar, '') not like ' %'").write_parquet(str(path))
    options = TableOptions(shape="readings", missing=("-999",), timezone="Europe/Berlin")
    return InputFiles([path], options, keep_conflicts=True)


def outcome(inputs, folder):
    reader, readings = read_and_sort(inputs, folder)
    refusal = ""
    try:
        reader.check(1)
    except InputError as error:
        refusal = str(error)
    return {
        "stored": [row.encode() for part in readings.ordered() for row in part.observations()],
        "tables": msgspec.to_builtins(reader.imported_tables()),
        "names": [(list(table.devices), list(table.kinds)) for table in reader.imported_tables()],
        "series": list(reader.series.items()),
        "units": (list(reader.units.items()), reader.converted),
        "problems": (reader.bad_rows, refusal),
    }


@pytest.mark.parametrize("seed", range(3 * len(TABLES)))
def test_columns_and_rows_agree(tmp_path, monkeypatch, seed):
    inputs = input_files(tmp_path, seed)
    monkeypatch.setattr(usual_rows, "FILE_BYTES_MIN", inf)
    by_row = outcome(inputs, tmp_path)
    assert len(by_row["stored"]) > 100
    monkeypatch.setattr(usual_rows, "FILE_BYTES_MIN", 0)
    monkeypatch.setattr(usual_rows, "CHUNK_CELLS", 900)
    if "note" not in inputs.files[0].layout.names:  # a block's quotes decide about its leading blanks
        monkeypatch.setattr(chunks, "blocks", partial(blocks, size_bytes=2000))
    for name, by_column in outcome(inputs, tmp_path).items():
        assert by_column == by_row[name], name


@pytest.mark.parametrize("seed", [0, 2, 3, 7, 8])
def test_only_a_few_rows_are_converted_singly(tmp_path, monkeypatch, seed):
    calls, of_row = [], TableReader._of_row

    def counted(*arguments, **options):
        calls.append(arguments)
        return of_row(*arguments, **options)

    monkeypatch.setattr(TableReader, "_of_row", counted)
    read_and_sort(input_files(tmp_path, seed, rows=3000, odd_share=0.001), tmp_path)
    assert 0 < len(calls) < 150


def test_cells_that_exceed_the_database_are_read_by_row(tmp_path, monkeypatch):
    path = tmp_path / "notes.parquet"
    with connect() as database:
        database.sql("""
            select 'a' device, 1.7e9 + n t_event, n as value, repeat('x', if(n < 2000, 1, 9000)) || n note
            from range(8000) numbers(n)
        """).write_parquet(str(path), row_group_size=2048)
    monkeypatch.setattr(tables, "connect", partial(connect, memory_mb=96))
    _, readings = read_and_sort(InputFiles([path], TableOptions(), keep_conflicts=True), tmp_path)
    assert sum(part.count_readings() for part in readings.ordered()) == 8000
