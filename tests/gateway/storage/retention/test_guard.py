"""Changed limits that would delete much are held until they are confirmed."""

import pytest

from gateway.ingest_log import IngestLog
from gateway.messages import ClockState
from gateway.storage.retention import limit_record, preview
from gateway.storage.retention.census import Census
from gateway.storage.retention.guard import Guard
from gateway.storage.retention.holds import LimitStatus
from gateway.storage.retention.limits import KindLimits, Retention
from gateway.storage.retention.slot_access import Sweep
from gateway.storage.retention.sweeper import count_and_delete
from gateway.storage.script import CommandFailed
from kv import history
from kv.client.directory import Static
from tests.gateway.storage.retention.model import DAY_S, observed, size
from tests.gateway.storage.retention.store import Store

pytestmark = pytest.mark.usefixtures("small_pages")

DAYS = 40
READING_BYTES = size([observed(DAY_S)])
PHOTOGRAPHS_STAY = Retention(20, kinds={"photograph": KindLimits(keep_days=365)})


class Disk(dict):
    put = dict.__setitem__


class Gateway:
    """The retention of a gateway that has just started. It is also the context of its guard."""

    def __init__(self, cluster, limits, disk=None, **status):
        self.cluster, self.limits = cluster, limits
        self.store = Disk() if disk is None else disk
        self.unix_now, self.room_bytes = cluster.unix_now, 1e9
        self.status = LimitStatus(limits, **status)
        self.guard = Guard(limits, self.status, IngestLog(enabled=True))
        self.census = Census(Static(["store1/g1"]))
        self.guard.on_start(self)

    def commands(self):
        now_s = self.cluster.unix_now
        sweep = Sweep(now_s, self.cluster.rng, [ClockState("a", now_s, ())])
        if not self.limits.enabled:
            return self.cluster.commands_of(self.guard.record_no_limits())
        return self.cluster.commands_of(count_and_delete(self.census, self.limits, sweep, self.guard))

    def sweep(self):
        list(self.commands())
        self.guard.publish(self)
        return self.guard.state.state

    def confirm(self):
        assert self.guard.confirm(self.limits.code)
        return self.sweep()

    @property
    def losses(self):
        return {loss.kind: loss.observations for loss in self.guard.state.losses}


def count(store):
    return sum(key.startswith(b"obs:") for key in store.held())


def filled(limits, *, packed=False, old_release=False):
    """A store that got a temperature and a photograph each day, under these limits."""
    store = Store()
    gateway = Gateway(store, limits)
    if not old_release:
        gateway.sweep()
    for day in range(1, DAYS + 1):
        store.unix_now = day * DAY_S
        store.add(
            observed(store.unix_now), observed(store.unix_now, kind="photograph"), recorded=limits.enabled
        )
    if packed:
        store.pack()
    if limits.enabled:
        sweep = Sweep(store.unix_now, store.rng, [ClockState("a", store.unix_now, ())])
        list(store.commands_of(count_and_delete(gateway.census, limits, sweep)))
    store.unix_now += 60
    return store


@pytest.mark.parametrize("old_release", [False, True], ids=["restart", "upgrade"])
@pytest.mark.parametrize("packed", [False, True], ids=["loose", "packed"])
@pytest.mark.parametrize(
    ("before", "after", "losses"),
    [
        pytest.param(Retention(30), Retention(3), {"temperature": 27, "photograph": 27}, id="lower age"),
        pytest.param(PHOTOGRAPHS_STAY, Retention(20), {"photograph": 20}, id="a longer age is removed"),
        pytest.param(
            Retention(),
            Retention(keep_bytes=20 * READING_BYTES + 10),
            {"temperature": 30, "photograph": 30},
            id="first size",
        ),
        pytest.param(
            Retention(365),
            Retention(365, kinds={"temperature": KindLimits(keep_bytes=5 * READING_BYTES + 10)}),
            {"temperature": 35},
            id="size of a kind",
        ),
    ],
)
def test_a_large_deletion_waits_and_is_as_previewed(before, after, losses, packed, old_release):
    store = filled(before, packed=packed, old_release=old_release)
    stored = count(store)
    for _restart in range(2):
        gateway = Gateway(store, after)
        assert (gateway.sweep(), gateway.sweep(), gateway.losses) == ("held", "held", losses)
        assert count(store) == stored
        store.unix_now += 60
    assert not gateway.guard.confirm(before.code)
    assert gateway.confirm() == "applied"
    assert count(store) == stored - sum(losses.values())


@pytest.mark.parametrize("old_release", [False, True], ids=["restart", "upgrade"])
@pytest.mark.parametrize("packed", [False, True], ids=["loose", "packed"])
@pytest.mark.parametrize(("keep_days", "state", "left"), [(30, "applied", 2), (3, "held", None)])
def test_after_months_off_only_a_changed_limit_is_held(keep_days, state, left, packed, old_release):
    store = filled(Retention(30), packed=packed, old_release=old_release)
    store.unix_now += 200 * DAY_S
    gateway = Gateway(store, Retention(keep_days))
    store.add(observed(store.unix_now - 5 * DAY_S), observed(store.unix_now))  # a broker's backlog
    assert gateway.sweep() == state
    if left is None:  # The previous limit goes on, if it is known.
        left = 62 if old_release else 2
    assert count(store) == left


