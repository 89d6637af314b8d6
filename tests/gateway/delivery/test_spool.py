"""The spool: durability, per-device order, fairness and limits."""

from __future__ import annotations

from collections import defaultdict

from hypothesis import given
from hypothesis import strategies as st

from edge.observation import Observation, ObservationId
from gateway.delivery.device_queue import Entry
from gateway.delivery.routing.routes import URGENT, Route
from gateway.delivery.spool import Bounds, Spool
from underlay.store import OrderedMap


def make_observation(device: str, sequence: int, size_bytes: int = 10) -> Observation:
    return Observation(ObservationId(device, sequence), "temperature", 1e6 - sequence, 0.0, b"x" * size_bytes)


def spooled(store: OrderedMap, spool: Spool, *observations: Observation) -> None:
    for observation in observations:
        spool.add(store, observation, observation.encode(), 0.0)


def refused(
    spool: Spool, device: str, size_bytes: int = 20, now: float = 0.0, route: str = "unmatched"
) -> str:
    """Why; empty: it is not."""
    refusal = spool.refusal(device, size_bytes, now, route)
    return refusal.reason if refusal else ""


def spool_by_route(
    store: OrderedMap, spool: Spool, route: str, *observations: Observation, now: float = 0.0
) -> list[str]:
    """Spooled by that route; what gave way."""
    dropped = [spool.add(store, reading, reading.encode(), now, route) for reading in observations]
    return [entry.id for entries in dropped for entry in entries]


def ids(batch: tuple[Entry, ...]) -> list[str]:
    return [entry.id for entry in batch]


def test_devices_take_turns_and_each_has_one_batch_under_way() -> None:
    store, spool = OrderedMap(), Spool(Bounds(batch_max=2))
    spooled(store, spool, *(make_observation("a", n) for n in range(5)), make_observation("b", 1))
    assert ids(spool.batch(0.0)) == ["a:0", "a:1"]
    assert ids(spool.batch(0.0)) == ["b:1"]
    assert spool.batch(0.0) == ()
    spool.done(store, "a")
    spooled(store, spool, make_observation("c", 1))
    assert ids(spool.batch(0.0)) == ["a:2", "a:3"]
    assert ids(spool.batch(0.0)) == ["c:1"]
    spool.done(store, "b")
    assert set(spool.waiting()) == {"a", "c"}


def test_a_large_observation_goes_alone() -> None:
    store, spool = OrderedMap(), Spool(Bounds(batch_bytes_max=1000))
    spooled(
        store,
        spool,
        make_observation("a", 1),
        make_observation("a", 2, 5000),
        make_observation("a", 3),
        make_observation("a", 4),
    )
    batches = []
    while batch := spool.batch(0.0):
        batches.append(ids(batch))
        spool.done(store, "a")
    assert batches == [["a:1"], ["a:2"], ["a:3", "a:4"]]


def test_the_rest_of_a_split_batch_stays_queued() -> None:
    store, spool = OrderedMap(), Spool()
    spooled(store, spool, make_observation("a", 1), make_observation("a", 2))
    spool.batch(0.0)
    assert spool.shrink_batch("a").id == "a:1"
    spool.done(store, "a")
    assert ids(spool.batch(0.0)) == ["a:2"]


def test_recovery_preserves_order() -> None:
    """Which is not that of the keys, nor of the times of the observations."""
    store, spool = OrderedMap(), Spool()
    spooled(store, spool, *(make_observation(device, n) for n in (3, 1, 2) for device in "ba"))
    spool.batch(0.0)
    spool.done(store, "b")
    after = Spool()
    after.load(store, 9.0)
    assert (len(after), after.size_bytes, after.oldest_s()) == (3, spool.size_bytes, 9.0)
    assert ids(after.batch(0.0)) == ["a:3", "a:1", "a:2"]
    spooled(store, after, make_observation("a", 7))
    assert make_observation("a", 7).key() in after


def test_new_entries_overwrite_none_from_before_a_restart() -> None:
    store = OrderedMap()
    for sequence in range(3):
        spool = Spool()
        spool.load(store, 0.0)
        spooled(store, spool, make_observation("a", sequence))
    assert [Observation.decode(data).id.sequence for _, data in store.scan()] == [0, 1, 2]


