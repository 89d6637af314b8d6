"""Finds out when a starting machine is ready, without taking the CPU time that the start needs.

A check of the store costs a TLS handshake with every replica. If each machine repeats that without a pause,
slow replicas do little else, and never elect a leader. So the store is checked only once the gateway is
ready, which knows the replicas' state through its own connections. Checks of the store also back off.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from time import monotonic

from gateway.service.announcement import waiting_for
from kv.service.diagnosis import disk_reports
from kv.service.serving import READY_S
from kv.service.status import StoreStatus
from kv.slots import SLOTS
from underlay.hosting.supervisor import Say
from underlay.retry import RetryPolicy

_RETRY = RetryPolicy(floor_s=0.25, ceiling_s=4.0)
"""Bounds the wait for the store, because the supervisor does nothing else meanwhile."""

WaitForStatus = Callable[[Callable[[StoreStatus], bool], float], StoreStatus | None]
"""Polls the store until the condition holds or the seconds have passed. None if it cannot be asked."""


class Readiness:
    """Says that the machine is ready, or after `READY_S` why it is not.

    `gateway_problem` returns an empty string if the gateway is ready, or if the machine has none.
    """

    def __init__(self, gateway_problem: Callable[[], str], wait_for_status: WaitForStatus, say: Say) -> None:
        self._gateway_problem = gateway_problem
        self._wait_for_status = wait_for_status
        self._say = say
        self._explain_at_s = monotonic() + READY_S
        self._check_at_s = -inf
        self._wait_s = _RETRY.floor_s
        """How long the next check waits for the store, and the pause after it. Each check doubles it."""

    def check(self) -> bool:
        """Return whether the gateway is ready and the store serves all slots. Call it until it is true."""
        if monotonic() < self._check_at_s:
            return False
        must_explain = self._explain_at_s < monotonic()
        problem = self._gateway_problem()
        if problem and not must_explain:
            return False
        status = self._check_store()
        if status is None:
            return False
        if not _serves_all_slots(status):
            problem = waiting_for(status)
        if not problem:
            self._report(status, "ready; Ctrl-C stops it")
            return True
        if must_explain:
            self._explain_at_s = inf  # The reason is shown only once.
            self._report(status, f"not ready yet: {problem}")
        return False

    def _check_store(self) -> StoreStatus | None:
        status = self._wait_for_status(_serves_all_slots, self._wait_s)
        self._check_at_s = monotonic() + self._wait_s
        self._wait_s = _RETRY.backed_off_s(self._wait_s, failures=1)
        return status

    def _report(self, status: StoreStatus, news: str) -> None:
        self._say("\n".join((*disk_reports(status.replicas), news)))


def _serves_all_slots(status: StoreStatus) -> bool:
    return status.slots >= SLOTS
