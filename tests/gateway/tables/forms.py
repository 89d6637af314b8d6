"""A small table, and functions that write rows in other file formats."""

import io
import json
import zipfile
from datetime import UTC, datetime
from pathlib import Path

import duckdb
import xlsxwriter

T = 1_718_458_200  # 2024-06-15T13:30Z
NAMES = ["device", "kind", "t_event", "value"]
HEADER = "device,kind,t_event,value\n"
PLAIN = f"{HEADER}Köln,t,{T},12.5\nroof,t,{T + 60},-3.25\n"
RIGHT = [("Köln", "t", T, 12.5), ("roof", "t", T + 60, -3.25)]


def workbook(rows):
    out = io.BytesIO()
    with xlsxwriter.Workbook(out, {"default_date_format": "d/m/yy h:mm", "remove_timezone": True}) as book:
        book.add_worksheet("About").write(0, 0, "My garden")
        sheet = book.add_worksheet("Data")
        sheet.write_row(2, 1, NAMES)
        for n, (device, kind, time_s, value) in enumerate(rows):
            sheet.write_row(3 + n, 1, [device, kind, datetime.fromtimestamp(time_s, UTC), value])
    return out.getvalue()


def parquet(rows):
    with duckdb.connect() as database:
        database.execute("create table t (device text, kind text, t_event timestamptz, value double)")
        database.executemany("insert into t values (?, ?, to_timestamp(?), ?)", rows)
        database.execute("copy t to 't.parquet'")
    return Path("t.parquet").read_bytes()


def json_list(rows):
    return json.dumps({"data": [dict(zip(NAMES, row, strict=True)) for row in rows]}, indent=1).encode()


def json_lines(rows):
    return "\n".join(json.dumps(dict(zip(NAMES, row, strict=True))) for row in rows).encode()


def zipped(data):
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w") as archive:
        archive.writestr("a.csv", data)
        archive.writestr("__MACOSX/._a.csv", "")
    return out.getvalue()
