"""The star's timers, windows and queues follow the network, and `why` names a key that was set too low."""

import pytest
from msgspec.structs import replace

from edge.mqtt.model_client import Connection
from edge.mqtt.packets import ConnectPacket, PingreqPacket
from tests.topologies.planning.plans import SMALL, plan_of
from tests.topologies.simulating import simulate
from topologies.planning.architectures.star import deploy
from topologies.planning.building import build_experiment
from topologies.planning.deployment import unending
from topologies.planning.timing.pace import Pace, paces
from topologies.spec.architectures.star import StarOptions
from underlay.links.link import LinkSpec
from underlay.network import Channel, Device, Link, Network

pytestmark = pytest.mark.experiment


def spec(period_s=1, birdhouses=2, radio=(), **keys):
    """Eight readings of each birdhouse are counted, and the links lose nothing."""
    return {
        "duration_s": 18 * period_s,
        "warmup_s": 4 * period_s,
        "deadline_s": 6 * period_s,
        "architectures": ["star"],
        "network": {"shape": "star", "birdhouses": birdhouses},
        "links": {"radio": {"profile": "ideal", "loss_ratio": 0, **dict(radio)}},
        "sensor": [{"kind": "temperature", "period_s": period_s}],
    } | keys


def fault_table(device, at_s, for_s, kind="link-down"):
    return {"kind": kind, "devices": device, "at_s": at_s, "for_s": for_s}


@pytest.fixture
def run(tmp_path):
    return lambda spec: simulate(spec, tmp_path / str(len(list(tmp_path.iterdir()))))


@pytest.mark.parametrize(
    ("radio", "period_s"),
    [
        *(({"delay_ms": delay_ms}, 10) for delay_ms in (1, 100, 1300, 5000)),
        *(({"profile": name}, 10) for name in ("ethernet-100m", "802.15.4", "nb-iot", "geo")),
        ({"profile": "lora-sf7", "duty_cycle_ratio": 0.1}, 60),
    ],
    ids=str,
)
def test_on_lossless_links_all_is_on_time_and_no_connection_ends(run, radio, period_s):
    result = run(spec(period_s, radio=radio))
    fates = result.summary.ledger.fates
    assert (fates.scheduled, fates.on_time) == (16, 16)
    assert not [record for record in result.trace() if record.get("state") == "disconnected"]


def test_one_birdhouse_delivers_all_under_a_duty_cycle_of_one_percent(run):
    fates = run(spec(300, 1, radio={"profile": "lora-sf7"})).summary.ledger.fates
    assert (fates.scheduled, fates.on_time) == (8, 8)


@pytest.mark.parametrize("device", ["cam1", "sink"])
def test_an_outage_of_an_hour_loses_nothing(run, device):
    """More than 1000 readings wait at the birdhouse, or at the broker."""
    fault = [fault_table(device, 20, 3600)]
    fates = run(spec(3, 1, duration_s=3680, cooldown_s=50, fault=fault)).summary.ledger.fates
    assert fates.on_time + fates.late == fates.scheduled == 1206


@pytest.mark.parametrize("table", ["radio", "backhaul"])
def test_the_windows_cover_a_long_round_trip(run, table):
    """Ten readings a second for two seconds are more than the usual 16 or 20 in flight, twice over."""
    links = {name: {"profile": "ideal", "delay_ms": 2000 * (name == table)} for name in ("radio", "backhaul")}
    keys = {"duration_s": 50, "warmup_s": 30, "deadline_s": 5, "links": links}
    fates = run(spec(0.1, 1, **keys)).summary.ledger.fates
    assert fates.on_time == fates.scheduled > 0


SINK_AWAY = {"fault": [fault_table("sink", 5, 10)], "duration_s": 60, "cooldown_s": 20}
BROKER_REBOOTS = SINK_AWAY | {"fault": [fault_table("sink", 5, 10), fault_table("hub", 13, 1, "crash")]}
SLOWED = {"kind": "degrade", "at_s": 0, "between": ["cam1", "hub"], "changes": {"delay_ms": 3000}}


@pytest.mark.parametrize(
    ("key", "value", "keys"),
    [
        ("connect_timeout_s", 1, {"radio": {"delay_ms": 400}}),
        ("connect_timeout_s", 5, {"fault": [SLOWED]}),
        ("keepalive_s", 1, {"radio": {"delay_ms": 2000}, "period_s": 4, "deadline_s": 3}),
        ("in_flight_max", 1, {"radio": {"delay_ms": 1000}, "warmup_s": 8, "duration_s": 30}),
        ("queue_messages", 3, SINK_AWAY | {"fault": [fault_table("cam1", 5, 20)]}),
        ("broker_queue_messages", 3, SINK_AWAY | {"fault": [fault_table("sink", 5, 25)]}),
        ("broker_queue_bytes", 200, SINK_AWAY | {"fault": [fault_table("sink", 5, 25)]}),
        ("session_expiry_s", 2, SINK_AWAY),
        ("durable_broker", False, BROKER_REBOOTS),
    ],
)
def test_a_limit_that_fires_is_named(run, key, value, keys):
    ledger = run(spec(birdhouses=1, star={key: value}, **keys)).summary.ledger
    assert f"star.{key}" in [key for reason in ledger.reasons for key in reason.keys]
    assert ledger.unknown == 0


