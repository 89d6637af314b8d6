"""After any sequence of imports, live readings, undos and crashes, the store has what a simple model has."""

import asyncio
from collections import Counter
from functools import partial
from random import Random
from types import SimpleNamespace

import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway import undo
from gateway.catalogue import CatalogueRequest, ImportDescription, ImportedSource
from gateway.delivery.destinations.store import StoreDestination
from gateway.import_writer import UPLOAD_EXPIRY_S, ImportWriter
from gateway.imported import Import, Imported
from gateway.large_observations import Manifest, stored_fingerprint
from gateway.messages import Devices
from gateway.node import Gateway, GatewayConfig
from gateway.registry import Registry
from gateway.retention.census import Census, reading_bytes
from gateway.retention.limits import Retention
from gateway.retention.recording import Recorder
from gateway.retention.slot_access import Sweep
from gateway.retention.sweeper import count_and_delete
from gateway.store_script import run_script
from gateway.undo_safety import begin_with_permit, register_gateway
from gateway.validation import UNNUMBERED
from kv import history
from kv.client import Reply
from kv.operations import Outcome
from kv.service.recovery import online_restore
from kv.service.recovery.backup_file import Keys
from kv.slots import slot_of
from kv.tiers import tier
from kv.transactions import Transaction
from tests.gateway.scene import HOSTS, Scene, ToGateway, client_of
from tests.gateway.scripted_tier import ScriptedTier
from underlay.errors import InputError, RunFailed
from underlay.plan import DevicePlan, NodePlan

NOW_S = 1_800_000_000.0
DESCRIPTION = ImportDescription(
    readings=0, sources=(ImportedSource(schema="", devices=("a", "b"), kinds=()),)
).encode()


def reading(value, t_event=60.0, device="a"):
    return Observation(
        ObservationId(device, UNNUMBERED), "level", t_event, 0.5, msgspec.msgpack.encode(value)
    )


PHOTOGRAPH = reading(b"x" * 62_000, 5.0)


class Gateways:
    """Each task is a gateway of its own, and is repeated until it succeeds. This is also their context."""

    now, unix_now, device = 0.0, NOW_S, "north"

    def __init__(self, seed=0, crash_ratio=0.0):
        self.tier, self.rng, self.crash_ratio = ScriptedTier(), Random(seed), crash_ratio
        self.recorder, self.census = Recorder(enabled=True), Census(self.tier.directory)
        self.commands = []

    def tell(self, message):
        self.tier.on_message(self, "", message)

    def send(self, on_answer, answer):
        on_answer(answer)

    def on_stored(self, ctx):
        pass

    def run(self, steps=100_000):
        """Execute commands in a random order. Those of a crashed task may still be executed later."""
        calls = self.tier.calls
        for _ in range(steps):
            if not calls:
                return
            calls.rotate(self.rng.randrange(len(calls)) if self.rng.random() < 0.3 else 1)
            self.commands.append(calls[0][1][0])
            if self.rng.random() < self.crash_ratio:
                if self.rng.random() < 0.5:
                    self.tier.call(self, calls[0][1], lambda *_: None)
                self.tier.fail()
            else:
                self.tier.step()

    def import_(self, import_id, rows, *, resume=True, peers=()):
        def on_answer(answer):
            if answer.problem and resume:
                self.import_(import_id, rows)

        if import_id:
            identity = self.rng.randbytes(8)
            self.tier.result(
                begin_with_permit(import_id, DESCRIPTION, NOW_S, peers=peers, new_identity=identity)
            )
        ImportWriter(self.tier, Registry(), self, on_answer, Import(0, tuple(rows), import_id=import_id)).run(
            self
        )
        return self

    def live(self, observation):
        def finish(ctx, outcome, problem):
            if outcome != "written":
                self.live(observation)

        entry = SimpleNamespace(key=observation.key(), device=observation.id.device)
        destination = StoreDestination(self.tier, self.recorder, lambda *_: None, takes_imports=True)
        destination.write(self, (entry,), [observation.encode()], finish)
        return self

    def undo(self, import_id):
        def done(ctx, progress):
            if progress is None or (isinstance(progress, undo.UndoProgress) and progress.state != "undone"):
                self.undo(import_id)

        run_script(self, self.tier, undo.undo_some(import_id), done)
        return self

    def sweep(self, keep_bytes=10**9):
        sweep = Sweep(NOW_S, self.rng, clocks=())
        left = self.tier.result(count_and_delete(self.census, Retention(keep_bytes=keep_bytes), sweep))
        return reading_bytes(left).total()

    def size_bytes(self, pattern):
        return sum(len(key) + len(value) for key, value in self.tier.items(pattern).items())

    def assert_holds(self, *observations):
        values = self.tier.items(b"obs:*").values()
        assert Counter(map(stored_fingerprint, values)) == Counter(one.fingerprint() for one in observations)
        for manifest in filter(None, map(Manifest.parse, values)):
            assert all(self.tier.do(b"MGET", *manifest.chunk_keys()))
            assert self.tier.do(b"TTL", manifest.chunk_keys()[-1]) == -1


