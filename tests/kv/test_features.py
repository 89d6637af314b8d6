"""No replica executes a command that another might execute differently."""

from random import Random
from unittest.mock import Mock

import msgspec
import pytest

from kv.client import Client, Static
from kv.features import Features, Level, Levels, level_of
from kv.machine import COMMANDS, KeyValueMachine
from kv.messages import Submit
from kv.operations import OK, Operation, UnknownFormat
from kv.paxos.execution import Execution
from kv.paxos.messages import Member, PaxosEntry
from kv.server import Server
from kv.sharding.config import Configuration
from kv.sharding.controller import ControllerMachine
from kv.sharding.machine import ShardMachine
from kv.sharding.messages import SlotPart
from kv.tiers import tier
from kv.transactions import EXEC, Transaction, without_ranges
from tests.kv.simulated_tier import HOSTS, ask, leader, running
from underlay.store import OrderedMap

SET = (b"SET", b"a", b"1")
WITH_RANGES = Transaction((SET,), watched_ranges=((b"a", b"b", 0),)).command(b"a")
FROM_THE_FUTURE = EXEC, b"a", msgspec.msgpack.encode([[SET], [], [], "a new field"])

COMMANDS_OF_0_3_0 = """
    @COMPACT @GETSET @PSETEX @READ @REFUSE @SET @SETEX @SETNX @WRITE APPEND BH.COUNT BH.COUNTSERIES BH.EXEC
    BH.GET BH.GETAT BH.KEYS BH.LOCK BH.PUT BH.RANDOMKEY BH.RANGE BH.READ BH.READSERIES BH.REVISION BH.SLOTS
    BH.VERSION DBSIZE DECR DECRBY DEL DELEX DELIFEQ DIGEST EXISTS EXPIRE EXPIREAT EXPIRETIME FLUSHALL FLUSHDB
    GET GETDEL GETEX GETRANGE GETSET INCR INCRBY INCRBYFLOAT KEYS MGET MSET MSETNX PERSIST PEXPIRE PEXPIREAT
    PEXPIRETIME PSETEX PTTL RENAME RENAMENX SCAN SET SETEX SETNX SETRANGE STRLEN TOUCH TTL TYPE UNLINK
"""


class OneOldHost(Features):
    level = Level.FIRST

    def levels(self):
        return Levels(Level.FIRST, {"barn": Level.ANNOUNCED, "shed": Level.FIRST})


def test_every_command_that_is_newer_than_0_3_0_has_a_level():
    at_first_level = {name.decode() for name in COMMANDS if level_of((name,)) == Level.FIRST}
    assert at_first_level == set(COMMANDS_OF_0_3_0.split())


def test_the_log_has_no_field_without_a_level():
    """If this fails, add a level as `kv.features` describes."""
    logged = (PaxosEntry, Member, Operation, Transaction, SlotPart, Configuration)
    assert [len(struct.__struct_fields__) for struct in logged] == [3, 2, 3, 3, 4, 3]
    assert all(struct.__struct_config__.forbid_unknown_fields for struct in logged)


def test_a_transaction_has_the_level_of_its_newest_part():
    assert level_of(Transaction((SET,), watched=((b"a", 1),)).command(b"a")) == Level.FIRST
    assert level_of(Transaction((SET, (b"BH.EXPIRING", b"a"))).command(b"a")) == Level.BLOCKS
    assert level_of(WITH_RANGES) == Level.BLOCKS
    assert without_ranges(WITH_RANGES) == Transaction((SET,)).command(b"a")


@pytest.mark.parametrize(
    ("level", "allowed"),
    [
        (Level.FIRST, 1),
        (Level.BLOCKS, 2),
        (Level.ANNOUNCED, 2),
        (Level.STEADY_TIME, 3),
        (Level.FINAL_EXPIRY, 4),
    ],
)
def test_a_command_is_allowed_from_its_own_level_on(level, allowed, monkeypatch):
    monkeypatch.setattr(Features, "level", level)
    monkeypatch.setattr(Features, "levels", lambda _: Levels(level, {"shed": level}))
    commands = (SET, WITH_RANGES, (b"@LEAD", b"0"), (b"@FINAL",))
    codes = [Features().refusal(command).partition(" ")[0] for command in commands]
    assert codes == [""] * allowed + ["TRYAGAIN"] * (len(commands) - allowed)
    assert Features().levels().obstacle(level) == ""


