"""Counts the work that a service does for a batch of readings."""

from collections import Counter
from itertools import combinations
from unittest.mock import Mock

import pytest

from edge.observation import Observation, ObservationId
from gateway.cluster.folder import ensure_local, open_machine
from gateway.devices.registry import PREFIX as LATEST_VALUES
from gateway.messages import NODE, Offered
from gateway.node import Gateway
from gateway.service.options import Options
from gateway.service.plan import site_of
from gateway.storage.monitor import StoreMonitor
from tests.gateway.interleaving import NOW_S, Gateways, reading
from tests.gateway.scripted_tier import ScriptedTier
from tests.scripted import ScriptedContext
from underlay.store import OrderedMap

ADVICE = "Each request slows ingest. Compare `python -m bench.serve --only-http` before changing this count."


def readings(times_s, kinds="a"):
    return [
        Observation(ObservationId("box", number), kind, float(at_s), 0.0, b"\x01")
        for number, at_s in enumerate(times_s)
        for kind in kinds
    ]


@pytest.mark.parametrize(
    ("stored", "batch", "reads"),
    [
        (readings([1]), readings([NOW_S, NOW_S + 1]), 2),
        (readings([1]), readings([2, 3]), 3),
        (readings([3, 4]), readings([1, 2, 5, 6]), 4),
        (readings([1], "abcde"), readings([2, 3], "abcde"), 11),
    ],
    ids=["current", "backlog", "overtaken by another request", "backlog of five kinds"],
)
def test_store_requests_for_new_readings(stored, batch, reads):
    gateways = Gateways().live(*stored).run()
    gateways.commands.clear()
    gateways.live(*batch).run().assert_holds(*stored, *batch)
    assert Counter(gateways.commands) == {b"BH.RANGE": reads, b"BH.EXEC": 1}, ADVICE


@pytest.mark.parametrize("between_count", [1, 5])
def test_a_copy_at_an_alternate_key_is_found_among_other_readings(between_count):
    batch = [reading(1, 2.0 * n) for n in range(6)]
    for between in combinations([reading(1, 2.0 * n + 1) for n in range(5)], between_count):
        for repeated in batch:
            gateways = Gateways().live(*between, reading(2, repeated.t_event), repeated).run()
            gateways.tier.do(b"DEL", repeated.key())
            gateways.live(*batch).run().assert_holds(*between, *batch)


def test_a_service_stores_1000_readings_in_8_writes_and_saves_the_latest_once(tmp_path, monkeypatch):
    monkeypatch.setattr(StoreMonitor, "on_start", lambda self, ctx: None)
    ensure_local(tmp_path / "data", lambda _: None, pack=False)
    devices = site_of(open_machine(tmp_path / "data"), Options()).devices.values()
    (plan,) = (node for device in devices for node in device.nodes if node.name == NODE)
    _, config, _ = plan.make.args
    tier, store = ScriptedTier(), Mock(wraps=OrderedMap())
    gateway = ScriptedContext(Gateway(tier.connect, config), "sink/gateway", store=store)
    tier.calls.clear()
    gateway.tell(Offered(1, "http", tuple(readings(range(1000, 2000)))))
    requests = Counter()
    while tier.calls:
        _, command, _ = tier.calls[0]
        requests[command[0]] += 1
        tier.step()
    assert len(tier.items(b"obs:*")) == 1000
    assert requests == {b"BH.RANGE": 24, b"BH.EXEC": 8}, ADVICE
    saved = [call.args[1] for call in store.put.call_args_list if call.args[0].startswith(LATEST_VALUES)]
    assert len(saved) == 1, "Admit a request's readings within `Registry.batch`."
    assert b"box:999" in saved[0]
