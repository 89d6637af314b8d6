"""The rules by which a sleeper's item is always with the sleeper, or on a neighbour's disk."""

from functools import partial

import pytest
from msgspec.structs import replace

from edge.events import Discarded, Evicted
from edge.gossip.config import GossipConfig
from edge.gossip.custody import Custody
from edge.gossip.messages import ITEMS_MAX, Handover, Receipt
from edge.gossip.plumtree import Plumtree
from edge.gossip.sleeper import (
    RESEND,
    RETURN_WAKES,
    TRIES,
    TRIES_IN_TRANSFER,
    GossipSleeper,
    SleeperConfig,
    Uplink,
)
from edge.observation import Arrived, Observed
from edge.sink import Busy, Kept
from tests.edge.sleepers import held_ids, reading
from tests.scripted import ScriptedContext
from underlay.node import device_of
from underlay.store import DamagedStore

PHOTOGRAPH = reading(9, 2500)
"""It has three chunks."""


class Neighbour(ScriptedContext):
    def __init__(self, store=None, deliver_to="sink", **settings):
        config = GossipConfig((), deliver_to=deliver_to, sleepers=frozenset({"cam"}), **settings)
        super().__init__(Plumtree(config), "a/gossip", store=store)

    def receive(self, messages):
        self.tell(*messages, sender="cam/gossip")
        return [replace(receipt, cut_off=False) for receipt in self.take(Receipt)]

    def on_disk(self):
        return [held.observation_id for held in Custody().restore(self.store)]

    def delivered(self):
        return [message.observation for message in self.take(Arrived)]


class Device(ScriptedContext):
    """A sleeper that has queued some observations and woken."""

    def __init__(self, *observations, peers="abc", seed=0, uplink=Uplink, **settings):
        config = SleeperConfig(tuple(map(uplink, peers)), **settings)
        super().__init__(GossipSleeper(config), "cam/gossip", seed=seed)
        self.tell(*observations)
        assert (self.sent, self.timers) == ([], {})
        self.node.on_wake(self)

    @property
    def peer(self):
        return device_of(self.sent[-1][0])

    def exchange(self, neighbour):
        sender = f"{self.peer}/gossip"
        self.tell(*neighbour.receive(self.take()), sender=sender)

    def finish(self, neighbour):
        for _ in range(10):
            if self.sent:
                self.exchange(neighbour)
        assert (held_ids(self), self.sent, self.timers) == ([], [], {})

    def confirm(self, **fields):
        sender = f"{self.peer}/gossip"
        self.tell(Receipt(self.take()[-1].serial, **fields), sender=sender)

    def time_out(self):
        self.take()
        self.wait(self.timers[RESEND] - self.now + 1e-9)

    def sleep(self, *observations):
        self.node.on_sleep(self)
        self.take()
        self.tell(*observations)
        assert (self.sent, self.timers, self.node.backlog().in_flight_bytes) == ([], {}, 0)
        self.node.on_wake(self)


# -- the sleeper


def test_an_item_leaves_the_queue_exactly_when_it_is_on_the_neighbours_disk():
    device, neighbour = Device(PHOTOGRAPH, reading(1), reading(2)), Neighbour()
    device.tell(reading(3))
    for progress in (1, 2, 3):
        device.exchange(neighbour)
        assert sorted(held_ids(device) + neighbour.on_disk()) == ["cam:1", "cam:2", "cam:3", "cam:9"]
        assert device.node.backlog()[:2] == (3 - progress, progress)
    assert neighbour.delivered() == [event.observation for event in (*map(reading, (1, 2, 3)), PHOTOGRAPH)]


def test_a_repeated_receipt_confirms_no_later_item_and_repeats_no_request():
    device = Device(reading(1))
    receipt = Receipt(device.take()[0].serial)
    device.tell(receipt, receipt, reading(2), receipt, sender="a/gossip")
    assert held_ids(device) == ["cam:2"]
    assert [len(handover.data) for handover in device.take()] == [1, 0]


def test_the_receipts_of_a_request_and_its_retry_complete_one_transfer():
    device = Device(reading(1), PHOTOGRAPH)
    (first,) = device.take()
    device.time_out()
    device.confirm()
    chunks = device.take()
    device.tell(Receipt(first.serial), sender="a/gossip")
    device.time_out()
    assert device.take()[0].item == chunks[0].item


def test_a_receipt_of_a_stranger_or_for_an_earlier_incarnation_confirms_nothing():
    crashed, device = Device(reading(1)), Device(reading(2), seed=1)
    device.tell(Receipt(device.take()[0].serial), sender="stranger/gossip")
    device.tell(Receipt(crashed.take()[0].serial), sender="a/gossip")
    assert held_ids(device) == ["cam:2"]


def test_a_restarted_sleeper_uses_no_item_id_again():
    neighbour = Neighbour()
    for number in (1, 2):
        Device(reading(number), seed=number).finish(neighbour)
    assert neighbour.on_disk() == ["cam:1", "cam:2"]


