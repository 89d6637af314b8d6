"""The star with rare readings: sleeping publishers, and idle timers that follow the workload."""

from collections import Counter

import msgspec
import pytest

from edge.mqtt.messages import CLIENT
from edge.mqtt.model_client import Connection
from tests.topologies.simulating import simulate
from topologies.planning.architectures.star import deploy
from topologies.planning.building import build_experiment
from topologies.spec.model import Spec

ASLEEP = [{"devices": "cam*", "sleep": True}]
TEMPERATURE = {"kind": "temperature", "period_s": 60}
LARGE = {"kind": "humidity", "period_s": 300, "payload_bytes": 200_000}


def spec(radio=(), **keys):
    return {
        "duration_s": 640,
        "warmup_s": 10,
        "deadline_s": 30,
        "architectures": ["star"],
        "network": {"shape": "star", "birdhouses": 2},
        "links": {"radio": {"profile": "ideal", "delay_ms": 20, **dict(radio)}},
        "sensor": [TEMPERATURE],
    } | keys


def fault(kind, devices, for_s=100):
    return [{"kind": kind, "devices": devices, "at_s": 100, "for_s": for_s}]


def with_standby(**keys):
    network = {"shape": "tree", "birdhouses": 2, "relays": 2, "ring": True, "sink_at": ["relay1"]}
    return spec(network=network, fault=fault("crash", "hub", 1000), **keys)


def events(result, name, device="cam1"):
    return [record for record in result.trace() if (record["event"], record.get("device")) == (name, device)]


@pytest.fixture
def run(tmp_path):
    return lambda spec: simulate(spec, tmp_path / str(len(list(tmp_path.iterdir()))))


@pytest.fixture
def sent(monkeypatch):
    """The MQTT packets of cam1, by type."""
    counts, send = Counter(), Connection._send

    def counting(self, ctx, packet):
        counts[packet.counted_as or type(packet).__name__] += ctx.device == "cam1"
        send(self, ctx, packet)

    monkeypatch.setattr(Connection, "_send", counting)
    return counts


@pytest.mark.parametrize("qos", [0, 1, 2])
def test_a_sleeper_resumes_its_session_for_each_reading(run, sent, qos):
    result = run(spec(device=ASLEEP, star={"qos": qos}))
    fates = result.summary.ledger.fates
    assert fates.on_time == fates.scheduled == 20
    assert sent["ConnectPacket"] == sent["PublishPacket"] == sent["DisconnectPacket"] >= 10
    assert sum(record["resumed"] for record in events(result, "session-changed")) == sent["ConnectPacket"] - 1


@pytest.mark.parametrize("qos", [0, 1, 2])
def test_a_sleeper_keeps_its_readings_through_an_outage(run, qos):
    result = run(spec(device=ASLEEP, star={"qos": qos}, fault=fault("link-down", "cam1")))
    fates = result.summary.ledger.fates
    assert 0 < fates.late == fates.scheduled - fates.on_time


@pytest.mark.parametrize("qos", [0, 1, 2])
def test_a_sleeper_stays_awake_for_a_photograph_on_a_slow_link(run, qos):
    keys = {"sensor": [LARGE], "duration_s": 460, "deadline_s": 150, "star": {"qos": qos}}
    result = run(spec({"rate_kbps": 30}, device=ASLEEP, **keys))
    fates = result.summary.ledger.fates
    assert fates.on_time == fates.scheduled == 2
    assert not any(record.get("backoff_s") for record in events(result, "slept"))


def test_a_sleeper_sends_the_readings_of_a_batch_before_its_photographs(run):
    device = [{"devices": "cam*", "sleep": {"batch": 6}}]
    result = run(spec(device=device, sensor=[TEMPERATURE, LARGE | {"period_s": 60, "payload_bytes": 5000}]))
    kinds = {record["id"]: record["kind"] for record in events(result, "generated")}
    assert [kinds[record["id"]] for record in events(result, "copied")][:6] == ["temperature"] * 3 + [
        "humidity"
    ] * 3