@pytest.mark.sweep(3, cost=5)
def test_a_random_history_matches_the_model(seed, monkeypatch):
    monkeypatch.setattr(undo, "STEPS_MAX", 3)
    gateways, rng = Gateways(seed, crash_ratio=0.02), Random(seed)
    pool = [reading(value, at_s, device) for device in "ab" for at_s in (60.0, 5e6) for value in (1, 2)]
    pool += [reading(1, NOW_S), PHOTOGRAPH]
    permanent, imports = set(), {}
    for number in range(20):
        action = rng.choices(("import", "interrupted", "undo", "live", "released"), (6, 1, 6, 2, 0.3))[0]
        rows = [Imported(one, copy) for one in rng.sample(pool, 3) for copy in range(rng.choice((1, 1, 2)))]
        if action == "import":
            imports[str(number)] = rows
            gateways.import_(str(number), rows)
        elif action == "interrupted":
            gateways.import_(str(number), rows, resume=False).run(rng.randrange(20))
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
            gateways.import_("", rows)
        gateways.run(rng.choice((0, 8, 20, 100_000)))
        if not gateways.tier.calls:
            gateways.assert_holds(*(row.observation for row in permanent.union(*imports.values())))
    for import_id in imports:
        gateways.undo(import_id)
    gateways.run()
    gateways.assert_holds(*(row.observation for row in permanent))
    assert not gateways.tier.items(b"provenance:*")


def overtakings(prepare, slow, fast):
    """For each command of one task, the outcome if another task runs completely before it."""
    for steps in range(100):
        gateways = Gateways()
        prepare(gateways).run()
        slow(gateways).run(steps)
        held = list(gateways.tier.calls)
        gateways.tier.calls.clear()
        fast(gateways).run()
        gateways.tier.calls += held
        gateways.run()
        yield gateways
        if not held:
            return


@pytest.mark.parametrize("observation", [reading(1, NOW_S), PHOTOGRAPH], ids=["small", "large"])
@pytest.mark.parametrize("route", ["live", "import", "released import"])
def test_a_reading_that_arrives_at_any_step_of_an_undo_is_kept(route, observation):
    rows = [Imported(observation)]

    def arrive(gateways):
        if route == "live":
            return gateways.live(observation)
        return gateways.import_("2" if route == "import" else "", rows)

    tasks = arrive, lambda gateways: gateways.undo("1")
    for order in (tasks, tasks[::-1]):
        for gateways in overtakings(lambda gateways: gateways.import_("1", rows), *order):
            gateways.assert_holds(observation)


@pytest.mark.parametrize("observation", [reading(1), PHOTOGRAPH], ids=["small", "large"])
def test_an_import_that_is_undone_at_any_step_stores_nothing(observation):
    tasks = (
        lambda gateways: gateways.import_("1", [Imported(observation)]),
        lambda gateways: gateways.undo("1"),
    )
    for gateways in overtakings(lambda gateways: gateways, *tasks):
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


def test_claims_are_small_and_cost_a_current_live_reading_one_read():
    gateways, rows = Gateways(), [Imported(reading(n, 60.0 * n)) for n in range(1000)]
    gateways.import_("1", rows).run()
    first_bytes = gateways.size_bytes(b"provenance:*")
    gateways.import_("2", rows).run()
    assert first_bytes < 6 * len(rows)
    assert gateways.size_bytes(b"provenance:*") - first_bytes < len(rows) / 2
    gateways.commands.clear()
    gateways.live(reading(1, NOW_S)).run()
    assert gateways.commands == [b"BH.RANGE", b"MSETNX"]


def test_undo_follows_a_shard_move_and_the_latest_values_follow_the_undo():
    scene = Scene("sharded", GatewayConfig(follow_store=True, takes_imports=True))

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
        monkeypatch.setattr(online_restore, "read", lambda _: [Keys(items)])
        monkeypatch.setattr(online_restore, "_write_batch", write_batch)
        asyncio.run(online_restore._fill(SimpleNamespace(store=SimpleNamespace(do=do)), None))

    return run


@pytest.mark.parametrize("imported_in", ["backup", "store"])
def test_an_undo_is_refused_during_and_after_a_restore(restore, imported_in):
    imported, live = Gateways(1), Gateways(2)
    imported.import_("1", [Imported(reading(1))]).run()
    live.live(reading(1)).run()
    backup, store = (imported, live) if imported_in == "backup" else (live, imported)
    restore(backup, store, lambda: store.undo("1").run())
    store.import_("1", [])
    assert "kv restore" in store.tier.result(undo.undo_some("1")).reason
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


def test_only_imports_after_the_upgrade_of_an_absent_gateway_can_be_undone():
    gateways = Gateways()
    gateways.import_("1", [Imported(reading(1))], peers=["north"]).run()
    register_gateway(gateways, gateways.tier)
    gateways.run()
    gateways.import_("1", [], peers=["north"]).import_("2", [Imported(reading(2))], peers=["north"]).run()
    gateways.undo("1").undo("2").run()
    gateways.assert_holds(reading(1))


def test_an_import_learns_which_gateways_do_not_protect_live_readings():
    peers = {}
    for name in ("new", "old"):
        config = GatewayConfig(peers=("sink",), takes_imports=name == "new")
        make = partial(Gateway, partial(client_of, tier("paxos", HOSTS)), config)
        peers[name] = DevicePlan((NodePlan("gateway", make, 7000),))
    scene = Scene(config=GatewayConfig(peers=tuple(peers), takes_imports=True), more=peers)
    scene.world.inject("sink/endpoint", ToGateway(CatalogueRequest(0, "begin", "1", DESCRIPTION)))
    scene.run(0.5)
    assert "before old had run" in scene.world.node("sink/endpoint").answers.pop().body.undo_refusal.reason
