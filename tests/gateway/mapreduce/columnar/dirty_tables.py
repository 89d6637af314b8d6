"""Generates tables with unusual and bad rows, in every container and layout."""

import gzip
import json
from datetime import UTC, datetime, timedelta
from itertools import product
from pathlib import Path
from random import Random

from msgspec.structs import replace

from gateway.mapreduce.inputs.splits import FileSplit
from gateway.tables.layout import Code, Field, Layout

ROWS = 90
HEADINGS = ("it's", "ta g", "select", "#1", "--", "rowid", "e0", "x); [*]", "Einheit °")
DEVICE, TAG, KIND, DATE, CLOCK, SEQUENCE, VALUE, OTHER, UNIT = range(len(HEADINGS))
CONTAINERS = ("text", "jsonl", "text", "parquet")
NAMES = [
    "cam10",
    " cam1 ",
    'a;,"b"',
    "two\nlines",
    "a\r\nb",
    "é",
    "e\u0301",
    "庭",
    "n" * 99,
    "",
    "o'x",
    "007",
]
NUMBERS = [
    *("", "-0", "-0.0", "007", "1", "1.0", "1e3", "1.5E-3", "-999", "-999.0", "NaN", "NA", "inf", "on", " 3"),
    *("1e-320", "1e100", "1_0", "+-1", "+2", "1,234", "1.234,5", "−4", "5 °F", "٣", "0x10", ".5", "5.", " "),
    *(2**53 + 1, 2**62, 1e22, 1e-5, True, None),
]
MISSING = ["", "", "", " ", "NA", "NA", "unavailable", "Unknown", "-999"]
TIMES = [
    "",
    "epoch",
    "infinity",
    "x",
    "1e3",
    "-5",
    "+-5",
    "1_0",
    "2024-02-30",
    "24:00:00",
    "23:59:60.5",
    "9e99",
]
DAMAGE = ["a", '"open', 'a"b', '"a"b', ' "a"', "\0", "\udcff", '"\r"', "a\rb", "a;,b", "\ufeff", "# note"]
NOTATIONS = [
    ("s", "", ""),
    ("ms", "", ""),
    ("iso", "%Y-%m-%dT%H:%M:%SZ", ""),
    ("iso", "%Y-%m-%d %H:%M:%S.%f", ""),
    ("iso", "%Y-%m-%d", "%H:%M:%S"),
    ("dmy", "%d.%m.%Y", "%H:%M"),
    ("mdy", "%m/%d/%y %I:%M:%S %p", ""),
    ("%d %m %Y %Hh%M", "%d %m %Y %Hh%M", ""),
    ("excel", "", ""),
]
"""A format, and the patterns of its two columns."""
CLOCK_CHANGES = [datetime(2024, *day, tzinfo=UTC) for day in ((10, 27), (10, 27), (3, 31), (4, 7))]


def dirty_files(seed: int, folder: Path, database, *, damage: bool, gaps: bool = False) -> list[FileSplit]:
    """Write one to three files with the same columns.

    `damage` adds stray quotes and control characters. With `gaps`, many values are missing, and the layout is
    that of a time-weighted job.
    """
    rng = Random(seed)
    notation = NOTATIONS[seed % len(NOTATIONS)]
    shared = _layout(rng, CONTAINERS[seed % len(CONTAINERS)], notation)
    if seed % 5 < 2:
        shared = _with_codes(shared)
    starts = CLOCK_CHANGES
    if gaps:
        # A time-weighted job fills every window between two rows, so all times must be close together.
        starts = CLOCK_CHANGES[:1]
        start_s = starts[0].timestamp()
        shared = replace(_with_gaps(rng, shared), time_range_s=(start_s - 86_400, start_s + 86_400))
    files = []
    for n in range(rng.choice([1, 1, 3])):
        path, rows = folder / f"it's [{n}]*", _rows(rng, shared, notation, starts)
        if gaps:
            for row, at in product(rows, (VALUE, OTHER)):
                if rng.random() < 0.4:
                    row[at] = rng.choice(MISSING)
        layout = replace(
            shared,
            device_name=f"cam{n}",
            device_prefix=shared.device_prefix and f"cam{n}/",
            second_pass=((rng.randrange(30, 60), 70),),
            packing=rng.choice(["", "", "gzip"]),
        )
        if layout.container == "text":
            path.write_bytes(_delimited(rng, layout, rows, damage))
        elif layout.container == "jsonl":
            path.write_text(_json_lines(rng, rows))
        else:
            _write_parquet(rng, database, rows, path)
        if layout.packing:
            path.write_bytes(gzip.compress(path.read_bytes()))
        files.append(FileSplit(str(path), 0, path.stat().st_size, layout=layout))
    return files


