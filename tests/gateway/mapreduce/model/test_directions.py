"""Ready-made jobs do not give 180° as the mean of 340° and 20°."""

from math import pi
from pathlib import Path

import pytest

from gateway.mapreduce import JobFailed
from gateway.mapreduce.compute import input_size
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.output.task_diagnostics import task_diagnostics
from tests.gateway.imports.client.list_store import Store, written

pytestmark = pytest.mark.smoke


@pytest.mark.parametrize(
    ("parameters", "means"),
    [({"value": "Wind Direction"}, [0]), ({"kind": "wind_direction"}, [0]), ({"kind": "*"}, [None, 180])],
)
def test_hourly_takes_the_mean_direction_or_says_how_to(tmp_path, parameters, means):
    path = tmp_path / "vane.csv"
    path.write_text("time,Wind Direction (°),Wind Run\n2025-05-01T10:00Z,340,340\n2025-05-01T10:10Z,20,20\n")
    result = run_local(ready_made("hourly", parameters), [path])
    assert [row["mean"] for _, row in result.rows()] == means
    assert ("--set kind=wind_direction" in str(result.facts.suspect_series)) == (180 in means)


@pytest.mark.parametrize(
    ("heading", "name", "parameters", "problem"),
    [
        ("Wind Direction (rad)", "resample", {"how": "mean_direction"}, "radians"),
        ("wind_dir_rad", "resample", {"how": "mean_direction"}, "radians"),
    ],
)
def test_radians_have_no_mean_direction(tmp_path, heading, name, parameters, problem):
    path = tmp_path / "vane.csv"
    path.write_text(f"time,{heading},speed\n2025-05-01T10:00Z,6.1,1\n2025-05-01T10:10Z,0.2,2\n")
    with pytest.raises(JobFailed, match=problem):
        run_local(ready_made(name, parameters), [path])


@pytest.mark.parametrize(
    ("heading", "name", "parameters", "warnings"),
    [
        ("WDIR", "percentiles", {"value": "WDIR"}, 1),
        ("wind_direction", "percentiles", {"kind": "wind_direction"}, 1),
        ("DD (°)", "hourly", {"kind": "dd"}, 1),
        ("DD (°)", "hourly", {"value": "DD"}, 1),
        ("WD (°)", "hourly", {"value": "WD"}, 1),
        ("dir_radiation", "hourly", {"kind": "dir_radiation"}, 0),
    ],
)
def test_only_a_name_or_a_unit_causes_a_warning(tmp_path, heading, name, parameters, warnings):
    path = tmp_path / "vane.csv"
    rows = "".join(f"2025-05-01T10:0{n}Z,{100 + 50 * n},1\n" for n in range(3))
    path.write_text(f"time,{heading},speed\n{rows}")
    result = run_local(ready_made(name, parameters), [path])
    assert [row.get("mean", row.get("p50")) for _, row in result.rows()] == [150]
    assert [warning.code for warning in task_diagnostics(result)] == ["suspect-series"] * warnings


@pytest.mark.parametrize("heading", ["WD", "MWD"])
@pytest.mark.parametrize("choice", ["value", "kind", "all"])
def test_an_abbreviation_with_other_meanings_is_no_direction(tmp_path, heading, choice):
    path = tmp_path / "depths.csv"
    rows = "".join(f"2025-05-01T10:0{n}Z,{depth}\n" for n, depth in enumerate([20, 150, 280]))
    path.write_text(f"time,{heading}\n{rows}")
    parameters = {"value": {"value": heading}, "kind": {"kind": heading.lower()}, "all": {}}[choice]
    result = run_local(ready_made("resample", parameters), [path])
    assert [row["value"] for _, row in result.rows()] == [150]
    assert not list(task_diagnostics(result))


@pytest.mark.parametrize(
    ("heading", "kind", "angles", "mean"),
    [
        ("Wind Direction (rad)", "wind_direction", (6.1, 0.3), pytest.approx(3.2 - pi)),
        ("Wind Direction (rad)", "wind_direction", (5, 6), 5.5),
        ("wind_dir_rad", "wind_dir_rad", (6.1, 0.3), pytest.approx(3.2 - pi)),
        ("wind_dir_rad", "wind_dir_rad", (5, 6), 5.5),
    ],
)
def test_radians_across_north_get_no_plain_mean(tmp_path, heading, kind, angles, mean):
    path = tmp_path / "vane.csv"
    path.write_text(f"time,{heading}\n2025-05-01T10:00Z,{angles[0]}\n2025-05-01T10:10Z,{angles[1]}\n")
    result = run_local(ready_made("hourly", {"kind": kind}), [path])
    assert [row["mean"] for _, row in result.rows()] == [mean]


