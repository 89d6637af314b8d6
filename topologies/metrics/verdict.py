"""The verdict on a run, as data.

`topologies.metrics.checks` computes it; docs/reference/results.md defines it.
"""

from __future__ import annotations

import re
from math import inf, isclose
from types import SimpleNamespace
from typing import Literal

import msgspec

from topologies import figures

State = Literal["safe", "degraded", "broken", "not judged"]
STATES: tuple[State, ...] = ("safe", "degraded", "broken", "not judged")
"""From best to worst. A run that is INVALID is not judged."""
Result = Literal["passed", "degraded", "broken", "unknown", "not applicable"]
PROMISES = ("lost", "stored_twice", "out_of_order", "stale", "not_linearizable", "not_recovered")
"""The checks that can find a run broken. The others can only find it degraded."""
EVIDENCE_MAX = 10
PERMANENTLY_DOWN = "permanently down"
"""The detail in the evidence of `unavailable` for a source that never comes back."""


class Evidence(msgspec.Struct, frozen=True):
    """One finding of a check."""

    subject: str
    """An observation's id, a key, a resource, a device or `storage`."""
    start_s: float
    end_s: float
    detail: str
    blame: tuple[str, ...] = ()
    """The faults that can explain it, the most likely first."""


class Check(msgspec.Struct, frozen=True):
    """The result of one check."""

    result: Result
    sentence: str
    count: int | None = None
    """The number of findings. None if the result is `unknown` or `not applicable`."""
    evidence: tuple[Evidence, ...] = ()
    """At most `EVIDENCE_MAX` of the findings."""


class Bottleneck(msgspec.Struct, frozen=True):
    """A link or device, and the share of the time in which it was busy."""

    name: str
    utilisation: float
    peak_utilisation: float
    peak_at_s: float
    """The start of its busiest window."""


class RunVerdict(msgspec.Struct, frozen=True):
    """Whether the system under test kept its promises. The emulator's own accuracy is `run.validity`."""

    state: State = "degraded"
    sentence: str = "The run was not checked."
    checks: dict[str, Check] = {}
    unavailable_s: dict[str, float] = {}
    """Total time by subject: `storage`, or a source whose observations were not on time at the sink."""
    reordered: int = 0
    """Observations that reached the sink after a later one of their sensor, which every design allows."""
    busiest_link: Bottleneck | None = None
    busiest_device: Bottleneck | None = None
    unavailable_max_s: float | None = None
    """The longest single period of `unavailable_s`."""
    reordered_across: int = 0
    """Observations that reached the sink after a later one of another device."""
    overload: str = ""
    """If a backlog does not drain, a clause that names the bottleneck."""
    unmeasured: str = ""
    """The sensors and faults that the measurement window lacks, in words."""

    def named(self, *results: Result) -> tuple[str, ...]:
        """The names of the checks with one of these results."""
        return tuple(name for name, check in self.checks.items() if check.result in results)

    @property
    def causes(self) -> tuple[str, ...]:
        """The checks that decided the state. Empty for a safe run."""
        return self.named("broken") or (*self.named("degraded"), *self.named("unknown"))

    @property
    def promises_kept(self) -> bool:
        """Whether every promise was checked and none was broken, however poor the service was."""
        return bool(self.checks) and not any(name in PROMISES for name in self.named("broken", "unknown"))

    @property
    def row(self) -> dict[str, float | str | None]:
        """The verdict's columns of `summary.csv`."""
        return {figure.name: figure.of(SimpleNamespace(verdict=self)) for figure in figures.Verdict.figures}


class Expectation(msgspec.Struct, frozen=True):
    """One key of a spec's `[expect]`, compared with a run."""

    figure: str
    expected: str
    actual: float | int | str | None
    met: bool

    def __str__(self) -> str:
        actual = self._rounded(self.actual) if isinstance(self.actual, float) else self.actual
        got = "but it could not be computed" if actual is None else f"got {actual}"
        return f"expected {self.figure} {self.expected}, {got}"

    def _rounded(self, value: float) -> float:
        """Round for reading. A value near a limit keeps its digits, so that its side of the limit shows.

        >>> print(Expectation("latency_p99_s", "< 600", 1731.590436, met=False))
        expected latency_p99_s < 600, got 1732
        >>> print(Expectation("delivery_ratio", ">= 0.95", 0.94996, met=False))
        expected delivery_ratio >= 0.95, got 0.94996
        """
        limits = re.findall(r"-?\d[\d.e+-]*", self.expected)
        if any(isclose(value, float(limit), rel_tol=0.01) for limit in limits):
            return round(value, 6)
        if 100 <= abs(value) < inf:
            return round(value)
        return float(f"{value:.3g}")
