"""One test for each rule by which a gateway keeps what it has acknowledged. The test plays the store."""

import msgspec
import pytest
from msgspec.structs import replace

from edge.events import Stored
from edge.mqtt.messages import REFUSED, Connected, Disconnected, Publish, Published
from edge.observation import Arrived, Observation, ObservationId
from edge.sink import Busy, Kept, Unreadable
from gateway.delivery.confirmation import CHECK_S, STORE_BYTES_PER_S_MIN, WAIT_S
from gateway.delivery.destinations.parts import Part
from gateway.delivery.destinations.upstream import HOPS_MAX
from gateway.delivery.routing.config import Routing
from gateway.delivery.routing.routes import Route
from gateway.delivery.routing.targets import Topic
from gateway.delivery.spool import END, PREFIX, RETRY_AFTER_S, Bounds, Spool
from gateway.delivery.undated import BATCH_MAX, PICTURE_WINDOW_S
from gateway.ingest.mqtt.intake import Intake, Origin
from gateway.messages import Decision, HandedOn, HandOn, Judged, Offered, Undated, Unidentified
from gateway.node import Gateway, GatewayConfig
from gateway.observations.duplicates import RETRY_WINDOW_S, Duplicates
from gateway.observations.formats.source import Source
from gateway.observations.validation import UNNUMBERED
from gateway.storage.large_observations import Manifest
from gateway.storage.monitor import StoreMonitor
from gateway.storage.retention.limits import Retention
from gateway.storage.retention.sweeper import IDLE_S
from tests.gateway.scene import ONWARD, ids, make_observation, make_observations
from tests.gateway.scripted_tier import ScriptedTier
from tests.gateway.storage.retention.model import items_of, observed
from tests.scripted import ScriptedContext
from underlay.store import OrderedMap

FIRST, SECOND, THIRD, INVALID = make_observations(1, 2, 3, -1)
(LARGE,) = make_observations(4, size_bytes=100_000)
GARBAGE = Unreadable("mqtt", "topic", "why", b"?" * 5000, "#1")
SERVICE = {"acknowledge_stored": True, "keep_dead_letters": True}
INPUTS = pytest.mark.parametrize(
    "message",
    [Arrived(FIRST), Offered(1, "http", (FIRST,)), HandOn(1, 1, (FIRST,)), Arrived(INVALID), GARBAGE],
    ids=["dissemination", "endpoint", "other gateway", "invalid", "unreadable"],
)


@pytest.fixture(autouse=True)
def outage(monkeypatch):
    """Append a reason to take the store's majority away."""
    reasons = []
    monkeypatch.setattr(StoreMonitor, "on_start", lambda self, ctx: None)
    monkeypatch.setattr(StoreMonitor, "outage", lambda self, device: "".join(reasons))
    return reasons


class Scripted(ScriptedContext):
    def __init__(self, tier=None, name="sink", store=None, seed=0, **settings):
        self.tier = tier or ScriptedTier()
        super().__init__(
            Gateway(self.tier.connect, GatewayConfig(**settings)), f"{name}/gateway", store=store, seed=seed
        )

    def offer(self, *observations):
        self.tell(Offered(1, "http", observations))
        return self.outcomes()

    def offer_and_store(self, *observations):
        self.tell(Offered(1, "http", observations))
        self.tier.run()
        return self.outcomes()

    def outcomes(self):
        """Those of all new replies, once the disk is synced."""
        self.sync()
        outcomes = []
        for reply in self.take(Kept | Busy | Judged | HandedOn):
            if isinstance(reply, Kept | Busy):
                outcomes.append(type(reply).__name__.lower())
            else:
                outcomes += [decision.outcome for decision in reply.decisions]
        return outcomes

    def spooled(self):
        return [Observation.decode(data) for _, data in self.store.scan(PREFIX, END)]

    def payloads(self, pattern=b"obs:*"):
        return [Observation.decode(value).payload for value in self.tier.items(pattern).values()]

    def letters(self):
        return [msgspec.msgpack.decode(payload)["sample"] for payload in self.payloads(b"dead:*")]


# -- acknowledging from the spool


@INPUTS
def test_input_is_acknowledged_only_when_its_spool_entry_is_durable(message):
    gateway = Scripted(keep_dead_letters=True)
    gateway.tell(message)
    assert (len(gateway.spooled()), gateway.sent) == (1, [])
    assert gateway.outcomes() == ["kept"]


