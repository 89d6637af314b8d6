"""Ages and latest values under wrong clocks and deletions, at two simulated gateways of a service."""

from functools import partial

import msgspec
import pytest

from gateway.messages import NODE, Ask, Devices, Offered
from gateway.node import Gateway, GatewayConfig
from gateway.observations.formats.decoder import Decoder
from gateway.storage.retention.limits import Retention
from kv.tiers import tier
from tests.gateway.scene import HOSTS, WIRE, Endpoint, Execute, StoreClient, ToGateway, client_of
from underlay.clock import DeviceClock
from underlay.faults import Crash, LoseDisk, Restart, SkewClock
from underlay.network import Device, Link, Network
from underlay.plan import DevicePlan, NodePlan, Plan
from underlay.simulation import World, every_pair

START_S = 1.8e9
DAYS_3 = 3 * 86_400.0
AHEAD_S = 150.0
"""In the future, but near enough for a test to wait until it has passed."""


class Service:
    """The device `pond` sends to the gateway `a`. The gateway `b` learns of it from `a` and the store."""

    def __init__(self, clock_error_s=0.0, **settings):
        store = tier("paxos", HOSTS)
        nodes = store.nodes() | {"client": (NodePlan("client", partial(StoreClient, store), 7002),)}
        for name, peer in ("ab", "ba"):
            config = GatewayConfig(peers=(peer,), durable_registry=True, follow_store=True, **settings)
            gateway = NodePlan(NODE, partial(Gateway, partial(client_of, store), config), 7000)
            nodes[name] = (gateway, NodePlan("endpoint", Endpoint, 7003))
        clock = DeviceClock(start_s=START_S + clock_error_s)
        network = Network(
            tuple(Device(name, clock=clock) for name in nodes),
            tuple(Link(a, b, WIRE, WIRE) for a, b in every_pair(nodes)),
        )
        devices = {name: DevicePlan(plans) for name, plans in nodes.items()}
        self.world = World(Plan(seed=1, duration_s=1000.0, network=network, devices=devices))
        self._decoder = Decoder()
        self._initial_error_s = self._error_s = clock_error_s
        self.run(10.0)

    @property
    def true_s(self):
        return START_S + self.world.now

    def run(self, for_s):
        self.world.run_until(self.world.now + for_s)

    def set_clocks(self, error_s=0.0):
        self._error_s = error_s
        for gateway in "ab":
            self.world.apply(SkewClock(gateway, offset_s=error_s - self._initial_error_s))

    def restart(self):
        for verb in (Crash, Restart):
            for gateway in "ab":
                self.world.apply(verb(gateway))
        self.run(10.0)

    def send(self, value, **times):
        """Send a bare value, or a document with these times, and let ten seconds pass."""
        body = msgspec.json.encode({"sequence": value, "payload": value, **times} if times else value)
        now, unix_now = self.true_s + self._initial_error_s, self.true_s + self._error_s
        (observation,) = self._decoder.by_topic("birdhouse/pond/level", body, now, unix_now)
        self.world.inject("a/endpoint", ToGateway(Offered(value, "http", (observation,))))
        self.sent_s = self.true_s
        self.run(10.0)
        return observation

    def delete(self, observation):
        self.world.inject("client/client", Execute((b"DEL", observation.key())))
        self.run(10.0)

    def devices(self, gateway):
        self.world.inject(f"{gateway}/endpoint", ToGateway(Ask(1, Devices())))
        self.run(2.0)
        return self.world.node(f"{gateway}/endpoint").answers.pop().body

    def latest(self, gateway="b"):
        return [msgspec.msgpack.decode(one.payload) for pond in self.devices(gateway) for one in pond.latest]

    def assert_shows(self, value):
        """Both gateways have this latest value, and know that the device has been silent since `send`."""
        for gateway in "ab":
            silent_s = self.true_s - self.sent_s
            (pond,) = self.devices(gateway)
            assert (round(pond.age_s), round(pond.last_heard)) == (silent_s, self.sent_s)
            assert self.latest(gateway) == [value]


