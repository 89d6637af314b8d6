"""Guards the cost of an idle service by counting its work."""

import asyncio
from collections import Counter
from unittest.mock import Mock

import pytest
import uvicorn

from gateway.cluster.config import read_text
from gateway.cluster.folder import open_machine, save_text
from gateway.devices.recovery import PAUSE_S_MIN
from gateway.ingest.http import server
from gateway.node import GatewayConfig
from gateway.service.options import Options
from gateway.service.supervisor import MachineSupervisor
from kv.client import Client
from kv.machine import KeyValueMachine, indexes
from kv.operations import Operation
from kv.slots import SLOTS
from tests.gateway.scene import Scene, make_observations
from tests.gateway.service.administration import create, deliver


def test_a_search_of_an_unchanged_store_takes_two_requests(monkeypatch):
    scene = Scene("paxos", GatewayConfig(durable_registry=True, follow_store=True, takes_imports=True))
    scene.offer(*make_observations(1, 2))
    scene.run(20.0)
    commands, call = Counter(), Client.call

    def counted(client, ctx, command, *arguments, **options):
        commands[command[0]] += 1
        return call(client, ctx, command, *arguments, **options)

    monkeypatch.setattr(Client, "call", counted)
    scene.run(2 * PAUSE_S_MIN)
    assert commands == {b"EXISTS": 2, b"BH.CHANGES": 2}


@pytest.mark.parametrize("command", [(b"DBSIZE",), (b"BH.CHANGES",), (b"BH.SLOTS", b"0", b"16383")])
def test_a_repeated_poll_visits_only_the_slots_with_keys(monkeypatch, command):
    machine, serves, scan = KeyValueMachine(), Mock(return_value=True), Mock(wraps=indexes.compress)
    monkeypatch.setattr(indexes, "compress", scan)
    machine.set_slot_filters(serves, drops=lambda slot: False, served_ranges=lambda: [(0, SLOTS - 1)])
    for key in (b"{a}1", b"{a}2", b"{a}3"):
        machine.execute(Operation((b"SET", key, b"")), 0.0)
        machine.query(command)
    assert (serves.call_count, scan.call_count) == (3, 1)


def test_the_http_server_wakes_only_to_renew_the_date(monkeypatch):
    monkeypatch.setattr(server, "_DATE_S", 0.0)
    http = server._Server(uvicorn.Config(None, log_config=None))
    on_tick, renewed = http.on_tick, []

    async def counted(counter):
        http.server_state.default_headers = []
        await on_tick(counter)
        renewed.append(b"date" in dict(http.server_state.default_headers))
        if len(renewed) == 3:
            http.closing.set()
        return http.closing.is_set()

    monkeypatch.setattr(http, "on_tick", counted)
    asyncio.run(http.main_loop())
    assert renewed == [True] * 3


def test_the_supervisor_polls_often_only_while_it_waits_for_something(tmp_path):
    folder = deliver(create(tmp_path / "admin", "abc"), "a")
    supervisor = MachineSupervisor(open_machine(folder, "a"), Options(), print, print)
    names = tuple(supervisor.wanted())
    supervisor.processes = Mock(running=names)
    assert supervisor.poll_s() == 0.25
    supervisor._was_ready = True
    assert supervisor.poll_s() == 1.0
    supervisor.processes.running = names[1:]
    assert supervisor.poll_s() == 0.25
    supervisor.processes.running = names
    save_text(folder, read_text(folder) + "# changed\n")
    supervisor.reload()
    assert supervisor.poll_s() == 0.25
