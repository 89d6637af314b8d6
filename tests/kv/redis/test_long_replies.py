"""Replies of many megabytes arrive whole and in order, though they are read and sent in parts."""

import socket

import pytest
import redis

from kv.limits import VALUE_BYTES_MAX
from kv.operations import DEFERRED, Outcome
from kv.redis.binding import PORT
from kv.redis.resp import OK, encode
from tests.kv.redis.harness import Harness
from tests.kv.redis.hosting import Cluster, running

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


def test_deferred_reads_wait_for_the_client_to_read():
    harness = Harness({"g1": ["s1"]})
    harness.open(1)
    harness.ask([(b"GET", b"a"), (b"GET", b"b")])
    harness.answer(*harness.submits(), Outcome(b"1"), DEFERRED)
    assert (harness.replies(), harness.submits()) == ([(1, b"$1\r\n1\r\n")], [])


def test_a_database_number_of_any_length_gets_an_error(cluster):
    with cluster.client() as client, pytest.raises(redis.ResponseError, match="not allowed"):
        client.execute_command("SELECT", "1" * 5000)
