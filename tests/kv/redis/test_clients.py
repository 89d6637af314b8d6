"""Standard clients, unmodified, against hosts on loopback: redis-cli, redis-benchmark, redis-py."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from time import monotonic

import pytest
import redis
from redis.cluster import ClusterNode, LoadBalancingStrategy, RedisCluster

from kv.paxos import Settings
from tests.kv.redis.hosting import OUTSIDE_PORT, Cluster, running

pytestmark = pytest.mark.integration

THREE_GROUPS: Mapping[str, Sequence[str]] = {"g1": ["s1"], "g2": ["s2"], "g3": ["s3"]}
"""A group of one on each host: every host leads a third of the slots."""

COMMAND_TIMEOUT_S = 30.0

KEYS = [f"key:{number}" for number in range(30)]


@pytest.fixture(scope="module")
def spread(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(Cluster(tmp_path_factory.mktemp("spread"), THREE_GROUPS, outside=True)) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def group(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One Paxos group on three hosts, whose leader stays in office when the machine stalls."""
    folder = tmp_path_factory.mktemp("group")
    with running(
        Cluster(
            folder,
            {"g1": ["s1", "s2", "s3"]},
            settings=Settings(election_timeout_s=10.0, heartbeats=50),
            timeout_s=20.0,
        )
    ) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def _empty(request: pytest.FixtureRequest) -> Iterator[None]:
    """The tests share clusters, so each test's keys are deleted."""
    yield
    for name in {"spread", "group"} & set(request.fixturenames):
        cluster: Cluster = request.getfixturevalue(name)
        for device in cluster.addresses:
            with cluster.client(device) as client, client.pipeline(transaction=False) as pipeline:
                for key in client.scan_iter(count=1000):
                    pipeline.delete(key)
                pipeline.execute()


def cli(cluster: Cluster, *arguments: str, device: str = "s1", stdin: str | None = None) -> str:
    """What redis-cli prints."""
    command = ["redis-cli", "-h", cluster.addresses[device], *arguments]
    process = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=30, check=True)
    return process.stdout.strip()


def cluster_client(
    cluster: Cluster, protocol: int, port: int = 6379, *, replicas: bool = False
) -> RedisCluster:
    nodes = [ClusterNode(ip, port) for ip in cluster.addresses.values()]  # type: ignore[no-untyped-call]
    balancing = LoadBalancingStrategy.ROUND_ROBIN_REPLICAS if replicas else None
    return RedisCluster(startup_nodes=nodes, protocol=protocol, load_balancing_strategy=balancing)


# -------------------------------------------------------------------------------------------------- redis-cli


@pytest.mark.needs("redis-cli")
def test_redis_cli_follows_redirections(spread: Cluster) -> None:
    for key in KEYS:
        assert cli(spread, "-c", "SET", key, key) == "OK"
    assert [cli(spread, "-c", "GET", key, device="s3") for key in KEYS] == KEYS
    assert sum(int(cli(spread, "DBSIZE", device=device)) for device in spread.addresses) == len(KEYS)


@pytest.mark.needs("redis-cli")
def test_redis_cli_without_c_shows_them(spread: Cluster) -> None:
    shown = {cli(spread, "GET", key).partition(" ")[0] for key in KEYS}
    assert shown == {"", "MOVED"}


@pytest.mark.needs("redis-cli")
@pytest.mark.parametrize("version", ["-2", "-3"])
def test_redis_cli_takes_inline_commands_and_scans(spread: Cluster, version: str) -> None:
    keys = {f"{{t}}{number}" for number in range(25)}
    commands = "".join(f"SET {key} 'a value'\n" for key in sorted(keys))
    home = spread.leader("{t}")
    assert cli(spread, version, stdin=commands, device=home).split("\n") == ["OK"] * len(keys)
    assert set(cli(spread, version, "--scan", "--pattern", "{t}*", device=home).split("\n")) == keys


