"""Where a spec's NATs are, what they do to each architecture, and how the answer says so."""

import sys
from itertools import pairwise

import pytest
from msgspec.structs import replace

import birdhouse
from topologies.network.nat import Barriers
from topologies.network.plain import plain_network
from topologies.network.topology import build_topology
from topologies.planning.building import build_experiment
from topologies.planning.plan import build_plan
from topologies.spec.reader import parse_spec, to_toml
from underlay.nat import Flow, NatFilter
from underlay.paths.routes import Router

SITE = """
duration_s = 16
warmup_s = 3
deadline_s = 3
network = { shape = "star", birdhouses = 2, relays = 0 }
links.radio = { profile = "wifi-good", loss_ratio = 0 }
sensor = [{ kind = "temperature", period_s = 1 }]
"""
ROUTER = {"link": [{"between": ["sink", "hub"], "nat": True}]}
CARRIER = {"links.radio.nat": True}
RING = {"network": {"shape": "ring", "birdhouses": 2, "relays": 0}}


def spec_with(settings):
    return parse_spec(SITE, list(settings.items()))


@pytest.fixture
def site(tmp_path):
    (tmp_path / "site.toml").write_text(SITE)
    return tmp_path / "site.toml"


@pytest.mark.parametrize(
    ("settings", "inside_to_outside"),
    [
        pytest.param(ROUTER, {"hub": "sink"}, id="the order of `between` does not matter"),
        pytest.param({}, {}, id="off by default"),
        pytest.param(CARRIER, {"cam1": "hub", "cam2": "hub"}, id="a class on a channel"),
        pytest.param(
            CARRIER | {"link": [{"between": ["cam1", "hub"], "nat": False}]},
            {"cam2": "hub"},
            id="an exception",
        ),
        pytest.param(RING | CARRIER, {"cam1": "hub", "cam2": "hub"}, id="none between equally far devices"),
        pytest.param(
            RING | {"link": [{"between": ["cam2", "cam1"], "nat": True}]}, {"cam2": "cam1"}, id="unless named"
        ),
        pytest.param(
            {"channel": [{"name": "air", "members": ["hub", "cam2"], "nat": True}]},
            {"cam2": "hub"},
            id="a channel",
        ),
    ],
)
def test_the_outside_is_the_sinks_side(settings, inside_to_outside):
    nats = build_topology(spec_with(settings)).network.nats
    assert sorted((nat.inside, nat.outside) for nat in nats) == sorted(inside_to_outside.items())


CELL = {"name": "air", "profile": "wifi-good", "members": ["ap", "a", "b"], "nat": True}


@pytest.mark.parametrize(
    ("keys", "client", "server", "is_blocked"),
    [
        pytest.param({}, "a", "b", False, id="two stations"),
        pytest.param({}, "a", "probe", False, id="to a device behind a station"),
        pytest.param({}, "probe", "a", False, id="from a device behind a station"),
        pytest.param({}, "sink", "b", True, id="from the sink"),
        pytest.param({}, "sink", "probe", True, id="from the sink to a device behind a station"),
        pytest.param({}, "ap", "b", True, id="the access point is outside"),
        pytest.param({}, "wired", "b", True, id="so is a device on its cable"),
        pytest.param({}, "neighbour", "b", True, id="from another cell"),
        pytest.param(
            {"profile": "lte", "pairs": [["a", "ap"], ["b", "ap"]]},
            "a",
            "b",
            True,
            id="two customers of a carrier",
        ),
    ],
)
def test_a_cells_nat_filters_only_what_comes_from_outside(keys, client, server, is_blocked):
    settings = {
        "network": {"shape": "custom", "hub": "ap"},
        "links": {},
        "channel": [CELL | keys, CELL | {"name": "other", "members": ["ap", "neighbour"]}],
        "link": [{"between": ["b", "probe"]}, {"between": ["ap", "wired"]}],
    }
    network = build_topology(spec_with(settings)).network
    assert (Barriers(network).between(client, server) is not None) == is_blocked

    nat = NatFilter([replace(nat, medium="") for nat in network.nats], lambda *_: None)
    flow = Flow(client, server, source=1, target=2)
    route = pairwise(Router(network).path(client, server))
    assert all(nat.passes(*hop, flow, now_s=0) for hop in route) != is_blocked


