"""Primary/backup replication with a view service that assigns the roles (docs/algorithms/primary-backup.md).

Start at `replica`, which switches between the roles.

- Who becomes primary? `views`, by the rule in `view_change`
- How is an entry replicated and stored? `primary`, `peer`, `backup`, `journal`
- When may the primary read alone? `lease`
- Which messages and timeouts are there? `messages`, `settings`
"""

from __future__ import annotations

from collections.abc import Callable

from kv.primary_backup.replica import PrimaryBackup
from kv.primary_backup.settings import Settings
from kv.primary_backup.views import ViewService
from kv.replication import Machine, Owner
from underlay.node import Address

__all__ = ["PrimaryBackup", "Settings", "ViewService", "primary_backup"]


def primary_backup(
    views: Address, settings: Settings | None = None
) -> Callable[[Owner, Machine], PrimaryBackup]:
    """Replicate with the view service at `views`: `Server("g1", primary_backup("store1/views"), machine)`."""
    return lambda owner, machine: PrimaryBackup(owner, machine, views, settings)
