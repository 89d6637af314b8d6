"""What the releases stored opens whole: key-value stores, a backup, runs, the spool and the job log."""

import csv
import io
import json
from contextlib import closing
from types import SimpleNamespace

import pytest
from redis.cluster import RedisCluster

import topologies
from edge.observation import Observation
from gateway.delivery.spool import END, PREFIX, Spool
from gateway.mapreduce.engine.job_log import JobStore
from tests.compat.corrected import changed
from tests.compat.interface import birdhouse, broken, released
from tests.compat.record import (
    INCREMENTS,
    LAST_TRANSACTION,
    MOVED_SLOTS,
    RETIRED,
    STORES,
    VALUES,
    YEAR_2100_S,
    status_keys,
)
from tests.kv.command_line import done, serving
from tests.kv.command_line import kv as kv_command
from tests.ports import free_port
from tests.topologies.reporting.time_lines import drawn_s
from tests.waiting import until
from topologies.metrics import read_summary, summarize, to_csv
from topologies.reporting.charts.store_lanes import LEADS, PRIMARY, UNAVAILABLE
from topologies.reporting.playback.section import playback_section
from topologies.reporting.shown_runs import shown_runs
from topologies.reporting.time_lines import store_charts
from underlay.hosting.disks.store_log import Disk
from underlay.tracing.trace import read_trace

pytestmark = [pytest.mark.integration, pytest.mark.timeout(180)]


@pytest.mark.parametrize("kind", STORES)
def test_a_store_has_every_key_and_takes_writes(stored, kind):
    folder, port = stored(kind), free_port()
    with serving(folder, "--port", str(port)), RedisCluster("127.0.0.1", port) as kv:
        check_keys(kv)


@pytest.mark.parametrize("kind", STORES)
@pytest.mark.slow
def test_a_killed_store_on_rocksdb_has_its_keys_revisions_and_slots(stored, release, kind):
    folder, port = stored(f"{release}/{kind}"), free_port()
    with serving(folder, "--port", str(port)) as running, RedisCluster("127.0.0.1", port) as kv:
        check_keys(kv, LAST_TRANSACTION)
        node = kv.get_node_from_key("counter")
        version = kv.execute_command("BH.VERSION", "counter", target_nodes=node)
        before = kv.execute_command("BH.GETAT", "counter", version - 1, target_nodes=node)
        assert before == b"%d" % (INCREMENTS - 1)
        # A replica that cannot read its disk copies its group's data, and a client would notice nothing.
        until(lambda: kv_command("status", "--dir", folder).returncode == 0)  # A backup may still be joining.
        status = json.loads(done("status", "--json", "--dir", folder))
        assert "restarts" not in running.said()
        assert {replica["damage_count"] for replica in status["replicas"]} == {0}
        assert not {replica["role"] for replica in status["replicas"]} & {"silent", "fenced"}
        if kind == "sharded":
            assert MOVED_SLOTS in next(each["ranges"] for each in status["groups"] if each["group"] == "g2")
            assert broken(released("kv_status"), status_keys(folder)) == []


@pytest.mark.slow
def test_a_store_remembers_its_retired_hosts(stored):
    folder = stored("e00c6254/replaced")
    for old, new in RETIRED.items():
        refused = kv_command("serve", "--dir", folder, "--host", old)
        assert (refused.returncode, f"{new} has replaced it" in refused.stderr.decode()) == (2, True)
    with serving(folder, "--port", str(free_port())):
        assert done("replace", "store2", "--dir", folder) == b"store6\n"
        assert done("get", "before", "--dir", folder).strip() == b"replacements"


def test_a_backup_is_restored(stored, release, tmp_path):
    folder, port = tmp_path / "restored", free_port()
    done("restore", stored(f"{release}/backup"), "--dir", folder)
    with serving(folder, "--port", str(port)), RedisCluster("127.0.0.1", port) as kv:
        check_keys(kv, LAST_TRANSACTION)


@pytest.mark.parametrize("read", [read_summary, summarize])
@pytest.mark.parametrize("name", ["comparison", "mininet"])
def test_runs_give_their_stored_figures(stored, name, read):
    folders = [file.parent for file in stored(name).rglob("summary.json")]
    assert folders
    for folder in folders:
        then = figures((folder / "summary.csv").read_text())
        now = figures(to_csv([read(folder)]))
        assert changed(then, now) == []


def test_runs_can_be_loaded_compared_reported_and_run_again(stored, tmp_path):
    comparison, emulated = stored("comparison"), stored("mininet")
    assert [case.architecture for case in topologies.load(comparison).cases] == ["star", "caching", "gossip"]
    assert json.loads(birdhouse("diff", emulated, comparison / "gossip", "--json"))["across_fabrics"]
    birdhouse("report", comparison, "--out", tmp_path / "page.html")
    assert "hourly" in (tmp_path / "page.html").read_text()
    again = topologies.run(emulated / "spec.toml", "gossip", fabric="simulation", out=tmp_path / "again")
    assert again.table()[0]["observations"] == topologies.load(emulated).table()[0]["observations"]


def test_the_runs_of_both_fabrics_can_be_played(stored):
    for folder in (stored("comparison") / "star", stored("mininet")):
        (run,) = shown_runs([folder])
        (pane,) = playback_section([run]).data.panes
        fates = run.summary.ledger.fates
        assert (pane.on_time[-1], pane.decided[-1]) == (fates.on_time, fates.scheduled)
        assert pane.flows


def test_a_stored_run_has_the_time_line_of_its_store(stored):
    (run,) = shown_runs([stored("comparison") / "star"])
    (chart,) = store_charts([run])
    assert drawn_s(chart, "storage", UNAVAILABLE) == pytest.approx(run.summary.tier.unavailable_s, abs=1e-5)
    assert any(span.style in (LEADS, PRIMARY) for lane in chart.lanes for span in lane.spans)


def test_a_stored_run_has_the_duration_of_its_job(stored):
    """That release did not record the starts of attempts."""
    (run,) = shown_runs([stored("comparison") / "star"])
    assert (run.summary.job_duration_s, run.summary.job_repeated_tasks) == (run.jobs()[0].seconds, None)


def test_the_spool_has_what_was_delivered_and_not_yet_stored(stored):
    folder = stored("mininet")
    records = [record for record in read_trace(folder / "trace.jsonl") if record.get("device") == "sink"]
    delivered, written = ({r["id"] for r in records if r["event"] == e} for e in ("delivered", "stored"))
    with closing(Disk(folder / "devices/sink/store")) as disk:
        store, spool = disk.store("gateway"), Spool()
        spool.load(store, 0.0)
        waiting = {str(Observation.decode(data).id) for _, data in store.scan(PREFIX, END)}
    assert waiting == delivered - written
    assert len(spool) == len(waiting) > 0


def test_the_job_log_has_the_finished_job(stored):
    log = JobStore()
    with closing(Disk(stored("mininet") / "devices/sink/store")) as disk:
        log.recall(SimpleNamespace(store=disk.store("jobs")))
    (job,) = log
    assert (job.log.source.name, job.log.state) == ("hourly", "done")


def check_keys(kv, more=None):
    values = VALUES | (more or {})
    assert {key: kv.get(key) for key in values} == values
    assert kv.get("counter") == b"%d" % INCREMENTS
    assert kv.expiretime("expiring") == YEAR_2100_S
    assert kv.get("deleted") is None
    kv.set("new", "value")
    assert kv.get("new") == b"value"


def figures(text):
    (row,) = csv.DictReader(io.StringIO(text))
    return {
        key: float(value) if value.replace(".", "", 1).isdigit() else value or None
        for key, value in row.items()
    }