@pytest.mark.parametrize("sleeps", [False, True])
def test_a_batch_goes_unchanged_to_each_neighbour_in_turn(sleeps):
    device = Device(reading(1))
    first = device.sent[0][1]
    device.tell(reading(2))
    for peer in "abca":
        for _ in range(TRIES):
            assert device.peer == peer
            assert [(message.first, message.data) for message in device.take()] == [(first.first, first.data)]
            if sleeps:
                device.sleep()
            else:
                device.time_out()


def test_a_late_receipt_counts_and_its_sender_is_used_again():
    device = Device(reading(1))
    (first,) = device.take()
    for _ in range(TRIES):
        device.sleep()
    device.tell(Receipt(first.serial), reading(2), sender="a/gossip")
    assert (held_ids(device), device.peer) == (["cam:2"], "a")


@pytest.mark.parametrize(("peers", "copies"), [("a", "a"), ("ab", "ab"), ("abc", "ab")])
def test_what_a_neighbour_that_seems_cut_off_accepts_goes_to_one_more(peers, copies):
    device = Device(reading(1), peers=peers)
    for peer in copies:
        assert (held_ids(device), device.peer) == (["cam:1"], peer)
        device.confirm(cut_off=True)
    assert device.node.backlog()[:2] == (0, len(copies))


def test_the_best_neighbour_is_tried_again_after_some_wake_ups():
    device = Device(reading(0))
    device.confirm(cut_off=True)
    for number in range(RETURN_WAKES):
        assert device.peer == "b"
        device.confirm()
        device.sleep(reading(number + 1))
    assert device.peer == "a"


@pytest.mark.parametrize("room", [2, ITEMS_MAX + 1])
def test_a_batch_fits_its_packet_and_the_numbers_have_no_gaps(room):
    count = min(room, ITEMS_MAX)
    device = Device(*[reading(1)] * (count + 1), part_bytes=room * len(reading(1).observation.encode()))
    for expected in ((0, count), (count, 1)):
        handover = device.sent[0][1]
        assert (handover.first.number, len(handover.data)) == expected
        device.confirm()


def test_a_transfer_resumes_at_its_neighbour_and_starts_again_at_another():
    device = Device(PHOTOGRAPH)
    device.exchange(Neighbour())
    assert [(sent.chunk, sent.serial is None) for sent in device.take()] == [(1, True), (2, False)]
    assert device.node.backlog().in_flight_bytes > 1500
    device.sleep()
    for _ in range(TRIES_IN_TRANSFER - 1):
        assert (device.peer, [message.chunk for message in device.take()]) == ("a", [1])
        device.time_out()
    assert (device.peer, [message.chunk for message in device.take()]) == ("b", [0])


def test_a_neighbour_that_has_lost_chunks_gets_them_again():
    device, restarted = Device(PHOTOGRAPH), Neighbour()
    device.exchange(Neighbour())
    device.finish(restarted)
    assert restarted.delivered() == [PHOTOGRAPH.observation]


@pytest.mark.parametrize("sleeps", [False, True])
def test_only_new_chunks_are_progress_and_only_twice_in_a_wake_up(sleeps):
    device = Device(PHOTOGRAPH)
    for first_lacking in (2, 2, 0) * 3:
        device.confirm(first_lacking=first_lacking)
    if sleeps:
        device.sleep()
    device.confirm(first_lacking=1)
    assert (device.node.backlog().progress, device.peer) == ((4, "a") if sleeps else (3, "b"))


def test_a_photograph_may_be_discarded_only_asleep_and_then_leaves_no_gap():
    device, neighbour = Device(PHOTOGRAPH, queue_bytes=3000), Neighbour()
    device.exchange(neighbour)
    device.sleep()
    device.tell(reading(1, 2500))
    (old,) = device.take()
    device.sleep(reading(2, 2500))
    new = device.sent[0][1]
    assert [event.id for event in device.events(Discarded)] == ["cam:1", "cam:9"]
    assert (new.item.number, new.item.stream != old.item.stream) == (0, True)
    device.tell(Receipt(old.serial), sender="a/gossip")
    device.finish(neighbour)
    assert neighbour.delivered() == [reading(2, 2500).observation]


def test_photographs_go_one_at_a_time_and_a_reading_between_their_chunks_costs_none():
    device, neighbour = Device(PHOTOGRAPH, reading(1, 2500)), Neighbour()
    device.tell(reading(2))
    for _ in range(4):
        device.exchange(neighbour)
    assert (neighbour.on_disk(), held_ids(device)) == (["cam:2", "cam:9", "cam:1"], [])


def test_a_photograph_that_waits_behind_a_batch_is_the_first_to_be_discarded():
    device = Device(reading(1), PHOTOGRAPH, queue_bytes=3000)
    device.tell(reading(2, 2500))
    assert device.events(Discarded) == [Discarded("cam:9", "queue-full")]


def test_an_item_that_cannot_be_sent_is_reported_and_one_without_neighbours_is_kept():
    device = Device(Observed(replace(PHOTOGRAPH.observation, payload=bytes(10**7))), reading(1), peers="")
    assert (device.events(Discarded), held_ids(device)) == ([Discarded("cam:9", "too-large")], ["cam:1"])


