"""Compares two runs: their settings, their metrics, and the first difference in their traces.

If one run is simulated and the other emulated, the main metrics are checked against tolerance bands.
"""

from __future__ import annotations

from itertools import zip_longest
from pathlib import Path
from typing import Any

import msgspec

from topologies.formats import cell_text
from topologies.manifest import LATE_BUT_COUNTED, Manifest
from topologies.metrics.summary import Summary, read_summary
from topologies.notebook_view import Displayed, View
from topologies.rules import runs as rules
from underlay.diagnostics import Diagnostic, texts

_UNCOMPARED = ("schema", "command", "verdict", "has_own_protocol", "is_own_program", "diagnostics", "ignore")
_PARITY = {True: "within", False: "OUTSIDE", None: ""}
_UNRELIABLE = "the run is INVALID, so its figures are unreliable"
_FILE = " (SHA-256)"
_CHANGE_CHARACTERS_MAX = 400


class Change(msgspec.Struct, frozen=True):
    """One column of `summary.csv` in both runs. None means infinite or undefined."""

    name: str
    a: float | None
    b: float | None
    relative: float | None
    """(b - a) / |a|, or None if undefined."""
    within: bool | None = None
    """Whether the values are within tolerance. None if there is no band or the fabrics are the same."""


class Setting(msgspec.Struct, frozen=True):
    """A manifest field that differs between the runs."""

    name: str
    a: Any
    b: Any

    def __str__(self) -> str:
        """The change for people. Long values, such as every device's sensors, are left out."""
        change = f"{self.a} → {self.b}"
        return f"{self.name}: {change if len(change) <= _CHANGE_CHARACTERS_MAX else 'changed (see --json)'}"


class Diff(Displayed, msgspec.Struct, frozen=True):
    """The differences between two runs."""

    a: str
    b: str
    settings: tuple[Setting, ...]
    changes: tuple[Change, ...]
    """All metrics, the largest relative change first."""
    same_trace: bool
    first_difference: int | None
    """Line of the traces, counted from 1; None if they are the same."""
    across_fabrics: bool
    warnings: tuple[str, ...] = ()
    """The texts of `diagnostics`."""
    diagnostics: tuple[Diagnostic, ...] = ()
    """One for each run that is invalid."""

    def _view(self) -> View:
        changes = [change for change in self.changes if change.a != change.b or change.within is not None]
        differing = sum(change.a != change.b for change in changes)
        if self.same_trace:
            traces = "are the same"
        else:
            traces = f"first differ at line {self.first_difference}"
        answer = [f"Figures that differ: {differing} of {len(self.changes)}. The traces {traces}."]
        answer += map(str, self.settings)
        outside = [f"Outside the parity band: {change.name}." for change in changes if change.within is False]
        view = View(f"{self.a} → {self.b}", answer, outside, diagnostics=self.diagnostics)
        return view.with_table([self._row(change) for change in changes])

    def _row(self, change: Change) -> dict[str, str]:
        relative = "" if change.relative is None else f"{100 * change.relative:+.1f} %"
        row = {"figure": change.name, "a": cell_text(change.a), "b": cell_text(change.b), "change": relative}
        if self.across_fabrics:
            return row | {"parity": _PARITY[change.within]}
        return row


def diff(a: Path, b: Path) -> Diff:
    """Compare two run folders. Raises InputError if either is not a run folder."""
    manifest_a = Manifest.read(a)
    manifest_b = Manifest.read(b)
    across = manifest_a.chosen.fabric != manifest_b.chosen.fabric
    line = _first_difference(a / "trace.jsonl", b / "trace.jsonl")
    invalid = tuple(
        rules.INVALID_RUN(_UNRELIABLE if manifest.is_unreliable else LATE_BUT_COUNTED, file=folder)
        for folder, manifest in ((a, manifest_a), (b, manifest_b))
        if manifest.verdict.validity == "invalid"
    )
    return Diff(
        a=str(a),
        b=str(b),
        settings=_settings(manifest_a, manifest_b),
        changes=_changes(read_summary(a), read_summary(b), across),
        same_trace=line is None,
        first_difference=line,
        across_fabrics=across,
        warnings=texts(invalid),
        diagnostics=invalid,
    )