@INPUTS
@pytest.mark.parametrize("stored", [False, True])
def test_input_that_the_disk_cannot_hold_is_refused(message, stored):
    gateway = Scripted(keep_dead_letters=True, acknowledge_stored=stored)
    gateway.room_bytes = Bounds().room_bytes_min - 1
    gateway.tell(message)
    assert (gateway.outcomes(), gateway.spooled()) == (["busy"], [])


def test_a_reply_carries_the_receipt_and_not_the_id():
    gateway = Scripted(bounds=Bounds(entries_max=1))
    gateway.tell(Arrived(FIRST, alias="a"), Arrived(SECOND, alias="b"), Arrived(THIRD, alias="c"))
    gateway.sync()
    assert gateway.take() == [Busy("b", RETRY_AFTER_S), Busy("c", RETRY_AFTER_S), Kept("a")]


def test_a_duplicate_is_acknowledged_again_and_stored_once():
    gateway = Scripted()
    assert gateway.offer_and_store(FIRST, FIRST) == ["kept", "duplicate"]
    assert gateway.offer_and_store(FIRST) == ["duplicate"]
    assert gateway.events(Stored) == [Stored("cam1:1")]


def test_the_retry_of_a_refused_observation_is_no_duplicate():
    gateway = Scripted(bounds=Bounds(entries_max=1))
    assert gateway.offer_and_store(FIRST, SECOND) == ["kept", "busy"]
    assert gateway.offer_and_store(SECOND) == ["kept"]
    assert gateway.tier.items() == items_of(FIRST, SECOND)


def test_later_observations_do_not_overtake_a_refused_one():
    gateway = Scripted(bounds=Bounds(entries_max=1))
    gateway.tell(Arrived(FIRST), Arrived(SECOND))
    gateway.tier.run()
    gateway.tell(Arrived(THIRD))
    assert gateway.spooled() == []
    gateway.wait(RETRY_AFTER_S)
    gateway.tell(Arrived(SECOND))
    assert gateway.spooled() == [SECOND]


def test_a_forwarded_batch_is_accepted_only_up_to_its_first_refusal():
    gateway = Scripted(bounds=Bounds(bytes_max=1000))
    gateway.tell(HandOn(1, 1, (FIRST, LARGE, SECOND)))
    assert (gateway.outcomes(), gateway.spooled()) == (["kept", "busy", "busy"], [FIRST])


@pytest.mark.parametrize(("hops", "outcome"), [(HOPS_MAX, "kept"), (HOPS_MAX + 1, "dead-letter")])
def test_only_a_loop_of_gateways_makes_a_forwarded_observation_a_dead_letter(hops, outcome):
    gateway = Scripted()
    gateway.tell(HandOn(1, hops, (FIRST,)))
    assert gateway.outcomes() == [outcome]


@pytest.mark.parametrize(
    ("settings", "may_drop", "refusals"),
    [
        ({}, True, 0),
        ({}, False, 1),
        ({"keep_dead_letters": True}, True, 1),
        ({"acknowledge_stored": True}, True, 1),
    ],
)
def test_only_an_experiment_drops_the_surplus_of_a_flood(settings, may_drop, refusals):
    gateway = Scripted(bounds=Bounds(entries_max=8), **settings)
    gateway.offer_and_store(make_observation("cam2", 1, "temperature"))
    gateway.tell(*(Arrived(observation, may_drop) for observation in make_observations(*range(6))))
    assert (len(gateway.take(Busy)), gateway.spooled()) == (refusals, make_observations(*range(5)))


def test_a_full_spool_is_no_flood():
    gateway = Scripted(bounds=Bounds(entries_max=1))
    gateway.offer(FIRST)
    gateway.tell(Arrived(SECOND, may_drop_surplus=True))
    assert gateway.outcomes() == ["busy"]


def test_a_restart_writes_the_spool_and_overwrites_none_of_it():
    crashed = Scripted()
    crashed.offer(FIRST, SECOND)
    gateway = Scripted(store=crashed.store)
    assert gateway.tier.calls
    assert gateway.offer(SECOND, THIRD) == ["duplicate", "kept"]
    assert gateway.spooled() == [FIRST, SECOND, THIRD]
    gateway.tier.run()
    assert [event.id for event in gateway.events(Stored)] == ids([FIRST, SECOND, THIRD])


