"""Chooses the charts of a sweep, for comparisons, campaigns and notebooks. `charts.sweeps` draws them.

It needs only `RunRow`s. Like the answer, the charts use the valid runs with the most victims of `--kill`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from math import inf

from topologies import figures
from topologies.formats import age, battery_life, seconds
from topologies.ranking import contenders as by
from topologies.ranking.contenders import Contender, Criterion, RunRow
from topologies.reporting.answer import programs
from topologies.reporting.answer.decision import decide, deciding_criteria
from topologies.reporting.answer.phrases import noun_of
from topologies.reporting.answer.scope import objections
from topologies.reporting.answer.sweep import Outcome, points_of, values_of
from topologies.reporting.charts.palette import Palette
from topologies.reporting.charts.sweep_axes import Axis
from topologies.reporting.charts.sweeps import Cell, Curves, Panel, WinnerMap
from topologies.reporting.key_figures import entries
from topologies.reporting.swept_keys import key_words, settings_words
from topologies.reporting.swept_values import are_numbers
from topologies.statistics.estimates import Estimate
from underlay.errors import unknown
from underlay.wording import counted

CHARTS_MAX = 24
"""In one page."""
_PRIORITY_MAX = 2
"""Less important rows of the short table get no chart by default."""


def chosen_figure(
    name: str,
    also_known: Sequence[str] = (),
    own: Mapping[str, Sequence[str]] | None = None,
    *,
    plain: bool = False,
) -> Criterion:
    """The numeric column of `summary.csv` that `--figure` names. `own` has the devices of programs' figures.

    The name of such a figure stands for its median. Raises InputError, whose hint may also suggest the names
    in `also_known`, unless the network is `plain`.
    """
    own_columns = {figure: programs.criterion(figure, "median") for figure in own or {}}
    own_columns |= programs.own_criteria(own or {})
    if name in own_columns:
        return own_columns[name]
    numeric = [
        key
        for key, column in figures.COLUMNS.items()
        if column.unit is not figures.NOTE and not column.unit.words
    ]
    column = figures.named(name)
    if column is None or column.name not in numeric:
        traffic = ["bytes_on_air", "queue_dropped"]
        raise unknown(
            "figure", name, [*own_columns, *(traffic if plain else [*also_known, *numeric])], "--figure"
        )
    kind = name.removeprefix(column.name)
    return by.compared(column, column.label.format(deadline="the deadline", kind=kind) or name, kind)


class Sweep:
    """The charts of runs whose settings differ. There are none if no key varies or no run is valid.

    `figure` is a column of `summary.csv` that replaces the default figures. `architectures` fixes the order
    of the colours, if the page also shows some that `rows` lacks.
    """

    def __init__(
        self, rows: Sequence[RunRow], figure: str | None = None, architectures: Sequence[str] = ()
    ) -> None:
        self.axes = [Axis(key, values_of(rows, key)) for key in by.swept_keys(rows)]
        # Curves run along the first numeric key.
        self.axes.sort(key=lambda axis: not are_numbers(axis.values))
        self._own = programs.own_figures(rows)
        self._figure = figure
        self._headline = decide(rows)
        self._runs = [run for run in rows if not run.invalid and run.k == self._headline.victim_count]
        objected = self._headline.ranks and any(
            objections([run for run in rows if run.k == self._headline.victim_count])
        )
        self._is_ranked = self._headline.winner is not None and not objected
        # With one architecture, the values of the second key take the place of the architectures.
        self._series_axes = self.axes[1:2] if len({run.name for run in rows}) == 1 else []
        self.series = list(dict.fromkeys([*architectures, *map(self._series_of, rows)]))
        self.palette = Palette(self.series)

    def main_panels(self) -> list[Panel]:
        """What an image file or a notebook shows: the chosen figure, else the maps, else all curves."""
        if self._figure:
            return list(self.curves())
        return list(self.maps()) or list(self.curves())

    def maps(self) -> Iterator[Panel]:
        """The winner over the first two keys, for each combination of the others."""
        points = points_of(self._headline)
        if len(self.axes) < 2 or not points or not self._is_ranked:
            return
        x, y, *others = self.axes
        rate = self._headline.rate
        competitors = len({run.name for run in self._runs})
        for suffix, runs in self._slices(others):
            outcomes = {
                (x.place(settings), y.place(settings)): outcome
                for settings, outcome in points
                if all(axis.place(settings) == axis.place(runs[0].settings) for axis in others)
            }
            cells = {}
            for place in product(range(len(x.values)), range(len(y.values))):
                outcome = outcomes.get(place, Outcome("incomplete"))
                cells[place] = Cell(outcome.words(competitors), outcome.leaders)
            yield WinnerMap(f"Winner by {noun_of(rate, rate)}{suffix}", cells, x, y)

    def curves(self) -> Iterator[Panel]:
        """Each figure against the first key, for each combination of the others."""
        if not self.axes or not self._runs:
            return
        x, *others = self.axes
        for figure in self._figures():
            is_time = figure.format in (seconds, age, battery_life)
            unit = figures.RATIO if figure.share else figures.Unit("s" if is_time else "", figure.format)
            noun = key_words(figure.noun) if "_" in figure.noun else figure.noun
            title = figure.noun if programs.is_own(figure, self._runs) else noun[:1].upper() + noun[1:]
            panels = {}
            for suffix, runs in self._slices(others[len(self._series_axes) :]):
                series = by.grouped(runs, self._series_of)
                panels[suffix] = {name: _estimates(its_runs, x, figure) for name, its_runs in series}
            scale = [point for lines in panels.values() for line in lines.values() for point in line.values()]
            for suffix, lines in panels.items():
                yield Curves(title + suffix, lines, x, unit, scale)

    def _figures(self) -> list[Criterion]:
        if not self._figure:
            return self._default_figures()
        if self._figure in self._own:
            return programs.main_criteria(self._runs, self._figure)
        return [chosen_figure(self._figure, own=self._own, plain=programs.are_plain(self._runs))]

    def _default_figures(self) -> list[Criterion]:
        """The rate, the figures that decide a winner, important rows of the short table, and own figures."""
        own = []
        has_faults = any(run.facts.devices_hit for run in self._runs)
        for name in self._own:
            main = programs.main_criteria(self._runs, name)
            gap = programs.criterion(name, "gap_max_s")
            own += [*main, gap] if has_faults and main and main[-1].key != gap.key else main
        if programs.are_plain(self._runs):
            return own or [by.compared(figures.Delivery.queue_dropped, figures.Delivery.queue_dropped.label)]
        headline = self._headline
        rate = headline.rate
        noun = "on-time rate among survivors" if rate is by.SURVIVORS else noun_of(rate, rate)
        chosen = {rate.key: rate._replace(noun=noun)}
        known = {figure.key: figure for figure in (by.BYTES, *deciding_criteria(headline))}
        for entry in sorted(entries(headline.field, []), key=lambda entry: entry.priority):
            column = figures.named(entry.key)
            if entry.priority > _PRIORITY_MAX or entry.key in chosen:
                continue
            if entry.key in known and not known[entry.key].kind:
                chosen[entry.key] = known[entry.key]._replace(noun=entry.label)
            elif column and column.better and column.label and not column.rare:
                chosen[entry.key] = chosen_figure(entry.key)
        if any(run.facts.battery_life_s for run in self._runs):
            chosen[by.BATTERY_LIFE.key] = by.BATTERY_LIFE
        # The table has a row for each flow, but `summary.csv` has only their total.
        goodput = by.compared(figures.Flows.flow_goodput_kbps, "goodput of all flows")
        return [figure for figure in (*chosen.values(), goodput, *own) if by.ranked(headline.field, figure)]

    def _series_of(self, run: RunRow) -> str:
        words = settings_words({axis.key: run.settings[axis.key] for axis in self._series_axes})
        return words if run.facts.plain else words or run.name

    def _slices(self, fixed: Sequence[Axis]) -> list[Contender]:
        """Group the runs by the values of these keys. A group's name is the end of its chart's title."""

        def suffix(run: RunRow) -> str:
            text = "".join(", " + settings_words({axis.key: run.settings[axis.key]}) for axis in fixed)
            return f"{text}, {counted(run.k, 'machine')} down" if run.k else text

        return by.grouped(self._runs, suffix)


def _estimates(runs: Sequence[RunRow], x: Axis, figure: Criterion) -> dict[int, Estimate]:
    """The estimate at each place of the axis that has the figure."""
    estimates = {}
    for point in by.grouped(runs, lambda run: repr(run.settings[x.key])):
        if point.having(figure):
            estimates[x.place(point.runs[0].settings)] = point.estimate(figure) or Estimate(inf, inf, inf)
    return estimates