@pytest.mark.needs("redis-cli")
def test_redis_cli_checks_the_cluster(spread: Cluster) -> None:
    output = cli(spread, "--cluster", "check", f"{spread.addresses['s2']}:6379")
    assert "All nodes agree about slots configuration" in output
    assert "All 16384 slots covered" in output


@pytest.mark.needs("redis-cli")
def test_a_pipe_of_commands(group: Cluster) -> None:
    leader = group.leader()
    commands = "".join(f"SET piped:{number} {number}\r\n" for number in range(2000))
    assert "errors: 0, replies: 2000" in cli(group, "--pipe", device=leader, stdin=commands)
    assert cli(group, "DBSIZE", device=leader) == "2000"


# -------------------------------------------------------------------------------------------- redis-benchmark


@pytest.mark.needs("redis-benchmark")
@pytest.mark.parametrize("options", [("-P", "16"), ("-P", "1"), ("-P", "16", "-3")], ids=" ".join)
def test_redis_benchmark(group: Cluster, options: Sequence[str]) -> None:
    leader = group.leader()
    arguments = ["-h", group.addresses[leader], "-t", "set,get,incr", "-c", "20", "-n", "1000", "--csv"]
    assert measured(*arguments, *options) == {"SET", "GET", "INCR"}


@pytest.mark.needs("redis-benchmark")
def test_redis_benchmark_of_the_cluster(spread: Cluster) -> None:
    arguments = [
        "-h",
        spread.addresses["s1"],
        "--cluster",
        "-t",
        "set,get",
        "-c",
        "12",
        "-n",
        "3000",
        "--csv",
    ]
    assert measured(*arguments) == {"SET", "GET"}
    with cluster_client(spread, 2) as client:
        assert client.dbsize(target_nodes=RedisCluster.PRIMARIES) > 0


def measured(*arguments: str) -> set[str]:
    """The tests that redis-benchmark completed; it ends with an error where a reply is one."""
    process = subprocess.run(
        ["redis-benchmark", *arguments], capture_output=True, text=True, timeout=50, check=True
    )
    assert "rror" not in process.stdout + process.stderr, process.stdout + process.stderr
    return {line.split('"')[1] for line in process.stdout.splitlines() if line.startswith('"')} - {"test"}


