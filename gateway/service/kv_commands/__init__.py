"""Runs, queries and reconfigures a key-value store on this machine.

Each command of `birdhouse kv` is one function here. They treat a packed reading as a key.

>>> from pathlib import Path
>>> from birdhouse import kv
>>> kv.serve(Path("birdhouse-kv"), kind="paxos")                   # doctest: +SKIP
>>> kv.put(Path("birdhouse-kv"), b"cam3", b"21.5")                 # doctest: +SKIP
>>> kv.status({"store1": "127.27.89.1"}).slots                     # doctest: +SKIP
16384
"""

from gateway.service.kv_commands.backups import backup
from gateway.service.kv_commands.keys import delete, get, range_, scan
from gateway.service.kv_commands.online_restore import restore_online
from kv.service import (
    Backup,
    GroupStatus,
    OutcomeUnknown,
    Refounding,
    ReplicaStatus,
    SecureStore,
    StoreFailed,
    StoreStatus,
    Where,
    join,
    leave,
    move,
    put,
    refound,
    replace,
    restore,
    serve,
    status,
    verify_backup,
)

__all__ = [
    "Backup",
    "GroupStatus",
    "OutcomeUnknown",
    "Refounding",
    "ReplicaStatus",
    "SecureStore",
    "StoreFailed",
    "StoreStatus",
    "Where",
    "backup",
    "delete",
    "get",
    "join",
    "leave",
    "move",
    "put",
    "range_",
    "refound",
    "replace",
    "restore",
    "restore_online",
    "scan",
    "serve",
    "status",
    "verify_backup",
]
