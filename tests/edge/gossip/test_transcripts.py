"""Plumtree's moves as transcripts: a scenario of a few lines, and every message that it causes.

The expected transcripts are in `transcripts/`, one file a scenario. After a wanted change write them anew
with `python -m tests.edge.gossip.test_transcripts` and review the difference as code.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest

from edge.gossip.config import GossipConfig
from edge.gossip.messages import Gossip, Graft, IHave, ItemId, Offer, Prune, Want
from edge.gossip.plumtree import Plumtree
from edge.observation import Observation, ObservationId, Observed
from tests.edge.gossip.networks import WIRE, GossipNetwork, line
from underlay.faults import Crash, LinkDown, LinkUp, Restart
from underlay.messages import Message
from underlay.node import Address, Context
from underlay.simulation import every_pair

FOLDER = Path(__file__).parent / "transcripts"


class Log(GossipNetwork):
    """A network that can log every message that a node receives."""

    def __init__(self, edges: object) -> None:
        super().__init__(edges, link=WIRE)  # type: ignore[arg-type]
        self.lines: list[str] = []
        for endpoint in self.world.endpoints.values():
            assert endpoint.live is not None
            self._tap(endpoint.host.name, endpoint.live)

    def _tap(self, device: str, live: object) -> None:
        handle = live.handle  # type: ignore[attr-defined]

        def logged(ctx: Context, sender: Address, message: Message) -> None:
            if not isinstance(message, Observed):
                peer = sender.partition("/")[0]
                self.lines.append(f"{1e3 * self.world.now:8.0f} ms  {peer} > {device}  {told(message)}")
            handle(ctx, sender, message)

        live.handle = logged  # type: ignore[attr-defined]

    def note(self, text: str) -> None:
        """A remark in the transcript."""
        self.lines.append(f"-- {text}")


def told(message: Message) -> str:
    """A message as a line of the transcript."""
    match message:
        case Gossip(item, chunk, count, hops, eager, _):
            part = f" chunk {chunk + 1}/{count}" if count > 1 else ""
            repair = "" if eager or part else " repair"
            return f"{type(message).__name__} {name(item)}{part} hops={hops}{repair}"
        case Offer(item, count, hops, eager):
            return f"Offer {name(item)} of {count} chunks hops={hops}{'' if eager else ' repair'}"
        case IHave(streams, _, _, answer):
            held = ", ".join(f"{stream.stream.device} {list(stream.bounds)}" for stream in streams)
            return f"IHave {held or 'nothing new'}{' answer!' if answer else ''}"
        case Graft(wants, eager):
            wanted = ", ".join(want_of(want) for want in wants)
            return f"Graft{' eager' if eager else ''}{' ' + wanted if wanted else ''}"
    assert isinstance(message, Prune)
    return "Prune"


def name(item: ItemId) -> str:
    """Without the epoch, which is a random number."""
    return f"{item.stream.device}:{item.number}"


def want_of(want: Want) -> str:
    """An item, and which chunks of it."""
    bits = int.from_bytes(want.chunks, "little")
    return name(want.item) + (f" chunks {bits:b}" if bits else "")


def a_triangle_becomes_a_tree() -> Log:
    """All three are eager with each other; the first broadcast prunes the redundant edge."""
    gossip = Log(every_pair("abc"))
    gossip.run(0.15)
    gossip.note("a tells")
    gossip.tell("a")
    gossip.run(0.2)
    gossip.note("a tells again")
    gossip.tell("a")
    gossip.run(0.2)
    return gossip


def a_lost_item_is_announced_and_asked_for() -> Log:
    """The link is down for a moment while an item passes."""
    gossip = Log(line("a", "b"))
    gossip.run(0.5)
    gossip.world.apply(LinkDown("a", "b"))
    gossip.note("the link is down; a tells")
    gossip.tell("a")
    gossip.run(0.1)
    gossip.world.apply(LinkUp("a", "b"))
    gossip.note("the link is up")
    gossip.run(2.0)
    return gossip


def a_large_item_is_offered_and_fetched_in_windows() -> Log:
    """Six chunks over two hops: c asks b before b has them."""
    gossip = Log(line("a", "b", "c"))
    gossip.run(0.2)
    gossip.note("a tells 6000 bytes")
    gossip.tell("a", Random(1).randbytes(6000))
    gossip.run(0.6)
    return gossip


def a_silent_parent_is_replaced() -> Log:
    """b gets all items from a, until a crashes. c has the items that b then lacks."""
    gossip = Log([("a", "b"), ("a", "c"), ("b", "c")])
    for _ in range(40):
        gossip.tell("a")
        gossip.run(0.1)
    gossip.lines.clear()
    gossip.world.apply(Crash("a"))
    gossip.note("a has no power; c tells from now on")
    for _ in range(12):
        gossip.tell("c")
        gossip.run(0.1)
    return gossip


SCENARIOS: dict[str, Callable[[], Log]] = {
    "prune": a_triangle_becomes_a_tree,
    "repair": a_lost_item_is_announced_and_asked_for,
    "large": a_large_item_is_offered_and_fetched_in_windows,
    "silence": a_silent_parent_is_replaced,
}


def written(scenario: str) -> str:
    """The transcript as in its file."""
    make = SCENARIOS[scenario]
    return f"# {make.__doc__}\n" + "\n".join(make().lines) + "\n"


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_transcript(scenario: str) -> None:
    """Message for message."""
    assert written(scenario) == (FOLDER / f"{scenario}.txt").read_text()


def test_unknown_senders_and_malformed_observations_are_ignored() -> None:
    """Only neighbours are accepted. A malformed item is forwarded but not delivered."""
    gossip = Log(line("a", "b"))
    gossip.run(0.2)
    peer = gossip.peer("b")
    stream = gossip.peer("a").stream
    gossip.world.inject(
        "b/gossip", Gossip(ItemId(stream, 0), 0, 1, 1, True, b"junk"), sender="mallory/gossip"
    )
    gossip.run(0.1)
    assert not peer.item_store.items
    gossip.world.inject("b/gossip", Gossip(ItemId(stream, 0), 0, 1, 1, True, b"junk"), sender="a/gossip")
    gossip.run(0.1)
    assert len(peer.item_store.items) == 1
    assert not gossip.delivered()
    assert [record["reason"] for record in gossip.records("discarded")] == ["malformed"]


def test_items_from_before_and_after_a_restart_are_distinct() -> None:
    """A restarted origin counts from 0 again, in a new stream."""
    gossip = Log(line("a", "b"))
    gossip.tell("a")
    gossip.run(1.0)
    gossip.world.apply(Crash("a"))
    gossip.world.apply(Restart("a"))
    gossip.run(1.0)
    gossip.tell("a")
    gossip.run(3.0)
    assert set(gossip.delivered()) == {"a:0", "a:1"}
    assert len(gossip.hashes()) == 1


def test_config_is_public() -> None:
    """What builders of experiments use."""
    observation = Observation(ObservationId("a", 0), "motion", 0.0, 0.0, b"")
    assert Plumtree(GossipConfig(("b",))).protocol.types
    assert Observed(observation).transport == "local"


if __name__ == "__main__":
    FOLDER.mkdir(exist_ok=True)
    for each in SCENARIOS:
        (FOLDER / f"{each}.txt").write_text(written(each))
