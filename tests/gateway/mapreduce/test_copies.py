"""Overlapping exports, and other folders of files without a device column."""

from collections.abc import Iterable
from pathlib import Path

import pytest

from gateway.mapreduce import Count, Observations
from gateway.mapreduce.api.job_runs import Outcome, run, source_of
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.options import TableOptions
from tests.gateway.mapreduce.scene import Scene, observations
from underlay.errors import InputError

pytestmark = pytest.mark.integration

BY_SITE = {"by": "place", "value": "pm", "window": "1d"}
ONCE = {**BY_SITE, "input.same_instant": "once"}
KEEP = {"input.same_instant": "keep"}
ONE_DEVICE = TableOptions(device="monitor")


def export(path: Path, values: Iterable[float], start: int = 0, place: str = "roof") -> Path:
    rows = (f"2025-01-01T23:{n:02}:00Z,{place},{value},7.5\n" for n, value in enumerate(values, start))
    path.write_text("time,place,pm,humidity\n" + "".join(rows))
    return path


def counts(outcome: Outcome) -> list[int]:
    return [row["n"] for _, row in outcome.result.rows()]


def hints(outcome: Outcome, code: str = "duplicate-readings") -> list[str]:
    return [diagnostic.hint for diagnostic in outcome.diagnostics if diagnostic.code == code]


def test_the_hint_for_overlapping_exports_gives_the_result_of_one_export(tmp_path: Path) -> None:
    files = [export(tmp_path / "a.csv", range(30)), export(tmp_path / "b.csv", map(float, range(20, 50)), 20)]
    with pytest.raises(Ambiguous, match=r"a.csv and b.csv overlap") as caught:
        run(source_of("hourly", BY_SITE), "local", files)
    chosen = [
        run(source_of("hourly", BY_SITE, choice.options), "local", files) for choice in caught.value.choices
    ]
    assert list(map(counts, chosen)) == [[50], [60]]
    for table in (None, ONE_DEVICE):
        assert counts(run(source_of("hourly", BY_SITE | KEEP, table), "local", files)) == [60]

    once = run(source_of("hourly", BY_SITE, ONE_DEVICE), "local", files)
    assert [row for _, row in once.result.rows()] == [{"n": 50, "mean": 24.5, "min": 0, "max": 49}]
    assert hints(once, "copies-dropped")
    assert not hints(once)


def logs(folder: Path, header: str, *files: list[tuple[int, object]]) -> list[Path]:
    for n, rows in enumerate(files):
        lines = (f"2025-01-01T00:{minute:02}:00Z,{cells}\n" for minute, cells in rows)
        (folder / f"log{n}.csv").write_text(f"time,{header}\n" + "".join(lines))
    return sorted(folder.iterdir())


def test_count_finds_an_overlap_by_columns_that_it_does_not_read(tmp_path: Path) -> None:
    rows = [(n, f"roof,7.5,{n}") for n in range(50)]
    files = logs(tmp_path, "place,humidity,pm", rows[:30], [(n, f"{row}.0") for n, row in rows[20:]])
    with pytest.raises(InputError, match=r"log0.csv and .*log1.csv overlap"):
        run(source_of("count", {"by": "place"}), "local", files)
    assert counts(run(source_of("count", {"by": "place"}, ONE_DEVICE), "local", files)) == [50]


@pytest.mark.parametrize(("other", "start"), [([0, 0, 0, 0, 7], 1), ([0, 7], 4), ([7, 3], -1)])
def test_a_tiny_or_constant_overlap_is_a_question(tmp_path: Path, other: list[int], start: int) -> None:
    files = [export(tmp_path / "a.csv", [3, 0, 0, 0, 0], 10), export(tmp_path / "b.csv", other, 10 + start)]
    with pytest.raises(Ambiguous, match="overlap"):
        run(source_of("hourly", BY_SITE), "local", files)


def test_long_idle_logs_are_compared_to_their_end(tmp_path: Path) -> None:
    idle = "time,place,pm\n" + "".join(f"{1_750_000_000 + n},roof,0\n" for n in range(9000))
    for name, last in {"a": 1, "b": 2, "c": 1}.items():
        (tmp_path / f"{name}.csv").write_text(f"{idle}1750009000,roof,{last}\n")
    with pytest.raises(Ambiguous, match=r"a.csv and c.csv overlap"):
        run(source_of("hourly", BY_SITE), "local", sorted(tmp_path.iterdir()))


@pytest.mark.parametrize("step", [0, 1], ids=["idle", "different"])
def test_count_adds_up_two_loggers_with_the_same_times(tmp_path: Path, step: int) -> None:
    rows = ([(n, f"roof,7.5,{n * step * logger}.5") for n in range(30)] for logger in (1, 2))
    files = logs(tmp_path, "place,humidity,pm", *rows)
    assert counts(run(source_of("count", {"by": "place"}), "local", files)) == [60]


