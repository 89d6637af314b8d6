"""One directed test for each rule by which release 0.6.0 undid an expiry.

That release defines the expected values: all tests without `final` in their name also pass with its code.
"""

import msgspec
import pytest

from kv.machine import KeyValueMachine, Reference, moving
from kv.machine.records import Version, encode
from kv.operations import Operation
from kv.slots import SLOTS, slot_of

PAUSE_S = 10_000
DAY_S = 86_400
GONE = -2
PERMANENT = -1
SLOT = slot_of(b"{m}")
LARGE = Reference(bytes(32), 10**6)


class Group:
    """A machine with the log that a leader would write. It restarts after each entry."""

    def __init__(self, *commands):
        self.machine = KeyValueMachine()
        self.time_s = 0
        self.do("@LEAD 0", *commands)

    def do(self, *commands):
        for command in commands:
            words = tuple(LARGE.encode() if word == "LARGE" else word.encode() for word in command.split())
            assert not self.machine.execute(Operation(words), self.time_s).failure
            self.machine.save()
            self.machine.open(self.machine.records)

    def settle(self):
        while self.machine.wakes_at_s is not None and self.machine.wakes_at_s <= self.time_s:
            self.do("@tick")

    def skip(self, gap_s):
        self.time_s += gap_s
        self.do("PERSIST absent")
        self.settle()

    def run(self, for_s):
        """Let time pass without a pause."""
        hours, rest_s = divmod(for_s, 3600)
        for gap_s in [3600] * hours + [rest_s]:
            self.skip(gap_s)

    def set_back(self, by_s):
        self.do(f"@LEAD {self.machine.lead_ms + round(by_s * 1000)}")
        self.settle()

    def receive(self, records):
        self.machine.install(records, revision=20)

    def lives_s(self, *keys):
        lives_ms = [self.machine.query((b"PTTL", key.encode())).value for key in keys]
        return [life_ms / 1000 if life_ms > 0 else life_ms for life_ms in lives_ms]

    def holds_the_object(self):
        self.do("@COMPACT")
        return LARGE.digest in self.machine.references


def paused(*commands):
    group = Group(*commands)
    group.skip(PAUSE_S)
    return group


# Which time is refunded


@pytest.mark.parametrize(
    ("gaps_s", "steps_back_s", "refund_s"),
    [
        pytest.param([3600], [3600], 0, id="an hour is no pause"),
        pytest.param([3601], [3601], 3601, id="more than an hour is a pause"),
        pytest.param([5000], [59.999], 0, id="less than a minute is ignored"),
        pytest.param([5000], [60], 60, id="a minute is refunded"),
        pytest.param([5000], [-600], 0, id="a step forward is ignored"),
        pytest.param([5000], [9000], 5000, id="at most the pause"),
        pytest.param([5000], [1000, 2000], 3000, id="corrections add up"),
        pytest.param([5000], [3000, 3000], 5000, id="at most the pause in all"),
        pytest.param([5000, 4000], [20_000], 9000, id="pauses add up"),
        pytest.param([5000, *[3600] * 24], [5000], 0, id="nothing after a day"),
        pytest.param([5000, *[3600] * 24, 4000], [9000], 4000, id="a pause of yesterday does not add"),
    ],
)
def test_a_step_back_refunds_the_recent_pauses(gaps_s, steps_back_s, refund_s):
    group = Group("SET a 1 EX 200000")
    for gap_s in gaps_s:
        group.skip(gap_s)
    for step_s in steps_back_s:
        group.set_back(step_s)
    assert group.lives_s("a") == [200_000 - sum(gaps_s) + refund_s]


def test_a_second_correction_first_completes_the_running_refund():
    group = paused("SET short 1 EX 100", "SET long 1 EX 20000")
    group.do("@LEAD 4000000")
    group.set_back(6000)
    assert group.lives_s("short", "long") == [100, 20_000]


def test_each_tick_refunds_50_keys_in_one_revision():
    keys = [f"k{number}" for number in range(51)]
    group = paused(*(f"SET {key} 1 EX 20000" for key in keys))
    group.do("@LEAD 10000000")
    for refunded, revision in ((50, 52), (51, 53)):
        group.do("@tick")
        assert (group.lives_s(*keys).count(20_000), group.machine.revision) == (refunded, revision)