@pytest.mark.parametrize("observation", [reading(1), PHOTOGRAPH], ids=["batch", "chunks"])
def test_returning_to_the_best_neighbour_does_not_interrupt_a_transfer(observation):
    device = Device(reading(0))
    device.confirm(cut_off=True)
    device.confirm()
    for _ in range(RETURN_WAKES - 1):
        device.sleep()
    device.tell(observation)
    device.sleep()
    assert device.peer == "b"


def test_a_neighbour_without_any_chunk_gets_no_extra_tries():
    device = Device(PHOTOGRAPH)
    for _ in range(TRIES):
        device.time_out()
    assert device.peer == "b"


def test_a_burst_grows_with_answers_up_to_the_window_and_shrinks_with_silence():
    device = Device(PHOTOGRAPH, part_bytes=100, uplink=partial(Uplink, window_parts=6))
    for chunks in (1, 4, 6):
        assert len(device.sent) == chunks
        device.confirm(first_lacking=0)
    device.time_out()
    assert len(device.sent) == 1


def test_the_wait_for_a_receipt_backs_off_and_follows_the_round_trips_of_this_wake_up():
    device = Device(uplink=partial(Uplink, round_trip_s=2.0))
    device.rng.random = lambda: 0.0
    device.tell(reading(1), reading(2))
    assert device.timers[RESEND] == 3
    device.wait(5)
    assert device.timers[RESEND] == 3 + 6
    device.confirm()
    assert device.timers[RESEND] == 5 + 3 * 2
    (request,) = device.take()
    device.now = 1000
    device.sleep(reading(3))
    device.tell(Receipt(request.serial), sender="a/gossip")
    assert device.timers[RESEND] == 1000 + 3 * 2


# -- the neighbour


def test_a_repeated_handover_is_confirmed_again_and_kept_once():
    neighbour, handover = Neighbour(), Device(reading(1)).take()
    assert len(neighbour.receive(handover * 2)) == 2
    assert (neighbour.on_disk(), len(neighbour.delivered())) == (["cam:1"], 1)


def test_a_repeated_chunk_completes_nothing_and_is_confirmed_once_the_item_is_whole():
    device, neighbour = Device(PHOTOGRAPH), Neighbour()
    chunk = device.sent[0][1]
    assert [receipt.lacking(3) for receipt in neighbour.receive([chunk, chunk, replace(chunk, chunk=3)])] == [
        [1, 2]
    ] * 3
    device.finish(neighbour)
    assert neighbour.receive([chunk]) == [Receipt(chunk.serial)]


def test_an_empty_handover_gets_no_receipt_because_it_has_the_serial_of_a_lost_request():
    (request,) = Device(reading(1)).take()
    assert Neighbour().receive([Handover(request.first, (), request.serial)]) == []


@pytest.mark.parametrize("second", [reading(9, 500), PHOTOGRAPH], ids=["in a batch", "in chunks"])
@pytest.mark.parametrize("full", ["disk", "sink"])
def test_an_item_without_room_is_not_confirmed(second, full):
    device, neighbour = Device(reading(1), second), Neighbour(pending_max=1 if full == "sink" else 9)
    if full == "disk":
        neighbour.room_bytes = 100
    for _ in range(3):
        device.exchange(neighbour)
        device.time_out()
    assert (held_ids(device)[-1], neighbour.on_disk()) == ("cam:9", ["cam:1"])


def test_an_unreadable_item_is_not_confirmed():
    (request,) = Device(reading(1)).take()
    assert Neighbour().receive([replace(request, data=(b"?",))]) == []


def test_custody_outlasts_restarts_and_ends_only_when_the_sink_has_kept_the_item():
    neighbour = Neighbour()
    Device(*map(reading, (1, 2, 3))).finish(neighbour)
    neighbour.tell(Kept("cam:1"), Busy("cam:2", 1.0))
    neighbour = Neighbour(neighbour.store)
    assert neighbour.delivered() == [reading(2).observation, reading(3).observation]
    Device(reading(4), seed=1).finish(neighbour)
    neighbour.tell(Kept("cam:2"))
    assert neighbour.on_disk() == ["cam:3", "cam:4"]


def test_without_a_sink_custody_ends_with_a_reported_eviction():
    neighbour = Neighbour(deliver_to=None, subscriber=False, quotas_bytes={"cam": 20})
    Device(*map(reading, (1, 2, 3))).finish(neighbour)
    assert (neighbour.events(Evicted), neighbour.on_disk()) == ([Evicted("cam:1")], ["cam:2", "cam:3"])


def test_a_damaged_disk_is_wiped_and_used_again():
    neighbour = Neighbour(DamagedStore())
    Device(reading(1)).finish(neighbour)
    assert neighbour.on_disk() == ["cam:1"]


def test_a_late_receipt_for_a_photograph_does_not_confirm_the_reading_sent_since():
    device = Device(PHOTOGRAPH)
    late = Receipt(device.take()[-1].serial)
    device.tell(reading(1))
    device.time_out()
    device.tell(late, sender="a/gossip")
    assert held_ids(device) == ["cam:1"]
