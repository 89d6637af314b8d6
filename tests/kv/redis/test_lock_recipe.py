"""The manual's recipes for locks, with redis-py's cluster client, while the leader is killed."""

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from kv.redis.binding import PORT
from tests.docs.manual import blocks
from tests.kv.redis.hosting import Cluster, running

pytestmark = pytest.mark.integration


@pytest.fixture
def cluster(tmp_path):
    with running(Cluster(tmp_path, {"g1": ["s1", "s2", "s3"]})) as started:
        yield started


@pytest.fixture
def update():
    page = "docs/reference/store-commands.md"
    (recipe,) = [block.text for block in blocks(page) if "def update(" in block.text]
    exec(recipe, names := {})
    return names["update"]


def connect(cluster, **options):
    return redis.RedisCluster(cluster.addresses[cluster.leader()], PORT, **options)


def kill_the_leader(cluster):
    cluster.hosts.kill(cluster.leader())
    cluster.leader()


@pytest.mark.parametrize("before", [None, b"1"], ids=["a new key", "the new holder writes the same data"])
def test_a_former_holder_cannot_overwrite_the_new_one(cluster, update, before):
    with connect(cluster) as former, connect(cluster) as new:
        if before:
            assert update(new, "k", lambda _: before)

        def outlast_the_lock(_data):
            new.pexpire("k:lock", 1)
            assert update(new, "k", lambda _: b"1")
            kill_the_leader(cluster)
            return b"stale"

        assert not update(former, "k", outlast_the_lock)
        assert update(former, "k", lambda data: data + b"2")
        assert former.get("k").partition(b":")[2] == b"12"


def test_the_holder_writes_once_across_a_change_of_leader(cluster, update):
    def change(data):
        kill_the_leader(cluster)
        return data + b"x"

    with connect(cluster) as client:
        assert update(client, "k", change)
        assert client.get("k").partition(b":")[2] == b"x"


def test_a_watch_is_safe_without_retries(cluster):
    with connect(cluster, retry=Retry(NoBackoff(), 0)) as former, connect(cluster) as new:
        new.set("{k}lock", "former")
        pipeline = former.pipeline(transaction=True)
        pipeline.watch("{k}lock")
        new.mset({"{k}lock": "new", "{k}data": "new"})
        kill_the_leader(cluster)
        pipeline.multi()
        pipeline.set("{k}data", "stale")
        with pytest.raises((redis.WatchError, redis.ConnectionError)):
            pipeline.execute()
        assert new.get("{k}data") == b"new"
