"""A table's meaning depends neither on the job, nor on how many of its rows have been written."""

from contextlib import suppress

import pytest
from msgspec.structs import replace

from gateway.mapreduce.api.job_runs import source_of
from gateway.mapreduce.inputs.splits import plan_inputs
from gateway.mapreduce.loading.job_input import expected_input
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.columns.views import Wanted
from gateway.tables.opening.blocks import blocks
from gateway.tables.options import TableOptions
from gateway.tables.parsing.rows import Reading, readings
from gateway.tables.selection import layouts_for
from tests.gateway.tables.forms import T
from tests.gateway.tables.layouts import layout_of

HEADINGS = ["logger,note", "station,sensor", "site,channel", "device,lage", "ort,id", "site,species"]
JOBS = [
    ("hourly", {}),
    ("hourly", {"kind": "Confidence"}),
    ("hourly", {"value": "temperature"}),
    ("count", {}),
    ("count", {"by": "device,Confidence"}),
    ("devices", {}),
]


def growing_log(path, headings, rows=10, labels="ab"):
    """One sensor at first. Then a second one appears in each column, at the same instants."""
    one, other = labels
    cells = [(0, one, one), (1, one, one)]
    cells += [(step, first, second) for step in (2, 3) for first in (one, other) for second in (one, other)]
    lines = [f"{T + step},{first},{second},{n}.5,0.{n}1\n" for n, (step, first, second) in enumerate(cells)]
    path.write_text(f"time,{headings},temperature,Confidence\n" + "".join(lines[:rows]))
    return path


def series_of(path, layout):
    return [
        (row.device, row.kind, row.value) for row in readings(layout, blocks(path, layout), Reading, print)
    ]


@pytest.mark.parametrize("labels", ["ab", "12"])
@pytest.mark.parametrize("headings", HEADINGS)
def test_the_first_rows_have_the_names_that_they_have_in_the_whole_file(tmp_path, headings, labels):
    path = growing_log(tmp_path / "a.csv", headings, labels=labels)
    whole = series_of(path, layout_of(path, TableOptions()))
    for rows in (1, 2, 4):
        first = series_of(growing_log(path, headings, rows, labels), layout_of(path, TableOptions()))
        assert first == whole[: len(first)] != []


@pytest.mark.parametrize("headings", HEADINGS)
def test_every_job_gets_the_same_roles_and_types_or_asks(tmp_path, headings):
    def meaning(layout):
        return layout.time, layout.device, layout.tags, layout.device_name, layout.columns

    path = growing_log(tmp_path / "a.csv", headings)
    alone, meanings = layout_of(path, TableOptions()), []
    for job, parameters in JOBS:
        with suppress(Ambiguous):
            expected = expected_input(source_of(job, parameters, TableOptions()))
            if expected.missed_keys == "add-or-stop":  # `job_names` would answer a clear question
                expected = replace(expected, missed_keys="stop")
            plan = plan_inputs([path], expected)
            meanings.append(meaning(plan.files[0].layout))
    assert set(meanings) == {meaning(alone)}
    assert alone.questions or len(meanings) == len(JOBS)


@pytest.mark.parametrize(
    ("header", "row", "job", "expected"),
    [
        ("logger,t", "box1,1", {}, ("box1", "t", 1)),
        ("room,outside", "21,5", {}, ("a", "room", 21)),
        ("state", "1", {"kind": "power"}, ("a", "power", 1)),
        ("state (°C)", "1", {"wanted": Wanted(strings=("temperature",))}, ("a", "temperature", 1)),
        ("state,level", "1,2", {"kind": "level"}, ("a", "level", 2)),
        ("kind,state,level", "level,1,2", {"kind": "level"}, ("a", "level", 2)),
        ("reading,battery", "1,2", {"kind": "level"}, ("a", "level", 1)),
        ("data.level", "1", {"kind": "level"}, ("a", "level", 1)),
        ("PM1.0", "1", {"kind": "pm10", "wanted": Wanted(kinds=("pm10",))}, ("a", "pm1.0", 1)),
        (
            "station,sensor,t",
            "n,air,1",
            {"missed": "leave", "wanted": Wanted(columns=("sensor",))},
            ("n", "t", 1),
        ),
    ],
)
def test_a_job_names_what_detection_leaves_open(tmp_path, header, row, job, expected):
    (path := tmp_path / "a.csv").write_text(f"time,{header}\n{T},{row}\n")
    assert expected in series_of(path, layouts_for([path], TableOptions(), **job)[0])


def test_two_loggers_at_one_site_stay_apart(tmp_path):
    paths = [tmp_path / "a.csv", tmp_path / "b.csv"]
    for n, path in enumerate(paths):
        path.write_text(f"time,site,t\n{T + n},oak,1\n{T + n + 60},oak,2\n")
    assert [layout.device_prefix for layout in layouts_for(paths, TableOptions())] == ["a/", "b/"]


def test_row_numbers_are_bookkeeping(tmp_path):
    (path := tmp_path / "a.csv").write_text(f"No.,time,t\n1,{T},5\n")
    assert layout_of(path, TableOptions()).bookkeeping == (0,)
