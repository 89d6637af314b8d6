"""The results of `[[traffic]]` flows agree with arithmetic and with iperf3, and are shown everywhere."""

import json

import pytest

import topologies
from birdhouse.cli.experiments.outcome import print_run
from underlay.emulation.run.timed_logs import without_stamps
from underlay.errors import InputError

pytestmark = pytest.mark.smoke

UDP = {"source": "cam1", "target": "hub", "rate_kbps": 80}
"""20 datagrams a second."""
FLOOD = UDP | {"rate_kbps": 3000, "packet_bytes": 1400}
TCP = {"source": "cam1", "target": "hub", "protocol": "tcp"}
UDP_KBPS, TCP_KBPS = 1000 * 1400 / 1428, 1000 * 1448 / 1500
SENSORS = [{"kind": "temperature", "period_s": 1, "devices": "cam2"}]


def links(**changes):
    return {"radio": {"profile": "ideal", "rate_kbps": 1000, "delay_ms": 10, "queue_bytes": 15_000} | changes}


@pytest.fixture
def run(tmp_path):
    def run(*traffic, fabric="simulation", **changes):
        spec = {
            "duration_s": 14,
            "warmup_s": 2,
            "deadline_s": 2,
            "sensor": [],
            "architectures": ["unconfirmed"],
            "network": {"shape": "star", "birdhouses": 4, "relays": 0, "sink_at": ["hub"]},
            "links": links(),
            "traffic": list(traffic),
        }
        return topologies.run(spec | changes, fabric=fabric, out=tmp_path / "run")

    return run


def test_an_overloaded_flow_gets_the_links_rate_and_is_not_safe(run):
    summary = run(FLOOD, expect={"flow_loss_ratio_max": "< 0.1"}).summary
    (flow,) = summary.flows.each
    assert flow.goodput_kbps == pytest.approx(UDP_KBPS, rel=0.003)
    assert flow.loss_ratio == pytest.approx(1 - UDP_KBPS / 3000, rel=0.003)
    assert flow.delay_p50_s == pytest.approx(0.01 + 15_000 * 8e-6, abs=1428 * 8e-6)
    assert summary.verdict.causes == ("flow_loss",)
    assert [requirement.actual for requirement in summary.unmet] == [flow.loss_ratio]


@pytest.mark.parametrize(
    ("tcp", "kbps"),
    [
        pytest.param({"segment_bytes": 448}, 1000 * 448 / 500, id="each segment has 52 bytes of headers"),
        pytest.param(
            {"segment_bytes": 448, "window_segments": 2},
            2 * 448 * 8 / (20 + (2 * 500 + 52) * 8e-3),
            id="one window in each round trip",
        ),
    ],
)
def test_segment_size_and_window_limit_tcp(run, tcp, kbps):
    (flow,) = run(TCP, tcp=tcp).summary.flows.each
    assert flow.goodput_kbps == pytest.approx(kbps, rel=0.01)


def test_tcp_fills_an_ethernet_link_and_leaves_the_sink_time_for_readings(run):
    ethernet = links(rate_kbps=100_000, delay_ms=0.1, queue_bytes=100_000)
    ethernet["backhaul"] = ethernet["radio"]
    timing = {"duration_s": 3, "warmup_s": 1, "deadline_s": 0.1}
    summary = run(TCP | {"target": "sink", "stop_s": 2}, links=ethernet, sensor=SENSORS, **timing).summary
    assert summary.flows.goodput_kbps == pytest.approx(100 * TCP_KBPS, rel=0.02)
    assert summary.verdict.state == "safe"


def test_a_queue_that_drains_later_does_not_inflate_goodput(run):
    burst = FLOOD | {"start_s": 3, "stop_s": 5}
    (flow,) = run(burst, links=links(queue_bytes=10**6, delay_ms=600)).summary.flows.each
    assert (flow.goodput_kbps, flow.loss_ratio) == (pytest.approx(UDP_KBPS, rel=0.01), 0)


@pytest.mark.parametrize("size", [16, 259, 261, 1470, 1472])
def test_delay_is_propagation_plus_airtime_whatever_the_clocks_say(run, size):
    clocks = [{"devices": "cam1", "clock_offset_s": 7, "drift_ppm": 100}]
    (flow,) = run(UDP | {"rate_kbps": 8, "packet_bytes": size}, device=clocks).summary.flows.each
    assert (flow.goodput_kbps, flow.loss_ratio) == (8, 0)
    assert flow.delay_p99_s == pytest.approx(0.01 + (size + 28) * 8e-6, abs=2e-6)


@pytest.mark.parametrize("device", ["cam1", "hub"])
def test_a_crash_of_either_end_is_a_gap(run, device):
    crash = {"kind": "crash", "device": device, "at_s": 4.03, "for_s": 2}
    (flow,) = run(UDP, fault=[crash]).summary.flows.each
    # With this seed, timing noise moves one of the 200 datagrams out of the window.
    assert (flow.datagrams, flow.loss_ratio, flow.gap_max_s) == (199, 40 / 199, 2)
    assert flow.goodput_kbps == round(80 * 159 / 199, 6)


