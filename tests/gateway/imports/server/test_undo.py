"""After any sequence of imports, live readings, undos and crashes, the store has what a simple model has."""

import asyncio
from random import Random
from types import SimpleNamespace

import msgspec
import pytest

from gateway.delivery.device_write import UPLOAD_EXPIRY_S
from gateway.imports.server import undo
from gateway.messages import Devices
from gateway.node import GatewayConfig
from gateway.storage.import_records.catalogue import CatalogueRequest
from gateway.storage.import_records.readings import Import, Imported
from gateway.storage.script import ROUTE_BY_KEY
from gateway.storage.series import codec
from kv import history
from kv.client import Reply
from kv.operations import Outcome
from kv.service.recovery import online_restore
from kv.service.recovery.backup_file import Keys
from kv.slots import slot_of
from kv.transactions import Transaction
from tests.gateway.interleaving import (
    DESCRIPTION,
    NOW_S,
    PHOTOGRAPH,
    Gateways,
    as_blocks,
    overtakings,
    reading,
)
from tests.gateway.scene import Scene, ToGateway
from underlay.errors import InputError, RunFailed


@pytest.mark.parametrize("packing", ["off", "on", "concurrent"])
@pytest.mark.sweep(3, cost=5)
def test_a_random_history_matches_the_model(seed, packing, monkeypatch):
    """With `concurrent`, the gateways differ in their setting, and packers run beside them."""
    monkeypatch.setattr(codec, "ROWS_MAX", 3)
    monkeypatch.setattr(undo, "STEPS_MAX", 3)
    gateways, rng = Gateways(seed, crash_ratio=0.02, packs=packing == "on"), Random(seed)
    pool = [reading(value, at_s, device) for device in "ab" for at_s in (60.0, 5e6) for value in (1, 2)]
    pool += [reading(1, NOW_S), PHOTOGRAPH]
    permanent, imports = set(), {}
    for number in range(20):
        action = rng.choices(("import", "interrupted", "undo", "live", "released"), (6, 1, 6, 2, 0.3))[0]
        rows = [Imported(one, copy) for one in rng.sample(pool, 3) for copy in range(rng.choice((1, 1, 2)))]
        request = rows
        if rng.random() < 0.4:
            times_s = rng.sample((60.0, 61.0, 62.0, 63.0, 5e6), 4)
            rows = [Imported(reading(rng.choice((1, 1, 2)), at_s)) for at_s in times_s]
            request = as_blocks(*(row.observation for row in rows))
        if packing == "concurrent":
            gateways.packs = rng.random() < 0.3
            gateways.pack(rng.choice("ab")).run(rng.randrange(12))
        if action == "import":
            imports[str(number)] = rows
            gateways.import_(str(number), request)
        elif action == "interrupted":
            gateways.import_(str(number), request, resume=False).run(rng.randrange(20))
            gateways.undo(str(number))
        elif action == "undo" and imports:
            import_id = rng.choice(list(imports))
            del imports[import_id]
            for _ in range(rng.choice((1, 2))):
                gateways.undo(import_id)
        elif action == "live":
            permanent.add(rows[0])
            gateways.live(rows[0].observation)
        elif action == "released":
            permanent.update(rows)
            gateways.import_("", request)
        gateways.run(rng.choice((0, 8, 20, 100_000)))
        if not gateways.tier.calls:
            gateways.assert_holds(*(row.observation for row in permanent.union(*imports.values())))
    for import_id in imports:
        gateways.undo(import_id)
    gateways.run()
    gateways.assert_holds(*(row.observation for row in permanent))
    assert not gateways.tier.items(b"provenance:*")
    if packing == "off":
        assert not gateways.tier.items(b"packed:*")


@pytest.mark.parametrize(
    ("observation", "packs"),
    [(reading(1, NOW_S), False), (reading(1, NOW_S), True), (PHOTOGRAPH, False)],
    ids=["small", "packed", "large"],
)
@pytest.mark.parametrize("route", ["live", "import", "released import"])
def test_a_reading_that_arrives_at_any_step_of_an_undo_is_kept(route, observation, packs):
    rows = [Imported(observation)]

    def arrive(gateways):
        if route == "live":
            return gateways.live(observation)
        return gateways.import_("2" if route == "import" else "", rows)

    tasks = arrive, lambda gateways: gateways.undo("1")
    for order in (tasks, tasks[::-1]):
        for gateways in overtakings(lambda gateways: gateways.import_("1", rows), *order, packs):
            gateways.assert_holds(observation)