def test_a_device_with_more_than_its_share_is_refused_before_the_others() -> None:
    size_bytes = len(make_observation("a", 1).encode())
    store, spool = OrderedMap(), Spool(Bounds(bytes_max=100 * size_bytes))
    while not refused(spool, "a", size_bytes):
        spooled(store, spool, make_observation("a", len(spool)))
    assert len(spool) == 51
    assert "share" in refused(spool, "a", size_bytes)
    for n in range(25):
        assert not refused(spool, "b", size_bytes), n
        spooled(store, spool, make_observation("b", n))
    assert "share" in refused(spool, "b", size_bytes)
    assert not refused(spool, "c", size_bytes)


def test_many_small_ones_are_a_flood_too() -> None:
    store, spool = OrderedMap(), Spool(Bounds(entries_max=100))
    while not refused(spool, "a"):
        spooled(store, spool, make_observation("a", len(spool)))
    assert len(spool) == 51
    assert not refused(spool, "b")


def test_devices_that_are_alike_fill_nearly_all_and_none_of_them_is_a_flood() -> None:
    store, spool = OrderedMap(), Spool(Bounds(entries_max=100))
    devices = "abcdefghi"
    for n in range(100):
        for device in devices:
            refusal = spool.refusal(device, 20, 0.0)
            if refusal:
                assert not refusal.others_fit
            else:
                spooled(store, spool, make_observation(device, n))
    assert len(spool) > 90 - len(devices)


def test_a_flood_is_one_while_the_others_have_plenty_of_room() -> None:
    """Also those of which nothing waits; where there are no others, there is nobody to make room for."""
    store, spool = OrderedMap(), Spool(Bounds(entries_max=100))
    spooled(store, spool, *(make_observation("a", n) for n in range(51)))

    def floods(devices: int) -> bool:
        refusal = spool.refusal("a", 20, 0.0, devices=devices)
        assert refusal is not None
        return refusal.others_fit

    assert [floods(devices) for devices in (1, 2)] == [False, True]
    spooled(store, spool, *(make_observation("b", n) for n in range(10)))
    assert floods(2)
    spooled(store, spool, *(make_observation("b", n) for n in range(10, 20)))
    assert not floods(2)


def test_the_entry_count_is_limited() -> None:
    store, spool = OrderedMap(), Spool(Bounds(entries_max=2))
    spooled(store, spool, make_observation("a", 1), make_observation("b", 1))
    assert refused(spool, "c", 1) == "the spool is full"


# --------------------------------------------------------------------------------------------- routes' terms


def test_earlier_entries_inherit_a_higher_priority() -> None:
    routes = [Route("store", "calm"), Route("store", "urgent", priority=5)]
    store, spool = OrderedMap(), Spool(routes=routes)
    spool_by_route(
        store, spool, "calm", make_observation("a", 1), make_observation("b", 1), make_observation("c", 1)
    )
    spool_by_route(store, spool, "urgent", make_observation("c", 2))
    assert [ids(spool.batch(0.0)) for _ in range(4)] == [["c:1", "c:2"], ["a:1"], ["b:1"], []]
    spool.done(store, "c")
    spool_by_route(store, spool, "calm", make_observation("c", 3))
    spool.done(store, "a")
    assert ids(spool.batch(0.0)) == ["c:3"]


def test_an_urgent_entry_overtakes_those_of_its_own_device() -> None:
    routes = [Route("store", "calm"), Route("store", "alarm", priority=URGENT)]
    store, spool = OrderedMap(), Spool(routes=routes)
    spool_by_route(store, spool, "calm", make_observation("a", 1))
    spool_by_route(store, spool, "alarm", make_observation("a", 2))
    assert [ids(spool.batch(0.0)) for _ in range(2)] == [["a:2"], ["a:1"]]


def test_a_blocking_route_needs_no_rate_limit() -> None:
    store, spool = OrderedMap(), Spool(routes=[Route("store", "pushed", overflow="block")])
    assert not refused(spool, "a", route="pushed")
    spool_by_route(store, spool, "pushed", make_observation("a", 1))
    assert ids(spool.batch(0.0)) == ["a:1"]
    spool.done(store, "a")
    assert spool.waiting_of("pushed") == 0


