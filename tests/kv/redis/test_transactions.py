"""Transactions, conditional writes, locks and tool commands, through redis-py against hosts on loopback.

The expected replies are those of Redis 8.8 and Valkey 9.1 in cluster mode, except where the manual differs.
"""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
import redis.asyncio
from redis.cluster import RedisCluster
from redis.exceptions import LockNotOwnedError
from xxhash import xxh3_64_hexdigest

from kv.limits import COMMAND_BYTES_MAX, VALUE_BYTES_MAX
from kv.slots import slot_of
from tests.kv.redis.hosting import Cluster, running

pytestmark = pytest.mark.integration

LARGE = bytes(range(256)) * 1600


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    groups = {"g1": ["s1"], "g2": ["s2"], "g3": ["s1"]}
    with running(Cluster(tmp_path_factory.mktemp("hosts"), groups, timeout_s=20.0)) as started:
        yield started


@pytest.fixture
def everywhere(cluster):
    with RedisCluster(cluster.addresses["s1"], 6379, socket_timeout=20) as connection:
        connection.flushall()
        yield connection


@pytest.fixture
def client(cluster, everywhere):
    """A client of the host that serves `a`, `{a}b` and so on."""
    with cluster.client(cluster.leader("a")) as connection:
        yield connection


DIALOGUES = {
    "commands see earlier ones": (
        "MULTI; SET a 1; PING; incr a; GET a; EXEC",
        "OK; QUEUED; QUEUED; QUEUED; QUEUED; [OK PONG 2 2]",
    ),
    "an error in the data stops nothing": (
        "MULTI; RENAME a {a}b; SET a 1; EXEC",
        "OK; QUEUED; QUEUED; [ResponseError OK]",
    ),
    "a malformed command stops all": (
        "MULTI; SET a 1; GET; EXEC; GET a",
        "OK; QUEUED; ResponseError; ExecAbortError; None",
    ),
    "an unknown script stops all": (
        "MULTI; SET a 1; EVAL return 1 a; EXEC; GET a",
        "OK; QUEUED; ResponseError; ExecAbortError; None",
    ),
    "two slots": ("MULTI; SET a 1; SET b 1; EXEC; GET a", "OK; QUEUED; QUEUED; ClusterCrossSlotError; None"),
    "discard": ("MULTI; SET a 1; DISCARD; EXEC; GET a", "OK; QUEUED; OK; ResponseError; None"),
    "nesting is ignored": ("MULTI; MULTI; WATCH a; EXEC", "OK; ResponseError; ResponseError; []"),
    "a watched key came and went": ("WATCH a; SET a 1; DEL a; MULTI; EXEC", "OK; OK; 1; OK; None"),
    "a watched key was flushed": ("SET a 1; WATCH a; FLUSHDB; MULTI; EXEC", "OK; OK; OK; OK; None"),
    "the first WATCH counts": ("WATCH a; SET a 1; WATCH a; MULTI; EXEC", "OK; OK; OK; OK; None"),
    "another key changed": ("WATCH a; SET {a}b 1; MULTI; EXEC", "OK; OK; OK; []"),
    "unwatch": ("WATCH a; SET a 1; UNWATCH; MULTI; EXEC", "OK; OK; OK; OK; []"),
    "conditions of SET": (
        "SET a 1 IFEQ 0; SET a 1 IFNE 0; SET a 2 ifeq 1 GET; SET a 3 IFEQ 2 NX; GET a",
        "None; OK; 1; ResponseError; 2",
    ),
    "conditional deletion": ("SET a 1; DELIFEQ a 2; DELEX a IFNE 1; DELIFEQ a 1; DELEX a", "OK; 0; 0; 1; 0"),
    "renaming keeps the deadline": (
        "SET a 1 EXAT 9000000000; RENAME a {a}b; EXPIRETIME {a}b; SETNX a 2; RENAMENX a {a}b",
        "OK; OK; 9000000000; 1; 0",
    ),
    "floats": (
        "INCRBYFLOAT a 10.5; INCRBYFLOAT a 0.1; INCRBYFLOAT a inf; INCRBYFLOAT {a}b 1000.1",
        "10.5; 10.6; ResponseError; 1000.09999999999999998",
    ),
    "ranges": ("SETRANGE a 1 xy; SETRANGE a 2 z; SETRANGE a 1048576 x; GET a", "3; 3; ResponseError; \0xz"),
}


