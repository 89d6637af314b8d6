"""Another value for a stored instant stops an import, which can replace it or keep both."""

import json
import re
import shlex
from contextlib import suppress
from itertools import count
from random import Random

import pytest

from birdhouse import InputError, TableOptions, import_files, undo_import
from gateway.api_client import ApiClient
from gateway.imports.client import bodies, upload
from gateway.tables.ambiguity import Ambiguous
from tests.gateway.service.served import served
from tests.launcher import invoke

pytestmark = pytest.mark.integration

START_S = 1_748_736_000
DEVICES = (f"gauge{number}" for number in count())


@pytest.fixture(scope="module", params=[(), ("--pack",)], ids=["loose", "packed"])
def service(request, tmp_path_factory):
    with served(tmp_path_factory.mktemp("conflicts") / "data", *request.param) as running:
        yield running


class Gauge:
    """A device of its own in the shared store. A row begins with its minute."""

    def __init__(self, service, folder):
        self.service, self.name, self._paths = service, next(DEVICES), (folder / f"{n}.csv" for n in count())

    def file(self, header, rows):
        path = next(self._paths)
        lines = [",".join(map(str, (START_S + 60 * minute, self.name, *cells))) for minute, *cells in rows]
        path.write_text("\n".join([f"time,device,{header}", *lines, ""]))
        return path

    def load(self, header, rows, **options):
        return import_files(self.file(header, rows), self.service.folder, source=self.name, **options)

    def stored(self, kind="rain"):
        lines = self.service.request(f"/api/v1/devices/{self.name}/{kind}/observations?format=ndjson")
        rows = map(json.loads, lines.splitlines())
        return [((row["t_event"] - START_S) / 60, row["payload"]) for row in rows]


@pytest.fixture
def gauge(service, tmp_path):
    return Gauge(service, tmp_path)


@pytest.mark.parametrize(("choice", "total"), [(0, 10), (1, 12)], ids=["replace", "keep both"])
def test_each_printed_command_gives_its_sum(gauge, choice, total):
    gauge.load("rain", [(0, 1), (1, 2)])
    corrected = gauge.file("rain", [(1, 4), (2, 5)])
    refused = invoke(["import", corrected, "--dir", gauge.service.folder])
    assert refused.exit_code == 2
    pair = f"at 2025-06-01T00:01:00Z, {gauge.name} rain is stored as 2, and the files have 4"
    assert pair in " ".join(refused.output.split())
    assert gauge.stored() == [(0, 1), (1, 2)]

    commands = [line for line in refused.output.splitlines() if line.startswith("  birdhouse ")]
    assert invoke(shlex.split(commands[choice])[1:]).exit_code == 0
    assert sum(value for _, value in gauge.stored()) == total
    assert import_files(corrected, gauge.service.folder).new == 0


@pytest.mark.parametrize("seed", range(3))
def test_the_store_follows_a_dictionary_through_any_downloads(gauge, seed):
    rng, expected = Random(seed), {}
    for _ in range(6):
        first, size, step = rng.randrange(50), rng.choice((5, 40, 1500)), rng.choice((1, 1, 7))
        wrong_ratio = rng.choice((0, 0.02, 1))
        rows = {
            minute: expected.get(minute, minute % 9) + (rng.random() < wrong_ratio) / 2
            for minute in range(first, first + size * step, step)
        }
        differing = sum(expected.get(minute, value) != value for minute, value in rows.items())
        if differing:
            with pytest.raises(Ambiguous, match=f"another value for {differing:,} reading"):
                gauge.load("rain", rows.items(), dry_run=rng.random() < 0.5)
        assert gauge.load("rain", rows.items(), replace=bool(differing)).replaced == differing
        expected |= rows
        assert gauge.stored() == sorted(expected.items())


def test_a_replaced_row_has_the_new_note_and_its_other_values(gauge):
    header = "rain,temperature (°F),note"
    gauge.load(header, [(0, 1, 50.1, "ok"), (1, 2, 51.3, "blocked"), (2, 3, 52.7, "blocked")])
    assert gauge.load(header, [(1, 4, 51.3, "cleaned"), (2, 3, 60.1, "")], replace=True).replaced == 2
    query = f"select * exclude (time, device) from source.{gauge.name} order by time"
    result = invoke(["job", "sql", query, "--dir", gauge.service.folder, "--format", "csv"])
    assert result.stdout.splitlines()[1:] == ["1,50.1,ok", "4,51.3,cleaned", "3,60.1,"], result.output


def test_a_live_reading_is_compared_and_replaced_as_the_latest_value(gauge):
    body = json.dumps({"time": START_S, "value": 2}).encode()
    gauge.service.patiently(f"/api/v1/topics/birdhouse/{gauge.name}/rain", body)
    assert gauge.load("rain", [(0, 2.0)]).new == 0
    with pytest.raises(Ambiguous, match="replace=True"):
        gauge.load("rain", [(0, 3)])
    gauge.load("rain", [(0, 3)], replace=True)
    assert json.loads(gauge.service.request(f"/api/v1/devices/{gauge.name}/rain/latest"))["payload"] == 3


def test_replace_also_settles_values_that_were_both_kept(gauge):
    gauge.load("rain", [(0, 1), (1, 2)])
    kept = gauge.load("rain", [(1, 4)], keep_conflicts=True)
    assert gauge.load("rain", [(1, 2)], replace=True).replaced == 1
    assert undo_import(kept.id, gauge.service.folder) == 0
    assert gauge.stored() == [(0, 1), (1, 2)]


