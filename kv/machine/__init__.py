"""The key-value state machine: deterministic and multi-version, with expiry and deduplication.

Start at `machine`. It looks a command up in `commands`, and runs it on a `slot` of the `keyspace`.

- Where are the commands? `strings`, `keys`, `reading`, `series`, `usage`, `locks`, `transactions`
- What do they share? `values`, `floats`, `patterns`, `attachments`, and `draft` for atomic writes
- How is the state stored? `records`, `indexes`, and `history` for older versions
- Why is a repeated write safe? `sessions`
- How does log time relate to the date? `dates`, and `refunds` for the logs of release 0.6.0
- When does a write skip reading the old value? `overwrites`
- How does a long command survive a checkpoint? `progress`
- What must be the same on all replicas? `contents`
- How do a slot's records leave and arrive? `moving`
"""

from kv.limits import KEY_BYTES_MAX, VALUE_BYTES_MAX
from kv.machine import attachments, keys, locks, reading, series, strings, transactions, usage  # noqa: F401
from kv.machine.commands import COMMANDS, CommandSpec, keys_of, malformed
from kv.machine.machine import KeyValueMachine
from kv.machine.records import Reference

__all__ = [
    "COMMANDS",
    "KEY_BYTES_MAX",
    "VALUE_BYTES_MAX",
    "CommandSpec",
    "KeyValueMachine",
    "Reference",
    "keys_of",
    "malformed",
]
