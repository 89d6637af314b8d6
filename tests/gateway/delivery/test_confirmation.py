"""With `acknowledge_stored`, what a gateway acknowledges survives the loss of its machine, exactly once."""

from functools import partial
from random import Random

import pytest

from edge.observation import Observation, ObservationId
from gateway.formats.decoder import Decoder
from gateway.messages import NODE, Offered, Undated
from gateway.node import Gateway, GatewayConfig
from kv.tiers import tier
from tests.gateway.scene import HOSTS, Endpoint, Scene, ToGateway, client_of, ids, seen
from underlay.faults import Crash, Heal, LoseDisk, Partition, Restart
from underlay.plan import DevicePlan, NodePlan


class Pair(Scene):
    """The gateways `sink` and `other`."""

    def __init__(self, kind="paxos", *, stored=True):
        config = partial(GatewayConfig, acknowledge_stored=stored)
        make = partial(Gateway, partial(client_of, tier(kind, HOSTS)), config(peers=("sink",)))
        other = DevicePlan((NodePlan(NODE, make, 7000), NodePlan("endpoint", Endpoint, 7003)))
        super().__init__(kind, config(peers=("other",)), {"other": other})
        self.run(3.0)

    def through(self, gateway, *observations, for_s=0.2):
        """The outcomes; empty if there is no reply yet."""
        self._offers += 1
        self.world.inject(f"{gateway}/endpoint", ToGateway(Offered(self._offers, "http", observations)))
        self.run(for_s)
        return [
            each.outcome for each in self.world.node(f"{gateway}/endpoint").decisions.get(self._offers, ())
        ]

    def destroy(self, gateway):
        for verb in (Crash, LoseDisk, Restart):
            self.world.apply(verb(gateway))

    def undated(self, number, payload):
        return Undated(ObservationId("cam1", number), "temperature", self.world.now, self.world.now, payload)

    def payloads(self):
        values = self.do(b"BH.RANGE", b"obs:{cam1}:", b"obs:{cam1};", b"1000")[2]
        return [Observation.decode(value).payload for value in values]


@pytest.mark.parametrize(("seed", "stored"), [(1, True), (2, True), (1, False)])
def test_each_reading_is_stored_once_while_gateways_lose_their_disks(seed, stored):
    """Without the option, the same sender loses readings."""
    scene, rng = Pair(stored=stored), Random(seed)
    sent = [b"%02d" % number for number in range(30)]
    for number, payload in enumerate(sent):
        outcomes = []
        while outcomes not in (["kept"], ["duplicate"]):
            assert scene.world.now < 500
            gateway = rng.choice(("sink", "other"))
            if rng.random() < 0.3:
                scene.world.apply(Partition(((gateway,),)))
            dated = Observation(ObservationId("cam1", number), "temperature", number, 0.5, payload)
            reading = dated if number % 2 else scene.undated(number, payload)
            outcomes = scene.through(gateway, reading, for_s=rng.choice((0.004, 0.02, 0.5)))
            if rng.random() < 0.4:
                scene.destroy(gateway)
            scene.world.apply(Heal())
            scene.run(0.1)
    scene.run(10.0)
    if stored:
        assert sorted(scene.payloads()) == sent
    else:
        assert set(scene.payloads()) < set(sent)


@pytest.mark.parametrize("kind", ["paxos", "sharded"])
def test_nothing_is_acknowledged_without_a_majority(kind):
    scene = Pair(kind)
    first, second, fed = seen(1, 2, 3)
    for host in HOSTS[1:]:
        scene.world.apply(Crash(host))
    scene.feed(fed)
    assert scene.through("sink", first) == []
    assert scene.through("sink", first, for_s=3.5) == ["busy"]
    assert scene.through("sink", second, for_s=0.05) == ["busy"]
    assert "no majority" in scene.decisions[0].reason
    assert not scene.kept
    scene.world.apply(Restart(HOSTS[1]))
    scene.run(12.0)
    assert list(scene.kept) == ids([fed])
    assert scene.through("sink", first) == ["duplicate"]
    assert scene.through("other", first, for_s=3.0) == ["kept"]
    assert len(scene.payloads()) == 2


@pytest.mark.parametrize("host", HOSTS)
def test_the_loss_of_one_replica_only_delays_the_reply(host):
    scene = Pair()
    scene.world.apply(Crash(host))
    assert scene.through("sink", *seen(1, 1, -1), for_s=8.0) == ["kept", "duplicate", "dead-letter"]


def test_gateways_agree_on_undated_retries_and_on_a_restarted_numbering():
    scene = Pair()
    for payloads in ((b"20", b"21"), (b"19", b"21")):
        for gateway in ("sink", "other"):
            assert scene.through(gateway, *map(scene.undated, (1, 2), payloads)) == ["kept", "kept"]
    assert scene.payloads() == [b"20", b"21", b"19", b"21"]


def test_readings_that_two_gateways_stamp_alike_are_all_stored():
    scene = Pair()
    for size_bytes, gateway in enumerate(("sink", "other"), 1):
        bare = Decoder().by_topic("birdhouse/cam1/count", b"1", 5.0, 5.0)
        scene.through(gateway, *bare, *seen(1, size_bytes=size_bytes), for_s=0.0)
    scene.run(1.0)
    assert sorted(scene.payloads()) == [b"\x01", b"\x01", b"x", b"xx"]