@pytest.mark.parametrize("also_for_the_store", [False, True])
def test_the_spool_of_a_removed_destination_goes_to_the_store_once(also_for_the_store):
    crashed = Scripted(routing=ONWARD)
    crashed.offer(FIRST)
    if also_for_the_store:
        Spool().add(crashed.store, FIRST, FIRST.encode(), now=0.0)
    gateway = Scripted(store=crashed.store)
    assert gateway.spooled() == [FIRST]
    gateway.tier.run()
    assert gateway.tier.items() == items_of(FIRST)


def test_a_restart_overwrites_nothing_in_a_spool_whose_first_entries_are_gone():
    crashed = Scripted()
    crashed.offer_and_store(FIRST)
    crashed.offer(SECOND)
    Scripted(store=crashed.store).offer(THIRD)
    assert Scripted(store=crashed.store).spooled() == [SECOND, THIRD]


def test_the_spool_of_a_removed_destination_is_added_to_other_content_with_the_same_key():
    crashed, other = Scripted(routing=ONWARD), replace(FIRST, payload=b"other")
    crashed.offer(FIRST)
    Spool().add(crashed.store, other, other.encode(), now=0.0)
    assert Scripted(store=crashed.store).spooled() == [other, FIRST]


# -- from the spool to the store


@pytest.mark.parametrize("failure", [None, "NOSPACE", "CLUSTERDOWN", "TRYAGAIN"])
@pytest.mark.parametrize("observation", [FIRST, LARGE], ids=["small", "large"])
def test_an_entry_stays_in_the_spool_until_the_store_confirms_it(observation, failure):
    gateway = Scripted()
    gateway.offer(observation)
    for _ in range(20):
        gateway.tier.fail(failure)
    assert (gateway.spooled(), gateway.events(Stored)) == ([observation], [])
    gateway.tier.run()
    assert (gateway.spooled(), gateway.tier.items()) == ([], items_of(observation))


def test_a_confirmation_removes_only_its_own_batch():
    gateway = Scripted()
    gateway.offer(FIRST)
    gateway.offer(SECOND)
    assert len(gateway.tier.calls) == 1
    gateway.tier.step()
    assert gateway.spooled() == [SECOND]


def test_a_rejected_batch_is_split_and_only_the_bad_observation_becomes_a_dead_letter():
    gateway = Scripted(keep_dead_letters=True)
    gateway.offer(FIRST, SECOND)
    gateway.tier.fail("ERR")
    gateway.tier.fail("ERR")
    gateway.tier.run()
    assert (gateway.letters(), gateway.tier.items(b"obs:*")) == ([FIRST.encode()], items_of(SECOND))


@pytest.mark.parametrize(
    ("observation", "read"), [(FIRST, b"GET"), (LARGE, b"EXISTS")], ids=["GET", "EXISTS"]
)
def test_a_failed_read_rejects_no_observation(observation, read):
    gateway = Scripted()
    gateway.tier.do(b"SET", FIRST.key(), b"other")
    gateway.offer(observation)
    gateway.tier.run(until=read)
    gateway.tier.fail("ERR")
    assert gateway.spooled() == [observation]


@pytest.mark.parametrize("batch_sizes", [(1, 1, 1), (1, 2), (3,)], ids=str)
def test_another_payload_under_the_same_key_overwrites_nothing(batch_sizes):
    gateway, other = Scripted(), replace(FIRST, payload=b"other")
    observations = iter([FIRST, other, SECOND])
    for size in batch_sizes:
        assert gateway.offer_and_store(*(next(observations) for _ in range(size))) == ["kept"] * size
    assert gateway.tier.items() == items_of(FIRST, SECOND) | {other.alternate_key(): other.encode()}


def test_a_repeated_write_stores_no_second_copy():
    tier = ScriptedTier()
    Scripted(tier).offer_and_store(FIRST, LARGE)
    Scripted(tier).offer_and_store(FIRST, SECOND, LARGE)
    assert tier.items() == items_of(FIRST, SECOND, LARGE)


def test_a_copy_that_is_deleted_during_the_comparison_is_written_again():
    gateway = Scripted()
    gateway.tier.do(b"SET", FIRST.key(), FIRST.encode())
    gateway.offer(FIRST)
    gateway.tier.run(until=b"GET")
    gateway.tier.do(b"DEL", FIRST.key())
    gateway.tier.run()
    assert gateway.tier.items() == items_of(FIRST)


