"""The figures of viewers, from requests and answers whose times are given."""

from types import SimpleNamespace

import pytest

from topologies.metrics.checks.viewers import viewers_unanswered
from topologies.metrics.records.viewers import ViewerRecords
from topologies.metrics.timeliness.source_load import source_loads_kbps
from topologies.metrics.timeliness.viewers import viewing


@pytest.fixture(autouse=True)
def loads(monkeypatch):
    monkeypatch.setattr("topologies.metrics.timeliness.viewers.source_loads_kbps", lambda _: [30.0, 10.0])


def figures(*requests, unserved=""):
    """Each request is (due, asked, answered). All get the picture of 10 s, and the next is due at 20 s."""
    trace = SimpleNamespace(
        manifest=SimpleNamespace(deadline_s=5),
        made={"cam:0": SimpleNamespace(t_s=10)},
        schedule=SimpleNamespace(
            due={"cam": [(10, "photograph"), (11, "temperature"), (20, "photograph")]},
            requests={"sink": [(due_s, ("cam", "photograph")) for due_s, _, _ in requests]},
            viewers_unserved=unserved,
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
    assert viewers_unanswered(result).count == 2


def test_an_architecture_that_cannot_serve_viewers_is_degraded_only_if_someone_asks():
    assert viewers_unanswered(figures(unserved="no copies")).result == "passed"
    assert "no copies" in viewers_unanswered(figures((12, 12, 99), unserved="no copies")).sentence


def test_the_load_adds_up_all_links_of_a_device_within_the_window():
    records = ViewerRecords(SimpleNamespace(warmup_s=1, stop_s=3))
    for t_s in (1, 2, 2, 3, 4):
        records._on_link_usage({"source": "cam", "t": t_s, "bytes_on_air": 100})
    assert records.sent_bytes == {"cam": {2: 200, 3: 100}}


def load_kbps(due_s, sent_bytes, interval_s=None, wakeups_s=(), stop_s=45):
    """The load of a camera with a period of 10 s. `sent_bytes` is by time of record."""
    records = ViewerRecords(SimpleNamespace(warmup_s=0, stop_s=stop_s))
    if interval_s:
        for start_s in range(0, stop_s, interval_s):
            records._on_usage_interval({"start_s": start_s, "t": start_s + interval_s})
    for t_s, count in sent_bytes.items():
        records._on_link_usage({"source": "cam", "t": t_s, "bytes_on_air": count})
    camera = SimpleNamespace(device="cam", kind="photograph", period_s=10, measured=True, size_bytes=10_000)
    trace = SimpleNamespace(
        viewers=records,
        schedule=SimpleNamespace(sensors=[camera], due={"cam": [(t_s, "photograph") for t_s in due_s]}),
        sleep=SimpleNamespace(connections={"cam": [SimpleNamespace(woke_s=t_s) for t_s in wakeups_s]}),
    )
    (load,) = source_loads_kbps(trace)
    return load


def test_10_kb_every_10_s_are_8_kbps_whether_the_window_has_four_pictures_or_five():
    for due_s in ([7, 17, 27, 37], [2, 12, 22, 32, 42]):
        assert load_kbps(due_s, {t_s + 1: 10_000 for t_s in due_s}) == 8


def test_longer_usage_intervals_give_the_same_load():
    assert load_kbps([2, 12, 22, 32, 42], {15: 20_000, 30: 10_000, 45: 20_000}, interval_s=15) == 8


def test_a_sleepers_load_leaves_out_its_incomplete_first_batch():
    sent_bytes = {4: 10_000, 24: 20_000, 44: 20_000}
    assert load_kbps([2, 12, 22, 32, 42], sent_bytes, wakeups_s=[3, 23, 43]) == 8


def test_a_long_silence_is_part_of_the_load():
    for due_s in ([2, 12], [32, 42]):
        assert load_kbps(due_s, {t_s + 1: 10_000 for t_s in due_s}) == pytest.approx(160 / 45)


def test_a_sleeper_that_stops_waking_is_measured_over_the_whole_window():
    sent_bytes = {4: 10_000, 14: 10_000, 24: 10_000}
    assert load_kbps([2, 12, 22], sent_bytes, wakeups_s=[3, 13, 23]) == pytest.approx(240 / 45)


def test_a_single_picture_counts_for_one_period_without_the_rest_of_its_predecessor():
    for due_s in (4, 8):
        assert load_kbps([due_s], {1: 3000, due_s + 1: 10_000}, stop_s=15) == 8


def test_a_window_shorter_than_the_period_does_not_inflate_the_load():
    assert load_kbps([2], {3: 10_000}, stop_s=5) == 8


def test_the_records_keep_the_first_time_of_a_request_and_of_its_answer():
    records = ViewerRecords(SimpleNamespace(warmup_s=0, stop_s=9))
    for t_s in (1, 5):
        records._on_asked({"device": "sink", "number": 0, "t": t_s})
        records._on_answered({"device": "sink", "number": 0, "t": t_s + 1, "id": "cam:0"})
    assert (records.asked_s, records.answers) == ({("sink", 0): 1}, {("sink", 0): (2, "cam:0")})
