"""Finds out whether a store keeps data outside its nodes' folders.

The checker assumes that a store starts empty. A value from an earlier stage or test looks like a violation,
and the history cannot tell the two apart. So after a violation, the store is started once more with empty
folders, and is only read. Whatever it finds then has survived somewhere else.
"""

from __future__ import annotations

from contextlib import ExitStack, suppress
from pathlib import Path

from topologies.store_testing.cluster import Cluster
from topologies.store_testing.fleet import Fleet
from topologies.store_testing.process import DATA_VARIABLE
from topologies.store_testing.progress import await_init
from topologies.store_testing.results import Problem, StageFailed
from topologies.store_testing.settings import Settings


def find_leftover(settings: Settings, folder: Path, key: int) -> Problem | None:
    """Read `key` and key 0 in a new cluster. None if they are empty, or if the store does not answer."""
    with ExitStack() as resources, suppress(StageFailed):
        cluster = Cluster(settings, folder, resources, Fleet(), 0)
        workload = cluster.workload
        await_init(cluster)
        workload.unread_keys = sorted({0, key})
        workload.running = True
        cluster.run_until(lambda: not workload.unread_keys, settings.patience_s)
    # Clients write only once all keys are read. The wait ends in that step, before any process gets a write.
    for call in workload.answered:
        value = call.read_json or ""
        # Clients write positive integers. Another value, such as 0 for a missing key, is simply wrong.
        if value.isdecimal() and int(value) > 0:
            message = (
                "the store does not start empty: new processes with empty folders "
                f"found the value {value} in key {call.key} before any write"
            )
            hint = (
                f"keep each node's files in the folder ${DATA_VARIABLE}; "
                "files elsewhere survive from earlier stages and tests, so the calls cannot be checked"
            )
            return Problem("not-empty", message, hint)
    return None
