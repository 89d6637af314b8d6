"""Routing, redirects and reply order, with scripted clients and replicas."""

from __future__ import annotations

from functools import partial

import pytest

from kv.operations import OK, Outcome
from kv.redis.binding import redis_port
from kv.redis.directory import Directory
from kv.redis.dispatch import RETRY_S
from kv.redis.router import COMMAND_TIMEOUT_S, STATUS_TIMEOUT_S, Router
from kv.sharding.config import move
from kv.slots import slot_of
from tests.kv.redis.harness import Harness, commands_of, configuration_of
from underlay.simulation import World, plan_of

HERE = {"g1": ["s1", "s2", "s3"]}
"""One group, of which the router's host has a replica."""
HERE_AND_THERE = {"g1": ["s1", "s2"], "g2": ["s2", "s3"]}
"""Two groups, of which the router's host has a replica of one."""
TWO_HERE = {"g1": ["s1", "s2"], "g2": ["s1", "s3"]}

SET, GET = (b"SET", b"k", b"v"), (b"GET", b"k")


def key_of(harness: Harness, group: str) -> bytes:
    """A key in a slot of that group."""
    return next(b"%d" % n for n in range(1000) if harness.configuration.owner_of(slot_of(b"%d" % n)) == group)


def test_a_batch_is_one_request_and_its_replies_are_in_order() -> None:
    harness = Harness(HERE)
    harness.open(1)
    harness.ask([SET, (b"PING",), GET, (b"get", b"other")])
    (first,) = harness.submits()
    assert commands_of(first) == [SET], "what is not about keys waits for what came before"
    harness.answer(first)
    (second,) = harness.submits()
    assert commands_of(second) == [GET, (b"GET", b"other")]
    assert harness.replies() == []
    harness.answer(second, Outcome(b"v"), Outcome(None))
    assert harness.replies() == [(1, b"+OK\r\n+PONG\r\n$1\r\nv\r\n$-1\r\n")]


def test_writes_and_reads_of_a_batch_stay_together_and_reads_alone_go_apart() -> None:
    harness = Harness(HERE)
    harness.open(1, 2, 3)
    harness.ask([SET, GET], [GET], [GET])
    writes, reads = harness.submits()
    assert commands_of(writes) == [SET, GET]
    assert commands_of(reads) == [GET, GET]
    harness.answer(reads, Outcome(b"2"), Outcome(b"3"))
    assert harness.replies() == [(2, b"$1\r\n2\r\n"), (3, b"$1\r\n3\r\n")]
    harness.answer(writes, OK, Outcome(b"1"))
    assert harness.replies() == [(1, b"+OK\r\n$1\r\n1\r\n")]


def test_a_large_batch_does_not_share_a_request() -> None:
    harness = Harness(HERE)
    harness.open(1, 2)
    large = (b"SET", b"k", b"v" * 30_000)
    harness.ask([large], [large])
    assert [len(submit.operations) for submit in harness.submits()] == [1, 1]


def test_a_client_is_sent_to_the_leader_at_the_address_it_can_reach() -> None:
    harness = Harness(HERE)
    harness.open(1)
    harness.open(2, advertised={"s1": ("127.0.0.1", 7001), "s2": ("127.0.0.1", 7002)})
    harness.ask([GET], [SET])
    for submit in harness.submits():
        harness.turn_away(submit, "s2/g1")
    slot = slot_of(b"k")
    assert sorted(harness.replies()) == [
        (1, b"-MOVED %d 10.0.0.2:6379\r\n" % slot),
        (2, b"-MOVED %d 127.0.0.1:7002\r\n" % slot),
    ]


def test_a_slot_without_a_replica_here_is_redirected_without_asking() -> None:
    harness = Harness(HERE_AND_THERE, {"g2": "s3/g2"})
    harness.open(1)
    harness.run(0.1)
    there = key_of(harness, "g2")
    harness.ask([(b"GET", there)])
    assert harness.submits() == []
    assert harness.replies() == [(1, b"-MOVED %d 10.0.0.3:6379\r\n" % slot_of(there))]