def test_the_highest_priority_has_room_when_the_others_have_none_left() -> None:
    routes = [Route("store", "low", priority=-1), Route("store", "mid"), Route("store", "high", priority=1)]
    store, spool = OrderedMap(), Spool(Bounds(entries_max=12), routes=routes)
    number = 0
    for route, fit in (("low", 8), ("mid", 2), ("high", 2)):
        for _ in range(fit):
            assert not refused(spool, f"d{number}", route=route)
            spool_by_route(store, spool, route, make_observation(f"d{number}", 1))
            number += 1
        assert refused(spool, "z", route=route) == "the spool is full"


def test_a_rate_is_kept_and_holds_up_what_the_device_handed_over_later() -> None:
    routes = [Route("store", "slow", rate_limit_per_s=1.0), Route("store", "free")]
    store, spool = OrderedMap(), Spool(routes=routes)
    spool_by_route(store, spool, "slow", make_observation("a", 1), make_observation("a", 2))
    spool_by_route(store, spool, "free", make_observation("a", 3), make_observation("b", 1))
    assert [ids(spool.batch(0.0)) for _ in range(3)] == [["a:1"], ["b:1"], []]
    assert spool.wait_s(0.0) is None  # a batch of it is under way
    spool.done(store, "a")
    assert spool.batch(0.5) == ()
    assert spool.wait_s(0.5) == 0.5
    assert ids(spool.batch(1.0)) == ["a:2", "a:3"]
    assert spool.wait_s(1.0) is None


def test_devices_share_a_rate_in_turns() -> None:
    store, spool = OrderedMap(), Spool(routes=[Route("store", "slow", rate_limit_per_s=2.0, rate_burst=1)])
    spool_by_route(store, spool, "slow", *(make_observation(device, n) for n in (1, 2) for device in "abc"))
    left = []
    for tick in range(6):
        batch = spool.batch(tick / 2)
        left += ids(batch)
        assert spool.batch(tick / 2) == ()
        spool.done(store, batch[0].device)
    assert left == ["a:1", "b:1", "c:1", "a:2", "b:2", "c:2"]


def test_a_blocking_route_gives_the_retry_delay() -> None:
    route = Route("store", "pushed", rate_limit_per_s=4.0, rate_burst=2, overflow="block")
    store, spool = OrderedMap(), Spool(routes=[route])
    for n in (1, 2):
        assert spool.refusal("a", 20, 0.0, "pushed") is None
        spool_by_route(store, spool, "pushed", make_observation("a", n))
    refusal = spool.refusal("a", 20, 0.1, "pushed")
    assert refusal is not None
    assert (refusal.reason, refusal.retry_after_s) == ("the route pushed is limited to 4 per second", 0.15)
    assert spool.refusal("a", 20, 0.25, "pushed") is None
    assert ids(spool.batch(0.1)) == ["a:1", "a:2"]  # what came in leaves as it can


def test_a_share_bounds_what_waits_for_its_turn() -> None:
    store, spool = (
        OrderedMap(),
        Spool(routes=[Route("store", "few", spool_max_observations=2), Route("store")]),
    )
    spool_by_route(store, spool, "few", make_observation("a", 1))
    spool.batch(0.0)
    spool_by_route(store, spool, "few", make_observation("a", 2), make_observation("b", 1))
    assert refused(spool, "b", route="few") == "the route few has reached its limit of 2 queued observations"
    assert not refused(spool, "b", route="")
    spool.batch(0.0)
    assert not refused(spool, "b", route="few")


def test_drop_oldest_spares_entries_in_flight() -> None:
    routes = [
        Route("store", "lossy", overflow="drop-oldest", spool_max_observations=3),
        Route("store", "firm"),
    ]
    store, spool = OrderedMap(), Spool(routes=routes)
    spool_by_route(store, spool, "lossy", make_observation("a", 1))
    assert ids(spool.batch(0.0)) == ["a:1"]
    spool_by_route(store, spool, "firm", make_observation("a", 2))
    assert spool_by_route(
        store, spool, "lossy", *(make_observation("ab"[n % 2], n) for n in range(3, 8))
    ) == ["b:3", "a:4"]
    spool.done(store, "a")
    assert [ids(spool.batch(0.0)) for _ in range(2)] == [["b:5", "b:7"], ["a:2", "a:6"]]
    spool.done(store, "a")
    spool.done(store, "b")
    assert list(store.scan()) == []