@pytest.mark.parametrize("size", [20, 300])
def test_an_interrupted_replacement_leaves_each_instant_its_old_or_its_new_value(gauge, monkeypatch, size):
    """The import dies before each of its writes in turn."""
    request = ApiClient.request
    values = {minute: minute + 0.5 for minute in range(size)}
    gauge.load("rain", values.items())
    monkeypatch.setattr(bodies, "READINGS_MAX", 8)
    monkeypatch.setattr(bodies, "ROWS_MAX", 100)
    monkeypatch.setattr(bodies, "BLOCKS_MAX", 1)
    monkeypatch.setattr(upload, "REQUESTS", 1)
    for writes_max in count():
        writes = count()

        def die(client, method, path, *rest, writes=writes, writes_max=writes_max, **options):
            if re.search("readings|replacements|deletions", path) and next(writes) >= writes_max:
                raise KeyboardInterrupt
            return request(client, method, path, *rest, **options)

        with monkeypatch.context() as patched, suppress(KeyboardInterrupt):
            patched.setattr(ApiClient, "request", die)
            gauge.load("rain", [(minute, value + 1000) for minute, value in values.items()], replace=True)
            break
        assert [(minute, value % 1000) for minute, value in gauge.stored()] == list(values.items())
    assert writes_max > 2
    assert gauge.stored() == [(minute, value + 1000) for minute, value in values.items()]


@pytest.mark.parametrize("seed", range(2))
def test_replace_gives_an_instant_exactly_the_rows_of_the_file(gauge, seed):
    """A logger has several readings a second, and some are equal."""
    rng = Random(seed)
    for _ in range(4):
        rows = [(minute, rng.randint(2, 4)) for minute in range(40) for _ in range(rng.randint(1, 4))]
        gauge.load("rain", rows, replace=True)
        assert sorted(gauge.stored()) == sorted(rows)
        assert gauge.load("rain", rows).new == 0


def test_a_correction_of_one_of_two_equal_rows_is_a_conflict(gauge):
    gauge.load("rain", [(0, 5), (0, 5), (0, 7)])
    with pytest.raises(Ambiguous, match="stored as 5, and the files have 6"):
        gauge.load("rain", [(0, 6), (0, 5), (0, 7)])


def test_events_contradict_nothing(gauge):
    events = TableOptions(shape="events")
    gauge.load("bird", [(0, "tit")], table=events)
    assert gauge.load("bird", [(0, "wren")], table=events).new == 1


@pytest.mark.parametrize("size", [5, 100])
@pytest.mark.parametrize("marker", ["NaN", -9999])
@pytest.mark.parametrize(
    ("header", "cells"),
    [("rain,wind", lambda rain: (rain, 1)), ("kind,value", lambda rain: ("rain", rain))],
    ids=["wide", "long"],
)
def test_a_value_fills_a_gap_but_a_missing_value_withdraws_one(gauge, header, cells, marker, size):
    def load(missing, **options):
        rows = [(minute, *cells(marker if minute in missing else minute)) for minute in range(size)]
        return gauge.load(header, rows, **options)

    load({1})
    assert load(()).new == 1
    with pytest.raises(Ambiguous, match=r"for 2 readings: .* and the files have no value"):
        load({2, 3})
    load({2, 3}, replace=True)
    numbers = [value for _, value in gauge.stored() if isinstance(value, int)]
    assert numbers == [minute for minute in range(size) if minute not in (2, 3)]


def test_a_number_that_a_spreadsheet_has_rounded_is_the_same_reading(gauge):
    gauge.load("rain", [(0, "0.10544100000000002"), (1, 2)])
    assert gauge.load("rain", [(0, 0.105441), (1, 2)]).new == 0
    with pytest.raises(Ambiguous):
        gauge.load("rain", [(0, 0.10544100001), (1, 2)])


@pytest.mark.parametrize("size", [3, 100])
def test_a_further_column_makes_no_further_reading_but_a_changed_cell_does(gauge, size):
    def load(header, *cells, **options):
        rows = [(minute, "rain", minute, *cells) for minute in range(size)]
        return import_files(gauge.file(header, rows), gauge.service.folder, **options)

    load("kind,value")
    assert load("kind,value,quality", "raw").new == 0
    assert load("kind,value,quality", "raw", replace=True).replaced == size
    assert [load("kind,value").new, load("kind,value,remark", "dry").new] == [0, 0]
    for cell in ("checked", ""):
        with pytest.raises(Ambiguous):
            load("kind,value,quality", cell)
    assert len(gauge.stored()) == size


@pytest.mark.parametrize("order", [1, -1], ids=["added", "removed"])
def test_events_with_a_further_column_are_stored_once_and_equal_ones_stay_two(gauge, order):
    visits = [(0, "tit"), (0, "tit"), (0, "wren"), (1, "tit")]
    downloads = [("bird", visits), ("bird,observer", [(*visit, "camera") for visit in visits])]
    first, second = (gauge.file(*download) for download in downloads[::order])
    options = {"directory": gauge.service.folder, "table": TableOptions(shape="events")}
    assert [import_files(path, **options).new for path in (first, second)] == [4, 0]
    third_tit = gauge.file("bird,observer,weather", [(0, "tit", "camera", "dry")] * 3)
    assert import_files(third_tit, **options).new == 1


def test_the_two_answers_exclude_each_other(gauge):
    with pytest.raises(InputError, match="cannot be combined"):
        gauge.load("rain", [(0, 1)], replace=True, keep_conflicts=True)
