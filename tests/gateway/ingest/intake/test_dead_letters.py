"""The dead letter table is bounded, and one sender cannot displace the others."""

from __future__ import annotations

import pytest

from gateway.delivery.dead_letter_table import KEPT_MAX, DeadLetterTable
from gateway.letter_listing import merged_letters
from gateway.messages import DeadLetter, DeadLetters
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
    letters = dead.newest(store, DeadLetters(KEPT_MAX + 10))
    assert len(letters) == len(list(store.scan())) == KEPT_MAX
    assert [letter.id for letter in letters[:2]] == ["cam3:1", f"cam1:{KEPT_MAX - 1}"]
    assert [letter.id or letter.sender for letter in letters[-3:]] == ["cam1:3", "10.0.0.1", "cam2:1"]


def test_a_credential_that_an_earlier_release_saved_is_not_shown() -> None:
    store, dead = OrderedMap(), DeadLetterTable()
    dead.add(store, DeadLetter(0.0, "http", "", "truncated", b'{"token":"tulip",', "10.0.0.1"))
    assert [letter.sample for letter in dead.newest(store, DeadLetters(1))] == [b'{"token":"***",']


def letter(at: float = 0.0, sample: bytes = b"", **names: str) -> DeadLetter:
    return DeadLetter(at, "http", "", "for a reason", sample, "10.0.0.1", **names)


@pytest.mark.parametrize("flood", [lambda n: {"device": "attic"}, lambda n: {"topic": f"any/{n}"}])
def test_a_flood_from_the_same_address_hides_no_device(flood) -> None:
    store, dead = OrderedMap(), DeadLetterTable()
    dead.add(store, letter(device="shed"))
    for n in range(KEPT_MAX + 5):
        dead.add(store, letter(**flood(n)))
    assert dead.newest(store, DeadLetters(10))[-1].device == "shed"


def test_a_senders_letters_are_counted_across_restarts_and_gateways() -> None:
    wanted, parts = DeadLetters(one_per_sender=True), []
    for times in ((1, 2, 5), (3, 4)):
        store = OrderedMap()
        for at in times:
            dead = DeadLetterTable()
            dead.load(store)
            dead.add(store, letter(at, device="attic"))
        parts += dead.newest(store, wanted)
    assert [(each.at, each.count) for each in merged_letters(parts, wanted)] == [(5, 5)]


@pytest.mark.parametrize(
    ("topic", "sample", "text"),
    [
        ("a/b", b"21,5\n", "21,5"),
        ("a/b", b"\x89PNG", "(binary data)"),
        ("a/b", b"x" + "\u00b0".encode() * 600, "x" + "\u00b0" * 198 + "\u2026"),
        ("router/password", b"tulip", "***"),
    ],
    ids=["text", "binary", "cut within a character", "the topic names a credential"],
)
def test_the_message_is_shown_as_one_line(topic: str, sample: bytes, text: str) -> None:
    store, dead = OrderedMap(), DeadLetterTable()
    dead.add(store, letter(sample=sample, topic=topic))
    assert dead.newest(store, DeadLetters())[0].message == text