def test_a_slot_without_an_advertised_host_is_reported_as_not_served() -> None:
    harness = Harness(HERE)
    harness.open(1, advertised={"s1": ("127.0.0.1", 7001)})
    harness.ask([GET])
    harness.turn_away(harness.submits()[0], "s2/g1")
    (((_, reply)),) = harness.replies()
    assert reply.startswith(b"-MOVED"), "of those it can reach, one that may know better"
    harness.open(2, advertised={})
    harness.ask([], [GET])
    harness.turn_away(harness.submits()[0], "s2/g1")
    assert harness.replies() == [(2, b"-CLUSTERDOWN Hash slot not served\r\n")]


@pytest.mark.parametrize("reason", ["not leading", "busy"])
def test_what_was_not_executed_is_tried_again_until_somebody_leads(reason: str) -> None:
    harness = Harness(HERE)
    harness.open(1)
    harness.ask([SET])
    for _ in range(3):
        (submit,) = harness.submits()
        harness.turn_away(submit, "s1/g1" if reason == "busy" else "", reason)
        harness.run(RETRY_S)
    (submit,) = harness.submits()
    harness.answer(submit)
    assert harness.replies() == [(1, b"+OK\r\n")]


def test_a_command_times_out_while_its_group_has_no_leader() -> None:
    harness = Harness(HERE)
    harness.open(1)
    harness.ask([SET])
    waited_s = 0.0
    while waited_s < COMMAND_TIMEOUT_S + 1.0:
        for submit in harness.submits():
            harness.turn_away(submit)
        harness.run(RETRY_S)
        waited_s += RETRY_S
    ((_, reply),) = harness.replies()
    assert reply.startswith(b"-CLUSTERDOWN")
    assert b"nothing was executed" in reply


def test_a_write_whose_leader_lost_its_office_is_in_doubt_and_not_tried_again() -> None:
    harness = Harness(HERE)
    harness.open(1, 2)
    harness.ask([SET], [GET])
    write, read = harness.submits()
    harness.turn_away(write, "", "left office")
    harness.turn_away(read, "", "left office")
    ((number, reply),) = harness.replies()
    assert number == 1
    assert reply.startswith(b"-CLUSTERDOWN")
    assert b"not known" in reply
    harness.run(RETRY_S)
    assert [commands_of(submit) for submit in harness.submits()] == [[GET]], "a read can be tried again"


def test_a_timeout_is_an_error_and_the_late_answer_is_ignored() -> None:
    harness = Harness(HERE)
    harness.open(1)
    harness.ask([SET, GET])
    (late,) = harness.submits()
    harness.run(COMMAND_TIMEOUT_S + STATUS_TIMEOUT_S)
    ((_, reply),) = harness.replies()
    assert reply.count(b"-CLUSTERDOWN") == 2
    harness.ask([GET])
    (submit,) = harness.submits()
    harness.answer(late, OK, Outcome(b"late"))
    assert harness.replies() == []
    harness.answer(submit, Outcome(b"v"))
    assert harness.replies() == [(1, b"$1\r\nv\r\n")]


def test_keys_in_different_slots() -> None:
    harness = Harness(HERE)
    harness.open(1)
    harness.ask([(b"MGET", b"a", b"b"), (b"MSET", b"{t}a", b"1", b"{t}b", b"2")])
    (submit,) = harness.submits()
    assert commands_of(submit) == [(b"MSET", b"{t}a", b"1", b"{t}b", b"2")]
    harness.answer(submit)
    assert harness.replies() == [(1, b"-CROSSSLOT Keys in request don't hash to the same slot\r\n+OK\r\n")]


@pytest.mark.parametrize(
    ("command", "reply"),
    [
        pytest.param(
            (b"NOSUCH", b"x"), b"-ERR unknown command 'NOSUCH', with args beginning with: 'x'", id="unknown"
        ),
        pytest.param((b"@tick",), b"-ERR unknown command '@tick'", id="the service's own"),
        pytest.param(
            (b"@SET", b"k", b"v"), b"-ERR unknown command '@SET'", id="the service's own, about a key"
        ),
        pytest.param((b"get",), b"-ERR wrong number of arguments for 'get' command", id="too few arguments"),
        pytest.param(
            (b"a\r\n+OK",), b"-ERR unknown command 'a\\r\\n+OK'", id="no line of the client's making"
        ),
        pytest.param((b"\xff\x00",), b"-ERR unknown command '\\xff\x00'", id="bytes that are no text"),
    ],
)
def test_commands_that_the_router_answers_reach_no_group(command: tuple[bytes, ...], reply: bytes) -> None:
    harness = Harness(HERE)
    harness.open(1)
    harness.ask([command])
    assert harness.submits() == []
    ((_, told),) = harness.replies()
    assert told.startswith(reply)
    assert told.count(b"\r\n") == 1