def test_a_plain_network_has_the_first_host_inside(tmp_path):
    text = 'network.shape = "plain"\nlink = [{ between = ["b", "a"], nat = true, nat_udp_timeout_s = "2m" }]'
    (nat,) = plain_network(parse_spec(text, unending=True), tmp_path).network.nats
    assert (nat.inside, nat.udp_timeout_s, nat.tcp_timeout_s) == ("b", 120, 1800)


@pytest.mark.parametrize(
    ("settings", "broker"),
    [(ROUTER, "sink"), (ROUTER | {"star.broker": "hub"}, "hub"), (CARRIER, "hub"), ({}, "hub")],
    ids=["the hub is behind NAT", "the user placed it", "only the cameras are", "no NAT"],
)
def test_where_the_broker_runs(settings, broker):
    assert build_experiment(spec_with(settings), "star").brokers == (broker,)


def test_a_loaded_spec_names_the_hub_as_its_broker_until_a_nat_is_added():
    spec = spec_with({})
    assert spec.star.broker == "hub"
    assert parse_spec(to_toml(spec)) == spec
    behind_router = spec_with(ROUTER)
    assert behind_router.star.broker is None
    for changed in (parse_spec(to_toml(spec), ROUTER.items()), replace(behind_router, star=spec.star)):
        assert build_experiment(changed, "star").brokers == ("sink",)


def test_a_timeout_is_an_assumption_until_it_is_set(site):
    def keys(settings, code):
        return [
            found.key for found in birdhouse.check(site, settings=settings).diagnostics if found.code == code
        ]

    udp = {"links.radio.nat_udp_timeout_s": 30}
    assert keys(CARRIER | udp, "nat-timeout") == ["links.radio.nat_tcp_timeout_s"]
    assert keys(udp, "unused-key") == ["links.radio.nat_udp_timeout_s"]


ROUTER_LINK = ROUTER["link"][0]


RELAY_LINK = {"between": ["relay1", "sink"]}
CAM_LINK = {"between": ["cam1", "sink"], "profile": "lte", "nat": True}
TREE = {"network.shape": "tree", "network.relays": 2}


def nat_on(*between):
    return {"link": [{"between": list(between), "nat": True}]}


def with_nat(*members, profile):
    channel = {"name": "air", "profile": profile, "members": list(members), "nat": True}
    main = {"name": "main", "profile": "wifi-good", "members": list(members)}
    return {"channel": [channel, main]}


@pytest.mark.parametrize(
    ("settings", "uplinks"),
    [
        pytest.param({}, "hub relay1", id="no NAT"),
        pytest.param(ROUTER, "hub", id="a router"),
        pytest.param({"link": [ROUTER_LINK | {"profile": "lte"}]}, "hub", id="a modem"),
        pytest.param(ROUTER | {"storage": {"kind": "paxos", "gateways": 2}}, "hub", id="two gateways"),
        pytest.param({"link": [{"between": ["relay1", "hub"], "nat": True}]}, "hub", id="before the relay"),
        pytest.param({"link": [RELAY_LINK | {"nat": True}]}, "relay1", id="the relay is the router"),
        pytest.param({"link": [CAM_LINK]}, "cam1 hub relay1", id="a birdhouse's spare modem"),
        pytest.param(with_nat("hub", "cam1", profile="lora-sf12"), "hub relay1", id="a spare channel"),
        pytest.param(with_nat("hub", "cam*", profile="ideal"), "hub", id="the birdhouses' way to the hub"),
        pytest.param(TREE | nat_on("relay1", "hub"), "hub relay2", id="before another branch"),
        pytest.param(TREE | nat_on("relay2", "hub"), "hub", id="before the uplink's branch"),
        pytest.param(TREE | nat_on("cam2", "relay2"), "hub relay2", id="a birdhouse's only link"),
        pytest.param(ROUTER | {"network.sink_at": ["hub", "relay1"]}, "hub relay1", id="the user chose both"),
        pytest.param({"link": [ROUTER_LINK, RELAY_LINK]}, "hub relay1", id="or wrote the link"),
        pytest.param({"links.backhaul.nat": True}, "hub relay1", id="both uplinks have a NAT"),
        pytest.param(CARRIER, "hub relay1", id="the NAT is behind the relay"),
    ],
)
def test_no_default_uplink_leads_around_a_nat(settings, uplinks):
    topology = build_topology(spec_with({"network.relays": 1} | settings))
    neighbours = topology.network.neighbours()
    for sink in topology.sinks:
        assert set(neighbours[sink]) - {*topology.sinks, *topology.storage} == set(uplinks.split())


