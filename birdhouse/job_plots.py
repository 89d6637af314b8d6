"""Plots the result of a job."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from gateway import rules
from gateway.mapreduce.api.job_outputs import check_folder
from gateway.mapreduce.api.job_runs import Outcome
from gateway.mapreduce.compute.unit_watch import KEEP_THE_UNIT
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.query import TIMED, VALUE
from topologies.reporting.charts.images import format_of
from underlay.diagnostics import report
from underlay.errors import InputError
from underlay.support.files import writing

if TYPE_CHECKING:
    from matplotlib.figure import Figure

    from gateway.mapreduce.output.results import Table


def check_plot(path: Path | None, columns: Sequence[str] | None = None, unit: str = "") -> None:
    """Validate the plot options.

    Raises InputError for an unknown suffix, a missing folder, or `columns` or `unit` without a `path`.
    """
    if path is None:
        if columns or unit:
            raise InputError("--plot-column and --plot-unit need --plot FILE")
        return
    format_of(path)
    check_folder(path, "--plot")


def draw(outcome: Outcome, path: Path, columns: Sequence[str] = (), unit: str = "") -> None:
    """Plot a result as lines over time or bars by key."""
    check_plot(path)
    from topologies.reporting.charts.job_chart import save_figure

    figure = figure_of(outcome, columns, unit, path)
    with writing(path):
        problem = save_figure(figure, path)
        if problem:
            report([rules.MISSING_FONT(problem)])


def figure_of(outcome: Outcome, columns: Sequence[str], unit: str, path: Path | None = None) -> Figure:
    """The plot of a result. Unless it is meant for a file at `path`, pyplot manages it."""
    from topologies.reporting.charts.job_chart import job_figure

    result = outcome.result
    heading = ""
    if outcome.source:
        heading = str(outcome.source.parameters.get("value", ""))
    figure = job_figure(
        outcome.name,
        with_labels(result.table(), outcome),
        result.window_s,
        columns=columns,
        units=result.kind_units,
        column_units=result.units,
        reading_columns=reading_columns(outcome),
        unit=unit,
        timezone=result.timezone,
        heading=heading,
        with_truth=bool(outcome.differences),
        for_display=path is None,
    )
    if figure is None:
        raise InputError(f"the result of {outcome.name} has no numbers to plot", file=path)
    return figure


def with_labels(table: Table, outcome: Outcome) -> Table:
    """Rows of the result, with the devices of a run named as in its spec."""
    if not outcome.device_labels:
        return table
    from topologies.reporting.device_labels import DeviceLabels

    return DeviceLabels(outcome.device_labels).in_table(table)


def reading_columns(outcome: Outcome) -> list[str]:
    """The result columns that keep the unit of the readings, such as a mean but not a count."""
    if not outcome.source:
        return []
    operator = load(outcome.source).operator
    if not isinstance(operator, Grouping):
        return []
    return [
        column.name
        for column in operator.columns
        if column.value in (VALUE, TIMED) and type(column.aggregate) in KEEP_THE_UNIT
    ]