def test_a_refund_reaches_the_most_distant_deadline():
    group = paused(*(f"SET {number} 1 EX 20000" for number in range(50)), f"SET last 1 EX {10**15}")
    group.set_back(PAUSE_S)
    assert group.lives_s("last") == [10**15]


# Which keys get it


def test_a_key_from_after_the_pause_gets_no_time():
    group = paused("SET before 1 EX 20000")
    group.do("SET after 1 EX 100")
    group.set_back(PAUSE_S)
    assert group.lives_s("before", "after") == [20_000, 100]


def test_a_key_that_lived_and_expired_between_two_pauses_stays_gone():
    group = paused()
    group.do("SET lock 1 EX 100")
    group.run(100)
    group.skip(PAUSE_S)
    group.set_back(2 * PAUSE_S)
    assert group.lives_s("lock") == [GONE]


def test_a_key_that_expires_after_the_day_of_doubt_is_not_set_aside():
    group = paused(f"@SET a LARGE EX {PAUSE_S + DAY_S}")
    group.run(DAY_S - 1)
    group.time_s += 1
    assert not group.holds_the_object()


def test_a_key_returns_only_once_its_deadline_is_in_the_future():
    group = paused("SET a 1 EX 100")
    group.set_back(PAUSE_S - 100)
    assert (group.lives_s("a"), group.machine.revision) == ([GONE], 2)
    group.set_back(100)
    assert (group.lives_s("a"), group.machine.revision) == ([100], 3)


@pytest.mark.parametrize(
    ("commands", "life_s"), [(["SET a 2"], PERMANENT), (["DEL a"], GONE), (["SET a 2", "DEL a"], GONE)]
)
def test_a_refund_undoes_no_later_write(commands, life_s):
    group = paused("SET earlier 1 EX 100", "SET a 1 EX 15000")
    group.run(10)
    group.skip(PAUSE_S)  # The two keys are set aside until different times.
    group.do(*commands)
    group.set_back(2 * PAUSE_S)
    assert group.lives_s("earlier", "a") == [90, life_s]


def test_nothing_returns_after_a_skip_to_a_later_revision():
    group = paused(*(f"SET {number} 1 EX 100" for number in range(51)))
    group.machine.skip_to(1000)
    group.set_back(PAUSE_S)
    assert group.machine.query((b"DBSIZE",)).value == 0


def test_a_large_object_is_set_aside_for_a_day():
    group = paused("SET earlier 1 EX 100", "@SET a LARGE EX 15000")
    group.run(10)
    group.skip(PAUSE_S)
    group.run(DAY_S - 1)
    group.do("@tick")
    assert group.holds_the_object()
    group.run(1)
    assert not group.holds_the_object()


def test_a_key_that_has_returned_holds_its_object_until_it_is_deleted():
    group = paused("@SET a LARGE EX 100")
    group.set_back(PAUSE_S)
    assert group.holds_the_object()
    group.do("SET a small")
    assert not group.holds_the_object()


# Slots that move

MOVED = ("{m}short", "{m}long", "{m}new", "{m}permanent")
AGED = [GONE, 10_000, 500, PERMANENT]
REFUNDED = [100, 20_000, 500, PERMANENT]


def sent_slot(lead_s=0, remaining_s=DAY_S):
    """A slot in the format of 0.6.0, whose group paused after revision 12. The first record is its doubt."""
    records = {
        b"d": msgspec.msgpack.encode([12, PAUSE_S * 1000, remaining_s * 1000, lead_s * 1000]),
        b"k{m}long": encode(Version(12, 20_000_000, b"1", 0)),
        b"k{m}new": encode(Version(14, 10_500_000, b"1", 0)),
        b"k{m}permanent": encode(Version(10, 0, b"1", 0)),
        b"z{m}short": encode(Version(11, 100_000, b"1", 0)),
    }
    return [(b"s" + SLOT.to_bytes(2) + key, data) for key, data in records.items()]


def unpaused(*commands):
    group = Group(*commands)
    group.run(PAUSE_S)
    return group


