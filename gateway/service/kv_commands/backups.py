"""Backs up a store, without the results of a service's jobs."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from kv import service
from kv.service import Backup, SecureStore, Where
from kv.service.recovery.backup import DEADLINE_S


def backup(
    where: Where, path: Path, *, deadline_s: float = DEADLINE_S, say: Callable[[str], None] | None = None
) -> Backup:
    """Write the keys of a running store to a file, which appears when it is complete.

    It replaces an earlier backup of the same store. Any other backup is renamed to `NAME.kept-N`.
    The results of a service's jobs are left out, because a restored service does not know those jobs.

    The file has every write acknowledged before one instant during the call, and none sent after it. A backup
    that lacks a leader or loses a host starts again, for `deadline_s` after it first failed. Time spent
    copying does not count. `say` is told when the waiting begins, and when a file is kept.
    Raises InputError or RunFailed.
    """
    if not isinstance(where, SecureStore):  # any key may be a user's
        return service.backup(where, path, deadline_s=deadline_s, say=say)

    from gateway.mapreduce.engine.messages import attempt_of_key  # it loads the table reader

    def is_job_result(key: bytes) -> bool:
        return attempt_of_key(key) is not None

    return service.backup(where, path, deadline_s=deadline_s, say=say, omits=is_job_result)
