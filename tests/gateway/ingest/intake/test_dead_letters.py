"""The dead letter table is bounded, and one sender cannot displace the others."""

from __future__ import annotations

from gateway.delivery.dead_letters import KEPT_MAX, DeadLetterTable
from gateway.messages import DeadLetter
from underlay.store import OrderedMap


def test_the_largest_sender_loses_its_oldest_letter() -> None:
    store, dead = OrderedMap(), DeadLetterTable()

    def add(id_: str, sender: str = "") -> None:
        dead.add(store, DeadLetter(0.0, "http", id_, "for a reason", b"", sender))

    add("cam2:1")
    add("", "10.0.0.1")
    for n in range(KEPT_MAX):
        add(f"cam1:{n}")
    dead = DeadLetterTable()
    dead.load(store)
    add("cam3:1")
    letters = dead.newest(store, KEPT_MAX + 10)
    assert len(letters) == len(list(store.scan())) == KEPT_MAX
    assert [letter.id for letter in letters[:2]] == ["cam3:1", f"cam1:{KEPT_MAX - 1}"]
    assert [letter.id or letter.sender for letter in letters[-3:]] == ["cam1:3", "10.0.0.1", "cam2:1"]


def test_a_credential_that_an_earlier_release_saved_is_not_shown() -> None:
    store, dead = OrderedMap(), DeadLetterTable()
    dead.add(store, DeadLetter(0.0, "http", "", "truncated", b'{"token":"tulip",', "10.0.0.1"))
    assert [letter.sample for letter in dead.newest(store, 1)] == [b'{"token":"***",']