@pytest.mark.parametrize("error_s", [-DAYS_3, DAYS_3], ids=["behind", "ahead"])
def test_ages_and_latest_values_are_right_after_the_clock_is_corrected(error_s):
    service = Service(error_s)
    service.send(1)
    service.set_clocks()
    service.assert_shows(1)
    service.restart()
    service.assert_shows(1)
    observation = service.send(2)
    assert observation.t_gen == observation.t_event == service.sent_s
    service.assert_shows(2)
    service.restart()
    service.assert_shows(2)


@pytest.mark.parametrize("error_s", [-3600.0, DAYS_3], ids=["behind", "ahead"])
def test_a_correctly_dated_reading_keeps_its_age_when_the_clock_is_corrected(error_s):
    service = Service(error_s)
    service.send(1, t_gen=service.true_s)
    service.set_clocks()
    service.assert_shows(1)


def test_booting_with_an_old_clock_does_not_make_a_silent_device_look_alive():
    service = Service()
    service.send(1)
    service.set_clocks(-DAYS_3)
    service.restart()
    service.set_clocks()
    service.assert_shows(1)


@pytest.mark.parametrize("field", ["t_event", "t_gen"])
def test_a_reading_in_the_future_gives_way_to_a_current_one_for_good(field):
    service = Service()
    service.send(1, **{field: service.true_s + AHEAD_S})
    service.assert_shows(1)
    service.send(2)
    service.assert_shows(2)
    service.restart()
    service.run(AHEAD_S)
    service.assert_shows(2)
    service.restart()
    service.assert_shows(2)


def test_a_device_whose_clock_is_always_ahead_shows_its_last_reading_and_its_silence():
    service = Service()
    for value in range(1, 13):
        service.send(value, t_gen=service.true_s + AHEAD_S)
    for _ in range(3):
        service.assert_shows(12)
        service.run(50.0)
        service.restart()
    service.world.apply(Crash("a"))
    assert service.latest() == [12]


def test_new_disks_find_the_current_reading_behind_one_in_the_future():
    service = Service()
    service.send(1, t_gen=service.true_s + 36_000)
    service.send(2)
    for verb in (Crash, LoseDisk, Restart):
        for gateway in "ab":
            service.world.apply(verb(gateway))
    service.run(10.0)
    service.assert_shows(2)


def test_a_deleted_reading_is_no_longer_the_latest():
    service = Service()
    first, second = service.send(1), service.send(2)
    service.delete(second)
    assert service.latest() == [1]
    service.delete(first)
    assert service.latest() == []
    service.restart()
    assert service.latest() == []


@pytest.mark.parametrize("case", ["corrected after storing", "the sweeper is ahead"])
def test_a_wrong_clock_does_not_shorten_retention(case):
    error_s = 0.0 if case == "the sweeper is ahead" else -DAYS_3
    service = Service(error_s, retention=Retention(keep_days=60 / 86_400))
    if case != "corrected after storing":
        service.world.apply(SkewClock("b", offset_s=DAYS_3))
        for verb in (Crash, LoseDisk, Restart):  # It does not know of the step.
            service.world.apply(verb("b"))
    service.send(1)
    if case == "corrected after storing":
        service.set_clocks()
        service.run(15.0)
        service.restart()
    service.run(65.0)
    (expired,) = (record for record in service.world.records() if record["event"] == "expired")
    assert 60 <= START_S + expired["t"] - service.sent_s <= 72


@pytest.mark.parametrize("error_s", [-DAYS_3, -START_S], ids=["its last date", "1970"])
def test_a_service_with_a_stale_clock_stores_correctly_dated_readings(error_s):
    service = Service(-DAYS_3)
    service.set_clocks(error_s)
    service.send(1, t_gen=service.true_s)
    service.set_clocks()
    service.assert_shows(1)
    service.run(60.0)
    service.world.apply(Crash("a"))
    assert service.latest() == [1]


def test_a_reading_that_is_years_ahead_gives_way_to_a_current_one_and_expires_on_time():
    service = Service(retention=Retention(keep_days=60 / 86_400))
    service.send(1, t_gen=service.true_s + 1000 * DAYS_3)
    service.assert_shows(1)
    service.send(2)
    service.assert_shows(2)
    service.run(80.0)
    assert service.latest() == []


def test_a_time_of_generation_in_milliseconds_is_a_dead_letter():
    service = Service()
    service.send(1, t_event=service.true_s, t_gen=1000 * service.true_s)
    assert [record["event"] for record in service.world.records()].count("dead-lettered") == 1
