"""Each check reports its problem, and stops when the problem is fixed."""

import tomllib

import pytest

import birdhouse

BASE = """
architectures = ["star"]
duration_s = 700
warmup_s = 10
deadline_s = 15
network = { shape = "star", birdhouses = 4 }
sensor = [{ kind = "temperature", period_s = 60 }]
"""
PERIOD, PAYLOAD = "sensor.0.period_s", "sensor.0.payload_bytes"
GOSSIP, UNCONFIRMED = {"architectures": ["gossip"]}, {"architectures": ["unconfirmed"]}
THIN_UPLINK = {"links.backhaul.profile": "gprs", PERIOD: 5, PAYLOAD: 20_000}
LOSSY_PICTURES = {"links.radio.profile": "802.15.4-edge", "sensor.0.kind": "photograph", PERIOD: 600}
FLOW = {"source": "cam2", "target": "hub", "rate_kbps": 400}
CRASH = {"fault": [{"kind": "crash", "device": "hub", "at_s": 10, "for_s": 600}]}


def channel(profile):
    return {"links.radio.profile": profile, "links.radio.shared": True}


def link(a, b, profile):
    return {"link": [{"between": [a, b], "profile": profile}]}


def check(settings):
    return birdhouse.check(tomllib.loads(BASE), settings=settings)


def found(settings):
    return {diagnostic.code: diagnostic for diagnostic in check(settings).diagnostics}


SF7, SF12 = channel("lora-sf7"), channel("lora-sf12")
PROBLEMS = [
    ("link-overloaded", THIN_UPLINK, {PERIOD: 60}),
    ("link-overloaded", SF7 | {PERIOD: 5}, {PERIOD: 60}),
    ("link-overloaded", THIN_UPLINK, {"ignore": ["link-overloaded"]}),
    ("link-overloaded", {"links.radio.profile": "ble", "traffic": [FLOW]}, {"traffic.0.rate_kbps": 100}),
    ("slow-transmission", SF7 | {"deadline_s": 0.1}, {"deadline_s": 1}),
    ("fragment-loss", LOSSY_PICTURES | {"tcp.embedded": False}, GOSSIP),
    ("fragment-loss", LOSSY_PICTURES | GOSSIP | {"gossip": {"part_bytes": 1024}}, {"gossip": {}}),
    ("fragment-delay", SF7 | {PAYLOAD: 300, PERIOD: 200, "deadline_s": 200}, {PAYLOAD: 10}),
    ("datagram-too-large", UNCONFIRMED | {PAYLOAD: 70_000}, {PAYLOAD: 100}),
    ("tcp-timeouts", SF12, GOSSIP),
    ("no-way-in", {"links.backhaul.nat": True, "star": {"broker": "hub"}}, {"star": {}}),
    ("ttl-exceeded", {"network": {"shape": "line", "birdhouses": 70}}, {"network.birdhouses": 50}),
    ("slow-connect", {"links.radio.delay_ms": 1000, "warmup_s": 2}, {"warmup_s": 10}),
    ("gossip-overload", SF7 | GOSSIP | {"network.shape": "line", PERIOD: 5}, {PERIOD: 120}),
    ("gossip-overload", channel("802.15.4") | GOSSIP | {PERIOD: 0.05}, {PERIOD: 1}),
    (
        "gossip-overload",
        channel("802.15.4")
        | GOSSIP
        | {PERIOD: 1, "sensor.0.payload_bytes": 5000, "gossip.pictures": "everywhere"},
        {"gossip.pictures": "on-demand"},
    ),
    ("gossip-control-load", SF7 | GOSSIP | {"gossip": {"announce_interval_s": 60}}, {"gossip": {}}),
    (
        "csma-rate-limit",
        channel("802.15.4") | {"links.radio.rate_kbps": 9000},
        {"links.radio.access": "queue"},
    ),
    ("aloha-collisions", SF7 | {"network.birdhouses": 30}, {PERIOD: 600}),
    ("sensor-lockstep", SF7 | UNCONFIRMED, {"sensor.0.jitter_s": 5}),
    ("class-a-downlink", SF7 | {"links.radio.class_a": "cam*"}, UNCONFIRMED),
    ("payload-elided", SF7 | {"links.radio.elided_bytes": 40}, UNCONFIRMED),
    (
        "link-reversed",
        {"network.shape": "line"} | link("hub", "cam4", "gprs") | {"link.0.down_rate_kbps": 2},
        {"link.0.between": ["cam4", "hub"]},
    ),
    ("idle-storage-hosts", {"storage": {"kind": "paxos", "hosts": 7}}, {"storage.replicas": 7}),
    ("few-observations", {PERIOD: 60_000}, {PERIOD: 60}),
    ("long-run", {"duration_s": "365d", PERIOD: 1}, {PERIOD: 60}),
]


