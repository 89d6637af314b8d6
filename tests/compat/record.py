"""Writes `released/NAME/`, and replaces `last_release/`. Run it in a checkout of the release, as root:

    PYTHONPATH=$PWD python -m tests.compat.record NAME

Without `PYTHONPATH`, the commands that it starts would import the installed Birdhouse, not the release.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
from contextlib import chdir
from pathlib import Path

import msgspec
from redis.cluster import RedisCluster

import birdhouse as api
from tests.compat import job_sources, paused_store, small_records
from tests.compat.interface import INPUTS, LAST_INTERFACE, PARTS, RELEASED, birdhouse, keys, released
from tests.compat.named_service import record_named_service
from tests.compat.packed_service import record_packed_service
from tests.compat.sender import record_sender
from tests.compat.service import record_cluster
from tests.kv.command_line import done, serving
from tests.ports import free_port
from tests.processes import reset_signals
from tests.topologies.running.live_system import await_, up

STORES = ("primary-backup", "paxos", "sharded")
STUDIES = ("campaign", "interrupted", "lifetime", "walk", "meadow", "sleepers", "tuning", "feeder", "burrow")
SERVICES = ("kept", "packed", "named", "cluster", "sender")
VALUES = {b"key:\xff%d" % n: b"\0value" * n for n in range(40)} | {b"large": bytes(range(256)) * 400}
INCREMENTS = 1200
"""Enough for a checkpoint and some log entries after it."""
YEAR_2100_S = 4_102_444_800
LAST_TRANSACTION = {b"{last}a": b"1", b"{last}b": b"2"}
"""Written just before the hosts are killed, so that only their journals have it."""
MOVED_SLOTS = [0, 99]
"""The first and the last of the slots that a sharded store has moved to `g2`."""
RETIRED = {"store3": "store4", "store1": "store5"}
"""The successor of each host that the store `replaced` has retired, in order."""
RUNS_BEFORE_INTERRUPT = 3


def main(release):
    check_code_is(release)
    reset_signals()
    target = RELEASED / release
    target.mkdir()
    for name, part in PARTS.items():
        facts = set(part())
        if name == "python_names":  # these modules also have names that are not public
            facts &= set(released(name))
        write_facts(name, facts)
    (target / small_records.FILE).write_text(small_records.small_records())
    (target / paused_store.FILE).write_text(paused_store.paused_store())
    (target / job_sources.FILE).write_bytes(job_sources.job_sources())
    with tempfile.TemporaryDirectory() as scratch, chdir(shutil.copytree(INPUTS, Path(scratch, "inputs"))):
        for kind in STORES:
            record_store(Path(kind))
        record_replaced_store(Path("replaced"))
        record_studies()
        record_comparison("meadow")
        record_tuning()
        record_comparison("feeder")
        record_comparison("burrow")
        birdhouse("question", "propagation", "--copy")
        shutil.copy("propagation.toml", target)
        record_kept(Path("kept").absolute())
        record_packed_service(Path("packed").absolute())
        record_named_service(Path("named").absolute())
        record_cluster(Path("cluster").absolute())
        record_sender(Path("sender").absolute())
        for name in (*STORES, *STUDIES, *SERVICES, "replaced", "backup"):
            make_paths_relative(Path(name))
            with tarfile.open(target / f"{name}.tar.xz", "w:xz") as archive:
                archive.add(name, filter=only_data)


def check_code_is(release):
    """Stop unless this process and its children import a checkout of the commit `release`."""
    code = "import birdhouse; print(birdhouse.__file__)"
    imported = subprocess.check_output([sys.executable, "-Pc", code], text=True).strip()
    commit = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=Path(imported).parent, text=True)
    if imported != api.__file__ or not commit.startswith(release):
        sys.exit(f"commands would import {imported}; set PYTHONPATH to a checkout of {release}")


def record_store(folder):
    port = free_port()
    with serving(folder, "--kind", folder.name, "--port", str(port)), RedisCluster("127.0.0.1", port) as kv:
        for _ in range(INCREMENTS):
            kv.incr("counter")
        for key, value in VALUES.items():
            kv.set(key, value)
        kv.set("expiring", "later", exat=YEAR_2100_S)
        kv.set("deleted", "soon")
        kv.delete("deleted")
        if folder.name == "sharded":
            done("move", "-".join(map(str, MOVED_SLOTS)), "g2", "--dir", folder)
            write_facts("kv_status", status_keys(folder))
    # A restart moves the data into RocksDB's tables.
    with serving(folder, "--port", str(port)) as store, RedisCluster("127.0.0.1", port) as kv:
        with kv.pipeline(transaction=True) as transaction:
            for key, value in LAST_TRANSACTION.items():
                transaction.set(key, value)
            transaction.execute()
        if folder.name == "sharded":
            done("backup", "backup", "--dir", folder)
        for host in sorted(folder.glob("store*")):
            os.kill(store.pid_of(host.name), signal.SIGKILL)


def record_replaced_store(folder):
    """The retired hosts' folders are deleted, so that only `service.json` knows their names."""
    with serving(folder, "--hosts", "3", "--groups", "1", "--port", str(free_port())) as store:
        done("put", "before", "replacements", "--dir", folder)
        for old, new in RETIRED.items():
            assert done("replace", old, "--dir", folder).decode().strip() == new
            store.until(f"{old} was removed")
            shutil.rmtree(folder / old)


