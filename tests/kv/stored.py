"""Reads and replaces the records of a machine."""

from kv.state.records import Records, apply
from underlay.store import OrderedMap


def records_of(machine):
    """All records in key order."""
    machine.save()
    return list(machine.records.scan())


def restore(machine, records):
    machine.open(Records(OrderedMap(dict(records))))


def checkpoint(machine):
    """Write the buffered changes to the machine's store, and return them."""
    machine.save()
    changes = machine.records.take_changes()
    apply(machine.records.store, b"", changes.items())
    return changes
