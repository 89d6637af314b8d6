"""The storage tier beside etcd and a Redis Cluster: three servers each, on loopback, in the same run.

With 1000 keys all stores run at once and take turns round by round, so a drift of the machine's speed cancels
out. With `--keys` they run one after the other, because etcd may need all memory. One generator
(`bench.kv_load`) drives them with random keys and 100 random bytes a value. Figures are medians of the
rounds; memory and disk are those of the largest server.

Birdhouse and etcd acknowledge a write when a majority has it on disk, and their reads are linearizable. Redis
is there for scale: its three masters sync every write, but each key has only one copy. A change of
leader is counted and printed; the fill then goes on, and an interrupted round is repeated.

    python -m bench.kv                                  # about 5 minutes
    python -m bench.kv --keys 10000000
    python -m bench.kv --keys 10000000 --only birdhouse
"""

from __future__ import annotations

import argparse
import os
import shutil
import sys
import tempfile
from collections import defaultdict
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from itertools import product
from pathlib import Path
from statistics import mean, median
from time import perf_counter, process_time, sleep
from typing import TypeVar

import msgspec

from bench.kv_clusters import (
    HOSTS,
    SETTINGS,
    Cluster,
    Ours,
    disk_bytes,
    etcd,
    file_system,
    memory_bytes,
    redis_cluster,
    running,
)
from bench.kv_load import BLOCK_KEYS, ClientFailed, Connection, Refused, drive, key_of
from bench.programs import require
from kv.tiers import tier

STORES: dict[str, Callable[[Path], AbstractContextManager[Cluster]]] = {
    "etcd": etcd,
    "birdhouse": partial(running, tier("paxos", HOSTS, settings=SETTINGS)),
    "redis": redis_cluster,
}
FEW_KEYS = 1000
FILLING_CLIENTS = 9
RESTART_S_MAX = 10.0
MEMORY_MB_MAX = 512
LEADER_CHANGES_MAX = 20
SETTLE_S_MAX = 120
IDLE_CORES = 0.25

T = TypeVar("T")


class Load(msgspec.Struct, frozen=True):
    """A closed-loop load."""

    name: str
    clients: int
    writes: bool
    ratio_min: float
    """The target, as a multiple of etcd's throughput."""


WRITES = Load("writes, 64 clients", 64, True, 1.2)
READS = Load("reads, 64 clients", 64, False, 2.5)
LOADS = (Load("writes, 1 client", 1, True, 1.0), WRITES, READS)


class Measured(msgspec.Struct, frozen=True):
    """The result of one load."""

    per_s: float
    p50_ms: float
    p99_ms: float
    client_us: float
    """Processor time of the generator for one request."""
    servers_us: float
    """The same for the three servers together."""


Results = dict[tuple[int, Load], Measured]
"""By number of keys and load."""


class Failovers:
    """Counts a cluster's leader changes, and repeats the loads that they interrupt."""

    def __init__(self, cluster: Cluster) -> None:
        self.count = 0
        self._cluster = cluster
        self._term = cluster.term()

    def run(self, load: Callable[[], T]) -> T:
        while True:
            try:
                result = load()
            except Refused as error:
                if not self._changed(str(error)) or self.count > LEADER_CHANGES_MAX:
                    raise
            else:
                self._changed("no request was refused")
                return result

    def _changed(self, symptom: str) -> bool:
        before, self._term = self._term, self._cluster.term()
        if self._term != before:
            self.count += 1
            print(f"    leader change: {symptom}", flush=True)
        return self._term != before