def _layout(rng, container, notation):
    wide = rng.random() < 0.3
    numeric, text = rng.choice([(True, False), (False, False), (False, True)])
    fields = [
        Field("t" if wide else "value", VALUE, "°F"),
        Field("x", OTHER, "", numeric or wide, text and not wide),
    ]
    if not wide:
        fields = rng.choice([fields, fields, [*fields, Field("unit", UNIT, numeric=False)], []])
    layout = Layout(
        container,
        names=HEADINGS,
        device=rng.choice([DEVICE, DEVICE, -1]),
        tags=rng.choice([(), (TAG,)]),
        device_prefix=rng.choice(["", "", "file/"]),
        kind=-1 if wide else rng.choice([KIND, -1]),
        kind_name="t",
        time=(DATE, CLOCK) if notation[2] else (DATE,),
        time_format=notation[0],
        time_range_s=rng.choice([None, (1e9, 2e9)]) if notation[0] == "s" else None,
        timezone=rng.choice(["", "Europe/Berlin", "Europe/Berlin", "Australia/Lord_Howe"]),
        sequence=rng.choice([-1, SEQUENCE]),
        t_gen=rng.choice([-1, SEQUENCE]),
        fields=tuple(fields),
        named=rng.choice([(), (Field("Tag", TAG, numeric=False, text=True),)]) if fields else (),
        wide=wide,
        missing=rng.choice([(), ("-999", "2", "on")]),
        unit=rng.choice([-1, UNIT]),
        units=rng.choice([{}, {"t": {"°F": "°C", "K": "°C"}}, {"": {"°F": "K"}}]),
    )
    if container != "text":
        return layout
    separator, decimal = rng.choice([",.", ",.", ";,", ";,", "\t.", "|.", " .", "'."])
    return replace(
        layout,
        separator=separator,
        decimal=decimal,
        first_line=2,
        encoding=rng.choice(["utf-8", "utf-8", "utf-8", "cp1252", "utf-16"]),
        sections=rng.choice([(), (), (), ((70, 9, (1, 0, 2, 3, 4, 5, 7, 6, -1)),)]),
    )


def _with_codes(layout):
    """Make some frequent numbers error codes: in one column, for one kind, and for all but one kind."""
    codes = [Code(OTHER, "", 3, "dropped"), Code(VALUE, "", -4, "dropped")]
    if layout.kind >= 0:
        codes += [
            Code(VALUE, "t", 5, "dropped"),
            Code(VALUE, "h", 6, "dropped"),
            Code(VALUE, "t", -4, "amid"),
        ]
    return replace(layout, codes=tuple(codes), missing=(*layout.missing, "x=-1", "t=7"))


def _with_gaps(rng, layout):
    """A wide table, perhaps read by row, or a long one. A column of mixed text keeps its markers as words."""
    shape = rng.choice(["wide", "wide", "by row", "long"])
    wide = shape == "wide"
    fields = (
        Field("t" if wide else "value", VALUE, "°F", numeric=rng.random() < 0.6),
        Field("x", OTHER, numeric=rng.random() < 0.6),
    )
    named = layout.named
    if wide and rng.random() < 0.5:
        named += fields[1:]
    kind = layout.kind if shape == "long" else -1
    return replace(layout, wide=wide, gaps=shape != "long", kind=kind, fields=fields, named=named)