@pytest.mark.parametrize(("profile", "is_used"), [("ethernet-100m", True), ("lte", False)])
def test_gossip_assumes_known_peers_only_if_a_route_passes_the_nat(site, profile, is_used):
    settings = {"network.relays": 1, "link": [ROUTER_LINK | {"profile": profile}, RELAY_LINK]}
    codes = [found.code for found in birdhouse.check(site, settings=settings).diagnostics]
    assert ("known-peers" in codes) == is_used


@pytest.mark.linux
def test_netem_refuses_it():
    from underlay.emulation.netem.emulator import check_supported

    plan = build_plan(build_experiment(spec_with(ROUTER | {"fabric.enforcer": "netem"}), "star"))
    with pytest.raises(birdhouse.InputError, match="NAT"):
        check_supported(plan)


RARE = {"sensor.0.period_s": 300, "deadline_s": 120, "duration_s": 1500}
FREQUENT = {"sensor.0.period_s": 10, "deadline_s": 20, "duration_s": 60}
ASLEEP = {"device": [[{"devices": "cam*", "sleep": True}]]}
ONE_ROUTER = {"link": [ROUTER["link"]]}
RELAY = ONE_ROUTER | {"network.relays": 1}
TWO_UPLINKS = RELAY | {"network.sink_at": [["hub", "relay1"]]}


def assert_outcome(comparison, rates):
    """A run fails exactly if `check` had warned, and then its reason is the NAT."""
    for run, rate in zip(comparison.runs, rates, strict=True):
        row = run.summary.row
        assert row["scheduled_ratio"] == rate, row["architecture"]
        assert ("no-way-in" in [found.code for found in run.summary.diagnostics]) == (rate == 0)
        assert [reason.cause for reason in run.summary.ledger.reasons] == ([] if rate else ["nat"])
    assert ("NAT on" in comparison.answer[0]) == (0 in rates)


@pytest.mark.parametrize(
    ("settings", "rates"),
    [
        pytest.param(ONE_ROUTER, (1, 0, 1), id="a router"),
        pytest.param(ONE_ROUTER | {"star.broker": "hub"}, (0, 0, 1), id="with the broker behind it"),
        pytest.param(ONE_ROUTER | RARE, (1, 1, 1), id="rare readings are announced"),
        pytest.param(ONE_ROUTER | RARE | {"deadline_s": 600}, (1, 0, 1), id="unless the deadline is long"),
        pytest.param(CARRIER, (1, 0, 1), id="a NAT before each camera"),
        pytest.param(CARRIER | RARE | ASLEEP, (1, 1, 1), id="sleepers push"),
        pytest.param(ONE_ROUTER | ASLEEP | FREQUENT, (1, 1, 1), id="to a mirror outside the NAT"),
        pytest.param(RELAY, (1, 0, 1), id="a relay is behind the router too"),
        pytest.param(TWO_UPLINKS, (1, 1, 1), id="a cache on a second uplink bypasses the router"),
        pytest.param(TWO_UPLINKS | {"caching.fallbacks": 0}, (1, 0, 1), id="unless caching has no fallbacks"),
    ],
)
def test_star_caching_and_gossip(site, settings, rates):
    options = {"fabric": "simulation", "report": False, "workers": 1}
    assert_outcome(birdhouse.compare(site, settings=settings, out=site.with_name("out"), **options), rates)


