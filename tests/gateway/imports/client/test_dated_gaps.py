"""No value is held across a gap between dated files, whether a job reads the files or an import of them."""

import json
from pathlib import Path

import pytest

from birdhouse import import_files
from gateway.imports.client.history import admin_client, list_imports, undo_import
from gateway.imports.server.undo import STEPS_MAX
from gateway.mapreduce.api.job_runs import run
from gateway.mapreduce.compute import input_size
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from tests.gateway.service.served import served

pytestmark = pytest.mark.integration

WIDE = "time,power\n", "{time},{value}\n"
LONG = "time,device,kind,value\n", "{time},kiln,power,{value}\n"
MORNING = range(9 * 60, 11 * 60 + 1, 10)
WHOLE_DAY = range(0, 24 * 60, 60)


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(scope="module", params=[[], ["--pack"]], ids=["loose", "packed"])
def service(request, tmp_path_factory):
    with served(tmp_path_factory.mktemp("gaps") / "data", *request.param) as running:
        yield running


@pytest.fixture
def store(service):
    yield service.folder
    for entry in list_imports(service.folder):
        if entry.state != "undone":
            undo_import(entry.id, service.folder)


def day_file(day, minutes=MORNING, form=WIDE, value=lambda day, minute: 3000):
    header, row = form
    path = Path(f"kiln_2025-06-0{day}.csv")
    times = {minute: f"2025-06-0{day}T{minute // 60:02}:{minute % 60:02}Z" for minute in minutes}
    path.write_text(header + "".join(row.format(time=times[at], value=value(day, at)) for at in times))
    return path


def daily(**settings):
    return ready_made("resample", {"how": "integral", "window": "1d"} | settings)


def cells(result, name="value"):
    return [row[name] for _, row in sorted(result.rows(), key=lambda pair: pair[0])]


def over_store(folder, **settings):
    return cells(run(daily(**settings), "birdhouse", [], at=admin_client(folder, "", "", None)).result)


@pytest.mark.parametrize("by_columns", [False, True])
@pytest.mark.parametrize("form", [WIDE, LONG], ids=["wide", "long"])
@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({}, [6000, 6000, 6000]),
        ({"how": "time_on"}, [2, 2, 2]),
        ({"value": "power"}, [6000, 6000, 6000]),
        ({"since": "2025-06-01T12:00", "until": "2025-06-02T08:00"}, [None, None]),
        ({"since": "2025-06-02", "until": "2025-06-03"}, [6000]),
        ({"interval_start": "10min"}, [6500, 6500, 6500]),
        ({"gap_max": "1d"}, [45000, 72000, 33000]),
    ],
)
def test_a_kiln_uses_nothing_between_its_runs(monkeypatch, by_columns, form, settings, expected):
    if by_columns:
        monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    files = [day_file(day, form=form) for day in (1, 2, 3)]
    assert cells(run_local(daily(**settings), files, split_bytes=200)) == expected


@pytest.mark.parametrize(
    ("first", "second", "hours"),
    [
        ([1380, 1390], [50, 60], [1, 1]),
        ([1380, 1390], [51, 60], [1 / 6, 0.15]),
        ([1380, 1390], [51, 60, 71], [1, 71 / 60]),
        ([1380], [600], [1, 10]),
    ],
    ids=["ten steps", "over ten steps", "a longer step in the second file", "no steps"],
)
def test_a_gap_is_over_ten_times_the_longest_step(first, second, hours):
    assert cells(run_local(daily(how="time_on"), [day_file(1, first), day_file(2, second)])) == hours


def test_a_counter_counts_its_step_across_a_gap():
    files = [day_file(day, value=lambda day, minute: 1440 * day + minute) for day in (1, 3)]
    result = run_local(daily(how="increase"), files)
    assert cells(result) == [120, None, 2880]
    assert cells(result, "coverage") == [1 / 12, 0, 1 / 12]


