"""Elections and traffic, read from the traces of a run."""

import asyncio
from contextlib import closing

import pytest

from gateway.ingest.http.answers import Election
from gateway.ingest.http.clients.elections import LISTED_MAX, Elections
from gateway.ingest.http.clients.supervisor_client import NetworkInfo, SupervisorClient
from kv.events import LeftOffice, TookOffice
from underlay.emulation.run import control
from underlay.emulation.run.layout import Layout
from underlay.hosting.trace_file import rotated_path
from underlay.tracing.trace import LinkUsage, NodeStarted, TraceWriter

pytestmark = pytest.mark.linux


def write(path, t, event, node="kv"):
    with path.open("ab") as file:
        writer = TraceWriter(file)
        writer.write(t, event, path.stem[-1], node)
        writer.flush()


def test_elections_are_in_order_of_time_across_hosts_and_rotated_files(tmp_path):
    a, b = tmp_path / "a", tmp_path / "b"
    write(rotated_path(b), 1.0, TookOffice("g1", "1"))
    write(a, 2.0, TookOffice("g1", "2"))
    write(b, 1.5, TookOffice("g2", "1"))
    with b.open("ab") as file:
        file.write(b'{"t":2.5,"event":"took-office","gro\n')
    with closing(Elections([a, b])) as elections:
        elections.read()
        elections.read()
    assert list(elections.listed) == [
        Election(1.0, "g1", "b", "1", ""),
        Election(1.5, "g2", "b", "1", ""),
        Election(2.0, "g1", "a", "2", "b"),
    ]
    assert elections.leaders == {"g1": "a", "g2": "b"}


@pytest.mark.parametrize(
    ("device", "node", "event", "leader"),
    [
        ("a", "kv", LeftOffice("g1", 0), ""),
        ("a", "kv", NodeStarted(2), ""),
        ("a", "other", NodeStarted(2), "a"),
        ("a", "kv", LeftOffice("g2", 0), "a"),
        ("b", "kv", LeftOffice("g1", 0), "a"),
    ],
)
def test_a_term_ends_when_its_own_node_steps_down_or_restarts(tmp_path, device, node, event, leader):
    write(tmp_path / "a", 1.0, TookOffice("g1", "1"))
    write(tmp_path / device, 2.0, event, node=node)
    with closing(Elections([tmp_path / "a", tmp_path / "b"])) as elections:
        elections.read()
    assert elections.leaders == {"g1": leader}


def test_only_the_newest_are_listed_but_every_leader_is_known(tmp_path):
    for n in range(LISTED_MAX + 1):
        write(tmp_path / "a", float(n), TookOffice("g2" if n else "g1", str(n)))
    with closing(Elections([tmp_path / "a"])) as elections:
        elections.read()
    assert [election.t for election in elections.listed] == list(range(1, LISTED_MAX + 1))
    assert elections.leaders == {"g1": "a", "g2": "a"}


def test_a_crashed_host_leads_nothing_and_a_frame_on_a_channel_counts_once(tmp_path, monkeypatch):
    layout = Layout(tmp_path, trace_bytes_max=1000)
    layout.reuse()
    write(layout.shard("a", 1), 1.0, TookOffice("g1", "1"))
    write(layout.shard("b", 1), 1.0, TookOffice("g2", "1"))
    write(layout.ether_shard, 4.0, LinkUsage("air", "a", "*", bytes_on_air=900))
    for hearer in "bc":
        write(layout.ether_shard, 4.0, LinkUsage("air", "a", hearer, received_s=0.1))
    devices = {name: {"up": name != "a", "paused": False, "failed": {}} for name in "abc"}
    status = {"folder": str(tmp_path), "t_s": 5.0, "run": "r", "devices": devices, "events": [], "faults": []}
    monkeypatch.setattr(control, "status", lambda _: status)
    client = SupervisorClient(NetworkInfo(roles={"a": "storage", "b": "storage"}), "r")
    seen = asyncio.run(client.snapshot())
    client._ether.close()
    client._elections.close()
    assert (seen["leaders"], seen["bytes_per_s"]) == ({"g1": "", "g2": "b"}, 300)
