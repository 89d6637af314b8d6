"""The host's part in a latency, on traces with known answers."""

from functools import partial
from unittest.mock import Mock

import pytest

from underlay.emulation.run.processor import Processor
from underlay.emulation.verify.host_delay import host_delay
from underlay.hosting import host_time
from underlay.kernel import dilation
from underlay.tracing.trace import HostBusy

pytestmark = pytest.mark.linux


def sent(t_s, latency_s, kind="photograph", hops=0):
    return [
        {"event": "generated", "t": t_s, "id": f"{kind}{t_s}", "kind": kind, "device": "cam"},
        {"event": "delivered", "t": t_s + latency_s, "id": f"{kind}{t_s}", "hops": hops, "device": "sink"},
    ]


def busy(t_s, span_s, device="cam"):
    return [{"event": "host-busy", "t": t_s + span_s, "span_s": span_s, "busy_s": span_s, "device": device}]


def paired(begin, end, t_s, latency_s, **fields):
    fields |= {"device": "sink", "node": "node"}
    return [{"event": begin, "t": t_s, **fields}, {"event": end, "t": t_s + latency_s, **fields}]


def calls(period_s):
    """100 calls of 2 ms. They have the same number, as after restarts."""
    call = partial(paired, "client-called", "client-answered", latency_s=0.002, number=1, kind="read")
    return [record for n in range(100) for record in call(2 + n * period_s)]


def flow(**fields):
    return [{"event": "flow-received", "t": 2.5 + n * 0.02, "flow": 0, **fields} for n in range(9)]


STORED = paired("spooled", "stored", 2, 0.05, id="a")
READINGS = sent(7, 0.02, "motion") + sent(8, 0.02, "motion") + sent(9, 0.02, "motion")


@pytest.mark.parametrize(
    ("records", "wait_s", "delay_s", "late"),
    [
        pytest.param(sent(2, 4) + busy(2, 3) + READINGS, 0, 3, True, id="a rare kind is judged by itself"),
        pytest.param(sent(2, 4) + busy(1, 1.3), 0, 0.3, False, id="only work during the transfer counts"),
        pytest.param(sent(2, 4) + busy(2, 1) + busy(2.5, 1, "sink"), 0, 1.5, True, id="overlaps count once"),
        pytest.param(sent(2, 4) + busy(2, 3, "slow"), 0, 0, False, id="a deliberately slow device"),
        pytest.param(sent(0, 1) + busy(0, 1), 0, 0, False, id="the warm-up"),
        pytest.param(READINGS + busy(7, 0.02), 0, 0, False, id="one stall"),
        pytest.param(sent(2, 4)[:1] + busy(2, 8), 0, 8, True, id="nothing arrives"),
        pytest.param(READINGS, 0.001, 0.003, False, id="waits on a short route"),
        pytest.param(sent(2, 0.03, hops=9), 0.001, 0.01, True, id="waits on a long route"),
        pytest.param(READINGS + STORED + busy(2, 0.03), 0, 0.03, True, id="the time until stored"),
        pytest.param(calls(0.01) + busy(2, 1), 0, 0.002, False, id="separate calls"),
        pytest.param(calls(0.0025) + busy(2, 1), 0, 0.2495, True, id="a closed loop adds delays up"),
        pytest.param(flow() + busy(2, 1), 0, 0.02, True, id="the rate of a flow"),
        pytest.param(flow() + busy(2.5, 0.04), 0, 0, False, id="one stall of a flow"),
        pytest.param(flow(datagrams=[[1, 500_000]]) + busy(2.2, 0.2), 0, 0.2, True, id="late datagrams"),
        pytest.param([], 0.002, 0.006, True, id="waits without observations"),
    ],
)
def test_delay_and_lateness(records, wait_s, delay_s, late):
    delay = host_delay(
        records, warmup_s=1, end_s=10, core_wait_s=wait_s, was_limited=lambda device, *_: device == "slow"
    )
    assert delay.delay_s == pytest.approx(delay_s, abs=1e-9)
    assert (delay.late_ratio > 1) == late


def test_only_busy_spans_are_recorded(monkeypatch):
    monkeypatch.setattr(host_time, "_used_s", Mock(side_effect=[0, 0.002, 0.04, 0.14]))
    meter = host_time.HostTime(0)
    spans = [meter.end_span(t_s) for t_s in (0.001, 0.04, 0.08, 5.08)]
    assert spans == [None, None, HostBusy(0.04, 0.038), None]


def test_a_slowed_device_is_exempt_only_during_the_fault(monkeypatch):
    monkeypatch.setattr(dilation, "factor", lambda: 4)
    monkeypatch.setattr(dilation, "monotonic", Mock(side_effect=[0, 10, 20]))
    processor = Processor(None, Mock(), has_user_code=False)
    processor.set_share(0.1)
    processor.set_share(processor.planned)
    assert [processor.was_limited(t_s, t_s + 1) for t_s in (5, 15, 25)] == [False, True, False]


def test_dilation_limits_a_users_program_to_one_core(monkeypatch):
    monkeypatch.setattr(dilation, "factor", lambda: 4)
    limit = Mock()
    assert Processor(None, limit, has_user_code=True).was_limited(0, 1)
    limit.assert_called_once_with(1.0, True)


@pytest.mark.parametrize(("period_s", "delay_s"), [(0.0025, 99 * 3 * 0.0002), (0.01, 0)])
def test_brief_computing_adds_up_only_in_a_closed_loop(period_s, delay_s):
    delay = host_delay(
        calls(period_s), warmup_s=1, end_s=10, core_wait_s=0, turn_s=0.0002, was_limited=lambda *_: False
    )
    assert delay.delay_s == pytest.approx(delay_s)
