"""Runs, queries and reconfigures a key-value store on this machine, whatever its keys mean.

Start at `service`, the desired state of a store. `bootstrap` creates it, `changes` edits it, and `serving`
applies it.

- How is a host replaced, and which names are free? `replacement`, `layout_check`
- Who may use it? `access`
- How do commands reach a running store? `connection`, `data`
- Is it healthy, and if not, why? `status`, `diagnosis`
- What guards against damaged or outdated disks? `hosting`, `scrubbing`, `view_copy`
- Do its replicas agree, and where is the data of one that did not? `checking`, `archive`
- How is it backed up and restored? `recovery`
"""

from kv.client.tcp_client import OutcomeUnknown, StoreFailed
from kv.service.changes import join, leave, move, replace
from kv.service.checking import GroupCheck, check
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
    "GroupCheck",
    "GroupStatus",
    "OutcomeUnknown",
    "Refounding",
    "ReplicaStatus",
    "SecureStore",
    "StoreFailed",
    "StoreStatus",
    "Where",
    "backup",
    "check",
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