@pytest.mark.parametrize(
    ("keys", "loses"),
    [
        ({}, True),
        ({"architectures": ["star-durable"]}, False),
        ({"star": {"broker_save_interval_s": 1}}, False),
    ],
)
def test_a_broker_that_saves_keeps_its_queue_through_a_reboot(run, keys, loses):
    """The birdhouse is cut off before the crash, so that the broker has had time to save."""
    faults = [fault_table("cam1", 11, 4), *BROKER_REBOOTS["fault"]]
    fates = run(spec(birdhouses=1, **BROKER_REBOOTS | keys | {"fault": faults})).summary.ledger.fates
    assert (fates.on_time + fates.late < fates.scheduled) == loses


def test_the_sink_of_a_live_network_never_expires_and_sets_its_own_window():
    experiment = unending(build_experiment(SMALL, "star"))
    devices = deploy(experiment).devices
    assert "persistent_client_expiration" not in devices["hub"].programs[0].files["mosquitto.conf"]
    session = devices[experiment.topology.sink].nodes[0].make.args[0].session
    assert (session.session_expiry_s, session.receive_maximum) == (0xFFFF_FFFF, 20)


def test_the_keys_reach_mosquitto():
    star = StarOptions(durable_broker=True, broker_queue_bytes=7000, in_flight_max=50)
    (broker,) = plan_of(replace(SMALL, star=star)).devices["hub"].programs
    lines = set(broker.files["mosquitto.conf"].splitlines())
    assert lines >= {"autosave_on_changes true", "max_queued_bytes 7000", "max_queued_messages 0"}
    assert "max_inflight_messages 50" in lines


@pytest.mark.parametrize(("star", "in_step"), [({}, False), ({"start_spread_s": 0}, True)])
def test_clients_start_and_ping_at_times_of_their_own(run, monkeypatch, star, in_step):
    first_s, send = {ConnectPacket: {}, PingreqPacket: {}}, Connection._send

    def noting(connection, ctx, packet):
        first_s.get(type(packet), {}).setdefault(ctx.device, ctx.now)
        send(connection, ctx, packet)

    monkeypatch.setattr(Connection, "_send", noting)
    run(
        spec(
            birdhouses=6,
            radio={"profile": "802.15.4", "shared": True, "access": "queue"},
            star=star,
            idle_timers="fixed",
        )
    )
    starts_s, pings_s = first_s.values()
    assert (set(starts_s.values()) == {0.0}) == in_step
    assert (max(pings_s.values()) - min(pings_s.values()) < 1.5) == in_step


@pytest.mark.parametrize("shared", [False, True], ids=["links", "channel"])
def test_clients_share_the_duty_cycle_of_their_gateway(shared):
    """A packet of 100 bytes takes 0.1 s, and 10 s with its silence."""
    cams, lora = (
        ("a", "b", "c"),
        LinkSpec(rate_kbps=8, delay_ms=50, duty_cycle_ratio=0.01, duty_cycle_period_s=0),
    )
    devices = tuple(map(Device, ("hub", *cams)))
    links = tuple(Link(cam, "hub", lora, lora) for cam in cams)
    channel = Channel("air", lora, tuple((cam, "hub") for cam in cams), duty_cycle_ratio=0.01)
    network = Network(devices, channels=(channel,)) if shared else Network(devices, links)
    assert paces(network, cams, ["hub"])["a"] == pytest.approx(Pace(0.3, 0.6 if shared else 0.1, 30.0, 0.0))


def test_pings_that_wait_behind_photographs_end_no_connection(run):
    line = {"shape": "line", "birdhouses": 3, "relays": 0}
    camera = [{"kind": "photograph", "period_s": 100}]
    keys = {"network": line, "sensor": camera, "duration_s": 200, "deadline_s": 100, "warmup_s": 0}
    result = run(spec(radio={"profile": "802.15.4", "shared": True, "access": "queue"}, **keys))
    assert result.summary.ledger.fates.on_time == 3
    assert result.summary.disconnects == 0


def test_large_pictures_get_as_much_room_as_in_the_other_architectures(run):
    camera = [{"kind": "photograph", "period_s": 1, "pictures": "large"}]
    keys = {"sensor": camera, "fault": [fault_table("cam1", 4, 40)], "duration_s": 70, "cooldown_s": 25}
    assert run(spec(birdhouses=1, **keys)).summary.delivery.undelivered == 0


