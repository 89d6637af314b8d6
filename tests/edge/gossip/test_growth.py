"""A step of a gossip node does not visit all missing items, neighbours or streams."""

from random import Random

from hypothesis import given
from hypothesis import strategies as st

from edge.gossip.agenda import Agenda
from edge.gossip.config import GossipConfig
from edge.gossip.fetch import FetchScheduler
from edge.gossip.item_store import ItemStore
from edge.gossip.messages import ItemId, StreamId
from edge.gossip.serving import _bits
from edge.gossip.tree import Tree
from tests.steps import steps

CAM = StreamId("cam1", 7)


def catch_up(count: int) -> None:
    fetch, store, now, asked = FetchScheduler(GossipConfig(())), ItemStore(1), 0.0, []
    fetch.on_announced([ItemId(CAM, number) for number in range(count)], "a", now, 0.0)
    fetch.on_announced([ItemId(CAM, count)], "b", now, 1000.0)
    while len(asked) < count:
        for want in fetch.due(now, store, Random(0))["a"]:
            asked.append(want.item.number)
            fetch.done(want.item)
            assert fetch.next_due_s() > now
        now += 0.01
    assert asked == list(range(count))


def test_catching_up_takes_steps_in_proportion_to_the_missing_items():
    few, many = (steps(lambda n=n: catch_up(n), "edge/gossip") for n in (100, 1000))
    assert many < 11 * few


def test_a_blocked_item_is_requested_from_a_new_source_that_has_room():
    fetch, store = FetchScheduler(GossipConfig(())), ItemStore(1)
    items = [ItemId(CAM, number) for number in range(5)]
    fetch.on_announced(items, "a", 0.0, 0.0)
    assert [want.item for want in fetch.due(0.0, store, Random(0))["a"]] == items[:2]
    assert fetch.blocked
    fetch.on_announced(items[4:], "b", 0.1, 0.0)
    assert [want.item for want in fetch.due(0.1, store, Random(0))["b"]] == items[4:]


def test_watching_edges_does_not_visit_the_lazy_ones():
    def watch(neighbours: int) -> int:
        tree = Tree(GossipConfig(tuple(map(str, range(neighbours)))), 0.0, Random(0))
        tree.attach("1", 0.0)
        tree.on_probe_sent("2", 0.0)
        return steps(
            lambda: (tree.next_check_s(float), tree.take_dead(9.0, float, Random(0)), tree.next_turn(0.0, 3)),
            "edge/gossip",
        )

    assert watch(1000) == watch(10)


@given(
    st.lists(st.tuples(st.sampled_from(["put", "remove", "advance"]), st.integers(0, 5), st.integers(0, 9)))
)
def test_an_agenda_agrees_with_a_table_of_times(actions):
    agenda, later, due = Agenda(), {}, set()
    for action, number, t_s in actions:
        if action == "advance":
            reached = {id_ for id_, due_s in later.items() if due_s <= t_s}
            assert {key.number for key in agenda.advance(t_s)} == reached
            later, due = {id_: later[id_] for id_ in later.keys() - reached}, due | reached
        else:
            due.discard(number)
            later.pop(number, None)
            if action == "put":
                later[number] = t_s
                agenda.put(ItemId(CAM, number), t_s, (False, number))
            else:
                agenda.remove(ItemId(CAM, number))
        assert [key.number for key in agenda.due()] == sorted(due)
        assert agenda.next_s == min(later.values(), default=float("inf"))


def test_a_slice_of_the_unlisted_streams_wraps_around():
    store, streams = ItemStore(10_000), [StreamId(name, 0) for name in "abcde"]
    for stream in streams:
        store.add(ItemId(stream, 0), 0, 1, b"x", 0.0)
    store.add(ItemId(streams[0], 1), 0, 1, b"x", 1.0)
    listed = [streams[2], CAM]
    assert store.count_unlisted(listed) == 4
    assert [stream.device for stream in store.unlisted(listed, 2, 3)] == ["e", "a", "b"]


def test_looking_for_timeouts_does_not_visit_the_whole_window():
    def look(window: int) -> int:
        fetch = FetchScheduler(GossipConfig((), window_parts=window, round_trip_s=100.0))
        store = ItemStore(1)
        fetch.on_offered(ItemId(CAM, 0), "a", count=3000, hops=1, now=0.0)
        fetch.due(0.0, store, Random(0))
        assert fetch.sources["a"].asked == window
        return steps(lambda: (fetch.due(0.01, store, Random(0)), fetch.next_due_s()), "edge/gossip")

    assert look(64) == look(2)


def test_reading_a_request_for_a_late_chunk_takes_no_more_steps():
    def read(chunk: int) -> int:
        bitmap = (0b101 << chunk).to_bytes(chunk // 8 + 1, "little")
        assert list(_bits(bitmap)) == [chunk, chunk + 2]
        return steps(lambda: list(_bits(bitmap)), "edge/gossip")

    assert read(3000) == read(0)