@pytest.mark.parametrize(
    ("size", "zone", "expected"), [("1d", "", [20, 0]), ("1mo", "", [20]), ("1d", "UTC", [])]
)
def test_a_job_object_has_windows_and_bounds_in_the_zone_of_its_table(tmp_path, size, zone, expected) -> None:
    readings = Observations("pm", since="2025-01-02T00:10", until="2025-01-04")
    job = readings.window(size, timezone=zone, fill="empty").aggregate(n=Count())
    source = source_of(job, table=TableOptions(timezone="Europe/Berlin"))
    outcome = run(source, "local", [export(tmp_path / "a.csv", range(30))])
    assert counts(outcome) == expected
    assert all(row[0].endswith("T00:00:00+01:00") for row in outcome.result.table().rows)


@pytest.mark.parametrize(
    ("one", "other", "place"),
    [
        (range(40), [n + n % 2 for n in range(40)], "roof"),
        ([0] * 39 + [1], [0] * 39 + [2], "roof"),
        (range(40), range(40), "yard"),
    ],
    ids=["agree at times", "rain gauges", "other key"],
)
def test_two_loggers_are_not_copies(tmp_path: Path, one: list[int], other: list[int], place: str) -> None:
    files = [export(tmp_path / "a.csv", one), export(tmp_path / "b.csv", other, place=place)]
    outcome = run(source_of("hourly", ONCE), "local", files)
    assert (sum(counts(outcome)), hints(outcome)) == (80, [])


def test_once_keeps_devices_apart_that_the_job_ignores(tmp_path: Path) -> None:
    (path := tmp_path / "a.csv").write_text(
        "time,device,place,pm\n" + "".join(f"2025-01-01T00:00:00Z,{name},roof,1.5\n" for name in "aab")
    )
    assert counts(run(source_of("hourly", ONCE), "local", [path])) == [2]


def test_once_ignores_the_fields_that_the_job_does_not_read_but_keeps_equal_events(tmp_path: Path) -> None:
    files = logs(tmp_path, "device,kind,value,rssi", [(0, f"a,temperature,1.5,-{n}") for n in (70, 70, 80)])
    once = {"input.same_instant": "once"}
    assert counts(run(source_of("hourly", once), "local", files)) == [1]
    assert counts(run(source_of("count", once), "local", files)) == [3]


def test_once_merges_equal_readings_of_the_store() -> None:
    engine, reading = Scene(), observations(0, devices=1, each=2)[1]
    engine.do(*((b"SET", key, reading.encode()) for key in (reading.key(), reading.alternate_key())))
    jobs = [engine.submit(source_of("hourly", options)) for options in ({}, {"input.same_instant": "once"})]
    assert [engine.finished(job).records for job in jobs] == [2, 1]


def test_an_empty_result_has_all_its_columns(tmp_path: Path) -> None:
    outcome = run(source_of("count", {"by": "place"}), "local", [export(tmp_path / "a.csv", [])])
    assert outcome.result.table().csv() == "place,n\r\n"


def test_devices_named_after_dates_are_reported_once(tmp_path: Path) -> None:
    files = [export(tmp_path / f"2025-01-0{n}.csv", range(5), 5 * n) for n in (1, 2, 3)]
    assert len(hints(run(source_of("hourly", {"value": "pm"}), "local", files), "dated-devices")) == 1
    assert not hints(run(source_of("hourly", BY_SITE), "local", files), "dated-devices")


def test_percentiles_take_local_windows_with_an_offset(tmp_path: Path) -> None:
    source = source_of("percentiles", {**BY_SITE, "offset": "30min"}, TableOptions(timezone="Europe/Berlin"))
    assert counts(run(source, "local", [export(tmp_path / "a.csv", range(40))])) == [30, 10]


def test_a_column_of_lists_that_the_job_does_not_read_is_not_reported(tmp_path: Path) -> None:
    path = export(tmp_path / "a.csv", range(5))
    path.write_text(path.read_text().replace("7.5", '"118,118,118,118"').replace("humidity", "status"))
    assert not hints(run(source_of("hourly", BY_SITE), "local", [path]), "data-skipped")


def test_exports_that_disagree_once_can_still_be_counted_without_copies(tmp_path: Path) -> None:
    files = [export(tmp_path / "a.csv", range(30)), export(tmp_path / "b.csv", [20.5, *range(21, 50)], 20)]
    with pytest.raises(InputError, match="agree only in part"):
        run(source_of("hourly", BY_SITE, ONE_DEVICE), "local", files)
    assert counts(run(source_of("hourly", ONCE, ONE_DEVICE), "local", files)) == [51]
