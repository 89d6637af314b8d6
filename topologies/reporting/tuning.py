"""The result of `compare --tune` as it is stored and shown. `studies.tuning` computes it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import msgspec

from topologies.comparison_index import read_cases
from topologies.notebook_view import View
from topologies.ranking.contenders import swept_keys
from topologies.ranking.elimination import best_at, worst_kind_first
from topologies.reporting.answer import lorawan, viewers
from topologies.reporting.answer.decision import decide
from topologies.reporting.shown_runs import ShownRun
from topologies.schedule import RunSchedule
from topologies.spec.architectures.program import PROGRAM
from underlay.errors import InputError

FILE = "tuning.json"
FOLDER = "tuned"
"""The subfolder with the comparison of the tuned architectures."""
LIMIT = "Settings that were not tried may do better."
Figures = dict[str, dict[str, tuple[str, str]]]


class FailedChange(msgspec.Struct, frozen=True):
    """A change that was refused, or with which a run crashed."""

    change: str
    problem: str


class TunedArchitecture(msgspec.Struct, frozen=True):
    """The settings that were chosen for one architecture."""

    name: str
    settings: dict[str, Any]
    """Values by dotted key. Empty if nothing beat the defaults."""
    arguments: str
    """The settings as `--set` arguments, quoted for a POSIX shell."""
    changes: tuple[str, ...]
    """The settings in words."""
    prices: tuple[str, ...]
    """Costs and weaker guarantees that the figures may not show."""
    confirmed: bool
    """Whether the settings also beat the defaults on the reported seeds."""
    tried: int | None = None
    """The number of changes that were tried, including the `failures`. Release 0.6.0 did not store it."""
    failures: tuple[FailedChange, ...] = ()

    @property
    def description(self) -> str:
        text = self.name
        if self.tried is not None:
            noun = "change" if self.tried == 1 else "changes"
            text += f" ({self.tried} {noun} tried)"
        text += f": {', '.join(self.changes) or 'unchanged'}."
        if self.prices:
            text += f" Price: {'; '.join(self.prices)}."
        if self.settings and not self.confirmed:
            text += " The fresh seeds do not confirm a gain."
        for failure in self.failures:
            text += f" Could not run with {failure.change}: {failure.problem.rstrip('.')}."
        return text


class Tuning(msgspec.Struct, frozen=True):
    """A comparison of the architectures with the settings that `--tune` chose."""

    headline: str
    seeds: tuple[int, ...]
    """The seeds of the figures."""
    choosing_seeds: tuple[int, ...]
    architectures: tuple[TunedArchitecture, ...]
    figures: Figures
    """The default and the tuned mean, formatted, by figure and architecture."""
    arguments: str | None
    """What replaces `--tune` to repeat all tuned runs. None if variants need separate commands."""

    @property
    def title(self) -> str:
        return (
            f"default → tuned · simulation · means of seeds {self.seeds[0]} to {self.seeds[-1]}, "
            f"chosen on {self.choosing_seeds[0]} to {self.choosing_seeds[-1]}"
        )

    @property
    def headings(self) -> list[str]:
        return ["", *(architecture.name for architecture in self.architectures)]

    def rows(self) -> Iterator[list[str]]:
        """Each figure's label and cells. A value that did not change appears once."""
        for label, values in self.figures.items():
            yield [label, *(" → ".join(dict.fromkeys(pair)) for pair in values.values())]

    def repeats(self) -> list[tuple[str, str]]:
        """The instructions for repeating the tuned runs, each with its arguments."""
        if self.arguments is not None:
            return [("To repeat the tuned runs, replace --tune with:", self.arguments)]
        common = f"--fabric simulation --seeds {len(self.seeds)}"
        return [
            (f"To repeat the runs of {tuned.name}, replace --tune with:", f"{common} {tuned.arguments}")
            for tuned in self.architectures
            if tuned.settings
        ]

    def view(self) -> View:
        notes = [tuned.description for tuned in self.architectures]
        notes.append(LIMIT)
        notes += map(" ".join, self.repeats())
        return View(self.title, [self.headline], headings=self.headings, rows=list(self.rows()), notes=notes)


def read_tuning(folder: Path) -> Tuning | None:
    """None if the comparison in `folder` ran without `--tune`. Raises InputError."""
    try:
        return msgspec.json.decode((folder / FILE).read_bytes(), type=Tuning)
    except FileNotFoundError:
        return None
    except (OSError, msgspec.DecodeError) as error:
        hint = "delete it, or repeat `compare --tune`"
        raise InputError(f"cannot be read: {error}", file=folder / FILE, hint=hint) from error


def tuning_of(runs: Sequence[ShownRun]) -> Tuning | None:
    """None unless these are exactly the runs of one comparison with `--tune`."""
    folder = runs[0].folder.parent
    tuning = read_tuning(folder)
    if tuning and {run.folder for run in runs} == {folder / case.folder for case in read_cases(folder)}:
        return tuning
    return None


def is_worth_tuning(runs: Sequence[ShownRun]) -> bool:
    """Whether these runs are a plain comparison, in which an architecture clearly delivers less."""
    folder = runs[0].folder.resolve().parent
    is_tuned = folder.name == FOLDER and (folder.parent / FILE).exists()
    if is_tuned or (folder / FILE).exists():
        return False
    rows = lorawan.competitors([run.row for run in runs])
    if swept_keys(rows) or any(row.killed for row in rows) or not runs[0].manifest.has_sensors:
        return False
    headline = decide(rows)
    shares = [*worst_kind_first(headline.field, headline.rate), viewers.FRESH]
    if not any(best_at(headline.field, share).beaten for share in shares):
        return False
    folders = {run.name: run.folder for run in runs}
    schedules = map(RunSchedule.read, folders.values())
    return not any(schedule and schedule.architecture == PROGRAM for schedule in schedules)