@pytest.mark.parametrize(("readings", "state"), [(40, "applied"), (20, "held")])
def test_an_unchanged_size_applies_although_the_store_has_grown_during_the_upgrade(readings, state):
    store = filled(Retention(keep_bytes=40 * READING_BYTES + 30), old_release=True)
    gateway = Gateway(store, Retention(keep_bytes=readings * READING_BYTES + 30))
    for _ in range(30):
        store.unix_now += 60
        store.add(observed(store.unix_now), recorded=True)
    stored = count(store)
    assert (gateway.sweep(), count(store)) == (state, 40 if state == "applied" else stored)


def test_an_age_beyond_the_stored_history_is_held_if_it_was_typed_for_an_upgrade():
    store = filled(Retention(730), old_release=True)
    stored = count(store)
    store.unix_now += 200 * DAY_S
    gateway = Gateway(store, Retention(73))
    gateway.status.may_be_inherited = False
    assert (gateway.sweep(), count(store)) == ("held", stored)


@pytest.mark.parametrize(("may_be_inherited", "state"), [(True, "applied"), (False, "held")])
def test_an_age_that_was_typed_for_an_upgrade_is_held_for_imported_history(may_be_inherited, state):
    store = Store()
    store.unix_now = 100 * DAY_S
    store.add(*(observed(day * DAY_S) for day in range(1, 50)), recorded=True)
    store.unix_now += DAY_S
    gateway = Gateway(store, Retention(7))
    gateway.status.may_be_inherited = may_be_inherited
    assert gateway.sweep() == state


@pytest.mark.parametrize("packed", [False, True], ids=["loose", "packed"])
def test_a_first_age_limit_is_held_although_ages_count_from_now(packed):
    store = filled(Retention(), packed=packed)
    for _restart in range(2):
        gateway = Gateway(store, Retention(1))
        assert (gateway.sweep(), gateway.losses) == ("held", {"temperature": 39, "photograph": 39})
        assert "some only after keep_days" in gateway.guard.state.preview()
        store.unix_now += 1
    store.unix_now += 5 * DAY_S
    assert (gateway.sweep(), count(store)) == ("held", 2 * DAYS)


@pytest.mark.parametrize(("keep_days", "left"), [(28, 56), (60, 60), (None, 60)])
def test_a_small_change_needs_no_confirmation(keep_days, left):
    store = filled(Retention(30))
    assert (Gateway(store, Retention(keep_days)).sweep(), count(store)) == ("applied", left)


def test_a_new_service_applies_its_limits_to_what_came_before_the_first_sweep():
    store = Store()
    gateway = Gateway(store, Retention(keep_bytes=READING_BYTES + 10))
    store.add(*(observed(DAY_S + n) for n in range(9)))
    assert (gateway.sweep(), count(store)) == ("applied", 1)


def test_an_unchanged_limit_deletes_any_share_after_a_restart():
    limits = Retention(keep_bytes=10 * READING_BYTES + 10)
    store = filled(limits)
    store.add(*(observed(store.unix_now + n) for n in range(50)))
    assert (Gateway(store, limits).sweep(), count(store)) == ("applied", 10)


def test_while_limits_are_held_the_looser_of_each_applies_and_is_recorded():
    store = filled(Retention(30))
    gateway = Gateway(store, Retention(35, keep_bytes=1000))
    store.unix_now += 10 * DAY_S
    assert (gateway.sweep(), count(store)) == ("held", 50)
    assert gateway.status.in_force == Retention(35)
    assert Gateway(store, gateway.limits, gateway.store).status.in_force == Retention(35)
    assert Gateway(store, Retention(30)).sweep() == "held"


def test_dead_letters_keep_their_own_limit_while_its_removal_is_held():
    before = Retention(keep_bytes=1000, kinds={"dead-letter": KindLimits(keep_bytes=10**9)})
    assert Retention(keep_bytes=1000).loosened_to(before) == before


def test_one_confirmation_serves_all_gateways_but_only_for_those_limits():
    store = filled(Retention(30))
    first, second, mistyped = (Gateway(store, Retention(days)) for days in (10, 10, 1))
    not_yet_changed = Gateway(store, Retention(30))
    states = [gateway.sweep() for gateway in (not_yet_changed, first, second, mistyped)]
    assert states == ["applied", "held", "held", "held"]
    first.confirm()
    states = [gateway.sweep() for gateway in (not_yet_changed, second, mistyped)]
    assert (states, count(store)) == (["applied", "applied", "held"], 20)
    assert limit_record.decode(store.do(b"GET", limit_record.KEY)).limits == Retention(10)


