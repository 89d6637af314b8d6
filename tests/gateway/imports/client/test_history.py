"""A running store remembers the sources of its imports, and can undo them."""

import json
import re
import shlex
from pathlib import Path

import pytest

from birdhouse import ImportFailed, InputError, TableOptions, import_files
from gateway.cluster.folder import TOKENS
from gateway.imports.client import bodies
from gateway.imports.client.checking import InputFiles
from gateway.imports.client.history import list_imports, undo_import
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.columns import roles
from tests.gateway.service.served import served
from tests.gateway.tables.layouts import layout_of
from tests.launcher import invoke
from underlay.security.credentials import Role, token_file

pytestmark = [pytest.mark.integration, pytest.mark.slow]

WEEK_1 = "2025-05-01 10:00,box1,10\n2025-05-01 11:00,box1,12\n"
WEEK_2 = WEEK_1 + "2025-05-08 10:00,box1,20\n2025-05-08 10:00,box2,30\n2025-05-08 11:00,box2,32\n"
LOG = "time,temperature\n2025-05-01 10:00,10\n2025-05-01 11:00,12\n"


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with served(tmp_path_factory.mktemp("history") / "data") as running:
        yield running


@pytest.fixture
def load(service, tmp_path, monkeypatch):
    """Writes and imports files. Afterwards, undoing all imports must leave no device."""
    monkeypatch.chdir(tmp_path)

    def write_and_import(files, *, source="", dry_run=False, on_progress=None, **options):
        for name, text in files.items():
            Path(name).parent.mkdir(exist_ok=True)
            Path(name).write_text(text, encoding="utf-8")
        table = TableOptions(**options)
        return import_files(
            files, service.folder, table=table, source=source, dry_run=dry_run, on_progress=on_progress
        )

    yield write_and_import
    for entry in list_imports(service.folder):
        if entry.state != "undone":
            undo_import(entry.id, service.folder)
    assert json.loads(service.request("/api/v1/devices")) == []


@pytest.mark.parametrize(
    ("header", "options"),
    [
        ("time,logger,temperature\n", {}),
        ("time,x,y\n", {"columns": "device=x,depth=y", "timezone": "Asia/Tokyo"}),
        ("time,x,y\n", {"columns": "device=x", "shape": "events", "kind": "visit"}),
    ],
)
def test_a_growing_log_counts_once(service, load, header, options):
    first = load({"week1.csv": header + WEEK_1}, **options)
    second = load({"week2.csv": (header + WEEK_2).replace(",", ";")})
    assert (second.new, second.known, second.devices) == (3, 2, ("box1", "box2"))
    assert second.remembered == (first.id,)
    assert undo_import(first.id, service.folder) == 0
    assert load({"week3.csv": header + WEEK_2}).new == 0


def test_a_row_that_was_cut_off_is_imported_once_it_is_complete(load):
    text = "time,temperature,humidity\n" + "".join(f"2025-05-01T1{n}:00Z,21.5,50\n" for n in range(4))
    assert load({"shed.csv": text.removesuffix("1.5,50\n")}).new == 6
    again = load({"shed.csv": text})
    assert (again.new, again.known) == (2, 6)


def test_overlapping_influx_exports_count_once(load):
    def export(hours):
        bounds = f"2025-05-01T0{hours[0]}:00:00Z,2025-05-01T0{hours[-1]}:59:00Z"
        rows = (f",,0,{bounds},2025-05-01T0{n}:30:00Z,{n}.5,level,garden,tank\n" for n in hours)
        return ",result,table,_start,_stop,_time,_value,_field,_measurement,device\n" + "".join(rows)

    assert load({"first.csv": export(range(8))}).new == 8
    assert load({"second.csv": export(range(2, 10))}).new == 2


def test_a_kind_that_the_cells_state_is_not_carried_over(load):
    export = "Date/Time,Unit,Value\n2025-05-01 10:00,{},20\n".format
    load({"nest.csv": export("C")}, timezone="Asia/Tokyo")
    later = load({"nest.csv": export("C"), "wet.csv": export("%RH")})
    assert (later.new, later.kinds) == (1, ("humidity", "temperature"))


def test_only_a_named_source_keeps_its_device(load):
    load({"may.csv": LOG}, device="shed", source="garden")
    assert load({"pond.csv": LOG.replace(",1", ",3")}, dry_run=True).devices == ("pond",)
    assert load({"june.csv": LOG}, source="garden").new == 0
    with pytest.raises(Ambiguous, match="as 'shed'"):
        load({"june.csv": LOG}, source="forest")
    assert not load({"june.csv": LOG.replace(",1", ",2")}, source="forest", dry_run=True).remembered


