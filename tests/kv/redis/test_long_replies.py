"""Replies of many megabytes arrive whole and in order, though they are read and sent in parts."""

import socket
from contextlib import ExitStack, suppress

import pytest
import redis

from kv.limits import VALUE_BYTES_MAX
from kv.operations import DEFERRED, Outcome
from kv.redis.binding import PORT, Bounds
from kv.redis.resp import OK, encode
from tests.kv.redis.harness import Harness
from tests.kv.redis.hosting import Cluster, running
from tests.kv.sharding.service import keys_in

pytestmark = pytest.mark.integration

VALUES = {key: key[-1:] * VALUE_BYTES_MAX for key in (b"{a}1", b"{a}2", b"{b}3", b"{b}4")}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with running(Cluster(tmp_path_factory.mktemp("long"), {"g1": ["s1"], "g2": ["s1"]})) as cluster:
        with cluster.client() as client:
            for key, value in VALUES.items():
                client.set(key, value)
        yield cluster


def test_a_pipeline_of_large_reads_from_two_groups_keeps_its_order(cluster):
    keys = [*VALUES, b"absent"] * 8
    with cluster.client() as client, client.pipeline(transaction=False) as pipeline:
        for key in keys:
            pipeline.get(key)
        assert pipeline.ping().execute() == [*map(VALUES.get, keys), True]


def test_quit_waits_for_a_long_reply(cluster):
    with socket.create_connection((cluster.addresses["s1"], PORT), 20) as raw, raw.makefile("rb") as replies:
        raw.sendall(b"MGET" + b" {a}1" * 12 + b"\r\nQUIT\r\n")
        assert replies.read() == encode([VALUES[b"{a}1"]] * 12, 2) + OK


def test_a_client_that_has_stopped_sending_gets_the_rest_of_its_reply(cluster):
    with socket.create_connection((cluster.addresses["s1"], PORT), 20) as raw, raw.makefile("rb") as replies:
        raw.sendall(b"MGET" + b" {a}1" * 32 + b"\r\n")
        replies.peek(1)
        raw.shutdown(socket.SHUT_WR)
        assert replies.read() == encode([VALUES[b"{a}1"]] * 32, 2)


@pytest.mark.parametrize("count", [0, 1, 3000])
@pytest.mark.parametrize("rest", [b"", b"*2\r\n$3\r\nGET"], ids=["complete", "cut short"])
def test_a_client_that_stops_sending_at_once_has_all_its_commands_answered(cluster, count, rest):
    """As in `cat commands | nc -N`."""
    with cluster.client() as client:
        client.delete("counter")
    with socket.create_connection((cluster.addresses["s1"], PORT), 20) as raw, raw.makefile("rb") as replies:
        raw.sendall(b"INCR counter\r\n" * count + rest)
        raw.shutdown(socket.SHUT_WR)
        assert replies.read() == b"".join(b":%d\r\n" % number for number in range(1, count + 1))


def test_too_many_unread_replies_cost_the_oldest_its_connection(cluster):
    expected, files, complete = encode([VALUES[b"{a}1"]] * 60, 2), [], [False] * 4
    with ExitStack() as stack:
        for _ in complete:
            raw = stack.enter_context(socket.create_connection((cluster.addresses["s1"], PORT), 20))
            raw.sendall(b"MGET" + b" {a}1" * 60 + b"\r\n")
            files.append(stack.enter_context(raw.makefile("rb")))
            files[-1].peek(1)
        for number, file in enumerate(files):
            with suppress(ConnectionResetError):
                complete[number] = file.read(len(expected)) == expected
    assert complete == [False, True, True, True]


def test_a_short_reply_costs_no_slow_reader_its_connection(tmp_path):
    value, bounds = VALUES[b"{a}1"], Bounds(unsent_bytes_in_all=VALUE_BYTES_MAX)
    with ExitStack() as stack:
        cluster = stack.enter_context(running(Cluster(tmp_path, {"g1": ["s1"]}, bounds=bounds)))
        client = stack.enter_context(cluster.client())
        client.set("a", value)
        raw = stack.enter_context(socket.create_connection((cluster.addresses["s1"], PORT), 20))
        raw.sendall(b"MGET" + b" a" * 60 + b"\r\nQUIT\r\n")
        replies = stack.enter_context(raw.makefile("rb"))
        replies.peek(1)
        for _ in range(200):  # Meanwhile the slow reader's buffers fill.
            assert client.getrange("a", 0, 9999) == value[:10_000]
        assert replies.read() == encode([value] * 60, 2) + OK


def test_a_pipeline_of_writes_and_large_reads_keeps_its_order(cluster):
    with cluster.client() as client, client.pipeline(transaction=False) as pipeline:
        for _ in range(70):
            pipeline.incr("{a}n").get("{a}1")
        assert pipeline.execute() == [reply for n in range(1, 71) for reply in (n, VALUES[b"{a}1"])]


@pytest.mark.parametrize("other", [(b"PING",), (b"GETDEL", b"a"), (b"SET", b"a", b"1", b"get")])
def test_any_pipeline_waits_for_the_client_to_read_a_long_reply(other):
    harness, values = Harness({"g1": ["s1"]}), [bytes(100_000)] * 64
    harness.open(1)
    harness.ask([(b"MGET", *[b"a"] * 64), other] * 2)
    (submit,) = harness.submits()
    assert len(submit.operations) == 1
    harness.answer(submit, Outcome(values))
    assert (harness.replies(), harness.submits()) == ([(1, encode(values, 2))], [])


def test_pipelines_with_a_write_and_many_values_do_not_share_a_request():
    harness, pipeline = Harness({"g1": ["s1"]}), [(b"SET", b"a", b"1"), (b"MGET", *[b"a"] * 30)]
    for number in (1, 2, 3):
        harness.open(number)
    harness.ask(pipeline, pipeline, pipeline)
    assert [len(submit.operations) for submit in harness.submits()] == [4, 2]


def test_deferred_reads_wait_for_the_client_to_read():
    harness = Harness({"g1": ["s1"]})
    harness.open(1)
    harness.ask([(b"GET", b"a"), (b"GET", b"b")])
    harness.answer(*harness.submits(), Outcome(b"1"), DEFERRED)
    assert (harness.replies(), harness.submits()) == ([(1, b"$1\r\n1\r\n")], [])


def test_deferred_reads_of_a_moving_slot_go_back_to_the_group_that_still_serves_it():
    harness = Harness({"g1": ["s1"], "g2": ["s2"], "g3": ["s1"]}, controller=["s3/ctl"])
    slot = harness.configuration.table().index("g2")
    (key,) = keys_in(slot, slot, 1)
    harness.open(1)
    harness.ask([(b"GET", key)] * 2)
    harness.answer(*harness.submits(), Outcome(b"1"), DEFERRED)
    harness.drain(1)
    harness.answer(*harness.submits(), Outcome(b"2"))
    assert harness.replies() == [(1, b"$1\r\n1\r\n"), (1, b"$1\r\n2\r\n")]


def test_a_database_number_of_any_length_gets_an_error(cluster):
    with cluster.client() as client, pytest.raises(redis.ResponseError, match="not allowed"):
        client.execute_command("SELECT", "1" * 5000)