@pytest.mark.parametrize("raised", [Retention(365), Retention()])
def test_a_machine_that_returns_with_an_outdated_file_deletes_nothing(raised):
    store = filled(Retention(30))
    absent = Gateway(store, Retention(30))
    absent.sweep()
    Gateway(store, raised).sweep()
    store.unix_now += 20 * DAY_S
    assert (absent.sweep(), Gateway(store, absent.limits, absent.store).sweep()) == ("held", "held")
    assert count(store) == 60


@pytest.mark.parametrize("before", [Retention(), Retention(365)])
def test_a_confirmation_works_on_full_disks(before):
    store = filled(before)
    store.full = True
    gateway = Gateway(store, Retention(keep_bytes=20 * READING_BYTES + 10))
    assert gateway.sweep() == "held"
    assert (gateway.confirm(), count(store)) == ("applied", 20)
    store.full = False
    gateway.sweep()
    assert limit_record.decode(store.do(b"GET", limit_record.KEY)).limits == gateway.limits


@pytest.mark.parametrize(("keep_days", "state"), [(365, "applied"), (3, "held")])
def test_after_a_restore_the_limits_count_as_new(keep_days, state):
    backup = {key: value for key, value in filled(Retention(365)).backup().items() if key != limit_record.KEY}
    store = Store()
    store.unix_now = DAYS * DAY_S
    gateway = Gateway(store, Retention(keep_days))
    assert gateway.sweep() == "applied"
    store.do(b"SET", history.IDENTITY, history.RESTORING)
    store.do(*limit_record.RESET)
    assert gateway.sweep() == "held"
    commands = gateway.commands()
    while next(commands)[0] != b"MGET":
        pass
    store.restore(backup)
    store.do(b"DEL", history.IDENTITY)
    list(commands)
    assert (gateway.sweep(), count(store)) == (state, 2 * DAYS)


@pytest.mark.parametrize("exact_spans_max", [0, 100])
def test_a_peer_that_sweeps_during_the_preview_does_not_end_the_hold(monkeypatch, exact_spans_max):
    monkeypatch.setattr(preview, "EXACT_SPANS_MAX", exact_spans_max)
    for position in range(0, 80, 3):
        store = filled(Retention(6))
        peer, gateway = Gateway(store, Retention(6)), Gateway(store, Retention(1))
        peer.sweep()
        store.unix_now += DAY_S
        try:
            for number, _ in enumerate(gateway.commands()):
                if number == position:
                    peer.sweep()
        except CommandFailed:
            pass
        assert (gateway.sweep(), count(store)) == ("held", 10)


@pytest.mark.parametrize("before", [Retention(), Retention(365, 10**9)], ids=["first", "changed"])
@pytest.mark.parametrize(
    "limits",
    [Retention(6 / 1440), Retention(keep_bytes=500), Retention(kinds={"temperature": KindLimits(6 / 1440)})],
    ids=Retention.in_words,
)
def test_a_new_ambiguous_limit_is_held_in_an_empty_store_until_it_is_confirmed(before, limits):
    store = Store()
    Gateway(store, before).sweep()
    status = {"ambiguous": tuple(limits.settings()), "may_be_inherited": False}
    for _restart in range(2):
        gateway = Gateway(store, limits, **status)
        assert not gateway.status.in_force.keep_bytes
        assert gateway.sweep() == "held"
    assert limits.in_words() in gateway.guard.state.preview()
    store.add(*(observed(store.unix_now + n) for n in range(40)), recorded=True)
    store.unix_now += 3600
    assert (gateway.sweep(), count(store)) == ("held", 40)
    assert gateway.confirm() == "applied"
    assert count(store) < 40
    assert Gateway(store, limits, **status).sweep() == "applied"


@pytest.mark.parametrize("old_release", [False, True], ids=["recorded", "inherited"])
def test_an_ambiguous_limit_that_was_in_force_is_not_held(old_release):
    store = filled(Retention(400, 500_000), old_release=old_release)
    gateway = Gateway(store, Retention(365, 500_000), ambiguous=("keep_bytes",), may_be_inherited=old_release)
    assert gateway.sweep() == "applied"


def test_a_large_loss_of_one_kind_is_held_although_another_loses_little():
    store = filled(Retention(30))
    gateway = Gateway(store, Retention(29, kinds={"photograph": KindLimits(keep_days=3)}))
    assert (gateway.sweep(), count(store)) == ("held", 60)
    assert gateway.losses == {"temperature": 1, "photograph": 27}


def test_a_gateway_keeps_no_copy_of_limits_that_are_unchecked_or_do_not_fit():
    gateway = Gateway(Store(), Retention(3))
    assert not gateway.store
    gateway.room_bytes = 0
    assert (gateway.sweep(), gateway.store) == ("applied", {})
    gateway.room_bytes = 1e9
    gateway.sweep()
    assert gateway.store


def test_only_held_limits_are_announced_as_held():
    previews = []
    gateway = Gateway(filled(Retention(30)), Retention(3), on_hold=previews.append)
    gateway.sweep()
    gateway.confirm()
    assert [bool(text) for text in previews] == [False, True, False]
