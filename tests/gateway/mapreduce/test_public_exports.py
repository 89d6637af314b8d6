"""Jobs give known answers on tables in the forms that inverters, scrapers, meters and receivers write."""

import pytest

from birdhouse import query
from gateway.tables.columns.views import Wanted, view
from gateway.tables.options import TableOptions
from gateway.tables.selection import layouts_for
from gateway.tables.series import summary
from tests.gateway.tables.layouts import layout_of


def table(folder, *lines):
    path = folder / "a.csv"
    path.write_text("\n".join(lines) + "\n")
    return path


def test_headings_and_units_are_found_below_repeated_labels(tmp_path):
    header = [",roof,roof", ",model,model", ",3001,3001", ",Yield,Grid", ",Analog,Analog", ",[Wh],[W]"]
    layout = layout_of(
        table(tmp_path, *header, *(f"{day}.06.2025,5,1" for day in range(13, 30))), TableOptions()
    )
    assert [(field.name, field.unit) for field in layout.fields] == [("yield", "Wh"), ("grid", "W")]
    assert layout.columns[1].unit == "Wh"


@pytest.mark.parametrize("heading", ["river_level", "stage"])
@pytest.mark.integration
def test_values_with_attached_units_have_the_time_of_measurement(tmp_path, heading):
    rows = [f"2025-01-03T00:0{day}:00Z,{day}.5m,2025-01-0{day}T10:00:00Z" for day in (1, 2)]
    path = table(tmp_path, f"scrape_time,{heading},measurement_time", *rows)
    assert [row["max"] for row in query("hourly", path, parameters={"value": heading}).rows] == [1.5, 2.5]


@pytest.mark.integration
def test_rows_without_values_do_not_hide_the_column_that_separates_series(tmp_path):
    rows = []
    for n in range(10):
        taken, fed = (3, 1) if n > 7 else ("", "")
        rows += [f"{1_700_000_000 + n},in,{taken}", f"{1_700_000_000 + n},out,{fed}"]
    result = query("resample", table(tmp_path, "time,register,volume", *rows), parameters={"how": "sum"})
    assert [(row["device"], row["value"]) for row in result.rows] == [("in", 6), ("out", 2)]


def test_a_mapper_that_reads_other_fields_gets_the_usual_devices(tmp_path):
    path = table(tmp_path, "time,protocol,id,temp", *(f"{1_700_000_000 + n},5,{n % 2},9.5" for n in range(8)))
    wanted = Wanted(columns=("temp",), inspected=("temp",), attributes=("device",))
    (layout,) = layouts_for([path], TableOptions(), missed="leave", wanted=wanted)
    assert (
        summary([view(layout, wanted)], wanted=wanted) == "device from 'id'; time from 'time'; fields 'temp'"
    )