@pytest.mark.parametrize(
    ("text", "options", "name"),
    [
        (LOG, [{"device": "shed"}], "0.csv"),
        (LOG.replace("temperature", "value"), [{"kind": "rain"}], "other.csv"),
        (LOG, [{"timezone": "Asia/Tokyo"}, {"timezone": "Europe/Berlin"}], "other.csv"),
    ],
    ids=["device", "kind", "zone"],
)
def test_an_option_that_may_not_carry_over_is_a_question(load, text, options, name):
    for number, stated in enumerate(options):
        load({f"{number}.csv": text.replace(",1", f",{number + 2}")}, **stated)
    with pytest.raises(Ambiguous) as question:
        load({name: text})
    assert question.value.choices[0].options == TableOptions(**options[-1])
    later = text.replace("2025-", "2026-")  # The same instants would contradict the stored values.
    for choice in question.value.choices:
        load({name: later}, dry_run=True, **{key: getattr(choice.options, key) for key in options[0]})


def test_units_and_devices_do_not_depend_on_what_else_is_imported(load):
    power = "time,power,unit\n2025-05-01T10:00Z,2,kW\n"
    load({"a/log.csv": LOG, "b/log.csv": LOG.replace(",1", ",2"), "meter.csv": power})
    again = load({"a/log.csv": LOG, "meter.csv": power + "2025-05-01T11:00Z,500,W\n"})
    assert (again.new, again.devices) == (1, ("a.log", "meter"))
    box = {"a/box.csv": LOG.replace(",1", ",3")}
    load(box)
    assert load(box | {"b/box.csv": LOG.replace(",1", ",4")}).devices == ("b.box", "box")


def test_an_undone_import_is_forgotten(service, load):
    undo_import(load({"shed.csv": LOG}, columns="wind=temperature").id, service.folder)
    assert load({"shed.csv": LOG}).kinds == ("temperature",)


def test_an_interrupted_import_and_its_repetition_are_one(service, load, monkeypatch):
    def interrupt(progress):
        if progress.phase == "storing":
            raise KeyboardInterrupt

    monkeypatch.setattr(bodies, "READINGS_MAX", 1)
    files = {"nests.csv": "time,logger,temperature\n" + WEEK_2}
    with pytest.raises(KeyboardInterrupt):
        load(files, on_progress=interrupt)
    entry = list_imports(service.folder)[-1]
    assert (entry.state, entry.id) == ("incomplete", load(files).id)
    assert undo_import(entry.id, service.folder) == 5


def test_an_import_stops_when_it_is_undone(service, load):
    def undo(progress):
        if progress.phase == "storing":
            undo_import(list_imports(service.folder)[-1].id, service.folder)

    with pytest.raises(ImportFailed, match="undone before it finished"):
        load({"shed.csv": LOG}, on_progress=undo)


def test_the_commands_leave_every_file_name_to_import(service, load):
    def command(*words):
        return invoke([*words, "--dir", str(service.folder)])

    first = load({"undo": LOG}).id
    assert f"with the schema of import {first}" in command("import", "undo").stderr
    second, *_, rest = command("imports", "list").stdout.splitlines()[-1].split("  ")
    assert rest == "2 readings of undo from undo"
    assert "removed 0 readings" in command("imports", "undo", first).stdout
    assert json.loads(command("imports", "undo", second, "--json").stdout)["removed"] == 2
    for unknown in ("00000000", "../jobs"):
        with pytest.raises(InputError, match="there is no import"):
            undo_import(unknown, service.folder)


def test_an_import_asks_before_readings_decide_a_name(load):
    north = {"north/a.csv": "time,logger,temperature\n" + WEEK_1}
    both = north | {"south/a.csv": north["north/a.csv"].replace("box1,", "box1,-")}
    load(north)
    with pytest.raises(Ambiguous, match="south/") as raised:
        load(both)
    assert load(both, device=raised.value.choices[0].options.device).new == 2
    assert load(both).new == 0


def test_a_later_import_of_another_measurement_is_a_question(load):
    export = "_time,_value,_field,_measurement,device\n2025-05-01T{}:00:00Z,2,level,{},tank\n".format
    load({"a.csv": export(10, "garden")})
    roof = {"b.csv": export(11, "roof")}
    with pytest.raises(Ambiguous, match="'garden' in import") as raised:
        load(roof)
    assert load(roof, columns=raised.value.choices[0].options.columns).devices != ("tank",)


