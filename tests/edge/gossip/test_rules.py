"""The rules of Plumtree, its digests and its repairs, each checked on one node with scripted messages."""

import pytest

from edge.events import Delivered
from edge.gossip.anti_entropy import ANNOUNCE
from edge.gossip.config import GossipConfig, Quiet
from edge.gossip.item_store import TOMBSTONE, split
from edge.gossip.messages import (
    Alarm,
    Check,
    Checked,
    Gone,
    Gossip,
    Graft,
    IHave,
    ItemId,
    Offer,
    Part,
    Prune,
    StreamDigest,
    StreamId,
    Want,
)
from edge.gossip.plumtree import Plumtree
from edge.observation import Arrived
from edge.sink import Busy, Kept
from tests.edge.sleepers import reading
from tests.scripted import ScriptedContext
from underlay.node import device_of

STREAM = StreamId("cam", 0)
KEY = ItemId(STREAM, 0)
PHOTOGRAPH = reading(0, 2500)
OFFER = Offer(KEY, count=3, hops=1, eager=True)
PARTS = [
    Part(KEY, chunk, count=3, hops=1, eager=False, data=data)
    for chunk, data in enumerate(split(PHOTOGRAPH.observation.encode(), 1024))
]
TOMBSTONE_GOSSIP = Gossip(KEY, chunk=0, count=1, hops=1, eager=False, data=TOMBSTONE)
QUIET = Quiet(announce_interval_s=300, deadline_s=60, alert_s=10, witnesses={"b": 0.0})


def gossip(number=0, eager=True):
    data = reading(number).observation.encode()
    return Gossip(ItemId(STREAM, number), chunk=0, count=1, hops=1, eager=eager, data=data)


class Device(ScriptedContext):
    """A node whose neighbours have answered its first probes."""

    def __init__(self, neighbours="ab", **settings):
        super().__init__(Plumtree(GossipConfig(tuple(neighbours), **settings)), "me/gossip")
        for peer in neighbours:
            self.hear(peer, IHave((), rest=0, late_ms=0))
        self.take()

    def hear(self, peer, *messages):
        self.tell(*messages, sender=f"{peer}/gossip")

    def receivers(self, kind):
        """Remove the sent messages of a class, and return their destinations."""
        peers = [device_of(address) for address, message in self.sent if isinstance(message, kind)]
        self.take(kind)
        return sorted(peers)

    def wanted(self):
        return [want.item.number for graft in self.take(Graft) for want in graft.wants]


# -- the tree


@pytest.mark.parametrize("messages", [[gossip()], [OFFER, *PARTS]], ids=["reading", "photograph"])
def test_an_item_that_arrives_twice_is_delivered_once(messages):
    device = Device()
    device.hear("a", *messages)
    device.hear("b", *messages)
    assert device.events(Delivered) == [Delivered("cam:0", 1)]


@pytest.mark.parametrize("first_eager", [False, True])
@pytest.mark.parametrize("second_eager", [False, True])
def test_a_duplicate_prunes_only_if_both_copies_came_along_the_tree(first_eager, second_eager):
    device = Device()
    device.hear("a", gossip(eager=first_eager))
    device.hear("b", gossip(eager=second_eager))
    assert device.receivers(Prune) == (["b"] if first_eager and second_eager else [])


def test_a_leaf_sends_only_its_own_items():
    device = Device(leaves=frozenset({"me"}))
    device.hear("a", gossip())
    device.hear("b", IHave((StreamDigest(STREAM, 0, ()),), rest=0, late_ms=0, answer=True))
    assert device.receivers(Gossip) == []
    device.tell(reading(1))
    assert device.receivers(Gossip) == ["a", "b"]


def test_a_sink_gets_the_observations_of_its_own_device():
    device = Device(deliver_to="sink")
    device.tell(reading(0))
    assert [arrived.observation for arrived in device.take(Arrived)] == [reading(0).observation]


# -- digests


def test_a_digest_repairs_both_sides():
    device = Device()
    device.hear("a", gossip(0), gossip(1))
    device.wait(1)
    device.take()
    device.hear("b", IHave((StreamDigest(STREAM, 0, (1, 2)),), rest=0, late_ms=0))
    assert [repair.item.number for repair in device.take(Gossip)] == [0]
    device.wait(0.4)
    assert device.wanted() == []  # The tree has `graft_timeout_s` to deliver it.
    device.wait(0.2)
    assert device.wanted() == [2]


@pytest.mark.parametrize(
    ("first_s", "quiet", "longest_s"), [(1, None, 16), (1, QUIET, 300), (50, QUIET, 800)]
)
def test_idle_announcements_slow_down_16_fold_or_to_the_quiet_interval(first_s, quiet, longest_s):
    device = Device("", announce_interval_s=first_s, quiet=quiet)
    for _ in range(12):
        device.wait(device.timers[ANNOUNCE, 0] - device.now + 1e-9)
    assert device.timers[ANNOUNCE, 0] - device.now == pytest.approx(longest_s, rel=0.25)


def test_a_stream_of_new_items_does_not_postpone_the_next_announcement():
    """RFC 6206 §4.2, rule 6: at the shortest interval, a change does not reset the timer."""
    device = Device("", announce_interval_s=1)
    device.wait(100)
    device.tell(reading(0))
    due_s = device.timers[ANNOUNCE, 0]
    device.wait(0.4)
    device.tell(reading(1))
    assert device.timers[ANNOUNCE, 0] == due_s <= 101