def test_a_manifest_is_written_after_its_chunks():
    gateway = Scripted()
    gateway.offer(LARGE)
    while not gateway.tier.do(b"EXISTS", LARGE.key()):
        gateway.tier.step()
    assert gateway.tier.items() == items_of(LARGE)


def test_a_chunk_that_is_deleted_during_the_write_is_written_again():
    gateway = Scripted()
    gateway.offer(LARGE)
    while not gateway.tier.do(b"DEL", Manifest.of(LARGE).chunk_keys()[0]):
        gateway.tier.step()
    gateway.tier.run()
    assert gateway.tier.items() == items_of(LARGE)


@pytest.mark.parametrize("size_bytes", [40, 70_000])
def test_each_finished_write_frees_its_lane(size_bytes):
    gateway = Scripted(routing=Routing(writes_max=2))
    observations = [observed(1, f"cam{number}", size_bytes=size_bytes) for number in range(12)]
    for some in (observations[:6], observations[6:]):
        gateway.offer(*some)
        assert 1 <= len(gateway.tier.calls) <= 2
        gateway.tier.run()
    assert gateway.tier.items() == items_of(*observations)


def test_a_rate_limited_spool_drains_without_further_input():
    gateway = Scripted(routing=Routing((Route("store", rate_limit_per_s=1, rate_burst=1),)))
    gateway.offer_and_store(FIRST, SECOND)
    assert gateway.spooled() == [SECOND]
    gateway.wait(1.1)
    gateway.tier.run()
    assert (gateway.spooled(), gateway.timers) == ([], {})


def test_drop_oldest_spares_the_batch_in_flight_and_starts_no_second_one():
    gateway = Scripted(routing=Routing((Route("store", overflow="drop-oldest", spool_max_observations=1),)))
    for observation in (FIRST, SECOND, THIRD):
        gateway.offer(observation)
    assert (gateway.spooled(), len(gateway.tier.calls)) == ([FIRST, THIRD], 1)
    gateway.tier.run()
    assert gateway.tier.items() == items_of(FIRST, THIRD)


def test_drop_oldest_drops_just_enough_bytes_and_keeps_the_order_of_a_split_batch():
    bounds = Bounds(bytes_max=4 * len(FIRST.encode()))
    gateway = Scripted(bounds=bounds, routing=Routing((Route("store", overflow="drop-oldest"),)))
    gateway.offer(*make_observations(1, 2, 3))
    gateway.offer(*make_observations(4))
    gateway.tier.fail("ERR")
    gateway.offer(*make_observations(5))
    assert gateway.spooled() == make_observations(1, 3, 4, 5)


def test_a_written_entry_no_longer_counts_against_its_device():
    gateway = Scripted(bounds=Bounds(bytes_max=2 * len(FIRST.encode())))
    gateway.offer(FIRST)
    for observation in make_observations(2, 3, 4):
        assert gateway.offer(observation) == ["kept"]
        gateway.tier.step()


def test_a_written_entry_leaves_neither_its_key_nor_its_priority_behind():
    store, other = OrderedMap(), make_observation("cam2", 1, "temperature")
    spool = Spool(Bounds(batch_max=1), routes=[Route("store", f"p{n}", priority=n) for n in range(3)])
    for observation, route in ((FIRST, "p2"), (SECOND, "p0"), (other, "p1")):
        spool.add(store, observation, observation.encode(), 0.0, route)
    for observation in (FIRST, other, SECOND):
        (entry,) = spool.batch(0.0)
        assert spool.find(store, entry.key) == observation.encode()
        spool.done(store, entry.device)
        assert entry.key not in spool


def test_dropping_the_last_entry_of_a_device_between_two_batches_unschedules_it():
    store, other = OrderedMap(), make_observation("cam2", 1, "temperature")
    spool = Spool(routes=[Route("store", "r", overflow="drop-oldest", spool_max_observations=1)])
    spool.add(store, FIRST, FIRST.encode(), 0.0, "r")
    spool.batch(0.0)
    spool.add(store, SECOND, SECOND.encode(), 0.0, "r")
    spool.done(store, "cam1")
    spool.add(store, other, other.encode(), 0.0, "r")
    assert list(spool.waiting()) == ["cam2"]


