"""Runs, queries and reconfigures a key-value store on this machine.

Each command of `birdhouse kv` is one function here.

>>> from pathlib import Path
>>> from kv import service
>>> service.serve(Path("birdhouse-kv"), kind="paxos")                   # doctest: +SKIP
>>> service.put(Path("birdhouse-kv"), b"cam3", b"21.5")                 # doctest: +SKIP
>>> service.status({"store1": "127.27.89.1"}).slots                     # doctest: +SKIP
16384
"""

from kv.client.tcp_client import OutcomeUnknown, StoreFailed
from kv.service.changes import join, leave, move, replace
from kv.service.connection import SecureStore, Where
from kv.service.data import delete, get, put, range_, scan
from kv.service.recovery.backup import backup
from kv.service.recovery.backup_file import Backup
from kv.service.recovery.backup_file import verify as verify_backup
from kv.service.recovery.online_restore import restore_online
from kv.service.recovery.refound import Refounding, refound
from kv.service.recovery.restore import restore
from kv.service.serving import serve
from kv.service.status import GroupStatus, ReplicaStatus, StoreStatus, status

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
