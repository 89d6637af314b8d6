"""The search for rows near a clock change never misses one whose time occurs twice."""

from datetime import UTC, datetime, timedelta

import pytest

from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.parsing.repeated_hours import blocks_near_changes
from gateway.tables.parsing.rows import cells_of
from gateway.tables.parsing.times import RepeatedTime, table_zone, time_parser


@pytest.mark.parametrize(
    ("zone", "day", "form"),
    [
        ("Europe/Berlin", (2024, 10, 27), "%FT%T"),
        ("America/Havana", (2024, 11, 3), "%-d/%-m/%Y %-I:%M %p"),
        ("Australia/Lord_Howe", (2024, 4, 7), "%d.%m.%Y %-H:%M"),
        ("Europe/Berlin", (2024, 10, 27), "%d.%m.%Y %H.%M"),
    ],
)
def test_every_repeated_time_is_found_in_its_line(zone, day, form, tmp_path):
    end = datetime(*day, tzinfo=UTC) + timedelta(days=1)
    moments = [(end - timedelta(minutes=5 * n)).astimezone(table_zone(zone)) for n in range(4000, 0, -1)]
    path = tmp_path / "a.csv"
    path.write_text("".join(f"{moment:{form}},{'x' * 80}\n" for moment in moments))
    layout = Layout(names=("time", "note"), time=(0,), time_format="dmy", timezone=zone)
    parse = time_parser("dmy", zone)

    def repeated(found):
        for line, cells in (row for block in found for row in cells_of(block, ",")):
            try:
                parse(cells[0])
            except RepeatedTime:
                yield line, cells

    assert list(repeated(blocks_near_changes(path, layout))) == list(repeated(blocks(path, layout))) != []