@pytest.mark.parametrize("observation", [reading(1), PHOTOGRAPH], ids=["small", "large"])
@pytest.mark.parametrize("packs", [False, True])
def test_an_import_that_is_undone_at_any_step_stores_nothing(observation, packs):
    tasks = (
        lambda gateways: gateways.import_("1", [Imported(observation)]),
        lambda gateways: gateways.undo("1"),
    )
    for gateways in overtakings(lambda gateways: gateways, *tasks, packs):
        gateways.assert_holds()
        assert not gateways.tier.items(b"chunk:*")


def test_an_undone_import_leaves_the_chunks_of_a_live_sender():
    tasks = (
        lambda gateways: gateways.import_("1", [Imported(PHOTOGRAPH)]),
        lambda gateways: gateways.live(PHOTOGRAPH),
    )
    for order in (tasks, tasks[::-1]):
        for gateways in overtakings(lambda gateways: gateways.import_("1", []).undo("1"), *order):
            gateways.assert_holds(PHOTOGRAPH)


def test_undo_removes_the_chunks_of_an_import_that_ended_at_any_step():
    for steps in range(20):
        gateways = Gateways()
        gateways.import_("1", [Imported(PHOTOGRAPH)]).run(steps)
        in_flight = [command for _, command, _ in gateways.tier.calls]
        gateways.tier.calls.clear()
        gateways.undo("1").run()
        for command in in_flight:
            gateways.tier.do(*command)
        assert not gateways.tier.items(b"chunk:*")
        for key in gateways.tier.items(b"upload:*"):
            assert gateways.tier.do(b"TTL", key) == UPLOAD_EXPIRY_S


@pytest.mark.parametrize(("at_s", "live_value"), [(60.0, 1), (NOW_S, 1), (NOW_S + 0.5, 1), (NOW_S, 2)])
def test_a_live_reading_at_the_key_of_a_deleted_one_is_kept(at_s, live_value):
    gateways, live = Gateways(), reading(live_value, at_s)
    gateways.import_("1", [Imported(reading(1, at_s))]).run()
    gateways.tier.do(b"DEL", live.key())
    gateways.live(live).run()
    gateways.undo("1").run()
    gateways.assert_holds(live)


def test_a_corrected_reading_is_recognised_after_the_wrong_one_was_undone():
    gateways = Gateways()
    gateways.import_("1", [Imported(reading(1))]).run()
    gateways.import_("2", [Imported(reading(2))]).run()
    gateways.undo("1").run()
    gateways.import_("3", [Imported(reading(2))]).live(reading(2)).run()
    gateways.assert_holds(reading(2))


def test_retention_counts_what_an_undo_leaves_and_deletes_claims_with_their_readings():
    gateways = Gateways()
    gateways.import_("1", map(Imported, (PHOTOGRAPH, reading(1), reading(2, 90.0)))).run()
    gateways.import_("2", [Imported(reading(1))]).run()
    assert gateways.sweep() > len(PHOTOGRAPH.payload)
    gateways.undo("1").run()
    gateways.assert_holds(reading(1))
    assert gateways.sweep() == gateways.size_bytes(b"obs:*")
    assert gateways.tier.items(b"provenance:*")
    assert gateways.sweep(keep_bytes=1) == gateways.sweep() == 0
    assert not gateways.tier.items(b"*{a}*")


def test_claims_are_small_and_cost_a_current_live_reading_no_extra_write():
    gateways, rows = Gateways(), [Imported(reading(n, 60.0 * n)) for n in range(1000)]
    gateways.import_("1", rows).run()
    first_bytes = gateways.size_bytes(b"provenance:*")
    gateways.import_("2", rows).run()
    assert first_bytes < 6 * len(rows)
    assert gateways.size_bytes(b"provenance:*") - first_bytes < len(rows) / 2
    gateways.commands.clear()
    gateways.live(reading(1, NOW_S)).run()
    assert gateways.commands == [b"BH.RANGE", b"BH.RANGE", b"BH.EXEC"]