@pytest.mark.parametrize(("receiver", "own_life_s"), [(paused, 20_000), (unpaused, 10_000)])
@pytest.mark.parametrize("arrived", range(6))
def test_the_receiver_may_be_corrected_after_any_record_of_a_slot(receiver, own_life_s, arrived):
    group = receiver("SET own 1 EX 20000")
    group.receive(sent_slot()[:arrived])
    group.set_back(PAUSE_S)
    group.receive(sent_slot()[arrived:])
    assert group.lives_s(*MOVED, "own") == [*REFUNDED, own_life_s]


@pytest.mark.parametrize(("back_s", "refund_s"), [(59, 0), (60, 60), (2 * PAUSE_S, PAUSE_S)])
def test_a_slot_gets_the_difference_of_the_dates_on_arrival_and_the_rest_later(back_s, refund_s):
    group = unpaused()
    group.set_back(500 + back_s)
    group.receive(sent_slot(lead_s=500))
    assert group.lives_s("{m}long") == [10_000 + refund_s]
    group.set_back(PAUSE_S)
    assert group.lives_s(*MOVED) == REFUNDED


def test_a_slot_gets_both_halves_of_a_correction():
    group = unpaused()
    group.receive(sent_slot())
    group.set_back(PAUSE_S / 2)
    group.set_back(PAUSE_S / 2)
    assert group.lives_s("{m}short", "{m}long") == [100, 20_000]


def test_a_slot_keeps_its_date_in_a_group_with_another_log_time():
    group = unpaused()
    group.run(700)
    group.set_back(700 + 300)
    group.receive(moving.shifted(sent_slot(), 700_000))
    assert group.lives_s("{m}long", "{m}new") == [10_300, 500]


@pytest.mark.parametrize(("lead_s", "lives_s"), [(59, REFUNDED), (60, AGED)])
def test_a_slot_whose_source_was_corrected_gets_no_second_refund(lead_s, lives_s):
    group = paused()
    group.receive(sent_slot(lead_s))
    group.set_back(PAUSE_S)
    assert group.lives_s(*MOVED) == lives_s


@pytest.mark.parametrize(
    ("receiver", "later_pause_s", "refund_s"),
    [(unpaused, 0, 0), (unpaused, 5000, 5000), (paused, 0, 3000), (paused, 5000, 5000)],
)
def test_a_slot_without_a_doubt_gets_time_only_after_a_pause_or_a_refund(receiver, later_pause_s, refund_s):
    """After one refund, that release no longer knew which keys had aged."""
    group = receiver("SET own 1")
    group.receive(Group("SET {m}a 1 EX 20000").machine.slot_records(SLOT))
    group.skip(later_pause_s)
    group.set_back(2000)
    group.set_back(3000)
    assert group.lives_s("{m}a") == [10_000 - later_pause_s + refund_s]


@pytest.mark.parametrize(
    ("receiver", "running_s", "refund_s"), [(unpaused, 49, PAUSE_S), (unpaused, 50, 0), (paused, 50, PAUSE_S)]
)
def test_the_longer_doubt_of_slot_and_receiver_counts(receiver, running_s, refund_s):
    group = receiver()
    group.receive(sent_slot(remaining_s=50))
    group.run(running_s)
    group.set_back(PAUSE_S)
    assert group.lives_s("{m}long") == [10_000 - running_s + refund_s]


def test_an_arriving_slot_does_not_shorten_the_refund_of_the_receiver():
    group = paused("SET own 1 EX 100")
    group.skip(5000)
    group.receive(sent_slot())
    group.set_back(PAUSE_S + 5000)
    assert group.lives_s("own") == [100]


def test_an_arriving_slot_does_not_revive_a_pause_of_yesterday():
    group = paused("SET own 1 EX 200000")
    (_, doubt), *_ = sent_slot()
    prefix = b"s" + slot_of(b"earlier").to_bytes(2)
    group.receive([(prefix + b"d", doubt), (prefix + b"kearlier", encode(Version(12, 200_000_000, b"1", 0)))])
    group.skip(5000)
    group.run(DAY_S)
    shift_s = group.time_s - PAUSE_S
    group.set_back(shift_s)
    group.receive(moving.shifted(sent_slot(), shift_s * 1000))
    group.set_back(2 * PAUSE_S)
    assert group.lives_s(*MOVED) == REFUNDED
    assert group.lives_s("own", "earlier") == [200_000 - group.time_s] * 2


