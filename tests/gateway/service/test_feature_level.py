"""What a host concludes from its peers' hellos and reports."""

from itertools import permutations, product

import pytest

from gateway.cluster.config import Cluster, Host
from gateway.host_report import HostReport
from gateway.service.feature_level import (
    UNVERIFIED_POLLS_MAX,
    SharedLevels,
    UpgradeLog,
    combined,
    upgrade_notes,
)
from kv.features import NEWEST, Level, Levels

CLUSTER = Cluster("id", {name: Host(f"10.0.0.{number}") for number, name in enumerate("abc", 1)})


def host_a(in_use=Level.FIRST):
    return SharedLevels(CLUSTER, ("a",), Levels(in_use))


def hello(levels, host, level):
    levels.on_hello(f"{host}-gateway/gateway", level if level >= Level.ANNOUNCED else 0)


def keep_sending(levels, host, polls=UNVERIFIED_POLLS_MAX):
    for _ in range(polls):
        levels.accepts(f"{host}/g1")
        levels.on_poll()


def report(levels, host, level):
    if level >= Level.BLOCKS:
        levels.on_report(host, None if level == Level.BLOCKS else Levels(Level.FIRST, {host: level}))


@pytest.mark.parametrize(("b", "c"), list(product(Level, repeat=2)))
@pytest.mark.parametrize("saved", [Level.FIRST, Level.BLOCKS, NEWEST])
def test_the_level_and_the_refusals_do_not_depend_on_the_order_of_events(saved, b, c):
    peers = {"b": b, "c": c}
    events = [(event, host) for event in (hello, report) for host in peers if peers[host]]
    used_by_0_4_0 = Level.BLOCKS if Level.BLOCKS in (b, c) else Level.FIRST
    expected = max(saved, min(b, c), used_by_0_4_0)
    for order in permutations(events):
        levels = host_a(saved)
        for event, host in order:
            event(levels, host, peers[host])
        for host, level in peers.items():
            keep_sending(levels, host, UNVERIFIED_POLLS_MAX if level else 0)
        assert levels.levels() == Levels(expected, {"a": NEWEST, **peers})
        for host, level in peers.items():
            if level:
                assert levels.accepts(f"{host}/g1") == levels.may_contact(f"{host}/g1") == (level >= expected)
            assert levels.accepts(f"{host}/report")
        assert levels.accepts("caller:1")
        assert SharedLevels(CLUSTER, ("a",), levels.levels()).levels() == levels.levels()


def test_an_empty_host_learns_the_level_from_one_peer_while_the_other_is_absent():
    levels = host_a()
    levels.on_report("b", Levels(NEWEST, dict.fromkeys("abc", NEWEST)))
    assert levels.level == NEWEST
    assert (levels.accepts("c/g1"), levels.may_contact("c/g1")) == (False, True)


def test_a_host_that_returns_with_an_older_release_is_refused_until_it_is_upgraded():
    levels = host_a(Level.BLOCKS)
    report(levels, "c", Level.BLOCKS)
    levels.on_reporter_down("c")
    hello(levels, "c", Level.FIRST)
    assert not levels.accepts("c/g1")
    hello(levels, "b", NEWEST)
    hello(levels, "c", NEWEST)
    assert (levels.level, levels.accepts("c/g1")) == (NEWEST, True)
    hello(levels, "c", Level.BLOCKS)
    report(levels, "c", Level.BLOCKS)
    assert (levels.level, levels.accepts("c/g1")) == (NEWEST, False)


def test_a_host_of_0_4_0_that_stops_is_not_taken_for_0_3_0():
    levels = host_a(Level.BLOCKS)
    for _ in range(3):
        report(levels, "c", Level.BLOCKS)
        levels.on_reporter_down("c")
        hello(levels, "c", Level.BLOCKS)  # its gateway stops last
        keep_sending(levels, "c", UNVERIFIED_POLLS_MAX - 1)
        for _ in range(100):
            levels.on_poll()
        assert levels.levels().hosts["c"] == Level.BLOCKS


def test_a_later_release_raises_the_level_no_higher_than_this_one_knows():
    levels = host_a()
    for host in "bc":
        levels.on_hello(f"{host}/g1", 1000)
        levels.on_report(host, Levels(1000, {host: 1000}))
    assert levels.levels() == Levels(NEWEST, dict.fromkeys("abc", NEWEST))


def test_status_names_an_absent_host_that_holds_up_the_upgrade():
    levels = Levels(Level.BLOCKS, {"a": NEWEST, "b": Level.BLOCKS, "c": Level.UNKNOWN})
    reports = {"a": HostReport(levels=levels), "b": HostReport(), "c": None}
    assert list(upgrade_notes(combined(reports))) == [
        "the upgrade is not complete: upgrade b (release 0.4.0), c (not heard from)"
    ]
    assert not list(upgrade_notes(combined({"a": HostReport(), "b": None})))


def test_the_log_mentions_an_upgrade_only_if_a_host_is_old():
    said = []
    log = UpgradeLog(said.append)
    history = [
        Levels(1, {"a": NEWEST, "b": 0}),  # as at the first start
        Levels(2, {"a": NEWEST, "b": 2}),
        Levels(2, {"a": NEWEST, "b": 2}),
        Levels(NEWEST, {"a": NEWEST, "b": NEWEST}),
    ]
    for levels in history:
        log.update(levels)
    assert said == ["the upgrade is not complete: upgrade b (release 0.4.0)", "all hosts are upgraded"]


def test_a_host_that_announces_its_level_stays_accepted_when_its_reporter_stops():
    levels = host_a(Level.ANNOUNCED)
    hello(levels, "c", Level.ANNOUNCED)
    levels.on_reporter_down("c")
    assert levels.accepts("c/g1")