def shown(reply):
    if isinstance(reply, list):
        return f"[{' '.join(map(shown, reply))}]"
    if isinstance(reply, Exception):
        return type(reply).__name__
    return reply.decode() if isinstance(reply, bytes) else str(reply)


@pytest.mark.parametrize(("commands", "replies"), DIALOGUES.values(), ids=DIALOGUES)
def test_replies(client, commands, replies):
    client.response_callbacks.clear()
    with client.pipeline(transaction=False) as pipeline:
        for command in commands.split(";"):
            pipeline.pipeline_execute_command(*command.split())
        assert "; ".join(map(shown, pipeline.execute(raise_on_error=False))) == replies


def test_the_wrong_host_redirects_a_transaction(cluster, client):
    (other,) = set(cluster.addresses) - {cluster.leader("a")}
    with cluster.client(other) as wrong, pytest.raises(redis.exceptions.MovedError):
        wrong.pipeline().set("a", 1).execute()
    assert client.get("a") is None


def test_watching_clients_lose_no_update(client, everywhere):
    def increment(pipeline):
        seen = int(pipeline.get("a") or 0)
        pipeline.multi()
        pipeline.set("a", seen + 1)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda _: client.transaction(increment, "a"), range(40)))
    everywhere.transaction(increment, "a")
    assert client.get("a") == b"41"


def test_large_values_work_in_every_command(client):
    digest = xxh3_64_hexdigest(LARGE)
    assert client.set("a", LARGE)
    assert client.getrange("a", 300_000, 300_009) == LARGE[300_000:300_010]
    assert not client.execute_command("SET", "a", 1, "IFEQ", LARGE[::-1])
    assert client.execute_command("DELEX", "a", "IFDNE", digest) == 0
    assert client.execute_command("SET", "a", LARGE + b"1", "IFEQ", LARGE)
    assert client.set("a", LARGE)
    pipeline = client.pipeline().get("a").rename("a", "{a}b").append("{a}b", "x").set("a", LARGE)
    assert pipeline.execute() == [LARGE, True, len(LARGE) + 1, True]
    assert client.mget("a", "{a}b") == [LARGE, LARGE + b"x"]
    assert client.set("a", LARGE)
    with client.pipeline(transaction=False) as appends:
        for _ in range(20):
            appends.append("a", "x")
        assert appends.execute()[-1] == len(LARGE) + 20


@pytest.mark.parametrize(
    ("commands", "limit"),
    [
        ([("SET", "a", bytes(VALUE_BYTES_MAX + 1))], VALUE_BYTES_MAX),
        ([("SET", "{a}" + "k" * 4094, "")], 4096),
        ([("SET", "a", LARGE)] * 6, COMMAND_BYTES_MAX),
        ([("GET", "{a}0")] * 6, COMMAND_BYTES_MAX),
        ([("DIGEST", f"{{a}}{n}") for n in range(6)], COMMAND_BYTES_MAX),
        ([("SETRANGE", f"{{a}}new{n}", 1_000_000, "x") for n in range(3)], COMMAND_BYTES_MAX),
        ([("INCR", "a")] * 2500, 5000),
    ],
    ids=["value", "key", "sent", "read", "attached", "written", "arguments"],
)
def test_a_transaction_beyond_a_limit_names_it_and_does_nothing(client, commands, limit):
    for number in range(6):
        client.set(f"{{a}}{number}", LARGE + b"%d" % number)
    pipeline = client.pipeline().set("a", 1)
    for command in commands:
        pipeline.execute_command(*command)
    with pytest.raises(redis.ResponseError, match=rf"too large \(the limit is {limit}\)"):
        pipeline.execute()
    assert client.get("a") is None


