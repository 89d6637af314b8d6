"""How many planted bugs `birdhouse kv test` finds in its default time, and whether it accuses correct stores.

The stores in `bench/stores/` and their bugs were written without knowledge of the schedule of faults. Once
the schedule has been tuned on them, they no longer measure it, and new bugs are needed.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from bench.stores import paxos, primary_backup, raft

STORES = {"raft": raft.BUGS, "paxos": paxos.BUGS, "primary_backup": primary_backup.BUGS}


class Case(NamedTuple):
    store: str
    bug: str
    """Empty for the correct store."""
    seed: int


def verdict_of(case: Case) -> str:
    """Run the graders' command, and print one line about its result."""
    with tempfile.TemporaryDirectory() as folder:
        command = [
            str(Path(sys.executable).with_name("birdhouse")),
            "kv",
            "test",
            "--require-failover",
            "--json",
        ]
        command += ["--seed", str(case.seed), "--out", str(Path(folder, "test"))]
        command += ["--", sys.executable, "-m", f"bench.stores.{case.store}", case.bug]
        done = subprocess.run(command, cwd=Path(__file__).parents[1], capture_output=True, check=False)
    if not done.stdout:
        raise RuntimeError(done.stderr.decode())
    result = json.loads(done.stdout)
    duration_s = sum(stage["duration_s"] for stage in result["stages"])
    clusters = 1 + len(result["stages"][-1]["other_clusters"])
    name = f"{case.store} {case.bug}"
    print(
        f"{name:<40} seed {case.seed}, {duration_s:.0f} s, clusters: {clusters}. {result['headline']}",
        flush=True,
    )
    return str(result["verdict"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--correct", action="store_true", help="test the stores without their bugs")
    parser.add_argument("--seeds", type=int, default=1)
    parser.add_argument("--jobs", type=int, default=1, help="tests that run at once")
    arguments = parser.parse_args()
    cases = []
    for seed in range(1, arguments.seeds + 1):
        for store, bugs in STORES.items():
            cases += [Case(store, bug, seed) for bug in ([""] if arguments.correct else bugs)]
    with ThreadPoolExecutor(arguments.jobs) as pool:
        verdicts = list(pool.map(verdict_of, cases))
    for verdict in sorted(set(verdicts)):
        print(f"{verdict}: {verdicts.count(verdict)} of {len(verdicts)}")


if __name__ == "__main__":
    main()