# --------------------------------------------------------------------------------------------------- redis-py


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py(group: Cluster, protocol: int) -> None:
    with group.client(group.leader(), protocol=protocol) as client:
        assert client.ping()
        assert client.set("k", "1")
        assert client.get("k") == b"1"
        assert client.set("k", "2", nx=True) is None
        assert client.set("k", "2", xx=True, get=True) == b"1"
        assert client.set("gone", "x", px=1) is True
        assert client.append("k", "3") == 2
        assert client.incrby("k", 7) == 30
        assert client.strlen("k") == 2
        assert client.exists("k", "k") == 2
        assert client.mset({"{k}1": "a", "{k}2": "b"})
        assert client.mget("{k}1", "{k}none", "{k}2") == [b"a", None, b"b"]
        assert client.expire("k", 100)
        assert 0 < client.ttl("k") <= 100
        assert client.delete("k", "k") == 1
        assert client.get("k") is None
        assert client.info("server")["redis_mode"] == "cluster"
        assert client.info("groups")["g1"]["role"] == "leader"
        assert client.config_get("save") == {"save": ""}
        assert client.client_setname("me")
        assert client.client_getname() in ("me", b"me")
        assert client.client_id() > 0
        assert client.command_count() == len(client.command())
        with pytest.raises(redis.ResponseError, match="not an integer"):
            client.incr("{k}1")
        with pytest.raises(redis.AuthenticationError, match="AUTH"):
            client.execute_command("AUTH", "x")
        with pytest.raises(redis.ResponseError, match="hash to the same slot"):
            client.mget("a", "b")


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py_pipelines_keep_their_order(group: Cluster, protocol: int) -> None:
    with (
        group.client(group.leader(), protocol=protocol) as client,
        client.pipeline(transaction=False) as pipeline,
    ):
        for number in range(3000):
            pipeline.set("k", number)
            pipeline.get("k")
        replies = pipeline.execute()
    assert replies[::2] == [True] * 3000
    assert replies[1::2] == [b"%d" % number for number in range(3000)]


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py_cluster(spread: Cluster, protocol: int) -> None:
    with cluster_client(spread, protocol) as client:
        assert len(client.get_primaries()) == 3
        for key in KEYS:
            assert client.set(key, key)
        assert [client.get(key) for key in KEYS] == [key.encode() for key in KEYS]
        assert client.mget_nonatomic(KEYS) == [key.encode() for key in KEYS]
        assert {key.decode() for key in client.scan_iter("key:*")} == set(KEYS)
        assert client.dbsize(target_nodes=RedisCluster.PRIMARIES) == len(KEYS)
        assert client.cluster_info(target_nodes=RedisCluster.RANDOM)["cluster_state"] == "ok"
        assert len(client.cluster_nodes()) == 3
        assert client.cluster_keyslot("{a}b") == client.keyslot("a")
        slot = client.keyslot(KEYS[0])
        assert client.cluster_countkeysinslot(slot) >= 1
        assert len(client.cluster_shards()) == 3


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py_cluster_pipelines(spread: Cluster, protocol: int) -> None:
    with cluster_client(spread, protocol) as client, client.pipeline() as pipeline:
        for key in KEYS:
            pipeline.set(key, key)
            pipeline.get(key)
        assert pipeline.execute()[1::2] == [key.encode() for key in KEYS]


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("commands", [2, 1000], ids=["one batch", "several batches"])
def test_a_pipeline_is_a_transaction(spread: Cluster, protocol: int, commands: int) -> None:
    with spread.client(spread.leader("n"), protocol=protocol) as client, client.pipeline() as pipeline:
        for _ in range(commands):
            pipeline.incr("n")
        assert pipeline.execute() == list(range(1, commands + 1))


@pytest.mark.needs("redis-cli")
@pytest.mark.parametrize("end", ["discard", "reset"])
def test_commands_are_executed_again_after_a_transaction(spread: Cluster, end: str) -> None:
    output = cli(spread, stdin=f"incr n\nmulti\nincr n\n{end}\nincr n\n", device=spread.leader("n"))
    assert output.splitlines()[-1] == "2"


@pytest.mark.parametrize("protocol", [2, 3])
def test_a_leftover_password_of_the_default_user_is_accepted(spread: Cluster, protocol: int) -> None:
    with redis.Redis(spread.addresses["s1"], username="default", password="x", protocol=protocol) as client:
        assert client.config_get("timeout") == {"timeout": "3600"}
    with spread.client() as client, pytest.raises(redis.AuthenticationError, match="invalid username"):
        client.execute_command("AUTH", "alice", "x")


@pytest.mark.needs("redis-cli")
def test_clients_are_told_to_send_keys_to_all_shards(spread: Cluster) -> None:
    assert "request_policy:all_shards" in cli(spread, "COMMAND", "INFO", "KEYS")


def test_large_commands_work_up_to_the_limit_that_the_error_names(group: Cluster) -> None:
    keys = [f"{{k}}{number:044}" for number in range(3000)]
    with group.client(group.leader()) as client:
        assert client.mset(dict.fromkeys(keys[:100], bytes(500)))
        assert client.mget(keys) == [bytes(500)] * 100 + [None] * 2900
        assert client.set("k", bytes(1_048_576))
        assert client.get("k") == bytes(1_048_576)
    for size in (1_048_577, 20_000_000):
        with (
            group.client(group.leader()) as client,
            pytest.raises(redis.ResponseError, match=f"{size} bytes.*is 1048576"),
        ):
            client.set("k", bytes(size))