def test_the_hop_count_survives_a_restart():
    crashed = Scripted(routing=ONWARD)
    crashed.tell(HandOn(1, 2, (FIRST,)))
    assert [message.hops for message in Scripted(routing=ONWARD, store=crashed.store).take(HandOn)] == [3]


def test_the_routing_sets_the_sizes_of_the_spool_and_of_a_batch():
    gateway = Scripted(routing=Routing(spool_bytes=1000, batch_observations=2))
    assert gateway.offer(FIRST, SECOND, THIRD, LARGE) == ["kept", "kept", "kept", "busy"]
    gateway.tier.step()
    assert gateway.spooled() == [THIRD]


def test_a_restart_overwrites_no_dead_letter():
    crashed = Scripted()
    crashed.offer(INVALID)
    Scripted(store=crashed.store).offer(INVALID)
    assert len(crashed.store) == 2


@pytest.mark.parametrize("number", [UNNUMBERED, 1])
def test_another_encoding_of_a_value_is_the_same_reading(number):
    gateway = Scripted()
    for value in (7, {"value": 7}):
        gateway.offer_and_store(undated(number, msgspec.msgpack.encode(value), 5.0, Observation))
    assert len(gateway.payloads()) == 1


# -- from the spool to other destinations


def forwarded(gateway, *outcomes):
    """The upstream gateway's reply to the batch in flight."""
    (request,) = gateway.take(HandOn)
    return HandedOn(request.token, tuple(Decision("", outcome) for outcome in outcomes))


def test_a_forwarded_batch_is_repeated_from_its_first_refusal_until_all_is_kept():
    gateway = Scripted(routing=ONWARD)
    gateway.offer(FIRST, SECOND, THIRD)
    gateway.tell(forwarded(gateway, "kept", "busy", "kept"), sender="far/gateway")
    gateway.wait(1)
    assert (gateway.sent[0][1].observations, len(gateway.spooled())) == ((SECOND, THIRD), 3)
    gateway.tell(forwarded(gateway, "dead-letter", "duplicate"), sender="far/gateway")
    assert (gateway.spooled(), gateway.timers) == ([], {})


@pytest.mark.parametrize(("sender", "count"), [("other/gateway", 2), ("far/gateway", 1)])
def test_a_strangers_reply_or_an_incomplete_one_confirms_nothing(sender, count):
    gateway = Scripted(routing=ONWARD)
    gateway.offer(FIRST, SECOND)
    gateway.tell(forwarded(gateway, *["kept"] * count), sender=sender)
    assert gateway.spooled() == [FIRST, SECOND]


def test_a_reply_to_an_earlier_incarnation_confirms_nothing():
    crashed = Scripted(routing=ONWARD)
    crashed.offer(FIRST)
    crashed.tell(forwarded(crashed, "kept"), sender="far/gateway")
    crashed.offer(SECOND)
    late = forwarded(crashed, "kept")
    gateway, other = (
        Scripted(routing=ONWARD, store=crashed.store, seed=1),
        make_observation("cam2", 1, "temperature"),
    )
    gateway.offer(other)
    gateway.tell(late, sender="far/gateway")
    assert other in gateway.spooled()


@pytest.mark.parametrize("failure", ["refused", "disconnected"])
def test_a_batch_for_a_broker_stays_until_its_last_message_is_acknowledged(failure):
    gateway = Scripted(routing=Routing(destination={"out": Topic("out")}, unmatched="out"))
    connected = Connected("hub", session_present=False, receive_maximum=20)
    gateway.tell(connected)
    gateway.offer(FIRST, SECOND)
    for _ in range(2):
        (message,) = gateway.take(Publish)
        if failure == "refused":
            gateway.tell(Published("hub", message.token, REFUSED))
            gateway.wait(1)
        else:
            gateway.tell(Disconnected("hub", "closed"), Published("hub", message.token, 0), connected)
        assert (gateway.take(Publish), message.qos, len(gateway.spooled())) == ([message], 1, 2)
        gateway.tell(Published("hub", message.token, 0))
    assert gateway.spooled() == []


def test_a_lost_stream_repeats_the_forwarded_batch():
    gateway = Scripted(routing=ONWARD)
    gateway.offer(FIRST)
    gateway.node.on_peer_down(gateway, "far/gateway")
    gateway.wait(1)
    assert [message.observations for message in gateway.take(HandOn)] == [(FIRST,)] * 2


