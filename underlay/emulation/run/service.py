"""Tracks whether a program is ready, and decides when it restarts. Its `Machine` starts and kills it."""

from __future__ import annotations

from math import inf
from typing import Literal, Protocol

from underlay.emulation.run.programs import Program
from underlay.emulation.run.readiness import Probe, probe_of
from underlay.kernel.dilation import monotonic
from underlay.kernel.reactor import Reactor
from underlay.program_service import Readiness

POLL_INTERVAL_S = 0.02
RESTART_DELAY_MAX_S = 30.0
STABLE_S = 10.0
"""After a program has run for this long, its restart delay is reset to the initial value, as in Docker."""
SETTLE_S = 1.0
"""A program without a readiness check has started once it has run for this long, as in supervisord."""
_NEVER = inf
"""The value of a time that is not set."""

State = Literal["starting", "ready", "restarting", "stopped", "exited", "failed"]


class Owner(Protocol):
    """What a service needs of its machine."""

    def holds(self, service: Service) -> bool:
        """Whether a fault keeps the program from running."""

    def restart(self, service: Service) -> None:
        """Start the program again."""

    def timed_out(self, service: Service, problem: str) -> None:
        """The program is not ready in time. Probing goes on."""


def next_delay_s(initial_s: float, last_s: float, ran_s: float) -> float:
    """The back-off after a program has run for `ran_s`. `last_s` is the previous one, or 0."""
    if ran_s >= STABLE_S:
        return initial_s
    return max(initial_s, min(2 * last_s, RESTART_DELAY_MAX_S))


class Service:
    """The state of one program, across its restarts."""

    def __init__(self, program: Program, reactor: Reactor, owner: Owner) -> None:
        plan = program.plan
        self.program = program
        self.name = plan.name
        self.state: State = "stopped"
        self.has_run = False
        self.restarts = 0
        """The number of restarts by the restart policy. Restarts after faults do not count."""
        self._ready = Readiness(plan.ready_port) if plan.ready_port else plan.ready
        self._timeout_s = self._ready.timeout_s if self._ready else inf
        self._reactor = reactor
        self._owner = owner
        self._probe: Probe | None = None
        self._polling = False
        self._started_s = self._deadline_s = self._restart_s = _NEVER
        self._delay_s = 0.0

    @property
    def awaited(self) -> bool:
        """Whether the program is not ready yet, and its readiness timeout has not expired."""
        return self._deadline_s != _NEVER

    @property
    def settling(self) -> bool:
        """Whether the program has no readiness check, and is within `SETTLE_S` of its first start."""
        unchecked = self._ready is None and self.state == "ready" and not self.restarts
        return unchecked and monotonic() < self._started_s + SETTLE_S

    def on_start(self) -> None:
        self._end_probe()
        self.has_run = True
        self._started_s = monotonic()
        self._restart_s = _NEVER
        self.state = "starting" if self._ready else "ready"
        if self._ready:
            self._probe = probe_of(self._ready, self.program)
            # Restarts keep the deadline, or a crash loop would never time out.
            self._deadline_s = min(self._deadline_s, monotonic() + self._timeout_s)
            self._poll_soon()

    def on_exit(self, status: int, *, failed: bool) -> bool:
        """Apply the restart policy. Return whether the program failed before it was ready and stays down."""
        self._check()
        plan = self.program.plan
        ran_s = monotonic() - self._started_s
        self._started_s = _NEVER
        should_restart = plan.restart == "always" or (plan.restart == "on-failure" and status != 0)
        if should_restart:
            self._end_probe()
            self.program.kill()  # Its children may still hold its ports.
            self._delay_s = next_delay_s(plan.restart_delay_s, self._delay_s, ran_s)
            self.state = "restarting"
            self._restart_s = monotonic() + self._delay_s
            self._poll_soon()
        elif failed:
            was_awaited = self.awaited
            self.on_stop()
            self.state = "failed"
            return was_awaited
        else:
            self.state = "exited"  # Probing goes on, because it may have left a daemon or a file.
        return False

    def on_stop(self) -> None:
        """Cancel the probe and any pending restart."""
        self._end_probe()
        self.state = "stopped"
        self._delay_s = 0.0
        self._deadline_s = self._restart_s = _NEVER

    def _poll_soon(self) -> None:
        needs_polling = self._probe is not None or self.state == "restarting"
        if needs_polling and not self._polling:
            self._polling = True
            self._reactor.at(monotonic() + POLL_INTERVAL_S, self._poll)

    def _poll(self) -> None:
        self._polling = False
        if not self._owner.holds(self):
            self._advance()
        elif self.awaited:
            # While a fault holds the program, its readiness timeout keeps starting again.
            self._deadline_s = monotonic() + self._timeout_s
        self._poll_soon()

    def _advance(self) -> None:
        self._check()
        if monotonic() > self._deadline_s:
            self._deadline_s = _NEVER
            if self._probe:
                reason = self._probe.problem
            else:
                reason = "it exited and is waiting to restart"
            self._owner.timed_out(self, f"is not ready after {self._timeout_s:g} s: {reason}")
        elif monotonic() >= self._restart_s:
            self.restarts += 1
            self._owner.restart(self)

    def _check(self) -> None:
        if self._probe and self._probe.passes():
            self._end_probe()
            self._deadline_s = _NEVER
            if self.state == "starting":
                self.state = "ready"

    def _end_probe(self) -> None:
        if self._probe:
            self._probe.close()
            self._probe = None