@pytest.mark.parametrize("route", ["rows", "columns", "import"])
@pytest.mark.parametrize("choice", [{"kind": "wind_direction"}, {"value": "Wind Direction"}])
def test_hourly_takes_the_circular_mean_of_radians(tmp_path, monkeypatch, route, choice):
    monkeypatch.chdir(tmp_path)
    if route == "columns":
        monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    readings = [("10:00", -3), ("10:10", -2), ("10:20", -1), ("12:00", 1)]
    rows = "".join(f"2025-05-01T{time}Z,{angle},1\n" for time, angle in readings)
    name = written(f"time,Wind Direction (rad),speed\n{rows}")
    source = ready_made("hourly", choice | {"fill": "linear"})
    if route == "import":
        store = Store()
        store.add(name)
        result = store.result(source)
    else:
        result = run_local(source, [Path(name)])
    assert [(row["n"], row["mean"]) for _, row in result.rows()] == [(3, -2), (0, -0.5), (1, 1)]
    assert not list(task_diagnostics(result))


@pytest.mark.parametrize("name", ["hourly", "resample"])
@pytest.mark.parametrize(
    ("unit", "angles"),
    [
        ("rad", [6, 6.2, 6.4 - 2 * pi, 6.6 - 2 * pi]),
        ("rad", [0.3, 0.1, 2 * pi - 0.1, 2 * pi - 0.3]),
        ("rad", [2.8, 3, 3.2 - 2 * pi, 3.4 - 2 * pi]),
        ("rad", [1, 2, 3, 4]),
        ("deg", [6, 4.1, 2.2, 0.3]),
        ("deg", [340, 355, 10, 25]),
    ],
)
def test_linear_filling_takes_the_shorter_arc(tmp_path, name, unit, angles):
    path = tmp_path / "vane.csv"
    rows = f"2025-05-01T10:00Z,{angles[0]:.9f},1\n2025-05-01T13:00Z,{angles[-1]:.9f},1\n"
    path.write_text(f"time,Wind Direction ({unit}),speed\n{rows}")
    source = ready_made(name, {"kind": "wind_direction", "window": "1h", "fill": "linear"})
    found = [row for _, row in run_local(source, [path]).rows()]
    assert [row.get("mean", row.get("value")) for row in found] == pytest.approx(angles)
    assert all(column.isidentifier() for row in found for column in row)


@pytest.mark.parametrize("by", ["device", "device,site"])
@pytest.mark.parametrize(
    ("route", "shape", "choice"),
    [
        ("rows", "long", "kind"),
        ("columns", "long", "kind"),
        ("import", "long", "kind"),
        ("import", "wide", "kind"),
        ("import", "wide", "value"),
    ],
)
def test_each_device_gets_the_mean_for_its_own_unit(tmp_path, monkeypatch, route, by, shape, choice):
    monkeypatch.chdir(tmp_path)
    if route == "columns":
        monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    files = {}
    for device, unit, angles in [("a", "rad", (-1, -2)), ("b", "deg", (350, 20))]:
        for minute, angle in enumerate(angles):
            start = f"2025-05-01T10:0{minute}Z,{device},roof"
            if shape == "long":
                rows = files.setdefault("all.csv", ["time,device,site,kind,value,unit"])
                rows.append(f"{start},wind_direction,{angle},{unit}")
            else:
                rows = files.setdefault(f"{device}.csv", [f"time,device,site,speed,wind_direction ({unit})"])
                rows.append(f"{start},3,{angle}")
    for name, rows in files.items():
        Path(name).write_text("\n".join(rows))
    source = ready_made("hourly", {choice: "wind_direction", "by": by})
    if route == "import":
        store = Store()
        for name in files:
            store.add(name)
        result = store.result(source)
    else:
        result = run_local(source, list(map(Path, files)))
    assert [row["mean"] for _, row in result.rows()] == [-1.5, 5]