def test_where_others_fill_the_spool_its_own_oldest_give_way_and_then_it_is_refused() -> None:
    routes = [
        Route("store", "lossy", overflow="drop-oldest", spool_max_observations=9),
        Route("store", "firm"),
    ]
    store, spool = OrderedMap(), Spool(Bounds(entries_max=4), routes=routes)
    spool_by_route(
        store, spool, "firm", make_observation("a", 1), make_observation("b", 1), make_observation("c", 1)
    )
    spool_by_route(store, spool, "lossy", make_observation("d", 1))
    assert not refused(spool, "e", route="lossy")
    assert spool_by_route(store, spool, "lossy", make_observation("e", 1)) == ["d:1"]
    assert ids(spool.batch(0.0)) == ["a:1"]
    while spool.batch(0.0):
        pass
    assert refused(spool, "f", route="lossy") == "the spool is full"


def test_routes_persist_and_removed_routes_have_no_limits() -> None:
    slow = Route("store", "slow", rate_limit_per_s=1.0)
    store, spool = OrderedMap(), Spool(routes=[slow])
    spool_by_route(store, spool, "slow", *(make_observation("a", n) for n in range(5)))
    after = Spool(routes=[slow])
    after.load(store, 0.0)
    assert (ids(after.batch(0.0)), after.waiting_of("slow")) == (["a:0"], 5)
    without = Spool(routes=[Route("store", "other")])
    without.load(store, 0.0)
    assert (len(without.batch(0.0)), without.waiting_of("unmatched")) == (5, 5)


TERMS = (
    Route("store", "plain", priority=1),
    Route("store", "paced", rate_limit_per_s=3.0, rate_burst=2, priority=2),
    Route("store", "lossy", overflow="drop-oldest", spool_max_observations=4),
)
STEPS = st.lists(
    st.one_of(
        st.tuples(
            st.sampled_from([route.name for route in TERMS]), st.sampled_from("abc"), st.integers(1, 400)
        ),
        st.tuples(st.just("batch"), st.just(""), st.integers(0, 2)),
        st.tuples(st.sampled_from(["done", "apart"]), st.sampled_from("abc"), st.just(0)),
        st.tuples(st.just("crash"), st.just(""), st.just(0)),
    ),
    max_size=60,
)


@given(STEPS)
def test_nothing_is_lost_but_by_choice_nothing_leaves_twice_and_devices_keep_their_order(
    steps: list[tuple[str, str, int]],
) -> None:
    bounds = Bounds(batch_max=3, batch_bytes_max=500)
    store, spool, now = OrderedMap(), Spool(bounds, routes=TERMS), 0.0
    came: dict[str, list[str]] = defaultdict(list)
    left: dict[str, list[str]] = defaultdict(list)
    under_way: dict[str, list[str]] = {}
    for number, (do, device, size_bytes) in enumerate(steps):
        if do == "batch":
            now += size_bytes / 4
            batch = spool.batch(now)
            if batch:
                assert batch[0].device not in under_way
                under_way[batch[0].device] = ids(batch)
        elif do == "crash":
            under_way.clear()
            spool = Spool(bounds, routes=TERMS)
            spool.load(store, 0.0)
        elif do not in ("done", "apart"):
            came[device].append(f"{device}:{number}")
            dropped = spool_by_route(store, spool, do, make_observation(device, number, size_bytes), now=now)
            assert do == "lossy" or not dropped
            for id_ in dropped:
                assert all(id_ not in batch for batch in under_way.values())
                came[id_[0]].remove(id_)
        elif device in under_way:
            if do == "apart":
                under_way[device] = [spool.shrink_batch(device).id]
            spool.done(store, device)
            left[device] += under_way.pop(device)
    for device in list(under_way):
        spool.done(store, device)
        left[device] += under_way.pop(device)
    while len(spool):
        now += 1.0
        while batch := spool.batch(now):
            spool.done(store, batch[0].device)
            left[batch[0].device] += ids(batch)
    assert left == {device: order for device, order in came.items() if order}
    assert (spool.size_bytes, list(store.scan()), [spool.waiting_of(route.name) for route in TERMS]) == (
        0,
        [],
        [0, 0, 0],
    )