@pytest.mark.parametrize("earlier", [[], [(b"READONLY",), (b"RESET",)]], ids=["new", "reset"])
def test_a_new_or_reset_connection_gets_no_stale_reads(earlier) -> None:
    harness = Harness(HERE)
    harness.open(1)
    harness.ask([*earlier, GET])
    assert [submit.stale for submit in harness.submits()] == [False]


def test_stale_reads_are_asked_for_by_readonly_and_only_reads_are_stale() -> None:
    harness = Harness(HERE)
    harness.open(1)
    harness.ask([(b"READONLY",), GET])
    assert [submit.stale for submit in harness.submits()] == [True]
    harness.run(COMMAND_TIMEOUT_S + STATUS_TIMEOUT_S)
    harness.ask([SET])
    assert [submit.stale for submit in harness.submits()] == [False]
    harness.run(COMMAND_TIMEOUT_S + STATUS_TIMEOUT_S)
    harness.ask([(b"READWRITE",), GET])
    assert [submit.stale for submit in harness.submits()] == [False]


def test_asking_is_for_one_command() -> None:
    harness = Harness(HERE)
    harness.open(1)
    harness.ask([(b"ASKING",), SET, GET])
    assert sorted((submit.asking, commands_of(submit)) for submit in harness.submits()) == [
        (False, [GET]),
        (True, [SET]),
    ]


@pytest.mark.parametrize("code", ["MOVED", "ASK"])
def test_a_redirect_from_a_replica_is_passed_to_the_client(code: str) -> None:
    harness = Harness(HERE_AND_THERE, {"g2": "s3/g2"})
    harness.open(1)
    harness.run(0.1)
    key = key_of(harness, "g1")
    harness.ask([(b"GET", key)])
    harness.answer(harness.submits()[0], Outcome(failure=f"{code} {slot_of(key)} s2/g2"))
    assert harness.replies() == [(1, b"-%b %d 10.0.0.3:6379\r\n" % (code.encode(), slot_of(key)))], (
        "its leader"
    )


def test_a_slot_that_moved_to_another_group_here_is_asked_there() -> None:
    harness = Harness(TWO_HERE)
    harness.open(1)
    key = key_of(harness, "g2")
    harness.ask([(b"GET", key)])
    (submit,) = harness.submits("s1/g2")
    harness.answer(submit, Outcome(failure=f"ASK {slot_of(key)} s2/g1"), replica="s1/g2")
    harness.run(RETRY_S)
    (submit,) = harness.submits("s1/g1")
    assert submit.asking
    harness.answer(submit, Outcome(b"v"))
    assert harness.replies() == [(1, b"$1\r\nv\r\n")]


def test_a_slot_that_moves_away_is_asked_for_here_until_its_old_group_says_that_it_is_gone() -> None:
    harness = Harness({"g1": ["s1"], "g2": ["s2"]}, {"g2": "s2/g2"}, controller=["s3/ctl"])
    harness.open(1)
    harness.run(0.1)
    key = key_of(harness, "g1")
    slot = slot_of(key)
    newer = move(harness.configuration, [(slot, slot)], "g2")
    (query,) = harness.submits("s3/ctl")
    harness.answer(query, Outcome(newer.encode()), replica="s3/ctl")
    harness.ask([(b"GET", key)])
    harness.answer(harness.submits()[0], Outcome(b"v"))
    harness.ask([(b"GET", key)])
    harness.answer(harness.submits()[0], Outcome(failure=f"MOVED {slot} s2/g2"))
    moved = b"-MOVED %d 10.0.0.2:6379\r\n" % slot
    assert harness.replies() == [(1, b"$1\r\nv\r\n"), (1, moved)]