def test_a_client_does_not_send_a_command_above_the_level():
    client = Client(Static(("barn/g1",)), features=OneOldHost())
    ctx = Mock(now=0.0, rng=Random(1))
    replies = []
    client.call(ctx, WITH_RANGES, lambda _, reply: replies.append(reply.outcome))
    client.on_timer(ctx, ctx.set_timer.call_args.args[0])
    ctx.send.assert_not_called()
    (outcome,) = replies
    assert not outcome.executed
    assert outcome.failure.endswith("upgrade shed (release 0.3.0)")


@pytest.mark.parametrize("kind", ["paxos", "sharded"])
def test_a_leader_logs_nothing_that_a_replica_would_not_understand(kind, monkeypatch):
    monkeypatch.setattr(Server, "features", OneOldHost())
    made = tier(kind, HOSTS, groups=1)
    world = running(made)
    world.run_until(5.0)
    address = leader(world, made.groups["g1"]).leader
    commands = (WITH_RANGES, (b"BH.COMPACT", b"1"), FROM_THE_FUTURE, (b"SETNX", b"a", b"2"))
    ranges, compact, future, other = ask(world, address, Submit(1, tuple(map(Operation, commands)))).outcomes
    for outcome in (ranges, compact):
        assert not outcome.executed
        assert outcome.failure.endswith("upgrade shed (release 0.3.0)")
    assert future.failure == "ERR syntax error"
    assert other.value == 1  # neither transaction has set the key


def encoded(*fields):
    return msgspec.msgpack.encode(fields)


NEW_CONFIGURATION = encoded(*msgspec.structs.astuple(Configuration(number=1)), "a new field")


def shard():
    return ShardMachine("g1", KeyValueMachine())


@pytest.mark.parametrize(
    ("make_machine", "entry"),
    [
        (KeyValueMachine, encoded(1.0, [[SET]], [], "a new field")),
        (KeyValueMachine, encoded(1.0, [[SET, 0, 0, "a new field"]])),
        (KeyValueMachine, encoded(1.0, [], [["a/g1", 1, "a new field"]])),
        (KeyValueMachine, encoded(1.0, [[FROM_THE_FUTURE]])),
        (KeyValueMachine, encoded(1.0, [[(b"@WRITE", b"a", msgspec.msgpack.encode({}), *FROM_THE_FUTURE)]])),
        (KeyValueMachine, encoded(1.0, [[(b"@NEW", b"a")]])),
        (shard, encoded(1.0, [[(b"@new",)]])),
        (shard, encoded(1.0, [[(b"@config", NEW_CONFIGURATION)]])),
        (ControllerMachine, encoded(1.0, [[(b"@new",)]])),
        (ControllerMachine, encoded(1.0, [[(b"@found", NEW_CONFIGURATION)]])),
    ],
)
def test_a_replica_stops_before_an_entry_that_it_does_not_fully_know(make_machine, entry):
    execution = Execution(make_machine())
    execution.bootstrap(OrderedMap(), (Member("a/g1", 1),))
    with pytest.raises(UnknownFormat, match="upgrade this host"):
        list(execution.step(1, lambda _: entry))
    assert (execution.applied, execution.machine.revision) == (0, 0)


def test_a_mistake_of_a_client_in_the_log_stops_no_replica():
    machine = KeyValueMachine()
    for mistake in ((b"NOSUCH", b"a"), (EXEC, b"a", b"\xc1"), (EXEC, b"a", encoded("text"))):
        assert machine.execute(Operation(mistake), 1.0).failure.startswith("ERR")
    assert machine.execute(Operation(SET), 1.0) == OK