@pytest.mark.slow
@pytest.mark.parametrize("form", [WIDE, LONG], ids=["wide", "long"])
@pytest.mark.parametrize("imports", [[[1, 2, 3]], [[1], [2], [3]], [[3], [1], [2]]], ids=str)
def test_the_store_has_the_gaps_however_the_files_are_imported(store, form, imports):
    for days in imports:
        assert import_files([day_file(day, form=form) for day in days], store).new == 13 * len(days)
    assert over_store(store) == over_store(store, value="power") == [6000, 6000, 6000]
    assert import_files([day_file(day, form=form) for day in (1, 2, 3)], store).new == 0
    assert over_store(store) == [6000, 6000, 6000]


@pytest.mark.slow
def test_a_later_import_fills_a_gap_until_it_is_undone(store):
    first, second, third = (day_file(day, WHOLE_DAY) for day in (1, 2, 3))
    import_files([first, third], store)
    assert over_store(store, how="time_on") == [23, None, 23]
    later = import_files(second, store)
    assert over_store(store, how="time_on") == [24, 24, 23]
    undo_import(later.id, store)
    assert over_store(store, how="time_on") == [23, None, 23]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("form", "settings"),
    [
        (("time,power,volt,site\n", "{time},{value},230,north\n"), {"value": "power", "by": "site"}),
        (("time,station_ID,kind,value\n", "{time},s1,power,{value}\n"), {"by": "station_ID"}),
    ],
    ids=["a key from a wide table", "a key from a long table"],
)
def test_a_gap_applies_to_the_columns_that_a_job_names(store, form, settings):
    files = [day_file(day, form=form) for day in (1, 2)]
    import_files(files, store)
    assert cells(run_local(daily(**settings), files)) == [6000, 6000]
    assert over_store(store, **settings) == [6000, 6000]


TWO_KINDS = (
    "time,kind,value,volt,phase\n",
    "{time},power,{value},230,a\n{time},spare,5,12,b\n",
)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"value": "volt"}, [460, 460, 24, 24]),
        ({"value": "Volt"}, [460, 460, 24, 24]),
        ({"value": "volt", "by": "phase"}, [460, 460, 24, 24]),
        ({"value": "power"}, [6000, 6000]),
        ({"value": "power", "by": "phase"}, [6000, 6000]),
        ({"value": "volt", "kind": "power", "gap_max": "1d"}, [3450, 2530]),
    ],
    ids=str,
)
def test_a_gap_applies_to_the_further_columns_of_its_own_series(store, settings, expected):
    files = [day_file(day, form=TWO_KINDS) for day in (1, 2)]
    import_files(files, store)
    assert cells(run_local(daily(**settings), files)) == expected
    assert over_store(store, **settings) == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("order", "undone", "minutes"),
    [
        pytest.param((1, 2, 3), 2, WHOLE_DAY, id="a gap opens"),
        pytest.param((1, 2, 3), 2, MORNING, id="two gaps become one"),
        pytest.param((1, 2, 3), 1, MORNING, id="the run before a gap"),
        pytest.param((3, 2, 1), 3, MORNING, id="the run after a gap"),
        pytest.param((1, 3, 2), 3, WHOLE_DAY, id="the run after a filled gap"),
    ],
)
def test_an_undo_leaves_the_gaps_of_the_remaining_files(store, order, undone, minutes):
    files = {day: day_file(day, minutes) for day in order}
    ids = {day: import_files(file, store).id for day, file in files.items()}
    answer = admin_client(store, "", "", None).request("DELETE", f"/api/v1/imports/{ids[undone]}")
    assert json.loads(answer) == {"state": "undone", "removed": len(minutes)}
    remaining = [file for day, file in files.items() if day != undone]
    for settings in ({"until": "2025-06-05"}, {"gap_max": "2d"}):
        assert over_store(store, **settings) == cells(run_local(daily(**settings), remaining))
    import_files(files[undone], store)
    assert over_store(store) == cells(run_local(daily(), list(files.values())))


@pytest.mark.slow
def test_an_undo_corrects_more_gaps_than_one_request_has_steps(store):
    kinds = range(STEPS_MAX + 5)
    form = "time," + ",".join(f"oven{n}" for n in kinds) + "\n", "{time}" + ",{value}" * len(kinds) + "\n"
    ids = [import_files(day_file(day, WHOLE_DAY, form), store).id for day in (1, 2, 3)]
    undo_import(ids[1], store)
    assert over_store(store, how="time_on") == [23, None, 23] * len(kinds)