def test_a_photograph_crosses_three_idle_hops_of_802_15_4(run):
    keys = {
        "duration_s": 500,
        "warmup_s": 10,
        "deadline_s": 190,
        "network": {"shape": "line", "birdhouses": 3, "relays": 0},
        "sensor": [{"kind": "photograph", "payload_bytes": 100_000, "period_s": 300, "devices": "cam3"}],
    }
    summary = run(
        spec(radio={"profile": "802.15.4-6lowpan", "shared": True, "loss_ratio": 0.01}, **keys)
    ).summary
    assert (summary.ledger.fates.scheduled, summary.ledger.fates.on_time, summary.disconnects) == (1, 1, 0)


def test_segments_do_not_collide_with_their_acks_on_aloha(run):
    """5 kB need 8.4 s of airtime at SF7, without TCP."""
    radio = {"profile": "lora-sf7", "shared": True, "duty_cycle_ratio": 1}
    camera = [{"kind": "photograph", "payload_bytes": 5000, "period_s": 100}]
    fates = run(spec(100, 1, radio, sensor=camera, deadline_s=3 * 8.4, cooldown_s=600)).summary.ledger.fates
    assert (fates.scheduled, fates.on_time) == (8, 8)


@pytest.mark.parametrize("sleep", [False, True])
def test_a_handshake_outlasts_the_duty_cycles_of_three_hops(run, sleep):
    keys = {
        "network": {"shape": "line", "birdhouses": 3, "relays": 0},
        "sensor": [{"kind": "temperature", "period_s": 3600, "devices": "cam3"}],
        "device": [{"devices": "cam3", "sleep": sleep}],
    }
    assert run(spec(3600, radio={"profile": "lora-sf7"}, **keys)).summary.ledger.fates.on_time == 8


def test_a_radio_that_is_too_slow_for_a_handshake_is_named(run):
    """At SF12 and 1 %, a SYN takes seven minutes, and TCP repeats it at least every two."""
    ledger = run(spec(3600, 1, radio={"profile": "lora-sf12"})).summary.ledger
    assert ledger.reasons[0].cause == "tcp-handshake"


def test_a_small_tcp_window_is_named(run):
    keys = {"sensor": [{"kind": "photograph", "period_s": 10, "payload_bytes": 60_000}], "deadline_s": 2}
    (reason,) = run(spec(10, 1, {"delay_ms": 100}, tcp={"window_segments": 2}, **keys)).summary.ledger.reasons
    assert (reason.cause, reason.keys) == ("tcp-window", ("tcp.window_segments",))


def test_tcp_that_stalls_on_lost_fragments_is_warned_of_and_not_blamed_on_its_queue(tmp_path):
    """A packet has 16 fragments. Over four hops at 1 %, 1 - 0.99 ** 64 = 47 % lose one."""
    spec = {
        "architectures": ["star"],
        "duration_s": 400,
        "warmup_s": 30,
        "deadline_s": 120,
        "network": {"shape": "line", "birdhouses": 4, "relays": 0},
        "links": {"radio": {"profile": "802.15.4-6lowpan", "shared": True, "loss_ratio": 0.01}},
        "tcp": {"embedded": False},
        "sensor": [
            {"kind": "temperature", "period_s": 10},
            {"kind": "photograph", "period_s": 120, "devices": ["cam4"]},
        ],
    }
    run = simulate(spec, tmp_path / "run")
    assert "fragment-loss" in [diagnostic.code for diagnostic in run.manifest.diagnostics]
    assert "links.radio.loss_ratio" in run.summary.ledger.reasons[0].keys


def test_slow_start_is_named_on_a_fast_and_long_path(tmp_path):
    """60 kB leave in rounds of 10, 20 and 12 segments, so they take five times the delay."""
    spec = {
        "architectures": ["star"],
        "duration_s": 120,
        "warmup_s": 20,
        "deadline_s": 4,
        "network": {"shape": "star", "birdhouses": 1, "relays": 0},
        "links": {"radio": {"profile": "ethernet-100m", "delay_ms": 1000}},
        "sensor": [{"kind": "photograph", "period_s": 50, "payload_bytes": 60_000}],
    }
    assert [why.cause for why in simulate(spec, tmp_path / "run").summary.ledger.reasons] == ["slow-start"]


def test_a_short_early_fault_is_not_blamed_for_a_client_that_can_never_connect(tmp_path):
    spec = {
        "architectures": ["star"],
        "duration_s": 300,
        "network": {"shape": "star", "birdhouses": 1, "relays": 0},
        "links": {"radio": {"profile": "ethernet-100m", "delay_ms": 5000}},
        "star": {"connect_timeout_s": 3},
        "sensor": [{"kind": "temperature", "period_s": 5}],
        "fault": [{"kind": "crash", "device": "hub", "at_s": 30, "for_s": 2}],
    }
    assert (
        "star.connect_timeout_s" in (main := simulate(spec, tmp_path / "run").summary.ledger.reasons[0]).keys
    )
    assert main.cause == "no-connection"