@pytest.mark.parametrize("heading", ["value", "mean"])
def test_the_stored_rows_show_a_measurement_that_an_import_did_not_list(load, monkeypatch, heading):
    def export(name, hour):
        return {"a.csv": f"name,time,device,{heading}\n{name},2025-05-01T{hour}:00:00Z,tank,2\n"}

    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("gateway.tables.columns.roles._INFLUX_SHELL", ())
        load(export("garden", 10))
    with pytest.raises(Ambiguous, match="'garden' in import") as raised:
        load(export("roof", 11))
    assert load(export("garden", 10)).new == 0
    assert load(export("garden", 12)).devices == ("tank",)
    assert load(export("roof", 11), columns=raised.value.choices[0].options.columns).devices != ("tank",)


def hourly(values):
    return "time,level\n" + "".join(f"2025-05-01 0{n}:00,{value}\n" for n, value in enumerate(values))


@pytest.mark.parametrize("options", [{}, {"source": "tank"}, {"shape": "events"}])
def test_a_growing_export_under_a_new_name_is_a_question(load, options):
    load({"w1.csv": hourly([1, 2, 3, 4])}, **options)
    assert load({"neighbour.csv": hourly([1, 2, 3, 5])}, **options).new == 4
    grown = {"w2.csv": hourly([1, 2, 3, 4, 5])}
    with pytest.raises(Ambiguous, match="as 'w1'") as raised:
        load(grown, **options)
    added = [load(grown, device=choice.options.device, **options).new for choice in raised.value.choices]
    assert added == [1, 5]


def minutely(values, start=0):
    return "time,level\n" + "".join(
        f"{1_750_000_000 + 60 * n},{value}\n" for n, value in enumerate(values, start)
    )


@pytest.mark.parametrize(
    ("values", "start"),
    [([0] * 5, 0), ([0, 7], 4), ([7] * 9000 + [0], -9000)],
    ids=["constant", "first row", "last row"],
)
def test_any_overlap_that_agrees_is_a_question(load, values, start):
    load({"north.csv": minutely([0] * 5)})
    folder = {"south.csv": minutely(values, start), "west.csv": minutely([3, 4])}
    with pytest.raises(Ambiguous, match="as 'north'") as raised:
        load(folder)
    assert load(folder, device=raised.value.choices[1].options.device, dry_run=True).devices == (
        "south",
        "west",
    )


def test_gauges_that_differ_only_after_a_dry_spell_are_two_devices(load):
    load({"north.csv": minutely([0] * 1100 + [1])})
    assert load({"south.csv": minutely([0] * 1100 + [2])}, dry_run=True).devices == ("south",)


def test_every_pair_of_a_file_and_a_device_is_compared(load):
    load({f"old{n:02}.csv": minutely([n, n + 1, n + 2]) for n in range(20)})
    with pytest.raises(Ambiguous, match="as 'old19'"):
        load({f"new{n:02}.csv": minutely([n, n + 1, n + 2]) for n in range(80, 18, -1)})


def test_printed_commands_have_the_store_but_not_the_token(service, load):
    token = token_file(service.folder / TOKENS, Role.ADMIN).read_text().strip()

    def message(*words):
        text = invoke(["import", *words, "--dir", str(service.folder), "--token", token]).stderr
        assert token not in text
        return text

    load({"shed.csv": LOG})
    Path("copy.csv").write_text(LOG)
    assert "--device shed" in message("copy.csv")
    command = message("shed.csv", "--timezone", "Asia/Tokyo").splitlines()[-1]
    assert "removed 2 readings" in invoke(shlex.split(command)[1:]).stdout


@pytest.mark.parametrize(
    "changed", [{"timezone": "Asia/Tokyo"}, {"time_format": "dmy"}, {"columns": "device=device+side"}]
)
def test_a_file_that_is_read_differently_needs_an_undo(service, load, changed):
    files = {"dam.csv": "time,device,side,level\n10/2/2019 04:00,dam,left,1.5\n"}
    first = load(files, time_format="mdy")
    with pytest.raises(InputError, match=f"birdhouse imports undo {first.id}"):
        load(files, **changed)
    assert import_files(files, service.folder, table=TableOptions(**changed), keep_conflicts=True).new == 1
    assert load(files, **changed).new == 0