def record_studies():
    birdhouse("campaign", "flaky.toml", "--seeds", 4, "--workers", 1, "--out", "campaign", codes=(3,))
    # What an interrupt leaves: the plan, and a line for each finished run.
    Path("interrupted").mkdir()
    shutil.copy("campaign/campaign.json", "interrupted")
    lines = Path("campaign/runs.jsonl").read_text().splitlines(keepends=True)
    Path("interrupted/runs.jsonl").write_text("".join(lines[:RUNS_BEFORE_INTERRUPT]))
    Path("campaign/read.json").write_text(json.dumps(campaign_as_read("campaign")))
    birdhouse("lifetime", "years.toml", "--workers", 1, "--out", "lifetime")
    birdhouse("run", "walk.toml", "-a", "star", "--fabric", "simulation", "--out", "walk")
    birdhouse("run", "sleepers.toml", "--fabric", "simulation", "--out", "sleepers")
    Path("sleepers/why.json").write_text(birdhouse("why", "sleepers", "--json"))


def record_tuning():
    options = ("--fabric", "simulation", "--tune", "--workers", 1)
    birdhouse("compare", "flaky.toml", *options, "--out", "tuning", codes=(0, 3))


def record_comparison(name):
    birdhouse("compare", f"{name}.toml", "--fabric", "simulation", "--out", name)
    for run in api.load(name).runs:
        (run.folder / "why.json").write_text(birdhouse("why", run.folder, "--json"))


def make_paths_relative(folder):
    for file in (*folder.rglob("*.json"), *folder.rglob("*.toml")):
        file.write_text(file.read_text().replace(f"{Path.cwd()}/", ""))


def record_kept(folder):
    folder.mkdir()
    with up(folder, "--dir", "data", spec=(INPUTS / "live-sharded.toml").read_text()) as system:
        await_(lambda: len(observations(system)) >= 5)
        with RedisCluster("127.0.0.1", system.port("redis-store1")) as kv:
            kv.set("expiring", "later", exat=YEAR_2100_S)
        (folder / "observations.json").write_text(json.dumps(observations(system)))
    for name in ("said", "errors", "small.toml"):
        (folder / name).unlink()


def observations(system):
    """What a live network has stored of cam1."""
    with system.http() as http:
        answer = http.get("/api/v1/devices/cam1/temperature/observations", params={"format": "ndjson"})
    return [json.loads(line) for line in answer.text.splitlines()] if answer.is_success else []


def campaign_as_read(folder):
    campaign = api.Campaign(Path(folder))
    return plain(
        {
            "counts": campaign.counts,
            "cells": campaign.cells,
            "table": campaign.table(),
            "shrunk": campaign.shrunk,
            "missing": list(campaign.missing()),
        }
    )


def plain(value):
    return json.loads(msgspec.json.encode(value, enc_hook=str))


def status_keys(folder):
    status = json.loads(done("status", "--json", "--dir", folder))
    return [fact for fact in keys("", status) if " is " not in fact]


def write_facts(name, facts):
    (LAST_INTERFACE / f"{name}.txt").write_text("\n".join(sorted(set(facts))) + "\n", encoding="utf-8")


def only_data(member):
    """Leave out pictures, logs for people, and the files that each start writes again."""
    name = Path(member.name).name
    made_again = name.endswith((".html", ".svg", ".conf")) or name.startswith(("LOG", "ballast"))
    return None if made_again or name in ("log", "logs") else member


if __name__ == "__main__":
    main(sys.argv[1])