def main() -> int:
    """Print each store's figures, and then the ratios and the targets."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--only", nargs="+", choices=STORES, default=list(STORES))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3.0, help="duration of a load in one round")
    parser.add_argument("--folder", type=Path, help="a folder on a disk, for the stores' data")
    arguments = parser.parse_args()
    if arguments.keys <= FEW_KEYS or arguments.keys % BLOCK_KEYS:
        parser.error(f"--keys must be a multiple of {BLOCK_KEYS} above {FEW_KEYS}")
    if arguments.rounds < 1 or arguments.seconds < 0.1:
        parser.error("--rounds must be at least 1, and --seconds at least 0.1")
    if arguments.only != ["birdhouse"]:
        require("kv")
    with tempfile.TemporaryDirectory(prefix="bench-kv-", dir=arguments.folder) as scratch:
        kind = file_system(Path(scratch))
        if kind in ("tmpfs", "ramfs"):
            parser.error(f"{scratch} is in memory ({kind}): name a --folder on a disk")
        print(f"{os.cpu_count()} cores, {kind}, {arguments.rounds} rounds of {arguments.seconds:g} s")
        timing = arguments.rounds, arguments.seconds
        try:
            results = examine_together(arguments.only, Path(scratch, "few"), *timing)
            for name in arguments.only:
                print(f"\n{name}", flush=True)
                folder = Path(scratch, name)
                with STORES[name](folder) as cluster:
                    results[name] |= examine(cluster, folder, arguments.keys, *timing)
                shutil.rmtree(folder)
                os.sync()
        except ClientFailed as error:
            print(f"  failed: {error}")
            return 1
    if "etcd" in results and "birdhouse" in results:
        compare(results["birdhouse"], results["etcd"])
    return 0


def examine_together(names: list[str], folder: Path, rounds: int, duration_s: float) -> dict[str, Results]:
    """Measure stores with few keys, in turns."""
    runs: dict[tuple[str, Load], list[Measured]] = defaultdict(list)
    with ExitStack() as stack:
        clusters = {name: stack.enter_context(STORES[name](folder / name)) for name in names}
        for cluster in clusters.values():
            fill(cluster, FEW_KEYS, Failovers(cluster))
        for load, _, name in product(LOADS, range(rounds), names):
            one_round = partial(measure, clusters[name], FEW_KEYS, load, duration_s)
            runs[name, load].append(Failovers(clusters[name]).run(one_round))
    results = {}
    for name in names:
        print(f"\n{name}\n  {FEW_KEYS:,} keys")
        results[name] = {(FEW_KEYS, load): summarize(load, runs[name, load]) for load in LOADS}
    return results


def examine(cluster: Cluster, folder: Path, keys: int, rounds: int, duration_s: float) -> Results:
    """Fill and measure one store."""
    results: Results = {}
    failovers = Failovers(cluster)
    empty_bytes, began_s = memory_bytes(cluster, "VmRSS"), perf_counter()
    slowest_s = fill(cluster, keys, failovers)
    print(f"  {keys:,} keys: filled in {perf_counter() - began_s:.1f} s, slowest request {slowest_s:.2f} s")
    print(f"    background work ended after {settle(cluster)} s")
    held = keys * cluster.copies / len(HOSTS)
    memory = (memory_bytes(cluster, "VmRSS") - empty_bytes) / held
    disk = max(disk_bytes(folder / host) for host in HOSTS) / held
    print(f"    bytes a key on one server: memory {memory:.0f}, disk {disk:.0f}")
    for load in LOADS:
        one_round = partial(measure, cluster, keys, load, duration_s)
        results[keys, load] = summarize(load, [failovers.run(one_round) for _ in range(rounds)])
    print(f"  leader changes: {failovers.count}")
    peak_mb = memory_bytes(cluster, "VmHWM") / 1e6
    if isinstance(cluster, Ours):
        print(f"  peak memory {peak_mb:.0f} MB (under {MEMORY_MB_MAX}: {_met(peak_mb < MEMORY_MB_MAX)})")
        restart(cluster, keys)
    else:
        print(f"  peak memory {peak_mb:.0f} MB")
    return results


def summarize(load: Load, runs: list[Measured]) -> Measured:
    """Print and return the medians."""
    one = Measured(*map(median, zip(*map(msgspec.structs.astuple, runs), strict=True)))
    rates, tails = [run.per_s for run in runs], [run.p99_ms / run.p50_ms for run in runs]
    print(
        f"    {load.name:19}{one.per_s:7,.0f}/s, p50 {one.p50_ms:5.2f} ms, p99 {one.p99_ms:6.2f} ms; "
        f"CPU a request: client {one.client_us:.0f} us, servers {one.servers_us:.0f} us; "
        f"rounds from {min(rates):,.0f} to {max(rates):,.0f}/s, mean {mean(rates):,.0f}; "
        f"their p99/p50 from {min(tails):.1f} to {max(tails):.1f}, mean {mean(tails):.2f}",
        flush=True,
    )
    return one


def fill(cluster: Cluster, keys: int, failovers: Failovers) -> float:
    """Add keys, a block in each request. Return the longest latency of a successful request in seconds."""
    blocks = range(keys // BLOCK_KEYS)
    latencies_s: dict[int, float] = {}

    def write_missing() -> None:
        connections = cluster.connect(FILLING_CLIENTS, blocks)
        left = {connection.socket.getpeername(): iter(connection.blocks) for connection in connections}
        in_flight: dict[Connection, tuple[int, float]] = {}

        def send(connection: Connection) -> bool:
            if connection in in_flight:
                written, sent_s = in_flight[connection]
                latencies_s[written] = connection.sent_s - sent_s
            for block in left[connection.socket.getpeername()]:
                if block not in latencies_s:
                    in_flight[connection] = block, connection.sent_s
                    connection.write(*(key_of(block, number) for number in range(BLOCK_KEYS)))
                    return True
            return False

        drive(connections, send)

    failovers.run(write_missing)
    return max(latencies_s.values())


def settle(cluster: Cluster) -> int:
    """Wait for the compaction or garbage collection that the fill has left. Return the seconds."""
    for waited_s in range(SETTLE_S_MAX):
        before_s = _cpu_s(cluster)
        sleep(1.0)
        if _cpu_s(cluster) - before_s < IDLE_CORES:
            return waited_s
    return SETTLE_S_MAX


def measure(cluster: Cluster, keys: int, load: Load, duration_s: float) -> Measured:
    """Run a load on random keys."""
    connections = cluster.connect(load.clients, range(keys // BLOCK_KEYS))
    servers_s, client_s, began_s = _cpu_s(cluster), process_time(), perf_counter()

    def send(connection: Connection) -> bool:
        if connection.sent_s > began_s + duration_s:
            return False
        (connection.write if load.writes else connection.read)(connection.random_key())
        return True

    latencies_s = drive(connections, send)
    took_s, count = perf_counter() - began_s, len(latencies_s)
    client_s, servers_s = process_time() - client_s, _cpu_s(cluster) - servers_s
    latencies_s.sort()
    p50_ms, p99_ms = (1e3 * latencies_s[int(count * share)] for share in (0.5, 0.99))
    return Measured(count / took_s, p50_ms, p99_ms, 1e6 * client_s / count, 1e6 * servers_s / count)


def restart(ours: Ours, keys: int) -> None:
    """Kill hosts right after writes, and time their start up to a write that needs them."""
    followers = sorted(set(HOSTS) - {ours.leader()})
    for name, started in (("one killed host serves", followers[:1]), ("three killed hosts serve", HOSTS)):
        Failovers(ours).run(partial(measure, ours, keys, WRITES, 1.0))
        for host in ours.hosts.running if started == HOSTS else followers:
            ours.hosts.kill(host)
        began_s = perf_counter()
        ours.hosts.start(*started)
        ours.leader()
        took_s = perf_counter() - began_s
        Failovers(ours).run(partial(measure, ours, keys, READS, 0.5))
        print(
            f"  {name} again after {took_s:.1f} s (within {RESTART_S_MAX:g}: {_met(took_s <= RESTART_S_MAX)})"
        )
    cold = Failovers(ours).run(partial(measure, ours, keys, WRITES, 10.0))
    print(f"  {WRITES.name}, right after that: {cold.per_s:,.0f}/s")


def compare(ours: Results, theirs: Results) -> None:
    """Print the ratios to etcd."""
    print("\nbirdhouse / etcd")
    for (keys, load), mine in ours.items():
        other = theirs[keys, load]
        ratio = mine.per_s / other.per_s
        line = f"{load.name:19}{ratio:.2f} (at least {load.ratio_min:g}: {_met(ratio >= load.ratio_min)})"
        if load.writes:
            tail, limit = mine.p99_ms / mine.p50_ms, other.p99_ms / other.p50_ms
            line += f"; p99/p50 {tail:.1f} (at most etcd's {limit:.1f}: {_met(tail <= limit)})"
        print(f"  {keys:10,} keys, {line}")


def _cpu_s(cluster: Cluster) -> float:
    stats = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in cluster.pids)
    return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


def _met(well: bool) -> str:
    return "met" if well else "missed"


if __name__ == "__main__":
    sys.exit(main())