@pytest.mark.emulation
@pytest.mark.patient
def test_mininet_has_the_same_outcome_under_dilation(site):
    settings = ONE_ROUTER | {"fabric.dilation": 2, "duration_s": 10}
    options = {"fabric": "mininet", "report": False, "repeat_late": False, "settings": settings}
    star, caching, gossip = birdhouse.compare(site, out=site.with_name("out"), **options).runs
    assert [run.summary.row["delivery_ratio_ever"] for run in (star, caching, gossip)] == [1, 0, 1]
    assert caching.summary.ledger.reasons[0].cause == "nat"


def test_an_outage_is_not_blamed_on_the_nat(site):
    crash = {"fault": [[{"kind": "crash", "device": "hub", "at_s": 6, "for_s": 5}]]}
    options = {"fabric": "simulation", "report": False, "workers": 1, "architectures": ["star", "gossip"]}
    comparison = birdhouse.compare(site, settings=ONE_ROUTER | crash, out=site.with_name("out"), **options)
    assert [run.summary.ledger.reasons[0].cause for run in comparison.runs] == ["fault", "fault"]


SERVER = """
import socket, time
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("", 9000))
while True:
    _, client = udp.recvfrom(99)
    udp.sendto(b"at once", client)
    time.sleep(6)
    udp.sendto(b"too late", client)
"""
CLIENT = """
import socket
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.settimeout(9)
udp.sendto(b"", ("cloud", 9000))
while True:
    print(udp.recv(99).decode(), flush=True)
"""


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.needs("mosquitto_sub")
@pytest.mark.needs("coap-client-notls")
def test_real_programs_follow_the_rule(tmp_path):
    from underlay.kernel.system import find_program

    (config := tmp_path / "mosquitto.conf").write_text("user root\nlistener 1883\nallow_anonymous true\n")
    commands = {
        "broker": [find_program("mosquitto"), "-c", str(config)],
        "coap": ["coap-server-notls"],
        "echo": [sys.executable, "-c", SERVER],
    }
    spec = {
        "network": {"shape": "plain"},
        "link": [{"between": ["home", "cloud"], "nat": True, "nat_udp_timeout_s": 3, "nat_tcp_timeout_s": 4}],
        "program": [
            {"name": name, "devices": "*", "argv": argv, "lose_unsynced_writes": False}
            for name, argv in commands.items()
        ],
    }
    with birdhouse.live(spec) as net:

        def shell(device, command):
            return net.exec(device, ["sh", "-c", command]).stdout

        def can_get(client, server):
            return "libcoap" in shell(client, f"coap-client-notls -B 2 coap://{server}/")

        def can_publish(client, server):
            return shell(client, f"timeout 3 mosquitto_pub -h {server} -q 1 -t t -m 1 && echo yes")

        for client, server in (("home", "home"), ("home", "cloud")):
            net.wait_for(lambda: can_get(client, server) and can_publish(client, server))  # noqa: B023
        assert not can_get("cloud", "home")
        assert not can_publish("cloud", "home")
        assert net.exec("home", [sys.executable, "-c", CLIENT]).stdout == "at once\n"

        # Once the subscriber has the retained message, it asks for another after TCP's timeout.
        later = "mosquitto_sub -t ask -C 1; sleep 6; mosquitto_pub -t news -m late"
        shell("cloud", f"mosquitto_pub -t news -r -m early; ({later}) >/dev/null 2>&1 &")
        ask = 'read first; echo "$first"; mosquitto_pub -h cloud -t ask -r -m 1; cat'
        assert shell("home", f"mosquitto_sub -h cloud -t news -k 600 -W 12 | ({ask})") == "early\n"


def test_check_names_what_knows_only_ipv4(site):
    def codes(settings):
        return {
            found.code
            for found in birdhouse.check(site, settings=settings).diagnostics
            if "ipv" in found.code
        }

    assert codes(CARRIER) == set()
    assert codes({"ipv6": True}) == {"ipv4-only"}
    assert codes(CARRIER | {"ipv6": True}) == {"ipv4-only", "ipv6-unfiltered"}