def test_a_forwarded_picture_is_acknowledged_only_when_it_is_whole():
    gateway = Scripted()
    for start, end in ((50, None), (0, 50), (0, 50), (50, -1), (len(LARGE.payload) - 1, None)):
        assert gateway.outcomes() == []
        gateway.tell(Part(1, 1, Manifest.of(LARGE), start, LARGE.payload[start:end]))
    assert (gateway.outcomes(), gateway.spooled()) == (["kept"], [LARGE])


# -- acknowledging from the store


@INPUTS
def test_a_service_acknowledges_only_what_the_store_has(message):
    gateway = Scripted(**SERVICE)
    gateway.tell(message)
    gateway.tier.fail()
    assert gateway.outcomes() == []
    gateway.tier.run()
    assert (gateway.outcomes(), len(gateway.tier.items())) == (["kept"], 1)


def test_an_acknowledged_dead_letter_is_whole():
    gateway = Scripted(**SERVICE)
    gateway.tell(GARBAGE, GARBAGE)
    assert gateway.offer_and_store(INVALID) == ["kept", "kept", "dead-letter"]
    assert gateway.letters() == [GARBAGE.sample, GARBAGE.sample, INVALID.encode()]


def test_unreadable_input_whose_sender_does_not_wait_gets_no_reply():
    gateway = Scripted(**SERVICE)
    gateway.tell(replace(GARBAGE, id=""))
    assert (gateway.outcomes(), gateway.spooled(), len(gateway.store)) == ([], [], 1)


def test_the_retry_of_a_spooled_observation_waits_for_the_store_too():
    gateway = Scripted(**SERVICE)
    assert gateway.offer(FIRST) + gateway.offer(FIRST) == []
    assert gateway.spooled() == [FIRST]
    gateway.tier.run()
    assert gateway.outcomes() == ["kept", "duplicate"]


def test_the_retry_of_a_deleted_observation_is_stored_again():
    gateway = Scripted(**SERVICE)
    gateway.offer_and_store(FIRST)
    gateway.tier.do(b"DEL", FIRST.key())
    assert gateway.offer(FIRST) == []
    gateway.tier.run()
    assert (gateway.outcomes(), gateway.tier.items()) == (["duplicate"], items_of(FIRST))


def test_a_reply_waits_for_all_observations_and_keeps_their_order():
    gateway = Scripted(bounds=Bounds(bytes_max=1000), **SERVICE)
    gateway.offer(undated(1, b"20", 5.0), LARGE, make_observation("cam2", 1, "temperature"))
    while gateway.tier.calls:
        assert gateway.outcomes() == []
        gateway.tier.step()
    assert gateway.outcomes() == ["kept", "busy", "kept"]


def test_an_empty_request_is_answered():
    gateway = Scripted(**SERVICE)
    gateway.tell(Offered(7, "http", ()))
    gateway.sync()
    assert (gateway.take(), gateway.timers) == ([Judged(7, ())], {})