def test_a_slot_that_is_arriving_makes_nobody_else_wait() -> None:
    harness = Harness({"g1": ["s1"], "g2": ["s2"]}, controller=["s3/ctl"])
    harness.open(1, 2)
    harness.run(0.1)
    arriving, stays = key_of(harness, "g2"), key_of(harness, "g1")
    newer = move(harness.configuration, [(slot_of(arriving),) * 2], "g1")
    (query,) = harness.submits("s3/ctl")
    harness.answer(query, Outcome(newer.encode()), replica="s3/ctl")
    harness.ask([(b"GET", arriving)], [(b"GET", stays)])
    late, quick = sorted(harness.submits(), key=lambda submit: commands_of(submit) != [(b"GET", arriving)])
    harness.answer(quick, Outcome(b"here"))
    assert harness.replies() == [(2, b"$4\r\nhere\r\n")]
    harness.answer(late, Outcome(b"v"))
    harness.replies()
    harness.ask([(b"GET", arriving)], [(b"GET", stays)])
    assert [len(submit.operations) for submit in harness.submits()] == [2], "once it has come, they share"


def test_a_change_of_the_protocol_changes_only_later_replies() -> None:
    harness = Harness(HERE)
    harness.open(1)
    harness.ask([GET, (b"HELLO", b"3"), GET])
    harness.answer(harness.submits()[0], Outcome(None))
    harness.answer(harness.submits()[0], Outcome(None))
    ((_, reply),) = harness.replies()
    assert reply.startswith(b"$-1\r\n%7\r\n")
    assert reply.endswith(b"_\r\n")


def test_after_quit_nothing_is_executed() -> None:
    harness = Harness(HERE)
    harness.open(1)
    harness.ask([(b"QUIT",), SET])
    assert harness.submits() == []
    assert harness.replies() == [(1, b"+OK\r\n")]


def test_a_request_of_a_browser_ends_the_connection_without_a_word() -> None:
    harness = Harness(HERE)
    harness.open(1)
    harness.ask([(b"POST", b"/", b"HTTP/1.1"), SET])
    assert harness.submits() == []
    assert harness.replies() == [(1, b"")]


def test_nothing_more_is_executed_after_a_client_disconnects() -> None:
    harness = Harness(HERE)
    harness.open(1)
    harness.ask([GET, (b"PING",), SET])
    (submit,) = harness.submits()
    harness.close(1)
    harness.answer(submit, Outcome(None))
    assert harness.submits() == []


def test_dbsize_and_keys_are_of_the_groups_that_are_led_here() -> None:
    harness = Harness({"g1": ["s1"], "g2": ["s1"], "g3": ["s1", "s2"]})
    harness.open(1)
    harness.ask([(b"DBSIZE",), (b"keys", b"*")])
    for group, answer in (("g1", 3), ("g2", 4)):
        (submit,) = harness.submits(f"s1/{group}")
        harness.answer(submit, Outcome(answer), replica=f"s1/{group}")
    harness.turn_away(harness.submits("s1/g3")[0], "s2/g3", replica="s1/g3")
    for group in ("g1", "g2"):
        (submit,) = harness.submits(f"s1/{group}")
        assert commands_of(submit) == [(b"SCAN", b"0", b"MATCH", b"*", b"COUNT", b"1000")]
        harness.answer(submit, Outcome([b"0", [group.encode()]]), replica=f"s1/{group}")
    harness.turn_away(harness.submits("s1/g3")[0], "s2/g3", replica="s1/g3")
    assert harness.replies() == [(1, b":7\r\n*2\r\n$2\r\ng1\r\n$2\r\ng2\r\n")]


def test_a_transaction_that_may_have_executed_is_not_sent_again() -> None:
    harness = Harness({"g1": ["s1"]})
    harness.open(1)
    harness.ask([(b"MULTI",), (b"GETDEL", b"photo"), (b"EXEC",)])
    harness.turn_away(harness.submits()[0], "s1/g1", "a large value is not here yet")
    harness.run(1.0)
    assert harness.submits() == []
    assert b"not known whether" in harness.replies()[0][1]


def test_a_flush_fails_while_a_group_has_no_leader() -> None:
    harness = Harness({"g1": ["s1"], "g2": ["s1", "s2"]})
    harness.open(1)
    harness.ask([(b"FLUSHALL",)])
    harness.answer(harness.submits()[0])
    harness.turn_away(harness.submits("s1/g2")[0], replica="s1/g2")
    assert harness.replies()[0][1].startswith(b"-CLUSTERDOWN")


