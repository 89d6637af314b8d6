"""Gossip on a shared channel: who relays, what a batch holds, and how losses are repaired."""

from __future__ import annotations

from itertools import combinations, pairwise
from math import dist
from unittest.mock import Mock

import pytest

from edge.gossip.channel_grafts import ChannelGrafts
from edge.gossip.config import GossipConfig
from edge.gossip.messages import Batch, Copy, ItemId, StreamId
from edge.gossip.outbox import Entry, Outbox, Urgency
from edge.gossip.requests import Requests
from tests.edge.gossip.networks import WIRE, GossipNetwork
from underlay.faults import Crash, Heal, LinkDown, LinkUp, Partition
from underlay.network import Channel, seeded

CAM = StreamId("cam1", 7)
DIAMOND = (("a", "b"), ("a", "c"), ("b", "c"), ("b", "d"), ("c", "d"))


def field(seed: int) -> Channel:
    """Twenty devices at random places, joined from west to east so that all are connected."""
    rng = seeded(seed, "test")
    places = {
        f"n{i}": place for i, place in enumerate(sorted((rng.random(), rng.random()) for _ in range(20)))
    }
    near = [(a, b) for a, b in combinations(places, 2) if dist(places[a], places[b]) < 0.4]
    return Channel("air", WIRE, tuple(dict.fromkeys([*near, *pairwise(places)])))


def chat(gossip: GossipNetwork, devices: tuple[str, ...], items: int) -> None:
    for i in range(items):
        gossip.tell(devices[i % len(devices)])
        gossip.run(0.5)
    gossip.run(1.0)


@pytest.mark.sweep(3)
def test_without_losses_the_relays_reach_everybody_for_less_than_flooding(seed: int) -> None:
    """Requests are put off, so no repair hides a device that the relays miss."""
    sent = {}
    for suppress in (True, False):
        gossip = GossipNetwork(channels=[field(seed)], seed=seed, suppress=suppress, graft_timeout_s=1000.0)
        chat(gossip, gossip.devices, 20)
        assert not gossip.late(1.0)
        sent[suppress] = gossip.sent()["Batch"]
    assert sent[False] == 20 * 20
    assert sent[True] < 0.75 * sent[False]


def test_one_of_two_equal_relays_works_and_the_other_takes_over_when_it_dies() -> None:
    gossip = GossipNetwork(channels=[Channel("air", WIRE, DIAMOND)])
    chat(gossip, ("a",), 20)
    assert gossip.sent()["Batch"] <= 2 * 20 + 2
    sent = [record for record in gossip.records("messages-sent") if record["message"] == "Batch"]
    gossip.world.apply(Crash([record["device"] for record in sent if record["device"] != "a"][-1]))
    chat(gossip, ("a",), 20)
    delivered = gossip.delivered()
    assert all("d" in delivered[key] for key in gossip.made)
    assert all(delivered[key]["d"] - gossip.made[key] < 0.2 for key in list(gossip.made)[-10:])


@pytest.mark.parametrize("size_bytes", [10, 5000], ids=["a reading", "a photograph"])
def test_the_last_item_of_a_known_stream_is_repaired_on_a_quiet_channel(size_bytes: int) -> None:
    """No later item shows the gap, so digests must."""
    gossip = GossipNetwork(channels=[Channel("air", WIRE, (("a", "b"),))])
    chat(gossip, ("a",), 1)
    gossip.world.apply(Partition((("a",),)))
    gossip.tell("a", bytes(size_bytes))
    gossip.run(10.0)
    gossip.world.apply(Heal())
    gossip.run(60.0)
    assert not gossip.late(70.0)


@pytest.mark.parametrize("devices", ["abc", "abcdefgh"])
@pytest.mark.parametrize("size_bytes", [10, 2000], ids=["readings", "photographs"])
def test_a_neighbour_relays_for_as_long_as_a_cut_lasts(devices: str, size_bytes: int) -> None:
    """A repair takes at least 1 s here, so anything faster was relayed."""
    clique = Channel("air", WIRE, tuple(combinations(devices, 2)))
    gossip = GossipNetwork(channels=[clique], graft_timeout_s=2.0)

    def broadcasts_for(items: int) -> int:
        before = gossip.sent()
        gossip.made.clear()
        for _ in range(items):
            gossip.tell("a", bytes(size_bytes))
            gossip.run(10.0)
        sent = gossip.sent() - before
        return sent["Batch"] + sent["Offer"]

    healthy = broadcasts_for(5)
    gossip.world.apply(LinkDown("a", "c"))
    broadcasts_for(2)
    assert gossip.late(1.0)
    broadcasts_for(5)
    assert not gossip.late(1.0)
    gossip.world.apply(LinkUp("a", "c"))
    broadcasts_for(1)
    assert broadcasts_for(5) == healthy


def test_only_the_second_new_item_in_a_row_that_is_missing_grafts() -> None:
    grafts = ChannelGrafts()
    grafts.on_first_copy(ItemId(CAM, 2), "cam1", was_missing=False)
    eager = []
    for number in (0, 1, 3, 4):
        eager.append(grafts.on_request(ItemId(CAM, number), "b"))
        grafts.on_first_copy(ItemId(CAM, number), "b", was_missing=True)
    assert eager == [False, False, False, True]


def test_a_batch_takes_own_items_first_and_is_followed_by_a_pause() -> None:
    """Two items of 50 bytes fit 160 with all headers. With two other relays, a device has a quarter."""
    outbox = Outbox(GossipConfig((), batch_bytes=160, airtime_s=0.1, load_ratio=0.75))
    copies = [Copy(ItemId(CAM, number), 1, bytes(50)) for number in range(3)]
    for copy, urgency in zip(copies, (Urgency.REPAIR, Urgency.RELAYED, Urgency.OWN), strict=True):
        outbox.put(Entry(copy, urgency, 0.0, unreached=1))
    assert outbox.take(0.0, relays=2, chance=0.5) == Batch((copies[2], copies[1]))
    assert outbox.ready_s == pytest.approx(4 * 0.16, rel=0.02)
    assert [outbox.drop_stale(now) for now in (1.0, 2.0)] == [False, True]


def test_gaps_share_one_request_and_unanswered_rounds_become_rarer() -> None:
    requests = Requests(GossipConfig((), graft_timeout_s=1.0))
    items = [ItemId(CAM, number) for number in range(3)]
    for key in items:
        requests.on_announced(key, "a", 0.0, certain=False)
    times_s = []
    while requests.gaps:
        times_s.append(requests.next_round_s())
        assert requests.round(times_s[-1], Mock(random=lambda: 0.0)) == ("a", items)
    assert times_s == [0, 1, 3, 7, 15, 25]