@pytest.mark.parametrize(("heading", "code_page"), [("level", "cp1251"), ("уровень", "cp866")])
def test_a_later_file_keeps_the_code_page_unless_it_is_unicode(service, load, heading, code_page):
    path = Path("roof.csv")
    text = f"time,device,{heading}\n1700000000,Крыша,1.5\n"
    path.write_text(text, code_page)
    assert import_files(path, service.folder, table=TableOptions(encoding=code_page)).new == 1
    text += "1700000060,Крыша,2.5\n"
    for encoding, new_count in [(code_page, 1), ("utf-8", 0), (code_page, 0)]:
        path.write_text(text, encoding)
        assert import_files(path, service.folder).new == new_count


@pytest.mark.parametrize("cells", ["půda\n1700000000,dam", "level\n1700000000,Plzeň"])
def test_a_corrected_code_page_needs_an_undo(service, load, cells):
    path, czech = Path("soil.csv"), TableOptions(encoding="cp1250")
    path.write_text(f"time,device,{cells},1.5\n", "cp1250")
    first = import_files(path, service.folder)
    with pytest.raises(InputError, match=f"birdhouse imports undo {first.id}"):
        import_files(path, service.folder, table=czech)
    assert import_files(path, service.folder, table=czech, keep_conflicts=True).new == 1
    assert import_files(path, service.folder, table=czech).new == 0


def test_another_code_page_that_gives_the_same_text_is_a_repeat(service, load):
    path = Path("soil.csv")
    path.write_text("time,device,temperature (°C)\n1700000000,Köln,1.5\n", "cp1252")
    assert import_files(path, service.folder).new == 1
    assert import_files(path, service.folder, table=TableOptions(encoding="latin-1")).new == 0


def test_a_state_is_not_suggested_as_a_device(tmp_path):
    path = tmp_path / "pump.csv"
    rows = (f"2025-05-01 10:{n:02},pump,{n % 2},{n % 2 * 800 + n}.5\n" for n in range(20))
    path.write_text("time,device,prev_state,power\n" + "".join(rows))
    assert not [note for note in layout_of(path, TableOptions()).diagnostics if note.code == "mixed-series"]


def test_one_note_covers_all_remembered_schemas(load, service):
    files = {f"gauge{n}.csv": LOG.replace("temperature", f"rain{n}") for n in range(3)}
    first = load(files)
    inputs = InputFiles(
        list(files), TableOptions(), keep_conflicts=False, entries=list_imports(service.folder)
    )
    assert len(inputs.remembered) == 3
    (note,) = (each for each in inputs.diagnostics(6) if each.code == "remembered-schema")
    assert note.message == f"read gauge0.csv, gauge1.csv, gauge2.csv with the schema of import {first.id}"


@pytest.mark.parametrize("source", ["", "other"])
@pytest.mark.parametrize(("header", "cells"), [("rain", "0.5"), ("kind,value", "rain,0.5")])
def test_a_table_whose_row_id_was_stored_as_data_is_not_stored_twice(
    load, monkeypatch, header, cells, source
):
    rows = "".join(f"{n},2025-05-01 1{n}:00,box1,{cells}\n" for n in range(1, 9))
    files = {"log.csv": f"RowID,time,device,{header}\n{rows}"}
    with monkeypatch.context() as before_0_11:
        before_0_11.setattr(roles, "ROW_ID", re.compile("(?!)"))
        assert load(files).new >= 8
    assert load(files, source=source).new == 0


def test_importing_again_adds_only_the_longer_rows_that_an_earlier_release_skipped(load):
    rows = [
        f"2025-05-01 {hour:02}:00,{hour}.5,7" + (",8,9\n" if hour % 6 == 4 else "\n") for hour in range(24)
    ]
    columns = "t_event=1,temperature=2"
    load({"station.csv": "".join(row for row in rows if row.count(",") == 2)}, columns=columns)
    again = load({"station.csv": "".join(rows)}, columns=columns)
    assert (again.new, again.known) == (4, 20)


@pytest.mark.parametrize(
    "text",
    [
        "Time,Value,Time,Value\n2025-05-01T10:00Z,1,2025-05-01T14:00Z,7\n",
        "time,kind,value,kind,value\n2025-05-01T10:00Z,rain,1,wind,7\n",
    ],
)
def test_two_channels_with_equal_headings_are_imported_one_by_one(load, text):
    with pytest.raises(Ambiguous) as raised:
        load({"shed.csv": text})
    imports = [load({"shed.csv": text}, columns=each.options.columns) for each in raised.value.choices[:2]]
    assert [each.new for each in imports] == [1, 1]
    assert imports[0].kinds != imports[1].kinds
