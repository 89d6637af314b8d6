"""Code for only the converted device of a table stops, unless its result is right in either unit."""

import pytest

from birdhouse import TableOptions
from birdhouse.queries import QueryResult
from gateway.mapreduce import JobSource
from gateway.mapreduce.api.job_runs import run
from gateway.mapreduce.api.job_sql import run_sql
from gateway.mapreduce.model.inputs import AmbiguousFile

pytestmark = pytest.mark.integration

SERIES = {
    ("a", "power", "W"): (800, 100, 700, 400),
    ("b", "power", "kW"): (2, 3.1234, 2.5, 3.9),
    ("a", "temperature", "°C"): (18, 19, 21, 22),
    ("b", "temperature", "°F"): (50, 59, 68, 72),
}
OF_B = "from readings where device = 'b' and kind = 'power'"
JOINED = (
    f"from (select time, value b {OF_B}) join (select time, value a {OF_B.replace('b', 'a')}) using (time)"
)


@pytest.fixture
def answer(tmp_path):
    path = tmp_path / "in.csv"
    rows = [
        f"{1_714_557_600 + n},{device},{kind},{value},{unit}\n"
        for (device, kind, unit), values in SERIES.items()
        for n, value in enumerate(values)
    ]
    path.write_text("time,device,kind,value,unit\n" + "".join(rows), "utf-8")

    def answer(code, parameters=None):
        if code.startswith("select"):
            outcome = run_sql(code, [path], TableOptions(), parameters=parameters)
        else:
            text = f"from statistics import mean, pvariance\nfrom birdhouse import Observations\njob = {code}"
            outcome = run(JobSource("j", "j.py", text, parameters or {}), "local", [path])
        return [row["x"] for row in QueryResult(outcome).rows]

    return answer


def job(term, kind="power", device="b", having="True"):
    reducer = f"lambda _, values: ({{'x': {term}}} for vs in [list(values)] if {having})"
    return f"Observations({kind!r}, device={device!r}).map(lambda r: [(r.device, r.value)], {reducer})"


def joined_job(term):
    reducer = f"lambda _, values: {{'x': (lambda a, b: {term})(**dict(values))}}"
    return f"Observations('power').map(lambda r: [(r.t_event, (r.device, r.value))], {reducer})"


@pytest.mark.parametrize(
    ("code", "converted", "written"),
    [
        (f"select sum(value) > 5000 x {OF_B}", [True], [False]),
        (f"select 1 x {OF_B} having max(value) - min(value) > 5", [1], []),
        (f"select count(*) x {OF_B} and value between 2.4 and 2.6", [0], [1]),
        (
            f"select max(case when value < 1 then 'off' when value < 5 then 'low' when value < 9000"
            f" then 'high' else 'fault' end) x {OF_B}",
            ["high"],
            ["low"],
        ),
        (f"select min(if(value > 5, 2 * value, value)) x {OF_B}", [4000], [2]),
        (f"select round(sum(value)) x {OF_B} and value > 3", [11523], [7]),
        (f"select sum(a) x {JOINED} where b > 3", [2000], [500]),
        (f"select sum(value) > 100 x {OF_B.replace('power', 'temperature')}", [False], [True]),
        ("select count(*) x from readings where kind = 'power' and value > if(device = 'b', 3, 0)", [8], [6]),
        (
            "select min(value) x from readings where kind = 'power' and (device = 'a' or value > 3)",
            [100],
            [3.1234],
        ),
        (job("min(v for v in vs if _ == 'a' or v > 3)", device="*"), [100, 2000], [100, 3.1234]),
        (
            "select max(value * if(device = 'b' and value > 5, 2, 1)) x from readings where kind = 'power'",
            [7800],
            [800],
        ),
        (job("min(2 * v if _ == 'b' and v > 5 else v for v in vs)", device="*"), [100, 4000], [100, 2]),
        (job("sum(vs) > 5000"), [True], [False]),
        (job("1", having="max(vs) - min(vs) > 5"), [1], []),
        (job("sum(2.4 < v < 2.6 for v in vs)"), [0], [1]),
        (job("max((v > 1) + (v > 5) + (v > 9000) for v in vs)"), [2], [1]),
        (job("min(2 * v if v > 5 else v for v in vs)"), [4000], [2]),
        (job("round(sum(v for v in vs if v > 3))"), [11523], [7]),
        (job("sum(vs) > 100", "temperature"), [False], [True]),
        (joined_job("a * (b > 3)"), [800, 100, 700, 400], [0, 100, 0, 400]),
    ],
)
def test_a_threshold_of_unknown_unit_stops_and_offers_both_results(answer, code, converted, written):
    with pytest.raises(AmbiguousFile, match="may expect it unconverted") as refusal:
        answer(code)
    assert [answer(code, choice.parameters) for choice in refusal.value.choices] == [converted, written]


@pytest.mark.parametrize(
    "code",
    [
        "select round(avg(value) / 1000, 1) x, sum(round(value)), variance(value), stddev(value), count(*),"
        f" round(max(value) - min(value)), printf('%.1f W', max(value)), arg_max(time, value) {OF_B}"
        " and value > 0 and value < 1e5",
        f"select value - avg(value) over () x, time {OF_B} order by time",
        f"select round(avg(value), 1) x, sum(value) {OF_B.replace('power', 'temperature')} and value > -40",
        f"select round(b - a, 1) x, round(a / b, 2) {JOINED} order by time",
        "select max(value) - min(value) > 1000 x from readings where kind = 'power' and device in ('a', 'b')"
        " group by device order by device",
        job("[round(mean(vs) / 1000, 1), sum(map(round, vs)), pvariance(vs), len(vs), f'{max(vs):.1f} W']"),
        f"select 10000 / avg(value) x, avg(log(value)) {OF_B}",
        job("[10000 / max(vs), abs(max(vs)) ** 0.5, sum(v > sum(vs) / len(vs) for v in vs)]"),
        job("[round(max(vs) - min(vs)), mean(v for v in vs if 0 < v < 1e5)]"),
        job("[round(mean(vs), 1), sum(vs), pvariance(vs) ** 0.5]", "temperature"),
        job("[sum(vs) > 5000, max(vs) - min(vs) > 1000]", device="*"),
        job("sum(2 * v if v > 500 else v for v in vs)", device="*"),
        joined_job("[round(b - a, 1), round(a / b, 2)]"),
    ],
)
def test_rounding_idle_filters_and_common_thresholds_need_no_rule(answer, code):
    assert answer(code) == answer(code, {"input.unit.*": "convert"}) != []