def within_band(name: str, a: float | None, b: float | None) -> bool | None:
    """Whether two fabrics' values of a number agree; None for a number without a band.

    Delivery +-2 points, latency p50 10 % or 5 ms, p99 20 %, bytes 10 %.

    >>> within_band("latency_p50_s", 0.010, 0.014), within_band("latency_p99_s", 1.0, 1.3)
    (True, False)
    """
    if name not in _BANDS:
        return None
    if a is None or b is None:
        return a is b
    absolute, relative = _BANDS[name]
    tolerance = max(absolute, relative * max(abs(a), abs(b)))
    return abs(a - b) <= tolerance + 1e-12


# The absolute and the relative tolerance of each figure. The wider one applies.
_BANDS = {
    "delivery_ratio": (0.02, 0.0),
    "delivery_ratio_ever": (0.02, 0.0),
    "storage_delivery_ratio": (0.02, 0.0),
    "latency_p50_s": (0.005, 0.10),
    "latency_p99_s": (0.0, 0.20),
    "bytes_on_air": (0.0, 0.10),
    "bytes_per_delivered": (0.0, 0.10),
}


def _normalise_links(links: list[dict[str, Any]]) -> None:
    """Reset the fields in which the links of two runs may differ without any meaning."""
    if any(link["duty_cycle_ratio"] is None for link in links):  # an older run, which did not record these
        for link in links:
            link.update(duty_cycle_ratio=None, back=None, other_keys=())
    for link in links:
        if link["duty_cycle_ratio"] in (None, 1) or not link["duty_cycle_period_s"]:
            link["duty_cycle_period_s"] = 0.0  # It has no effect, or an older run did not record it.


def _settings(a: Manifest, b: Manifest) -> tuple[Setting, ...]:
    before = msgspec.to_builtins(a)
    after = msgspec.to_builtins(b)
    _normalise_links([*before["links"], *after["links"]])
    del before["chosen"]["reason"], after["chosen"]["reason"]  # prose, which differs between releases
    hashes_before = before.pop("inputs")
    hashes_after = after.pop("inputs")
    # Each input file of both runs becomes a setting, whose value is the start of its hash.
    for name in hashes_before:
        if name in hashes_after:
            before[name + _FILE] = hashes_before[name][:8]
            after[name + _FILE] = hashes_after[name][:8]
    differing = [name for name in before if name not in _UNCOMPARED and before[name] != after[name]]
    settings = []
    for name in differing:
        old, new = before[name], after[name]
        if name in (
            "devices",
            "links",
            "notes",
            "sample_sources",
        ):  # The whole network is too long to show twice.
            settings.append(Setting(name, f"{len(old)} {name}", f"{len(new)} {name}, changed"))
        else:
            settings.append(Setting(name, old, new))
    return tuple(settings)


def _changes(a: Summary, b: Summary, across_fabrics: bool) -> tuple[Change, ...]:
    before, after = a.row, b.row
    changes = []
    for name in before | after:
        value, other = before.get(name), after.get(name)
        if isinstance(value, str | bool) or isinstance(other, str | bool) or name == "seed":
            continue
        relative = None
        if value and other is not None:
            relative = (other - value) / abs(value)
        within = within_band(name, value, other) if across_fabrics else None
        changes.append(Change(name, value, other, relative, within))
    return tuple(sorted(changes, key=_importance))


def _importance(change: Change) -> tuple[bool, float]:
    appeared = (change.a is None) != (change.b is None)
    # Figures that only one run has come first, and then the largest relative changes.
    return not appeared, -abs(change.relative or 0.0)


def _first_difference(a: Path, b: Path) -> int | None:
    with a.open("rb") as before, b.open("rb") as after:
        for number, (left, right) in enumerate(zip_longest(before, after), 1):
            if left != right:
                return number
    return None