def test_a_sleeper_fails_over_across_wakeups_and_stays_with_the_standby(run):
    device = [{"devices": "cam*", "sleep": {"timeout_s": 2}}]
    result = run(with_standby(device=device, star={"standby": True}))
    fates = result.summary.ledger.fates
    assert fates.on_time == fates.scheduled
    assert sum("backoff_s" in record for record in events(result, "slept")) <= 2


@pytest.mark.parametrize(
    ("star", "expiry_s"),
    [({}, 4 * 172_800), ({"session_expiry_s": 60}, 60), ({"session_expiry_s": 86_400}, 86_400)],
)
def test_the_default_session_outlasts_the_sleep(star, expiry_s):
    device = [{"devices": "cam*", "sleep": {"interval_s": 172_800, "backoff_max_s": 600}}]
    parsed = msgspec.convert(spec(device=device, star=star), Spec)
    [node] = deploy(build_experiment(parsed, "star")).devices["cam1"].nodes
    assert node.make().node._sessions[CLIENT]["hub"]._config.session_expiry_s == expiry_s


@pytest.mark.parametrize("period_s", [1, 10, 11, 60])
def test_an_awake_publisher_does_not_ping_between_regular_readings(run, sent, period_s):
    sensor = [TEMPERATURE | {"period_s": period_s}]
    run(spec(sensor=sensor, warmup_s=0, duration_s=10.4 * period_s, deadline_s=0.4 * period_s))
    assert (sent["ConnectPacket"], sent["PingreqPacket"]) == (1, 0)


def test_an_idle_publisher_still_pings_within_its_keepalive(run, sent):
    run(spec(deadline_s=400))
    assert sent["ConnectPacket"] == 1
    assert sent["PingreqPacket"] in (4, 5)


def test_a_ping_is_punctual_although_the_reply_timeout_is_longer(run, sent):
    """A round trip of 8 s gives a keep-alive of 33 s and a reply timeout of 49.5 s."""
    keys = {"sensor": [TEMPERATURE | {"period_s": 11}], "deadline_s": 36}
    run(spec({"delay_ms": 4000}, warmup_s=0, duration_s=200, **keys))
    assert sent["PingreqPacket"] == 1


def test_a_busy_publisher_pings_one_keepalive_after_its_last_reading(run, sent):
    """The keep-alive of 5 s ends within the cool-down, and the reply timeout of 7.5 s does not."""
    run(spec(sensor=[TEMPERATURE | {"period_s": 1}], warmup_s=0, duration_s=20, deadline_s=6))
    assert sent["PingreqPacket"] == 1


def test_an_explicit_keepalive_stays(run, sent):
    run(spec(star={"keepalive_s": 20}))
    assert sent["PingreqPacket"] in (31, 32)


@pytest.mark.parametrize("qos", [0, 1, 2])
@pytest.mark.parametrize(
    "faulty",
    [
        spec(fault=fault("crash", "hub", 10)),
        spec(fault=fault("link-down", "cam1")),
        with_standby(star={"standby": True}),
    ],
    ids=["restart", "cut", "failover"],
)
def test_failures_cost_no_more_than_with_fixed_timers(run, faulty, qos):
    faulty = faulty | {"duration_s": 340, "star": faulty.get("star", {}) | {"qos": qos}}
    fixed, derived = (run(faulty | keys).summary.ledger.fates for keys in ({"idle_timers": "fixed"}, {}))
    # Without pings, QoS 0 loses the reading with which each of the two birdhouses finds its connection dead.
    assert derived.on_time + (0 if qos else 2) >= fixed.on_time > 0


def test_planned_sleep_is_not_blamed_for_a_crashed_sink(run):
    result = run(spec(device=ASLEEP, fault=fault("crash", "sink", 200)))
    assert result.summary.ledger.fates.late
    assert not {reason.cause for reason in result.summary.ledger.reasons} & {"no-connection", "unknown"}
