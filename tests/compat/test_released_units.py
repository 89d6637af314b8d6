"""Programs that got a right result from readings in several units.

Over units that convert, they now stop, and give that result once they state `keep`.
"""

import json

import msgspec
import pytest

from birdhouse import TableOptions
from birdhouse.queries import QueryResult
from edge.observation import Observation, ObservationId
from gateway.mapreduce import JobSource
from gateway.sql.job_sql import run_sql
from tests.gateway.mapreduce.scene import IMPORT, Scene
from underlay.errors import InputError

pytestmark = pytest.mark.integration

MAY_S = 1_714_557_600
# Each reading is a device, an hour, a value and a unit.
METERS = [("a", 0, 1000, "W"), ("a", 1, 400, "W"), ("b", 0, 2, "kW")]
APPARENT = [("a", 0, 800, "W"), ("b", 0, 1000, "VA")]
REPLACED = [("a", 0, 800, "W"), ("a", 1, 1000, "VA")]
RESCALED = [("a", 0, 800, "W"), ("a", 1, 2, "kW")]
KEEP = {"input.unit.*": "keep"}
MODULE = "FACTORS = {'a': 1, 'b': 1000}\ndef watts(r): return r.value * FACTORS[r.device]\n"


def mapped(pairs, reduced="sum(values)"):
    return f"map(lambda r: {pairs}, lambda key, values: {{'x': {reduced}}})"


ONLY_B = mapped("[(0, r.value * 1000)] if r.device == 'b' else []")


@pytest.mark.parametrize(
    ("readings", "query", "expected"),
    [
        (METERS, mapped("[(0, r.value * (1000 if r.device == 'b' else 1))]"), [3400]),
        (METERS, mapped("[(0, watts(r))]"), [3400]),
        (METERS, mapped("[(r.device, watts(r))]"), [1400, 2000]),
        (METERS, mapped("[(r.device, r.value), ('total', watts(r))]"), [1400, 2, 3400]),
        (METERS, mapped("[(r.device, r.value)]", "sum(values) * FACTORS[key]"), [1400, 2000]),
        (METERS, mapped("[(0, (r.device, r.value))]", "sum(FACTORS[d] * v for d, v in values)"), [3400]),
        (METERS, ONLY_B, [2000]),
        (METERS, mapped("[(0, 1)] if watts(r) < 3000 else []"), [3]),
        (METERS, mapped("[(r.fields['unit'], r.value)]"), [1400, 2]),
        (METERS, "value(watts).aggregate(x=Sum())", [3400]),
        (RESCALED, mapped(f"[(0, r.value * (1000 if r.t_event > {MAY_S + 60} else 1))]"), [2800]),
        (APPARENT, mapped("[(0, (r.device, r.value))]", "(v := dict(values))['a'] / v['b']"), [0.8]),
        (APPARENT, mapped("[(0, (r.fields['unit'], r.value))]", "(v := dict(values))['W'] / v['VA']"), [0.8]),
        (APPARENT, mapped("[(0, r.value)]", "len(list(values))"), [2]),
        (APPARENT, mapped("[(0, r.value > 0)]"), [2]),
        (REPLACED, "key('device').window('1h').aggregate(x=Mean())", [800, 1000]),
        (REPLACED, "key('device').window('1h', fill='empty').aggregate(x=Mean())", [800, 1000]),
        (REPLACED, mapped("[((r.device, r.t_event // 3600), r.value)]"), [800, 1000]),
    ],
)
def test_a_job_over_the_store_keeps_its_result(tmp_path, monkeypatch, readings, query, expected):
    (tmp_path / "meter_factors.py").write_text(MODULE)
    monkeypatch.syspath_prepend(tmp_path)
    scene, observations = Scene(), []
    for device, hour, value, unit in readings:
        payload = msgspec.msgpack.encode({"value": value, "unit": unit})
        observations.append(
            Observation(ObservationId(device, hour), "power", MAY_S + 3600 * hour, 0, payload)
        )
    scene.store(observations)
    text = f"{IMPORT}from meter_factors import *\njob = Observations('power').{query}"
    state = scene.finished(scene.submit(JobSource("j", "j.py", text)))
    reads_one_device = query == ONLY_B
    if readings in (METERS, RESCALED) and not reads_one_device:
        assert "does not state who converts" in state.problem
        state = scene.finished(scene.submit(JobSource("j", "j.py", text, KEEP)))
    assert not state.problem
    assert [row["x"] for _, row in scene.result(state.id).rows()] == expected


@pytest.mark.parametrize(
    ("readings", "query", "expected"),
    [
        (METERS, "sum(case device when 'b' then value * 1000 else value end) x from readings", [3400]),
        (METERS, "sum(value * if(device = 'b', 1000, 1)) x from readings group by device", [1400, 2000]),
        (METERS, "sum(value * if(unit = 'kW', 1000, 1)) x from readings", [3400]),
        (
            METERS,
            "sum(value * f) x from readings join (values ('a', 1), ('b', 1000)) t(device, f) using (device)",
            [3400],
        ),
        (METERS, "value * 1000 x from readings where device = 'b'", [2000]),
        (METERS, "count(*) x from readings where value < if(device = 'b', 3, 3000)", [3]),
        (RESCALED, f"sum(value * if(t_event > {MAY_S}, 1000, 1)) x from readings", [2800]),
        (
            APPARENT,
            "sum(value) filter (device = 'a') / sum(value) filter (device = 'b') x from readings",
            [0.8],
        ),
        (APPARENT, "sum(if(unit = 'W', value, 0)) / sum(if(unit = 'VA', value, 0)) x from readings", [0.8]),
        (APPARENT, "p.value / s.value x from readings p join readings s on p.device < s.device", [0.8]),
        (APPARENT, "count(*) x from readings where value > 0", [2]),
        (REPLACED, "avg(value) x from readings group by hour(time)", [800, 1000]),
    ],
)
def test_a_query_of_exported_readings_keeps_its_result(tmp_path, readings, query, expected):
    path = tmp_path / "export.jsonl"
    with path.open("w") as file:
        for device, hour, value, unit in readings:
            head = {"device": device, "sequence": hour, "kind": "power", "t_event": MAY_S + 3600 * hour}
            print(json.dumps(head | {"payload": {"value": value, "unit": unit}}), file=file)
    parameters = {}
    reads_one_unit = query.endswith("where device = 'b'")
    if readings in (METERS, RESCALED) and not reads_one_unit:
        with pytest.raises(InputError, match="does not state who converts"):
            run_sql(f"select {query}", [path], TableOptions())
        parameters = KEEP
    # `birdhouse.query` does the same in a new process, whose start would take most of the time.
    result = QueryResult(run_sql(f"select {query}", [path], TableOptions(), parameters=parameters))
    assert sorted(row["x"] for row in result.rows) == expected
