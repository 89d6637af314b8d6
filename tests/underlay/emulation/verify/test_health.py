"""The report says that the machine was late for each cause of lateness, and for no other failure."""

from types import SimpleNamespace

import msgspec
import pytest

from tests.underlay.emulation.lab import line
from tests.underlay.emulation.verify.samples import LAG, LEDGER, decided, observed, one_stream
from topologies.manifest import EmulationValidity
from underlay.emulation.ether.lag import LagSummary
from underlay.emulation.ether.messages import FrameOutcome, Totals
from underlay.emulation.verify import verification
from underlay.emulation.verify.health import CpuSummary, assess_validity
from underlay.emulation.verify.host_delay import HostDelay
from underlay.emulation.verify.lateness import pause_limit_s
from underlay.emulation.verify.netem_verification import Dropped, check_stream
from underlay.emulation.verify.probe_checks import check_probes
from underlay.emulation.verify.probes import Observations, key, plan_streams
from underlay.links.link import LinkSpec

pytestmark = pytest.mark.linux

SLOW = LagSummary(frames=200, p50_ms=0.1, p99_ms=9.0, max_ms=20.0)
LATE, BROKEN, VALID = ("invalid", True), ("invalid", False), ("valid", False)


def outcome(before, *, hop=LEDGER, lag=LAG, wake_lag=LAG, **pauses):
    """Validity and lateness as `compare` reads them from verdict.json, with the reason removed."""
    after = verification.verify_run(Totals([hop], [], lag, 0.1), {})
    written = assess_validity(before, after, CpuSummary(2, 0.5, 0.5, 9, 0), wake_lag, [], **pauses)
    read = msgspec.json.decode(
        msgspec.json.encode(msgspec.structs.replace(written, reason="")), type=EmulationValidity
    )
    assert read.machine_was_late == written.late
    return read.validity, read.machine_was_late


def on_ether(seen):
    return verification.summarize_checks(*check_probes([one_stream(200)], decided(200), seen), 6.0, 1)


def on_netem(seen):
    check = check_stream(one_stream(200), 0, seen, Dropped(0, 0))
    return verification.summarize_checks([check], check.delay_error_ms_p99, 6.0, 1)


def five_late_probes(**more):
    seen = observed(200, **more)
    for number in range(5):
        seen.received_s[0][number, "b"] += 0.005
    return seen


@pytest.mark.parametrize("probed", [on_ether, on_netem])
@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        pytest.param(observed(200), VALID, id="on time"),
        pytest.param(five_late_probes(), LATE, id="delay error"),
        pytest.param(observed(200, missing=1), BROKEN, id="a missing frame"),
        pytest.param(five_late_probes(clock_step_s=0.005), ("not verified", False), id="a clock step"),
    ],
)
def test_lateness_of_one_direction(probed, seen, expected):
    assert outcome(probed(seen)) == expected


def test_an_ether_that_reads_late_and_delivers_on_time():
    seen = observed(200)
    seen.sent_s[0] = [at_s - 0.005 for at_s in seen.sent_s[0]]
    assert outcome(on_ether(seen)) == LATE


def test_a_stall_of_all_links_during_probing(monkeypatch):
    network = line("abcd", LinkSpec())
    streams = plan_streams(network)
    due_s = [number * 0.001 for number in range(200)]
    arrivals_s = [0.11 if 0.1 <= at_s < 0.11 else at_s for at_s in due_s]
    log = [
        FrameOutcome(stream.medium, stream.source, stream.targets[0], key(place, number), 46, at_s, at_s)
        for place, stream in enumerate(streams)
        for number, at_s in enumerate(due_s)
    ]
    received_s = [{(n, stream.targets[0]): at_s for n, at_s in enumerate(arrivals_s)} for stream in streams]
    monkeypatch.setattr(verification, "probe", lambda *_: Observations([due_s] * 6, received_s, 0.0, 0))
    ether = SimpleNamespace(
        use_probe_specs=lambda _: None,
        log_probes=lambda: None,
        probe_log=lambda: log,
        end_probing=lambda: None,
    )
    before = verification.verify_links(ether, network, [])
    assert {check.status for check in before.directions} == {"ok"}
    assert outcome(before) == LATE