def release(machine):
    machine.release(SLOT)


def begin_to_drop(machine):
    machine.set_slot_filters(lambda slot: True, lambda slot: slot == SLOT, lambda: [(0, SLOTS - 1)])


@pytest.mark.parametrize("give_up", [release, begin_to_drop])
def test_the_source_does_not_refund_a_slot_that_it_has_given_up(give_up):
    group = paused("SET {m}short 1 EX 100", "SET {m}long 1 EX 20000", "SET own 1 EX 100")
    give_up(group.machine)
    group.set_back(PAUSE_S)
    assert group.lives_s("{m}short", "{m}long", "own") == [GONE, 10_000, 100]


def test_a_released_slot_stores_the_doubt_that_a_leader_of_0_6_0_would_send():
    group = paused("SET {m}a 1")
    group.run(400)
    group.set_back(30)
    group.machine.release(SLOT)
    doubt = msgspec.msgpack.decode(group.machine.records.get(b"L" + SLOT.to_bytes(2)))
    assert doubt == [1, PAUSE_S * 1000, (DAY_S - 400) * 1000, 30_000]


def test_a_slot_that_was_released_before_the_pause_is_refunded():
    group = Group("SET {m}long 1 EX 20000")
    group.machine.release(SLOT)
    group.skip(PAUSE_S)
    group.set_back(PAUSE_S)
    assert group.lives_s("{m}long") == [20_000]


def test_a_slot_that_comes_back_keeps_nothing_of_its_first_stay():
    group = paused("SET {m}dropped 1 EX 100", "SET own 1 EX 100")
    group.machine.release(SLOT)
    group.machine.drop(SLOT, 1000)
    group.receive(sent_slot())
    group.set_back(PAUSE_S)
    assert group.lives_s(*MOVED, "{m}dropped", "own") == [*REFUNDED, GONE, 100]


def test_a_group_without_dates_expires_and_moves_keys():
    machine = KeyValueMachine()
    machine.install(Group("SET {m}a 1 EX 5", "SET {m}b 1").machine.slot_records(SLOT), revision=2)
    assert machine.wakes_at_s == 5
    machine.execute(Operation((b"@tick",)), PAUSE_S)
    machine.execute(Operation((b"DEL", b"{m}a")), PAUSE_S)
    machine.release(SLOT)
    assert [key for _, key, _, _ in machine.export()] == [b"{m}b"]


# The end of refunds


@pytest.mark.parametrize("place", range(3), ids=["before the pause", "in doubt", "during the refund"])
def test_no_time_is_refunded_once_expiry_is_final(place):
    group = Group("SET short 1 EX 100", "SET long 1 EX 20000")
    for number, command in enumerate(["@tick", "@LEAD 10000000", "@tick"]):
        if number == place:
            group.do("@FINAL")
        group.time_s = PAUSE_S
        group.do(command)
    group.settle()
    assert group.lives_s("short", "long") == [GONE, 10_000]


@pytest.mark.parametrize("arrived", [0, 1])
@pytest.mark.parametrize("back_s", [0, PAUSE_S])
def test_an_arriving_slot_gets_no_time_once_expiry_is_final(arrived, back_s):
    group = unpaused()
    group.set_back(back_s)
    group.receive(sent_slot()[:arrived])
    group.do("@FINAL")
    group.receive(sent_slot()[arrived:])
    group.set_back(PAUSE_S)
    assert group.lives_s(*MOVED) == AGED


def test_final_expiry_skips_what_was_set_aside_but_not_the_next_slot():
    group = Group("@FINAL")
    next_slot = Group("SET x 1").machine.slot_records(slot_of(b"x"))
    group.receive([*sent_slot(), *next_slot])
    assert group.lives_s("{m}short", "x") == [GONE, PERMANENT]


@pytest.mark.parametrize(
    ("steps_s", "open_ms"), [([50, 7, -2], (55_000,)), ([5, -9], ()), ([-9, 5], (5000,))]
)
def test_final_expiry_takes_over_the_open_steps_back_as_one(steps_s, open_ms):
    group = Group()
    for step_s in steps_s:
        group.set_back(step_s)
    group.do("@FINAL")
    assert group.machine.steps_back_ms == open_ms
