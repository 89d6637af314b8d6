"""The figures of viewers, from requests and answers whose times are given."""

from types import SimpleNamespace

import pytest

from topologies.metrics.checks.viewers import viewers_unanswered
from topologies.metrics.records.viewers import ViewerRecords
from topologies.metrics.timeliness.viewers import viewing


@pytest.fixture(autouse=True)
def loads(monkeypatch):
    monkeypatch.setattr("topologies.metrics.timeliness.viewers.source_loads_kbps", lambda _: [30.0, 10.0])


def figures(*requests):
    """Each request is (due, asked, answered). All get the picture of 10 s, and the next is due at 20 s."""
    trace = SimpleNamespace(
        manifest=SimpleNamespace(deadline_s=5),
        made={"cam:0": SimpleNamespace(t_s=10)},
        schedule=SimpleNamespace(
            due={"cam": [(10, "photograph"), (11, "temperature"), (20, "photograph")]},
            requests={"sink": [(due_s, ("cam", "photograph")) for due_s, _, _ in requests]},
            viewers_unserved="",
        ),
        viewers=SimpleNamespace(asked_s={}, answers={}),
    )
    for number, (_, asked_s, answered_s) in enumerate(requests):
        trace.viewers.asked_s["sink", number] = asked_s
        trace.viewers.answers["sink", number] = (answered_s, "cam:0")
    return viewing(trace)


@pytest.mark.parametrize(
    ("times_s", "answered", "fresh", "wait_s"),
    [
        pytest.param((12, 12, 17), 1, 1, 5, id="an answer at the deadline counts"),
        pytest.param((12, 12, 17.5), 0, 0, 5, id="a later one does not"),
        pytest.param((12, 14, 15), 1, 1, 3, id="asking late is part of the wait"),
        pytest.param((12, 11, 15), 1, 1, 4, id="so is asking early"),
        pytest.param((24, 24, 25), 1, 1, 1, id="a picture is fresh until the next one is late"),
        pytest.param((24, 24, 26), 1, 0, 2, id="then it is stale"),
    ],
)
def test_one_request(times_s, answered, fresh, wait_s):
    result = figures(times_s)
    assert (result.answered, result.fresh, result.wait_mean_s) == (answered, fresh, wait_s)
    assert (result.age_mean_s is None) == (not answered)
    assert viewers_unanswered(result).result == ("passed" if fresh else "degraded")


def test_several_requests():
    result = figures((12, 12, 13), (14, 14, 30), (18, 18, 20), (26, 26, 30))
    assert (result.answered_ratio, result.fresh_ratio) == (0.75, 0.5)
    assert (result.wait_mean_s, result.wait_p50_s, result.wait_p99_s) == (3, 2, 5)
    assert result.age_mean_s == (3 + 9 + 10 + 20) / 4
    assert (result.source_load_kbps, result.source_load_max_kbps) == (20, 30)


def test_the_load_adds_up_all_links_of_a_device_within_the_window():
    records = ViewerRecords(SimpleNamespace(warmup_s=1, stop_s=3))
    for t_s in (1, 2, 2, 3, 4):
        records._on_link_usage({"source": "cam", "t": t_s, "bytes_on_air": 100})
    assert records.sent_bytes == {"cam": {2: 200, 3: 100}}
