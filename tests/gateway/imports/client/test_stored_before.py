"""A later import reads what is stored as it was stored, and everything else by today's rules."""

import re
from datetime import UTC, datetime
from pathlib import Path

import pytest

from birdhouse import TableOptions, import_files
from gateway.imports.client import usual_rows
from gateway.imports.client.history import admin_client, list_imports, undo_import
from gateway.imports.client.repeats import ReadDifferently
from gateway.imports.client.samples import StoredPages
from gateway.tables import selection
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.columns import roles
from gateway.tables.detecting.mixed_zones import ZoneSearch
from tests.gateway.service.served import served

pytestmark = [pytest.mark.integration, pytest.mark.slow]

START_S = 1_740_787_200


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with served(tmp_path_factory.mktemp("before") / "data") as running:
        yield running


@pytest.fixture
def load(service, tmp_path, monkeypatch):
    """Imports files, and returns the number of new readings."""
    monkeypatch.chdir(tmp_path)
    yield lambda *files, **arguments: import_files(list(files), service.folder, **arguments).new
    for entry in list_imports(service.folder):
        if entry.state != "undone":
            undo_import(entry.id, service.folder)


def written(name, heading, rows):
    """`rows` has the cells by the hour."""
    lines = (f"{START_S + 3600 * hour},box,{cells}\n" for hour, cells in rows.items())
    Path(name).write_text(f"time,device,{heading}\n{''.join(lines)}", "utf-8")
    return name


def kinds(service):
    entries = (entry for entry in list_imports(service.folder) if entry.state != "undone")
    return {kind for entry in entries for source in entry.sources for kind in source.kinds}


def stored_rows(service):
    pages = StoredPages(admin_client(service.folder, "", "", None))
    return [row for kind in kinds(service) for page in pages.covering(("box", kind), [0.0]) for row in page]


def hours_with_codes(service):
    stored = stored_rows(service)
    coded = (row for row in stored if re.search("-9999|-5572", str(row["payload"])))  # also as °C from °F
    return sorted((row["t_event"] - START_S) / 3600 for row in coded)


TABLES = [
    ("temperature,note", "{},dry"),
    ("Temp (°F)", "{}"),
    ("kind,value", "temperature,{}"),
    ("kind,value,depth", "temperature,20,{}"),
    ("Common name,Confidence,Lat", "Wren,0.5,{}"),
]


@pytest.mark.parametrize(("heading", "cells"), TABLES)
def test_a_growing_file_keeps_the_rows_that_are_stored_without_a_code(
    service, load, monkeypatch, heading, cells
):
    monkeypatch.setattr(usual_rows, "FILE_BYTES_MIN", 0)
    values = [50, -9999, 52, -20_000, -9999, 55]
    rows = {hour: cells.format(value) for hour, value in enumerate(values)}
    load(written("a.csv", heading, dict(list(rows.items())[:3])))
    assert load(written("a.csv", heading, rows)) > 0
    assert load("a.csv") == 0
    assert hours_with_codes(service) == [4]
    instants = [(row["kind"], row["t_event"]) for row in stored_rows(service)]
    assert len(instants) == len(set(instants))


def test_a_later_file_without_a_schema_follows_the_rule(service, load):
    load(written("a.csv", "level", {0: 1, 1: 2}))
    load(written("b.csv", "level", {2: 1, 3: -9999}))
    assert hours_with_codes(service) == []


@pytest.mark.parametrize("by_column", [False, True])
@pytest.mark.parametrize(("heading", "cells"), TABLES)
def test_only_rows_that_are_stored_with_a_code_keep_it(service, load, monkeypatch, heading, cells, by_column):
    if by_column:
        monkeypatch.setattr(usual_rows, "FILE_BYTES_MIN", 0)

    def file(name, *hours):
        return written(
            name, heading, {hour: cells.format(-9999 if hour % 3 == 1 else 50 + hour) for hour in hours}
        )

    old = [file("a.csv", 0, 1, 2), file("c.csv", 6, 7, 8)]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(selection, "with_codes", lambda _, layout, **__: layout)  # as before 0.11.0
        load(*old)
    assert load(*old) == 0
    assert load(file("b.csv", 3, 4, 5)) > 0
    assert load(file("all.csv", *range(9))) == 0
    assert load(file("all.csv", *range(12))) > 0
    assert hours_with_codes(service) == [1, 7]
    load("all.csv", replace=True)
    are_events = "Confidence" in heading  # which are never replaced
    assert hours_with_codes(service) == ([1, 7] if are_events else [])
    instants = [(row["kind"], row["t_event"]) for row in stored_rows(service)]
    assert len(instants) == len(set(instants))
    assert load("all.csv") == 0


def test_a_late_time_that_was_stored_as_utc_is_not_stored_again_in_its_zone(load):
    times = (datetime.fromtimestamp(START_S + 61 * n, UTC) for n in range(50_000))
    rows = (f"{time:%FT%T}{'+02:00' * (n != 31_234)},box,{n % 50}\n" for n, time in enumerate(times))
    Path("a.csv").write_text("time,device,level\n" + "".join(rows))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ZoneSearch, "finish", lambda _search, _path, layout: layout)  # as before 0.11.0
        assert load("a.csv") == 50_000
    with pytest.raises(Ambiguous, match="only some times have a zone"):
        load("a.csv")
    with pytest.raises(ReadDifferently):
        load("a.csv", table=TableOptions(timezone="UTC+02:00"))
    assert load("a.csv", table=TableOptions(timezone="UTC")) == 0


@pytest.fixture
def spellings(load):
    return written("a.csv", "Water.Temp.C", {0: 1, 1: 2}), written("b.csv", "Water Temp C", {2: 3, 3: 4})


def test_two_spellings_are_stored_as_one_kind_and_once(service, load, spellings):
    assert load(*spellings) == 4
    assert [load(*spellings), load(spellings[0]), load(spellings[0], source="other")] == [0, 0, 0]
    assert kinds(service) == {"water_temp_c"}


def test_a_new_spelling_joins_the_stored_one(service, load, spellings):
    assert [load(spellings[0]), load(*spellings), load(spellings[1])] == [2, 2, 0]
    assert kinds(service) == {"water.temp.c"}


def test_spellings_that_were_stored_apart_stay_so(service, load, spellings):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(selection, "with_one_spelling", lambda layouts, *_: layouts)  # as before 0.11.0
        load(*spellings)
    assert [load(*spellings), load(*spellings, source="other")] == [0, 0]
    assert kinds(service) == {"water.temp.c", "water_temp_c"}


def test_an_import_asks_once_which_column_is_the_time(load):
    rows = "2025-01-01 08:00,2025-05-01 08:00,20\n2025-01-02 08:00,2025-05-02 08:00,21\n"
    Path("a.csv").write_text(f"tested,sampled,temperature\n{rows}", "utf-8")
    with pytest.raises(Ambiguous, match="could be the time"):
        load("a.csv")
    assert load("a.csv", table=TableOptions(columns="t_event=sampled")) == 2
    assert load("a.csv") == 0


def test_channels_that_were_stored_with_one_time_are_not_stored_again(load):
    rows = (f"2025-05-14T0{n}:00Z,{n},2025-05-14T0{n}:30Z,{n + 7}\n" for n in range(5))
    Path("a.csv").write_text("time_a,rain,time_b,wind\n" + "".join(rows))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(roles, "are_channel_times", lambda *_: False)  # as before 0.11.0
        assert load("a.csv") > 0
    assert load("a.csv") == 0
