"""Reading `--attach`, and the ports that it opens. No test here looks at a real interface."""

import pytest

import birdhouse
from topologies.planning import attach
from topologies.planning.building import build_experiment
from topologies.planning.deployment import live_plan
from topologies.planning.outward import outward_ports
from topologies.spec.reader import parse_spec
from underlay.emulation.run import board_router, doctor

pytestmark = pytest.mark.linux

NETWORK = 'network = { shape = "star", birdhouses = 2 }\n'
STORAGE = 'storage = { kind = "paxos", hosts = 3 }\n'


@pytest.fixture(autouse=True)
def machine(monkeypatch):
    monkeypatch.setattr(attach, "find_spare", lambda _: None)
    monkeypatch.setattr(attach, "is_root", lambda: True)
    monkeypatch.setattr(board_router, "find_program", lambda name: name)


def parsed(texts, spec=NETWORK, architecture="star", outward=(), dilation=1):
    experiment = build_experiment(parse_spec(spec), architecture)
    plan = live_plan(experiment)
    return attach.attachments(texts, experiment, plan, outward_ports(outward, plan, []), dilation)


@pytest.mark.parametrize(
    ("spec", "architecture", "expected"),
    [
        (NETWORK, "star", "hub:1883"),
        (NETWORK + STORAGE, "star", "hub:1883 sink:5683"),
        (NETWORK + "tls = true", "star", "hub:1883 hub:8883"),
        (NETWORK + 'star.broker = "sink"', "star", "sink:1883"),
        (NETWORK.replace("}", ", relays = 1 }") + "star.standby = true", "star", "hub:1883 relay1:1883"),
        (NETWORK + STORAGE, "gossip", "sink:5683"),
        (NETWORK + STORAGE, "caching", "sink:5683 hub:5683 cam1:5683 cam2:5683"),
        (NETWORK, "gossip", ""),
    ],
)
def test_the_open_ports_follow_the_spec(spec, architecture, expected):
    (attachment,) = parsed("cam1=eth1", spec, architecture)
    assert [f"{port.device}:{port.port}" for port in attachment.ports] == expected.split()


def test_a_fixed_address_leads_to_an_outward_port_before_a_built_in_one():
    (attachment,) = parsed(["cam1=eth1"], outward=["sink:1883=127.0.0.1:1", "cam1:9/udp=127.0.0.1:1"])
    assert str(attachment).startswith("eth1 will serve DHCP")
    assert str(attachment).endswith("behind cam1, and reaches sink:1883/tcp, cam1:9/udp")


@pytest.mark.parametrize(
    ("texts", "options", "message"),
    [
        ("eth1", {}, "expected DEVICE=INTERFACE"),
        ("cam1=", {}, "expected DEVICE=INTERFACE"),
        ("snik=eth1", {}, "no device 'snik'.*did you mean 'sink'"),
        ("cam1=eth1 cam2=eth1", {}, "eth1 is named twice"),
        ("cam1=eth1", {"spec": NETWORK + "star.qos = 0"}, "take over the sink's MQTT session"),
        ("cam1=eth1", {"spec": NETWORK + "star.persistent = false"}, "take over the sink's MQTT session"),
        ("cam1=eth1", {"dilation": 4}, "dilated by 4"),
        ("cam1=eth1", {"spec": NETWORK + 'device = [{ devices = "cam1", sleep = true }]'}, "cam1 sleeps"),
    ],
)
def test_bad_input_is_refused(texts, options, message):
    with pytest.raises(birdhouse.InputError, match=message):
        parsed(texts.split(), **options)


def test_the_simulation_is_refused():
    with pytest.raises(birdhouse.InputError, match="--attach: this option needs Mininet"):
        birdhouse.up(fabric="simulation", attach=["cam1=no-such-port"])


def test_an_ordinary_user_is_refused(monkeypatch):
    monkeypatch.setattr(attach, "is_root", lambda: False)
    with pytest.raises(birdhouse.InputError, match="only root"):
        parsed("cam1=eth1")


def test_missing_programs_matter_only_to_those_who_attach(monkeypatch):
    monkeypatch.setattr(board_router, "find_program", {"ip": "ip"}.get)
    with pytest.raises(birdhouse.InputError, match="not installed: nft, dnsmasq"):
        parsed("cam1=eth1")
    assert parsed([]) == []
    finding = doctor._attach_tools()
    assert (finding.good, finding.need) == (False, "extra")
    assert "missing: nft dnsmasq" in finding.detail