@pytest.mark.parametrize(("code", "problem", "fix"), PROBLEMS, ids=[problem[0] for problem in PROBLEMS])
def test_reports_a_problem_until_it_is_fixed(code, problem, fix):
    assert code in found(problem)
    assert code not in found(problem | fix)


@pytest.mark.parametrize("profile", ["wifi-good", "802.11ah", "802.15.4", "nb-iot"])
def test_a_plain_spec_with_a_light_load_has_no_warning(profile):
    spec = {
        "network": {"shape": "star", "birdhouses": 12},
        "links": {"radio": {"profile": profile}},
        "sensor": [{"kind": "temperature", "period_s": 600}],
    }
    assert not birdhouse.check(spec).warnings


def test_overload_names_the_link_that_all_sources_share():
    overload = found(THIN_UPLINK)["link-overloaded"]
    assert (overload.subjects, overload.magnitude) == (("hub-sink",), pytest.approx(128 / 30, rel=0.01))


@pytest.mark.parametrize(
    ("shape", "access", "transmissions"),
    [("star", "csma", 4), ("line", "csma", 4 + 3 + 2), ("line", "queue", 4 + 3 + 2 + 1)],
)
def test_a_channels_load_adds_up_the_senders_that_take_turns(shape, access, transmissions):
    network = {"shape": shape, "birdhouses": 4, "relays": 0}
    radio = {"profile": "802.15.4", "access": access}
    overload = found({"network": network, "links.radio": radio, PAYLOAD: 300_000})["link-overloaded"]
    one_ratio = 300_000 / 1024 * 11 * 6.56e-3 / 60  # A packet has 11 frames of 6.56 ms.
    assert overload.magnitude == pytest.approx(transmissions * one_ratio, rel=0.01)


def test_one_cause_is_reported_once_for_all_links_and_architectures():
    radio = {"profile": "lora-sf9", "shared": False}
    checked = check({"links.radio": radio, PERIOD: 10, "architectures": ["star", "caching"]})
    overload, tcp = (diagnostic for diagnostic in checked.diagnostics if diagnostic.severity == "warning")
    assert (overload.code, len(overload.subjects), overload.architectures) == ("link-overloaded", 4, ())
    assert overload.magnitude == pytest.approx(0.464 / 10 / 0.01, rel=0.01)  # airtime, period, duty cycle
    assert (tcp.code, tcp.architectures) == ("tcp-timeouts", ("star",))
    assert checked.warnings == (str(overload), str(tcp))


def test_gossip_control_load_is_two_messages_per_announcement():
    control = found(SF7 | GOSSIP | {"gossip.announce_interval_s": 60})["gossip-control-load"]
    assert (control.subjects, control.magnitude) == (("radio",), pytest.approx(2 * 17.3 / 60, abs=0.005))


def test_fragment_loss_follows_the_burst_model():
    """1,080 bytes are 12 fragments, and 15 % of fragments are lost in bursts of three."""
    bursts = {"links.radio.burst_frames": 3}
    loss = found(LOSSY_PICTURES | GOSSIP | {"gossip.part_bytes": 1024} | bursts)["fragment-loss"]
    assert loss.magnitude == pytest.approx(0.56, abs=0.005)


def test_expected_observations_fill_the_measurement_window():
    assert check({PERIOD: 1}).observations == {"temperature": 4 * (700 - 10 - 15)}


@pytest.mark.parametrize(("count", "code"), [(100, "series-truncated"), (5, "series-repeated")])
def test_notes_how_much_of_a_file_is_replayed(tmp_path, count, code):
    (path := tmp_path / "a.csv").write_text("time,depth\n" + "".join(f"{n},1\n" for n in range(count)))
    codes = found({"sensor": [{"file": str(path), "period_s": 60}]})
    assert codes.keys() & {"series-truncated", "series-repeated"} == {code}


def test_names_a_series_that_no_birdhouse_replays(tmp_path):
    (path := tmp_path / "a.csv").write_text("device,time,depth\nshed,1,1\ncam2,1,2\n")
    settings = {"sensor": [{"file": str(path), "period_s": 60}]}
    assert "series-unused" not in found(settings)
    assert found(settings | {"sensor.0.devices": "cam2"})["series-unused"].subjects == ("shed",)


def test_names_birdhouses_that_the_default_pattern_misses(tmp_path):
    (path := tmp_path / "n.csv").write_text("from,to\nhub,cam1\nhub,pond\n")
    assert found({"network": {"shape": "file", "file": str(path)}})["no-sensor"].subjects == ("pond",)