@pytest.mark.parametrize("stalled", [True, False], ids=["all links stall", "the links are too slow"])
def test_a_rate_that_is_missed_during_a_stall_is_lateness(stalled):
    streams = plan_streams(line("abcd", LinkSpec(rate_kbps=100.0)))
    gap_s = streams[0].probe_spec.airtime_s(1000)
    sent_s = [number * gap_s * 1.25 for number in range(200)]
    pause_s = sent_s[100], sent_s[120]
    arrivals_s = [pause_s[1] if stalled and pause_s[0] <= at_s < pause_s[1] else at_s for at_s in sent_s]
    log = [
        FrameOutcome(stream.medium, stream.source, stream.targets[0], key(place, number), 1000, at_s, at_s)
        for place, stream in enumerate(streams)
        for number, at_s in enumerate(sent_s)
    ]
    received_s = [{(n, stream.targets[0]): at_s for n, at_s in enumerate(arrivals_s)} for stream in streams]
    checks, _ = check_probes(streams, log, Observations([sent_s] * 6, received_s, 0.0, 0))
    assert {(check.reason.split()[0], check.late) for check in checks} == {("rate", stalled)}


@pytest.mark.parametrize("before", [None, on_ether(observed(200))], ids=["not probed", "probed"])
@pytest.mark.parametrize(
    ("run", "expected"),
    [
        pytest.param({"lag": SLOW}, LATE, id="the ether lags"),
        pytest.param({"wake_lag": SLOW}, LATE, id="nodes wake up late"),
        pytest.param({"hop": msgspec.structs.replace(LEDGER, refused=1)}, BROKEN, id="a rejected frame"),
    ],
)
def test_lateness_during_the_run(before, run, expected):
    assert outcome(before, **run) == expected


@pytest.mark.parametrize(
    ("delay_s", "stopped_s", "late"), [(0.09, None, False), (0.11, None, True), (0.09, 3.0, True)]
)
def test_a_slow_host_and_a_run_that_was_stopped_are_late(delay_s, stopped_s, late):
    after = verification.verify_run(Totals([LEDGER], [], LAG, 0.1), {})
    before, cpu = on_ether(observed(200)), CpuSummary(2, 0.5, 0.5, 9, 0)
    report = assess_validity(
        before, after, cpu, LAG, [], stopped_s=stopped_s, host=HostDelay("motion", delay_s, 1)
    )
    assert (report.validity, report.late) == (LATE if late else VALID)


@pytest.mark.parametrize(
    ("changes", "late_max_ms"),
    [
        ({"wake_lag": LagSummary(200, 0.1, 6.0, 70.0)}, 70.0),
        ({"host": HostDelay("motion", 0.3, 1)}, 300.0),
        ({}, 20.0),
        ({"lag": LAG}, None),
        ({"hop": msgspec.structs.replace(LEDGER, refused=1)}, None),
        ({"unenforced": "a memory limit"}, None),
        ({"stopped_s": 3.0}, None),
    ],
    ids=["a wake-up", "the host", "a frame", "valid", "a frame was refused", "a limit is missing", "stopped"],
)
def test_the_worst_delay_is_recorded_if_lateness_is_the_only_flaw(changes, late_max_ms):
    run = {"hop": LEDGER, "lag": SLOW, "wake_lag": LAG} | changes
    after = verification.verify_run(Totals([run.pop("hop")], [], run.pop("lag"), 0.1, pause_ms=8.5), {})
    report = assess_validity(
        on_ether(observed(200)), after, CpuSummary(2, 0.5, 0.5, 9, 0), findings=[], **run
    )
    assert (report.health.get("late_max_ms"), report.health["pause_ratio"]) == (late_max_ms, 8.5)


def test_a_narrow_miss_does_not_read_like_its_limit():
    after = verification.verify_run(Totals([LEDGER], [], LAG, 0.1), {})
    wake_lag, host = LagSummary(200, 0.1, 5.01, 6.0), HostDelay("motion", 0.00501, 0.02)
    reason = assess_validity(None, after, CpuSummary(2, 0.5, 0.5, 9, 0), wake_lag, [], host=host).reason
    assert "5.01 ms, at most 5.0 ms" in reason
    assert "6 ms of the median motion's latency, at most 5 ms" in reason


@pytest.mark.parametrize(
    ("pause_s", "deadline_s", "is_late"), [(2, 1, True), (2, 60, True), (0.12, 1, False), (0.12, 0.2, True)]
)
def test_one_long_pause_makes_a_run_late_although_the_percentiles_are_fine(pause_s, deadline_s, is_late):
    lag = msgspec.structs.replace(LAG, max_ms=1e3 * pause_s)
    expected = LATE if is_late else ("not verified", False)
    for evidence in ({"wake_lag": lag}, {"lag": lag}, {"pauses": [(5, 5 + pause_s)]}):
        assert outcome(None, pause_max_s=pause_limit_s(deadline_s), **evidence) == expected