def test_timing_noise_does_not_make_a_flow_queue_behind_itself(run):
    (flow,) = run(FLOOD | {"rate_kbps": 0.94 * UDP_KBPS}).summary.flows.each
    assert flow.delay_p99_s == pytest.approx(0.01 + 1428 * 8e-6, abs=2e-6)


def test_duplicates_count_once(run):
    twice = {"kind": "duplicate-frames", "between": ["cam1", "hub"], "at_s": 1, "ratio": 1}
    assert run(UDP, fault=[twice]).summary.flows.goodput_kbps == 80


def test_tcp_flows_between_the_same_devices_share_the_link(run):
    flows = run(TCP, TCP).summary.flows
    assert flows.goodput_kbps == pytest.approx(TCP_KBPS, rel=0.02)
    assert flows.goodput_min_kbps > TCP_KBPS / 4


def test_tcp_fills_a_long_fast_link(run):
    fat = links(rate_kbps=10_000, delay_ms=150, queue_bytes=10**7)
    assert run(TCP, links=fat, warmup_s=10).summary.flows.goodput_kbps == pytest.approx(
        10 * TCP_KBPS, rel=0.02
    )


def test_tcp_frees_the_link_when_it_stops(run):
    _, later = run(TCP | {"stop_s": 5}, UDP | {"start_s": 6}).summary.flows.each
    assert later.delay_p99_s < 0.015


@pytest.mark.parametrize("device", ["cam1", "hub"])
def test_tcp_resumes_after_a_crash(run, device):
    crash = {"kind": "crash", "device": device, "at_s": 2, "for_s": 1}
    flows = run(TCP, fault=[crash], warmup_s=8, duration_s=20).summary.flows
    assert flows.goodput_kbps == pytest.approx(TCP_KBPS, rel=0.02)


def test_a_flow_outside_the_window_has_no_results(run):
    summary = run(UDP | {"start_s": 13}, TCP | {"stop_s": 1}).summary
    assert summary.flows.goodput_kbps is None
    assert [d.subjects for d in summary.diagnostics if d.code == "idle-flow"] == [
        ("traffic[0]", "traffic[1]")
    ]


@pytest.mark.parametrize("sensors", [[], SENSORS], ids=["alone", "beside sensors"])
def test_goodput_is_on_the_screen_and_in_the_report(run, sensors, capsys):
    result = run(UDP, sensor=sensors, fault=[{"kind": "crash", "device": "cam1", "at_s": 4.03, "for_s": 2}])
    for show_all in (False, True):
        print_run(result, show_all=show_all)
        assert "63.9 kbit/s" in capsys.readouterr().out
    for page in ((result.folder / "report.html").read_text(), result._repr_html_()):
        assert "63.9 kbit/s" in " ".join(page.split())
    assert result.verdict.state == ("safe" if sensors else "degraded")


@pytest.mark.parametrize(
    ("keys", "wrong"),
    [
        ({"protocol": "udp"}, "rate_kbps"),
        ({"rate_kbps": 5}, "rate_kbps"),
        ({"packet_bytes": 99}, "packet_bytes"),
    ],
)
def test_keys_must_fit_the_protocol(run, keys, wrong):
    with pytest.raises(InputError, match=rf"traffic\[0\].{wrong}"):
        run(TCP | keys)


@pytest.mark.slow
@pytest.mark.emulation
@pytest.mark.needs("iperf3")
def test_flows_agree_with_iperf3(run):
    """Four equal links carry our two flows and iperf3's two. The links' rate decides all results."""
    programs = []
    for device, port, options in (("cam3", 5301, "-u -b 3M -l 1400"), ("cam4", 5302, "")):
        listens = {"command": ["sh", "-c", f"ss -ltn | grep -q :{port}"]}  # A connection would end `-1`.
        for name, host, command, keys in (
            (f"server-{device}", "hub", f"iperf3 -s -1 -J -B {{ip}} -p {port}", {"ready": listens}),
            ("client", device, f"iperf3 -c hub -p {port} -t 13 {options}", {}),
        ):
            programs.append(
                {"name": name, "devices": host, "argv": command.split(), "expected_to_end": True, **keys}
            )
    result = run(
        FLOOD, TCP | {"source": "cam2"}, program=programs, fabric="mininet", duration_s=18, deadline_s=6
    )
    for flow, device in zip(result.summary.flows.each, ("cam3", "cam4"), strict=True):
        log = json.loads(without_stamps((result.folder / "logs" / f"hub-server-{device}.log").read_bytes()))
        seconds = [interval["sum"] for interval in log["intervals"][2:12]]
        kbps = (
            sum(second["bytes"] for second in seconds) * 8e-3 / sum(second["seconds"] for second in seconds)
        )
        assert flow.goodput_kbps == pytest.approx(kbps, rel=0.05)
        if flow.protocol == "udp":
            lost = sum(second["lost_packets"] for second in seconds) / sum(
                second["packets"] for second in seconds
            )
            assert flow.loss_ratio == pytest.approx(lost, rel=0.05)