@pytest.mark.parametrize("pack", [False, True])
def test_undo_follows_a_shard_move_and_the_latest_values_follow_the_undo(pack):
    scene = Scene("sharded", GatewayConfig(follow_store=True, takes_imports=True, pack=pack))

    def request(message):
        scene.world.inject("sink/endpoint", ToGateway(message))
        scene.run(1.0)
        return scene.world.node("sink/endpoint").answers.pop().body

    def latest():
        return {device.name: device.latest[0].payload for device in scene.ask(Devices(), 0.1)}

    rows = tuple(map(Imported, (reading(1), reading(2, 120.0), reading(3, device="b"))))
    request(CatalogueRequest(0, "begin", "1", DESCRIPTION))
    request(Import(0, rows, import_id="1"))
    scene.offer(reading(1))
    group = scene.world.node("sink/gateway")._client.directory.group_of(slot_of(b"a"))
    scene.do(b"BH.MOVE", b"%d" % slot_of(b"a"), b"g2" if group == "g1" else b"g1", group="ctl")
    assert latest() == {"a": b"\2", "b": b"\3"}
    assert request(CatalogueRequest(0, "undo", "1")) == undo.UndoProgress("undone", removed=2)
    assert latest() == {"a": b"\1"}

    # As if another gateway undid and corrected an import between two rounds of this one.
    scene.run(4.0)
    key = reading(1).key()
    correction = (b"SET", key + b"x", b""), (b"DEL", key + b"x"), (b"SET", key, reading(4).encode())
    scene.do(*Transaction(correction).command(key))
    assert latest() == {"a": b"\4"}


@pytest.fixture
def restore(monkeypatch):
    """Restores one store's keys to another, and calls `meanwhile` after each write of them."""

    def run(backup, gateways, meanwhile=lambda: None):
        async def do(command):
            return Reply(Outcome(gateways.tier.do(*command)))

        async def write_batch(_, batch):
            for command in batch:
                gateways.tier.do(*command)
                meanwhile()

        items = [(key, value, 0) for key, value in backup.tier.items().items()]
        monkeypatch.setattr(online_restore, "read", lambda *_: [Keys(items)])
        asyncio.run(online_restore._fill(SimpleNamespace(store=SimpleNamespace(do=do)), None, write_batch))

    return run


@pytest.mark.parametrize("imported_in", ["backup", "store"])
def test_an_undo_is_refused_during_and_after_a_restore(restore, imported_in):
    imported, live = Gateways(1), Gateways(2)
    imported.import_("1", [Imported(reading(1))]).run()
    live.live(reading(1)).run()
    backup, store = (imported, live) if imported_in == "backup" else (live, imported)
    restore(backup, store, lambda: store.undo("1").run())
    store.import_("1", [])
    assert "kv restore" in store.tier.result(undo.undo_some("1", store=None)).reason
    store.import_("2", map(Imported, (reading(1), reading(2)))).run()
    store.undo("2").run()
    store.assert_holds(reading(1))


def test_an_import_that_begins_during_a_restore_is_permanent(restore):
    backup, store = Gateways(1), Gateways(2)
    backup.live(reading(1)).live(reading(2, 90.0)).run()
    restore(backup, store, lambda: store.import_("1", [Imported(reading(2, 90.0))]).run())
    store.undo("1").run()
    store.assert_holds(reading(1), reading(2, 90.0))


def test_a_restore_must_be_repeated_if_another_ended_meanwhile(restore):
    backup, store = Gateways(1), Gateways(2)
    backup.live(reading(1)).run()
    with pytest.raises(RunFailed, match="--merge"):
        restore(backup, store, lambda: store.tier.do(b"DEL", history.IDENTITY))


def test_a_restore_at_any_step_of_an_undo_is_refused_or_kept(restore):
    backup, refusals = Gateways(), []
    backup.live(reading(1)).run()

    def attempt(gateways):
        try:
            restore(backup, gateways)
        except InputError as error:
            refusals.append(str(error))
        return gateways

    rows = [Imported(reading(1))]
    for store in overtakings(lambda store: store.import_("1", rows), lambda store: store.undo("1"), attempt):
        if refusals:
            assert "import 1 is being undone" in refusals.pop()
            store.assert_holds()
            restore(backup, store)
        store.assert_holds(reading(1))


@pytest.mark.parametrize(("outdated", "can_undo"), [(["c"], False), ([], True)])
def test_an_import_cannot_be_undone_if_its_stored_permit_names_a_gateway_of_0_3_0(outdated, can_undo):
    gateways = Gateways()
    gateways.import_("1", [Imported(reading(1))]).run()

    def store_permit():
        identity = yield (b"GET", history.IDENTITY), ROUTE_BY_KEY
        permit = msgspec.msgpack.encode({"identity": identity, "outdated_gateways": outdated})
        yield (b"SET", history.PREFIX + b"permit:1", permit), ROUTE_BY_KEY

    gateways.tier.result(store_permit())
    # Resuming it after the upgrade changes nothing.
    gateways.import_("1", []).import_("2", [Imported(reading(2))]).run()
    gateways.undo("1").undo("2").run()
    gateways.assert_holds(*([] if can_undo else [reading(1)]))
