"""A command within the limits must not become a write, a reply or a record beyond them."""

import pytest

from kv.admission import prepared
from kv.limits import VALUE_BYTES_MAX
from kv.machine import KeyValueMachine, Reference
from kv.operations import Operation
from kv.steps import finish
from kv.transactions import Transaction
from tests.kv.state.group import Group
from tests.kv.stored import records_of
from underlay.messages import FRAME_BYTES_MAX

LARGEST = b"\xff" * VALUE_BYTES_MAX


def run(machine, *command):
    (operation,) = finish(prepared(machine, [Operation(command, 1, machine.revision + 1)], lambda _: None))
    return machine.execute(operation, 1.0)


def test_a_lock_does_not_copy_a_large_token_to_many_keys():
    machine, keys = KeyValueMachine(), [b"{k}%d" % number for number in range(20)]
    assert "too large" in run(machine, b"BH.LOCK", b"ACQUIRE", LARGEST, b"1000", *keys).failure
    assert machine.revision == 0


def test_mget_does_not_repeat_a_large_value_without_limit():
    machine = KeyValueMachine()
    run(machine, b"@SET", b"k", Reference(bytes(32), VALUE_BYTES_MAX).encode())
    assert len(run(machine, b"MGET", *[b"k"] * 64).value) == 64
    assert "too large" in run(machine, b"MGET", *[b"k"] * 4000).failure


def test_an_error_that_quotes_a_large_argument_fits_a_message():
    with pytest.raises(AssertionError, match="ERR Unsupported option"):
        Group("paxos").do((b"EXPIRE", b"k", b"1", LARGEST))


@pytest.mark.parametrize("read_bytes", [0, 900_000])
def test_the_stored_errors_of_a_transaction_fit_a_message(read_bytes):
    machine = KeyValueMachine()
    run(machine, b"SETRANGE", b"k", b"%d" % read_bytes, b"v")
    commands = ((b"GET", b"k"),) * 2 + ((b"EXPIRE", b"k", b"1", LARGEST[:1000]),) * 1200
    run(machine, *Transaction(commands).command(b"k"))
    assert max(len(value) for _, value in records_of(machine)) < FRAME_BYTES_MAX - 100_000
