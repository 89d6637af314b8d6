"""The key-value state machine: deterministic and multi-version, with expiry and deduplication."""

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