def test_wait_counts_the_followers_and_only_the_leader_flushes(group: Cluster) -> None:
    leader = group.leader()
    with group.client(leader) as client:
        assert client.set("k", "v")
        assert client.wait(2, 0) == 2
    with group.client(min(set(group.addresses) - {leader})) as client, pytest.raises(redis.ReadOnlyError):
        client.flushall()


def test_redis_py_cluster_reads_from_followers(group: Cluster) -> None:
    with cluster_client(group, 3, replicas=True) as client:
        assert len(client.get_primaries()) == 1
        assert len(client.get_replicas()) == 2
        assert client.set("k", "v")
        assert {client.get("k") for _ in range(20)} <= {b"v", None}, "a follower may be behind"


def test_redirects_use_the_addresses_of_the_listener_that_the_client_reached(spread: Cluster) -> None:
    with cluster_client(spread, 2, OUTSIDE_PORT) as client:
        assert {node.port for node in client.get_nodes()} == {OUTSIDE_PORT}
        for key in KEYS:
            assert client.set(key, key)
    with spread.client(port=OUTSIDE_PORT) as client:
        moved = set()
        for key in KEYS:
            try:
                client.get(key)
            except redis.ResponseError as error:
                moved.add(str(error).rpartition(":")[2])
        assert moved == {str(OUTSIDE_PORT)}


# ----------------------------------------------------------------------------------------------------- faults


@pytest.mark.slow
def test_without_a_majority_nothing_is_acknowledged(tmp_path: Path) -> None:
    settings = Settings(election_timeout_s=0.5)
    cluster = Cluster(tmp_path, {"g1": ["s1", "s2", "s3"]}, settings=settings, timeout_s=1.5)
    with running(cluster):
        with cluster_client(cluster, 2) as anywhere:
            assert _until_served(anywhere, "SET", "k", "before")
        leader = cluster.leader()
        with cluster.client(leader) as client:
            others = [device for device in cluster.addresses if device != leader]
            for device in others:
                cluster.hosts.kill(device)
            for command in (("SET", "k", "after"), ("GET", "k"), ("INCR", "n")):
                with pytest.raises(redis.ResponseError, match="no majority"):
                    client.execute_command(*command)
            ((first, last, (ip, *_), *_),) = client.execute_command("CLUSTER SLOTS")
            assert (first, last, ip.decode()) == (0, 16383, cluster.addresses[leader])
            assert client.execute_command("CLUSTER INFO")["cluster_state"] == "fail"
            client.execute_command("READONLY")
            assert client.get("k") == b"before", "a stale read asks nobody"
            cluster.hosts.start(*others)
        cluster.await_leaders()
        with cluster_client(cluster, 2) as anywhere:
            assert _until_served(anywhere, "GET", "k") in (b"before", b"after"), "an error leaves it open"
            assert _until_served(anywhere, "SET", "k", "again")


@pytest.mark.slow
def test_a_cluster_client_outlives_leaders(tmp_path: Path) -> None:
    """What was acknowledged is there after each kill of a leader; the client finds the next one by itself."""
    cluster = Cluster(tmp_path, {"g1": ["s1", "s2", "s3"]}, settings=Settings(election_timeout_s=0.5))
    with running(cluster), cluster_client(cluster, 3) as client:
        acknowledged = {}
        for round_ in range(3):
            leader = cluster.leader()
            for number in range(50):
                key = f"{round_}:{number}"
                if _until_served(client, "SET", key, key):
                    acknowledged[key] = key.encode()
            cluster.hosts.kill(leader)
            assert _until_served(client, "SET", f"{round_}:first", "")
            cluster.hosts.start(leader)
        assert {key: _until_served(client, "GET", key) for key in acknowledged} == acknowledged


def _until_served(client: RedisCluster, *command: str) -> object:
    """Try until there is a leader again, however fast the refusals come meanwhile."""
    end_s = monotonic() + COMMAND_TIMEOUT_S
    while True:
        try:
            return client.execute_command(*command)
        except (redis.RedisError, redis.exceptions.RedisClusterException):
            assert monotonic() < end_s, "nobody serves"
