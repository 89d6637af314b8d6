"""A row has one local time, whatever rules the system or DuckDB has."""

import pickle
import zoneinfo
from datetime import UTC, datetime
from importlib.resources import files

import pytest

from gateway.mapreduce import TableOptions
from gateway.mapreduce.api.job_frames import pandas_frame
from gateway.sql import zone_rules
from gateway.sql.job_sql import run_sql
from gateway.times import zone_of
from underlay.errors import InputError


def test_the_rules_of_the_system_are_ignored(tmp_path):
    (tmp_path / "Japan").write_bytes(files("tzdata").joinpath("zoneinfo/UTC").read_bytes())
    zoneinfo.reset_tzpath([tmp_path])
    try:
        moment = datetime.fromtimestamp(0, zone_of.__wrapped__("Japan"))
    finally:
        zoneinfo.reset_tzpath()
    assert pickle.loads(pickle.dumps(moment)).isoformat() == "1970-01-01T09:00:00+09:00"


def hours(folder, view, day):
    path = folder / "a.csv"
    path.write_text(f"device,time,temperature\na,{day} 12:00,3\n")
    query = f"select time, hour(time) as hour from {view}"
    ((time, hour),) = run_sql(query, [path], TableOptions(timezone="America/Vancouver")).result.table().rows
    return datetime.fromisoformat(time).hour, hour


@pytest.mark.integration
def test_pandas_gets_the_right_instant():
    moment = datetime(2026, 12, 20, tzinfo=zone_of("America/Vancouver"))
    frame = pandas_frame({"time": (datetime, [moment.astimezone(UTC)])}, moment.tzinfo)
    assert datetime.fromisoformat(frame.time[0].isoformat()) == moment


def test_sql_agrees_after_a_recent_change_of_the_rules(tmp_path):
    assert hours(tmp_path, "source", "2026-12-20") == (12, 12)


@pytest.mark.parametrize("view", ["source", "readings"])
def test_sql_stops_only_for_times_at_which_the_rules_differ(tmp_path, monkeypatch, view):
    monkeypatch.setattr(zone_rules, "zone_of", lambda name: zone_of("America/Phoenix"))  # -07:00 all year
    assert hours(tmp_path, view, "2020-07-20") == (12, 12)
    with pytest.raises(InputError, match="different rules for America/Vancouver on 2020-12-20"):
        hours(tmp_path, view, "2020-12-20")