@pytest.mark.parametrize("observation", [FIRST, LARGE], ids=["small", "large"])
def test_an_overdue_reply_is_a_refusal_and_the_write_goes_on(observation):
    gateway = Scripted(**SERVICE)
    gateway.wait(100)
    gateway.offer(observation)
    gateway.wait(WAIT_S + len(observation.payload) // STORE_BYTES_PER_S_MIN)
    assert gateway.outcomes() == []
    gateway.wait(CHECK_S)
    assert (gateway.outcomes(), gateway.timers) == (["busy"], {})
    gateway.tier.run()
    assert (gateway.outcomes(), gateway.tier.items()) == ([], items_of(observation))


@INPUTS
def test_new_input_is_refused_without_a_majority(message, outage):
    gateway = Scripted(**SERVICE)
    outage.append("no majority")
    gateway.tell(message)
    assert (gateway.outcomes(), gateway.spooled()) == (["busy"], [])


@INPUTS
def test_waiting_input_is_refused_when_the_majority_is_lost(message, outage):
    gateway = Scripted(**SERVICE)
    gateway.tell(message)
    outage.append("no majority")
    gateway.wait(CHECK_S)
    assert gateway.outcomes() == ["busy"]


@INPUTS
def test_what_the_store_rejects_is_not_acknowledged(message):
    gateway = Scripted(**SERVICE)
    gateway.tell(message)
    gateway.tier.fail("ERR")
    assert gateway.outcomes() == ["busy"]


def test_what_a_full_route_drops_is_not_acknowledged():
    routing = Routing((Route("store", overflow="drop-oldest", spool_max_observations=1),))
    gateway = Scripted(routing=routing, **SERVICE)
    assert gateway.offer_and_store(FIRST, SECOND) == ["busy", "kept"]
    assert gateway.offer_and_store(FIRST) == ["duplicate"]
    assert gateway.tier.items() == items_of(FIRST, SECOND)


def test_what_another_destination_drops_is_still_acknowledged_by_the_store():
    lossy = Route("onward", overflow="drop-oldest", spool_max_observations=1, goes_on=True)
    routing = replace(ONWARD, route=(lossy, Route("store")))
    assert Scripted(routing=routing, **SERVICE).offer_and_store(FIRST, SECOND) == ["kept", "kept"]


def test_a_small_keep_bytes_leaves_room_for_an_acknowledged_dead_letter():
    gateway = Scripted(retention=Retention(keep_bytes=1000), **SERVICE)
    gateway.tell(GARBAGE)
    gateway.tier.run()
    gateway.wait(IDLE_S)
    gateway.tier.run()
    assert (gateway.outcomes(), gateway.letters()) == (["kept"], [GARBAGE.sample])


# -- observations without a time


def undated(number, payload, t_s, kind=Undated):
    return kind(ObservationId("cam1", number), "level", t_s, 0.0, payload)


def stored_by_new_gateways(*requests):
    """The payloads in the store, after each request has gone through a gateway of its own."""
    tier = ScriptedTier()
    for observations in requests:
        gateway = Scripted(tier, **SERVICE)
        tier.now = gateway.now = observations[0].t_event
        assert gateway.offer_and_store(*observations) == ["kept"] * len(observations)
    return gateway.payloads()


@pytest.mark.parametrize(("late_s", "copies"), [(-1, 1), (1, 2)])
@pytest.mark.parametrize(
    ("payload", "kind", "window_s"),
    [(b"20", Undated, RETRY_WINDOW_S), (b"\xff\xd8", Unidentified, PICTURE_WINDOW_S)],
    ids=["reading", "picture"],
)
def test_gateways_recognise_an_undated_retry_only_within_its_window(payload, kind, window_s, late_s, copies):
    requests = [[undated(1, payload, t_s, kind)] for t_s in (5.0, 5.0 + window_s + late_s)]
    assert stored_by_new_gateways(*requests) == [payload] * copies


@pytest.mark.parametrize(("late_s", "copies"), [(0, 1), (1, 2)])
def test_a_claim_that_outlived_a_pause_of_the_store_ends_by_its_date(late_s, copies):
    gateway = Scripted(**SERVICE)
    for t_s in (5.0, 5.0 + 2 * RETRY_WINDOW_S + late_s):
        gateway.offer_and_store(undated(1, b"20", t_s))
    assert gateway.payloads() == [b"20"] * copies


def test_an_equal_value_after_a_restart_of_the_numbering_is_no_retry():
    firsts = {1.0: b"20", 2.0: b"20", 3.0: b"19", 4.0: b"19", 5.0: b"20"}
    requests = [[undated(1, first, t_s), undated(2, b"21", t_s)] for t_s, first in firsts.items()]
    assert stored_by_new_gateways(*requests) == [b"20", b"21", b"19", b"21", b"20", b"21"]


def test_an_equal_value_with_another_number_keeps_its_own_time():
    gateway = Scripted(**SERVICE)
    readings = [undated(number, b"20", float(number)) for number in range(BATCH_MAX + 3)]
    gateway.offer_and_store(*readings)
    assert gateway.tier.items(b"obs:*") == items_of(*readings)


@pytest.mark.parametrize("payload", [b"20", b"\xff\xd8"], ids=["reading", "picture"])
@pytest.mark.parametrize("overdue", [False, True])
def test_an_observation_without_an_agreed_time_is_refused(payload, overdue):
    gateway = Scripted(**SERVICE)
    gateway.offer(undated(1, payload, 5.0))
    if overdue:
        gateway.wait(WAIT_S)
    else:
        gateway.tier.fail()
    gateway.tier.run()
    assert (gateway.outcomes(), gateway.payloads()) == (["busy"], [])


def test_equal_readings_that_two_gateways_stamp_alike_are_both_stored():
    tier = ScriptedTier()
    for name, peer in ("ab", "ba"):
        gateway = Scripted(tier, name, peers=(peer,), **SERVICE)
        gateway.offer_and_store(undated(0, b"1", 5.0, Unidentified))
    assert gateway.payloads() == [b"1", b"1"]


def test_the_retry_of_a_picture_gets_both_times_of_its_first_arrival():
    gateway = Scripted(**SERVICE)
    first, retry = (replace(undated(0, b"\xff\xd8", t_s, Unidentified), t_gen=t_s - 2) for t_s in (5.0, 8.0))
    gateway.offer_and_store(first)
    assert gateway.tier.do(b"DEL", *gateway.tier.items(b"obs:*")) == 1
    gateway.offer_and_store(retry)
    (stored,) = map(Observation.decode, gateway.tier.items(b"obs:*").values())
    assert (stored.t_event, stored.t_gen) == (5.0, 3.0)


def test_two_pictures_are_no_retries_of_each_other():
    first, second = b"\xff\xd81", b"\xff\xd82"
    requests = [
        [undated(0, picture, t_s, Unidentified)] for t_s, picture in enumerate((first, second, first))
    ]
    assert stored_by_new_gateways(*requests) == [first, second]


@pytest.mark.parametrize(
    ("payload", "read"), [(b"20", b"MGET"), (b"\xff\xd8", b"GET")], ids=["reading", "picture"]
)
@pytest.mark.parametrize("change", [(b"DEL",), (b"APPEND", b"?")], ids=["expired", "overwritten"])
def test_an_observation_whose_claim_is_gone_counts_as_new(payload, read, change):
    gateway = Scripted(**SERVICE)
    gateway.offer_and_store(undated(1, payload, 5.0))
    (claim,) = gateway.tier.items(b"retry:*")
    gateway.offer(undated(1, payload, 6.0))
    gateway.tier.run(until=read)
    gateway.tier.do(change[0], claim, *change[1:])
    gateway.tier.run()
    assert (gateway.outcomes(), gateway.payloads()) == (["kept"], [payload] * 2)


@pytest.mark.parametrize("fields", [{"kind": "}"}, {"id": ObservationId("}", 1)}], ids=["kind", "device"])
def test_an_invalid_name_claims_no_key(fields):
    gateway = Scripted(**SERVICE)
    assert gateway.offer_and_store(replace(undated(1, b"20", 5.0), **fields)) == ["dead-letter"]
    assert gateway.tier.items(b"retry:*") == {}


def test_only_an_undated_observation_is_the_retry_of_one_with_another_time():
    gateway = Scripted()
    readings = undated(1, b"20", 5.0), undated(1, b"20", 6.0), undated(1, b"20", 7.0, Observation)
    assert gateway.offer(*readings, undated(1, b"20", 8.0)) == ["kept", "duplicate", "kept", "duplicate"]


def test_an_older_generation_recognises_retries_until_the_numbering_restarts():
    duplicates, retry = Duplicates(generation_size=2), undated(2, b"21", 9.0)
    for number, payload, first_s in ((1, b"20", None), (2, b"21", 5.0), (3, b"22", 5.0), (1, b"19", None)):
        reading = undated(number, payload, 5.0)
        duplicates.add(reading, reading.exact_fingerprint(), undated=True)
        assert duplicates.first_arrival_s(retry) == first_s


@pytest.mark.parametrize(("repeats", "events"), [(None, 1), ("distinct", 3)])
def test_equal_events_count_as_their_source_says_and_a_redelivery_counts_once(repeats, events):
    first = Scripted(**SERVICE)
    second = Scripted(first.tier, "other", **SERVICE)
    first.clock_step_s = second.clock_step_s = 1.8e9
    topic, body = "birdhouse/barn/pass", b'{"time": "2020-06-01T22:10:00Z", "species": "Noctule"}'
    intake = Intake([Source(topic, repeats=repeats)], None)
    for gateway in (first, second, first):
        contents = intake.read(first, topic, body)
        gateway.offer_and_store(*contents.numbered())
        second.offer_and_store(*intake.read(first, topic, body).redelivered(contents.stamp()).numbered())
    first.offer_and_store(*intake.read(first, topic, body, Origin.SUBSCRIPTION).numbered())
    assert len(first.payloads()) == events
