"""Dated files and sheets are stored once, however they are divided among imports."""

import shutil

import pytest

from birdhouse import TableOptions, import_files
from gateway.imports.client.history import list_imports, undo_import
from tests.gateway.service.served import served
from tests.gateway.tables.workbooks import csv_file, day_file, of_box, table, workbook

pytestmark = [pytest.mark.integration, pytest.mark.slow]


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with served(tmp_path_factory.mktemp("earlier") / "data") as running:
        yield running


@pytest.fixture
def load(service, tmp_path, monkeypatch):
    """Imports files, and returns the number of new readings and the devices."""
    monkeypatch.chdir(tmp_path)

    def imported(files, **options):
        result = import_files(files, service.folder, table=TableOptions(**options))
        return result.new, *result.devices

    yield imported
    for entry in list_imports(service.folder):
        if entry.state != "undone":
            undo_import(entry.id, service.folder)


def test_files_that_were_stored_as_devices_stay_so(load):
    days = [day_file(1), day_file(2)]
    assert load(days, device="{file}") == (8, "2025-03-01", "2025-03-02")  # as by 0.10.0
    shutil.move("meter", "moved")
    assert load("moved") == (0, "2025-03-01", "2025-03-02")
    shutil.move("moved", "meter")
    day_file(3)
    assert load("meter") == (4, "2025-03-01", "2025-03-02", "meter")
    assert load(day_file(4)) == (4, "meter")
    assert load("meter")[0] == 0


def test_single_days_continue_a_folder(load):
    assert load([day_file(1), day_file(2)]) == (8, "meter")
    assert load(day_file(2)) == (0, "meter")
    assert load(day_file(3)) == (4, "meter")


def test_an_import_each_day_gives_one_device(load):
    assert load(day_file(1)) == (4, "2025-03-01")
    assert load(day_file(2)) == (4, "2025-03-01")
    day_file(3)
    assert load("meter") == (4, "2025-03-01")
    assert load("meter") == (0, "2025-03-01")


def test_days_that_share_midnight_store_it_once(load):
    load(csv_file("meter/2025-03-01.csv", table([0, 12, 24])))
    assert load(csv_file("meter/2025-03-02.csv", table([24, 36, 48]))) == (2, "2025-03-01")


def test_another_logger_with_the_same_file_names_is_not_taken_for_the_first(load):
    load([day_file(1), day_file(2)], device="{file}")
    others = [day_file(day, "pond/2025-03-{day:02}.csv", offset=100) for day in (1, 2)]
    assert load(others) == (8, "pond")


def test_serial_numbers_that_look_like_dates_stay_apart(load):
    load(day_file(1, "logger_20240101.csv"))
    assert load(day_file(1, "logger_20240102.csv", offset=100)) == (4, "logger_20240102")


def test_the_other_sheets_are_added_to_the_first(load):
    book = workbook({"May": table([1, 2]), "June": table([3, 4])})
    assert load(book, sheet="May") == (2, "rain")  # as by 0.10.0
    assert load(book) == (2, "rain")
    assert load(book) == (0, "rain")


@pytest.mark.parametrize(
    ("saved", "devices"), [(list, ("rain", "rain.South")), (of_box, ("South.box", "box"))]
)
def test_the_first_of_several_loggers_keeps_its_device(load, saved, devices):
    sheets = {"North": saved(table([1, 2])), "South": saved(table([1, 2], 10))}
    book = workbook(sheets)
    load(book, sheet="North")
    assert load(book) == (2, *devices)
    assert load(book) == (0, *devices)


def downloads():
    """The third repeats the second, and continues it."""
    hours = {"03": range(10), "04": range(10, 20), "05": range(10, 30)}
    return [csv_file(f"logger/2025_{month}/pond.csv", table(own)) for month, own in hours.items()]


def test_overlapping_downloads_are_stored_once(load):
    first, second, third = downloads()
    assert load(second) == (10, "pond")
    assert load("logger") == (20, "pond")
    assert load(third) == load(first) == load("logger") == (0, "pond")


def test_downloads_that_were_stored_as_devices_stay_so(load):
    downloads()
    devices = ("2025_03.pond", "2025_04.pond", "2025_05.pond")
    assert load("logger", device="{file}") == (40, *devices)
    assert load("logger") == (0, *devices)


def test_a_later_download_continues_the_device_that_has_its_rows(load):
    first, second, _ = downloads()
    load([first, second], device="{file}")  # as by 0.10.0
    assert load("logger") == (10, "2025_03.pond", "2025_04.pond")