@pytest.mark.parametrize(("items", "age_s", "grafted"), [(3, 1.0, ["b"]), (2, 1.0, []), (3, 0.9, [])])
def test_a_lazy_neighbour_that_lacks_three_overdue_items_is_grafted(items, age_s, grafted):
    device = Device(graft_timeout_s=0.5)
    device.hear("b", Prune())
    device.tell(*map(reading, range(items)))
    device.wait(age_s)
    device.hear("b", IHave((StreamDigest(device.node.stream, 0, ()),), rest=0, late_ms=0))
    assert device.receivers(Graft) == grafted


def test_a_lazy_neighbour_that_stays_silent_is_asked_for_its_digest():
    device = Device()
    device.hear("b", Prune())
    for number in range(30):
        device.wait(1)
        device.hear("a", gossip(number))
    probed = {peer for peer, message in device.sent if isinstance(message, IHave) and message.answer}
    assert probed == {"b/gossip"}


# -- large items


def test_an_offer_is_repeated_only_to_a_neighbour_that_has_not_reacted():
    device = Device("abc")
    device.tell(PHOTOGRAPH)
    offer, _, _ = device.take(Offer)
    device.hear("a", Graft((Want(offer.item, b"\x01"),), eager=False))
    device.hear("b", Offer(offer.item, count=3, hops=2, eager=False))
    device.wait(3)
    assert device.receivers(Offer) == ["c", "c"]


def test_an_item_is_given_up_only_when_it_is_gone_from_every_source():
    device = Device("abc")
    device.hear("a", OFFER)
    device.hear("b", OFFER)
    device.hear("c", Graft((Want(KEY, b"\x01"),), eager=False))
    assert device.receivers(Graft) == ["a"]
    device.hear("a", Gone(KEY))
    assert (device.receivers(Graft), device.receivers(Gone)) == (["b"], [])
    device.hear("b", Gone(KEY))
    assert (device.receivers(Graft), device.receivers(Gone)) == ([], ["c"])


def test_a_tombstone_replaces_a_photograph_only_after_the_local_sink_has_kept_it():
    device = Device(deliver_to="sink", copy_after_s=30)
    device.hear("a", OFFER, *PARTS)
    device.take()
    device.tell(Busy("cam:0", retry_after_s=0.1))
    device.hear("a", TOMBSTONE_GOSSIP)
    device.wait(0.2)
    assert [arrived.observation for arrived in device.take(Arrived)] == [PHOTOGRAPH.observation]
    assert device.take(Gossip) == []
    device.tell(Kept("cam:0"))
    assert [(sent.item, sent.data) for sent in device.take(Gossip)] == [(KEY, TOMBSTONE)] * 2


@pytest.mark.parametrize("kept", [False, True])
def test_a_deferred_photograph_is_copied_unless_a_sink_has_kept_it(kept):
    device = Device(subscriber=False, copy_after_s=2)
    device.hear("a", OFFER)
    if kept:
        device.hear("b", TOMBSTONE_GOSSIP)
    device.wait(1.9)
    assert device.wanted() == []
    device.wait(0.2)
    assert device.wanted() == ([] if kept else [0])


def test_a_tombstone_is_forwarded_once():
    """Tombstones prune no edge, so they would otherwise circle for ever."""
    device = Device(copy_after_s=30)
    device.hear("a", TOMBSTONE_GOSSIP)
    device.hear("b", TOMBSTONE_GOSSIP)
    assert device.receivers(Gossip) == ["b"]


def test_an_empty_item_erases_nothing_unless_pictures_travel_on_demand():
    device = Device()
    device.hear("a", OFFER, *PARTS, TOMBSTONE_GOSSIP)
    device.hear("b", Graft((Want(KEY, b"\x07"),), eager=False))
    assert [part.data for part in device.take(Part)] == [part.data for part in PARTS]


def test_an_item_that_was_announced_on_a_link_can_be_fetched_on_the_channel():
    device = Device(on_channel=frozenset("b"), reach={"b": frozenset({"me"})})
    device.hear("a", IHave((StreamDigest(STREAM, 0, (0, 0)),), rest=0, late_ms=0))
    device.hear("b", OFFER)
    device.hear("a", Gone(KEY))
    device.wait(0.2)
    assert device.receivers(Graft) == ["b"]


# -- quiet networks


@pytest.mark.parametrize("confirmed", [False, True])
def test_an_item_that_the_witness_does_not_confirm_raises_an_alarm(confirmed):
    device = Device(quiet=QUIET)
    device.tell(reading(0))
    device.wait(0.5)
    (check,) = device.take(Check)
    if confirmed:
        device.hear("b", Checked(check.items))
    device.wait(5)
    assert set(device.receivers(Alarm)) == (set() if confirmed else {"a", "b"})


def test_a_witness_requests_a_missing_item_and_confirms_it_only_on_arrival():
    device = Device(quiet=QUIET)
    device.hear("a", Check((KEY,)))
    device.wait(0.02)
    assert (device.take(Checked), device.wanted()) == ([Checked(())], [0])
    device.hear("a", gossip(eager=False))
    assert (device.take(Checked), device.receivers(Check)) == ([Checked((KEY,))], ["b"])


def test_a_check_on_the_channel_adds_a_source_for_a_transfer():
    device = Device(quiet=QUIET, on_channel=frozenset("b"), reach={"b": frozenset({"me"})})
    device.hear("a", OFFER)
    device.hear("b", Check((KEY,)))
    device.hear("a", Gone(KEY))
    assert device.receivers(Graft) == ["a", "b"]