def _rows(rng, layout, notation, starts):
    odd, start = rng.choice([0, 0.03, 0.1]), rng.choice(starts)
    names = rng.choice([NAMES, [" cam1", "é", ""]])

    def cell(usual, unusual):
        return rng.choice(unusual) if rng.random() < odd else usual

    def number():
        value = round(rng.uniform(-9, 9), rng.choice([None, 0, 1, 2, 16]))
        return cell(value if layout.decimal == "." else str(value).replace(".", ","), NUMBERS)

    rows = []
    for n in range(ROWS):
        moment = start + timedelta(seconds=n * 197.123457)
        time_s = moment.timestamp()
        unix = {
            "s": str(time_s).replace(".", layout.decimal),
            "ms": int(time_s * 1e3),
            "excel": time_s / 86400 + 25569,
        }
        row = [cell(f"cam{n % 3}", names), cell(f"0{n % 2}", names), cell("t", ["h", " t", ""])]
        row += [cell(unix.get(notation[0], moment.strftime(notation[1])), TIMES)]
        row += [cell(moment.strftime(notation[2] or "-"), TIMES), cell(n, ["", "3.0", "1.5", "1_0", 2**60])]
        rows.append([*row, number(), number(), cell(["°C", "degF"][n % 2], ["", "K", " f", "lux"])])
    return rows


def _delimited(rng, layout, rows, damage):
    quote_all, ragged = rng.random() < 0.2, rng.choice([0, 0.05])

    def written(cell):
        needs_quotes = quote_all or any(sign in cell for sign in f'"\n{layout.separator}')
        return '"' + cell.replace('"', '""') + '"' if needs_quotes else cell

    lines = []
    for row in [HEADINGS, *rows]:
        if lines and rng.random() < ragged:
            row = rng.choice([row[: rng.randrange(9)], [*row, ""], [*row, "more"], HEADINGS, []])
        cells = [written(str(cell)) for cell in row]
        if damage and lines and cells and rng.random() < 0.03:
            cells[rng.randrange(len(cells))] = rng.choice(DAMAGE)
        lines.append(layout.separator.join(cells))
    text = rng.choice(["\n", "\r\n"]).join(lines)
    return text.encode(layout.encoding, "surrogateescape" if layout.encoding == "utf-8" else "replace")


def _json_lines(rng, rows):
    odd, lines = rng.choice([0, 0.05]), []
    for row in rows:
        pairs = list(zip(HEADINGS, row, strict=True))
        if rng.random() < odd:
            pairs = rng.choice([pairs[::-1], pairs[1:], [*pairs, ("more", {"a": [1]})], []])
        line = json.dumps(dict(pairs)) if pairs else ""
        lines.append(line[: len(line) // 2] if odd and len(lines) % 41 == 40 else line)  # as by a power cut
    return "\n".join(lines)


def _write_parquet(rng, database, rows, path):
    types = ["varchar"] * len(HEADINGS)
    for at in (SEQUENCE, VALUE, OTHER):
        types[at] = rng.choice(["varchar", "double", "double", "float", "bigint", "decimal(9, 3)"])
    if any(str(row[DATE]).startswith("2024-") and ":" in row[DATE] for row in rows):
        types[DATE] = rng.choice(["varchar", "timestamp", "timestamptz", "timestamp_ns"])
    elif any(isinstance(row[DATE], int) for row in rows):
        types[DATE] = rng.choice(["bigint", "double"])
    columns = [f'try_cast(r[{at + 1}] as {types[at]}) as "{name}"' for at, name in enumerate(HEADINGS)]
    database.execute(
        f"""copy (select {", ".join(columns)} from (select unnest(from_json($1, '[["varchar"]]')) r))
        to $2 (format parquet)""",
        [json.dumps(rows), str(path)],
    ).fetchall()