def test_the_lock_of_redis_py(client, everywhere):
    for connection in (client, everywhere):
        with connection.lock("a", timeout=1000) as lock:
            assert not connection.lock("a").acquire(blocking=False)
            before_ms = connection.pexpiretime("a")
            assert lock.extend(500)
            assert connection.pexpiretime("a") == before_ms + 500_000
            assert lock.reacquire()
            assert connection.ttl("a") <= 1000
        assert lock.acquire(blocking=False)
        connection.set("a", "the next holder")
        for late in (lock.reacquire, lock.release):
            with pytest.raises(LockNotOwnedError):
                late()
        assert connection.getdel("a") == b"the next holder"


@pytest.mark.parametrize(
    ("sha", "arguments", "is_kept"),
    [
        pytest.param("a4e8783852e6b949f9ef3a97212805108459a890", (0, 1), False, id="8.1 replaces"),
        pytest.param("1cac51482acf5858da00f6d685d68f886cd6b6b2", (0,), False, id="8.1 reacquires"),
        pytest.param("f335028e570b0f7f958d558097d9857b8dd9b09b", (0, 1), True, id="8.2 replaces"),
        pytest.param("f335028e570b0f7f958d558097d9857b8dd9b09b", (-2_000_000, 0), True, id="8.2 adds"),
        pytest.param("86adac77e1e4eac7090cbbe12386ad98a2b4124c", (0,), True, id="8.2 reacquires"),
    ],
)
def test_only_newer_redis_py_keeps_a_lock_that_gets_no_time_to_live(client, sha, arguments, is_kept):
    client.set("a", "token", ex=1000)
    before_ms = client.pexpiretime("a")
    assert client.evalsha(sha, 1, "a", "another token", *arguments) == 0
    assert client.evalsha(sha, 1, "a", "token", *arguments) == 1
    assert client.pexpiretime("a") == (before_ms if is_kept else -2)


def test_the_asyncio_lock_excludes(cluster, client):
    async def increment(each):
        async with each.lock("{a}lock", sleep=0.005):
            await each.set("a", int(await each.get("a") or 0) + 1)

    async def main():
        ip = cluster.addresses[cluster.leader("a")]
        async with redis.asyncio.Redis(host=ip) as one, redis.asyncio.RedisCluster(ip, 6379) as other:
            await asyncio.gather(*map(increment, [one, other] * 5))

    asyncio.run(main())
    assert client.get("a") == b"10"


def test_a_script_is_known_in_any_layout_but_not_with_another_meaning(client):
    text = "if redis.call( 'GET',KEYS[1] )==ARGV[1] then -- ours\n"
    text += "return redis.call('Del', KEYS[1]); else return 0 end"
    client.set("a", "token")
    with pytest.raises(redis.ResponseError, match="only the lock scripts"):
        client.eval(text.replace("==", "~="), 1, "a", "token")
    release = client.register_script(text)
    assert [release(["a"], [token]) for token in ("other", "token")] == [0, 1]


def test_commands_of_tools(client, everywhere):
    keys = [b"{a}%04d" % number for number in range(2100)]
    assert client.randomkey() is None
    client.mset(dict.fromkeys(keys, 1))
    assert client.randomkey() in keys
    assert client.execute_command("CLUSTER", "GETKEYSINSLOT", slot_of(b"a"), 2050) == keys[:2050]
    assert sorted(client.keys("*0")) == keys[::10]
    assert client.time()[0] > 1_700_000_000
    assert client.wait(1, 10) == 0
    everywhere.mset_nonatomic(dict.fromkeys("abcdefgh", 1))
    everywhere.flushdb()
    assert everywhere.dbsize(target_nodes="primaries") == 0