def test_queued_transactions_share_a_memory_limit(monkeypatch) -> None:
    monkeypatch.setattr("kv.redis.router.QUEUED_BYTES_MAX", 100_000)
    harness = Harness({"g1": ["s1"]})
    harness.open(1, 2)
    harness.ask(*[[(b"MULTI",), (b"SET", b"k", bytes(60_000))]] * 2)
    harness.ask(*[[(b"GET", b"k"), (b"EXEC",)]] * 2)
    assert harness.replies()[-1][1].startswith(b"-OOM")
    assert len(harness.submits()) == 1


def test_scan_goes_from_group_to_group() -> None:
    harness = Harness({"g1": ["s1"], "g2": ["s2"], "g3": ["s1", "s2"], "g4": ["s1"]})
    harness.open(1)
    pages = [("g1", 77, b"a"), ("g1", 0, b"b"), ("g3", None, b""), ("g4", 0, b"c")]
    cursor, scanned = b"0", []
    for group, following, key in pages:
        harness.ask([(b"SCAN", cursor, b"MATCH", b"*")])
        (submit,) = harness.submits(f"s1/{group}")
        assert commands_of(submit)[0][2:] == (b"MATCH", b"*")
        if following is None:
            harness.turn_away(submit, "s2/g3", replica="s1/g3")
        else:
            harness.answer(submit, Outcome([b"%d" % following, [key]]), replica=f"s1/{group}")
        ((_, reply),) = harness.replies()
        words = reply.split(b"\r\n")
        cursor, keys = words[2], words[5:-1]
        scanned += keys
    assert cursor == b"0"
    assert scanned == [b"a", b"b", b"c"]


def test_a_group_is_asked_for_the_cursor_it_gave() -> None:
    harness = Harness({"g1": ["s2"], "g2": ["s1"]})
    harness.open(1)
    harness.ask([(b"SCAN", b"0")])
    harness.answer(harness.submits("s1/g2")[0], Outcome([b"12345678901", []]), replica="s1/g2")
    ((_, reply),) = harness.replies()
    harness.ask([(b"SCAN", reply.split(b"\r\n")[2])])
    assert commands_of(harness.submits("s1/g2")[0]) == [(b"SCAN", b"12345678901")]


def test_cluster_slots_waits_for_leaders_that_it_does_not_know() -> None:
    harness = Harness(HERE_AND_THERE, {"g1": "s1/g1", "g2": "s3/g2"})
    harness.open(1)
    harness.ask([(b"CLUSTER", b"SLOTS"), (b"CLUSTER", b"INFO")])
    harness.run(0.1)
    ((_, reply),) = harness.replies()
    assert b"10.0.0.1" in reply
    assert b"10.0.0.3" in reply
    assert b"cluster_state:ok" in reply


def test_slots_whose_leader_nobody_knows_are_listed_with_a_replica() -> None:
    harness = Harness(HERE_AND_THERE, {"g1": "s1/g1"})
    harness.open(1)
    harness.ask([(b"CLUSTER", b"SLOTS"), (b"CLUSTER", b"INFO")])
    harness.run(0.1)
    assert harness.replies() == []
    harness.run(4 * STATUS_TIMEOUT_S)
    ((_, reply),) = harness.replies()
    assert reply.startswith(b"*2\r\n*3\r\n:0\r\n:8191\r\n*4\r\n$8\r\n10.0.0.1\r\n")
    assert b":8192\r\n:16383\r\n*4\r\n$8\r\n10.0.0.2\r\n" in reply
    assert b"cluster_state:fail" in reply


def test_a_host_without_clients_asks_nobody() -> None:
    harness = Harness(HERE_AND_THERE, controller=["s2/ctl"])
    harness.run(10.0)
    assert harness.submits("s2/ctl") == []
    harness.open(1)
    harness.run(3.0)
    assert harness.submits("s2/ctl")
    harness.close(1)
    harness.run(3.0)
    harness.submits("s2/ctl")
    harness.run(10.0)
    assert harness.submits("s2/ctl") == []


def test_a_host_with_a_redis_port_can_be_simulated() -> None:
    """No client can connect there, but the same plan must run."""
    router = partial(Router, Directory(configuration_of(HERE)))
    plan = plan_of({"s1": {"redis": router}}, bindings={"s1": [redis_port(["s1"])]})
    world = World(plan)
    world.run_until(5.0)
    assert isinstance(world.node("s1/redis"), Router)
