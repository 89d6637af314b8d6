"""Loads the folders of runs and comparisons."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from topologies import comparison_index
from topologies.comparison_index import CaseRecord as CaseRecord  # noqa: PLC0414
from topologies.explaining.why import Why
from topologies.figures import is_latency
from topologies.formats import csv_text, short_key
from topologies.manifest import Manifest
from topologies.metrics import Summary, SurvivalCurve, read_summary
from topologies.metrics.survivability import survivability
from topologies.metrics.verdict import RunVerdict
from topologies.notebook_view import Chart, Displayed, View, data_frame
from topologies.reporting.diagnostics import diagnostics_of
from topologies.reporting.robustness import Robustness, read_robustness
from topologies.reporting.shown_runs import ShownRun, shown_runs
from topologies.reporting.tuning import FOLDER as TUNED_FOLDER
from topologies.reporting.tuning import Tuning, read_tuning
from topologies.samples import read_samples
from topologies.study_folders import refuse_study
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError, unknown
from underlay.support.files import writing
from underlay.tracing.trace import Record, read_trace

if TYPE_CHECKING:
    from topologies.job_results import JobResult
    from topologies.ranking.contenders import RunRow

Row = dict[str, Any]
"""Values by column. pandas, polars and csv accept a list of such rows."""


class Run(Displayed):
    """The folder of one run."""

    BASELINE = "no-controller"
    """The subfolder that `roaming.baseline` adds."""

    def __init__(self, folder: Path | str) -> None:
        self.folder = Path(folder)

    def __repr__(self) -> str:
        return f"Run({str(self.folder)!r})"

    @cached_property
    def manifest(self) -> Manifest:
        """The run's description. Raises InputError if the folder is not a run folder."""
        return Manifest.read(self.folder)

    @cached_property
    def summary(self) -> Summary:
        """The metrics."""
        return read_summary(self.folder)

    @property
    def verdict(self) -> RunVerdict:
        """Safe, degraded or broken, with each check and its evidence."""
        return self.summary.verdict

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """The warnings, assumptions and notes, without ignored codes."""
        return diagnostics_of(self._shown())

    @property
    def jobs(self) -> tuple[JobResult, ...]:
        """The results of the spec's jobs."""
        from topologies.job_results import read_jobs  # imports MapReduce

        return read_jobs(self.folder)

    @property
    def baseline(self) -> Run | None:
        """The same run without the roaming controller, if the spec asked for it."""
        folder = self.folder / self.BASELINE
        return Run(folder) if folder.is_dir() else None

    def with_baseline(self) -> RunGroup:
        """The runs that its table and report show."""
        name = self.manifest.architecture
        baseline = self.baseline
        if baseline is None:
            return RunGroup(settings={}, names=(name,), runs=(self,))
        return RunGroup(settings={}, names=(name, f"{name}-no-controller"), runs=(self, baseline))

    def why(self, subject: str | None = None, *, test: bool = False, trust: bool = False) -> Why:
        """Why observations were late or missing: all, those of a device, or one such as `cam3:17`.

        `test` simulates the run again without each suspected fault. If that executes Python files that the
        run names, it needs `trust`. Raises InputError.
        """
        from topologies.explaining.explainer import why  # imports the simulation

        return why(self.folder, subject, test=test, trust=trust)

    def signal(self, step_s: float = 1.0, *, trust: bool = False) -> list[Row]:
        """Positions and signal levels at every step, for each ordered pair on a channel with a signal.

        A row has `time_s`, `device`, its position `x_m` and `y_m`, `sender`, `channel`, `signal_dbm` and
        `in_range`. The signal is the model's mean at the device, not a value for each frame. A network from a
        Python script needs `trust`. Raises InputError for more than a million rows, a run without a signal
        model, or an input file that has changed.
        """
        from topologies.reporting.signal_levels import signal_rows  # imports the builder of networks

        return signal_rows(self.folder, self.manifest, step_s, trust=trust)

    def readings(self) -> list[Row]:
        """Every scheduled reading in order of time, also those of the warm-up. Raises InputError.

        A row has `device`, `kind`, `time`, `unit`, `true_value`, `value`, `fault`, `fate` and `latency_s`.
        `value` is what was stored, or None. `fault` is the mode of the `bad-sensor` that changed the reading,
        or None. `fate` and `latency_s` are the reading's at the sink; one that never arrived has no latency.
        Pictures, motion events and random bytes have no values.
        """
        from topologies.explaining.readings import reading_rows  # imports the sensors

        return reading_rows(self.folder)

    def samples(self) -> list[Row]:
        """What the programs' figures matched, with `time_s`, `device`, `program`, `figure` and `value`."""
        return [sample._asdict() for sample in read_samples(self.manifest.sample_sources, self.folder)]

    def trace(self) -> Iterator[Record]:
        """Every record, in order of time."""
        return read_trace(self.folder / "trace.jsonl")

    def table(self) -> list[Row]:
        """The headline numbers, as one row."""
        return [self.summary.row]

    def to_pandas(self) -> Any:
        """`table()` as a pandas DataFrame. Raises Unavailable without pandas."""
        return data_frame(self.table())

    def plot(self, path: Path | str | None = None, figure: str | None = None) -> Any:
        """Save a chart of the programs' samples over time as an SVG, PNG or PDF file. Raises InputError.

        Without a path, return a matplotlib figure, which a notebook draws in the cell.
        `figure` is the name of one figure, such as `rtt_ms`, or one of its columns. The default is all.
        `store` or `job` draws that time line instead. A run without samples draws both by default.
        A latency column draws the latency's distribution, as in `Comparison.plot`.
        """
        from topologies.reporting.charts.samples import chosen_samples, samples_figure  # imports matplotlib

        run = self._shown()[0]
        if draw := _time_lines([run], figure, by_default=not run.manifest.own_figures):
            return _plotted(draw, path, "lanes")
        if run.manifest.has_sensors and (is_latency(figure) if figure else not run.manifest.own_figures):
            return _plotted(_latency_chart([run], figure), path, "latency")
        return _plotted(partial(samples_figure, [run], chosen_samples(run, figure)), path, "samples")

    def _chart(self) -> Chart | None:
        from topologies.reporting.notebook import runs_chart

        return runs_chart(self._shown())

    def _shown(self) -> list[ShownRun]:
        group = self.with_baseline()
        return shown_runs([run.folder for run in group.runs], group.names)

    def _view(self) -> View:
        from topologies.reporting.notebook import runs_view

        view = runs_view(self._shown(), self.folder)
        job_notes = [f"Job {job.name}: {job.outcome}" for job in self.jobs]
        return view._replace(notes=[*job_notes, *view.notes])


class RunGroup(msgspec.Struct, frozen=True):
    """Runs that share one table and one report."""

    settings: dict[str, Any]
    """The `--set` values common to these runs."""
    names: tuple[str, ...]
    """The label of each run. Runs with the same label differ in their seeds."""
    runs: tuple[Run, ...]

    @property
    def summaries(self) -> list[Summary]:
        """The summaries of the runs, labelled with `names`."""
        return [run.summary.called(name) for name, run in zip(self.names, self.runs, strict=True)]


class Comparison(Displayed):
    """The folder of a comparison: several runs of one spec."""

    FILE = comparison_index.FILE
    INCOMPLETE = comparison_index.INCOMPLETE
    """Exists if the comparison was stopped early, and says after how many runs."""

    def __init__(self, folder: Path | str) -> None:
        self.folder = Path(folder)

    def __repr__(self) -> str:
        return f"Comparison({str(self.folder)!r})"

    @cached_property
    def cases(self) -> tuple[CaseRecord, ...]:
        """The parameters of each run. Raises InputError if the folder is not a comparison folder."""
        return comparison_index.read_cases(self.folder)

    @cached_property
    def runs(self) -> tuple[Run, ...]:
        """The runs, in the order of `cases`."""
        return tuple(Run(self.folder / case.folder) for case in self.cases)

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """The warnings, assumptions and notes of all runs, grouped and without ignored codes."""
        return diagnostics_of(self._shown(), comparison_index.incompleteness(self.folder))

    @property
    def answer(self) -> list[str]:
        """The sentences that sum up the result, with the headline first."""
        return list(self._view().answer)

    @property
    def robustness(self) -> Robustness | None:
        """Whether the winner depends on an assumption. None unless it was compared with `robust`."""
        return read_robustness(self.folder)

    @property
    def tuning(self) -> Tuning | None:
        """The settings that tuning chose, and their effect. None unless it was compared with `tune`."""
        return read_tuning(self.folder)

    @property
    def tuned(self) -> Comparison | None:
        """The runs with the settings of `tuning`, if there is one. This comparison has the defaults."""
        return Comparison(self.folder / TUNED_FOLDER) if self.tuning else None

    def together(self) -> list[RunGroup]:
        """Group the runs by swept settings. With a single architecture, all runs form one group."""
        if len({case.architecture for case in self.cases}) == 1:
            return [RunGroup({}, self.names(), self.runs)]
        members_by_label: dict[str, list[tuple[CaseRecord, Run]]] = {}
        for case, run in zip(self.cases, self.runs, strict=True):
            label = ", ".join(setting_labels(case.settings))
            members_by_label.setdefault(label, []).append((case, run))
        groups: list[RunGroup] = []
        for members in members_by_label.values():
            first_case, _ = members[0]
            names = tuple(case.architecture for case, _ in members)
            runs = tuple(run for _, run in members)
            groups.append(RunGroup(first_case.settings, names, runs))
        return groups

    def names(self) -> tuple[str, ...]:
        """Label each run with its architecture, its swept settings, or both."""
        several = len({case.architecture for case in self.cases}) > 1
        names = []
        for case in self.cases:
            labels = setting_labels(case.settings)
            if several:
                labels.insert(0, case.architecture)
            names.append(", ".join(labels) or case.architecture)
        return tuple(names)

    def table(self) -> list[Row]:
        """Return one row per run, with its headline metrics and swept settings.

        With `kill`, the column `killed` names the victims, separated by spaces.
        """
        rows = []
        for case, run in zip(self.cases, self.runs, strict=True):
            row = {**run.summary.row, **case.settings}
            if case.killed is not None:
                row["killed"] = " ".join(case.killed)
            rows.append(row)
        return rows

    def to_pandas(self) -> Any:
        """`table()` as a pandas DataFrame. Raises Unavailable without pandas."""
        return data_frame(self.table())

    def plot(self, path: Path | str | None = None, figure: str | None = None) -> Any:
        """Save a chart as an SVG, PNG or PDF file, from the stored runs. Raises InputError.

        Without a path, return a matplotlib figure, which a notebook draws in the cell.
        `figure` is the column of `summary.csv` that a sweep's curves show. The default is the key figures.
        Without a sweep, the chart is the distribution of each kind's latency. A latency column, such as
        `latency_p50_s_of_photograph`, selects its kind.
        The name of a program's figure, such as `rtt_ms`, draws its samples over time for the first seed.
        `store` or `job` draws that time line. A comparison without a sweep draws both by default.
        """
        from topologies.ranking.contenders import swept_keys
        from topologies.reporting.charts import samples  # imports matplotlib
        from topologies.reporting.program_tables import first_runs

        shown = self._shown()
        if figure and any(figure in run.manifest.own_figures for run in shown):
            runs = first_runs(shown)
            draw = partial(samples.samples_figure, list(runs.values()), samples.swept_samples(runs, figure))
            return _plotted(draw, path, "samples")
        rows = [run.row for run in shown]
        if draw_lanes := _time_lines(shown, figure, by_default=not swept_keys(rows)):
            return _plotted(draw_lanes, path, "lanes")
        if not swept_keys(rows) and (not figure or is_latency(figure)):
            return _plotted(_latency_chart(shown, figure), path, "latency")
        return plot_sweep(rows, self.folder, path, figure)

    def survivability(self) -> tuple[SurvivalCurve, ...]:
        """Delivery among survivors over the number of failures, for each architecture and swept setting."""
        return survivability(RunGroup({}, self.names(), self.runs).summaries)

    def _shown(self) -> list[ShownRun]:
        return shown_runs([run.folder for run in self.runs], self.names())

    def _chart(self) -> Chart | None:
        from topologies.reporting.notebook import runs_chart

        shown = self.tuned or self
        return runs_chart(shown._shown()) if self.runs else None

    def _view(self) -> View:
        if not self.runs:
            return View(repr(self), ["No run has finished."], diagnostics=self.diagnostics)
        from topologies.reporting.notebook import runs_view

        view = runs_view(self._shown(), self.folder)
        tuning = self.tuning
        if tuning:
            return tuning.view()._replace(warnings=view.warnings, diagnostics=view.diagnostics)
        robustness = self.robustness
        return view._replace(notes=[*robustness.sentences(), *view.notes]) if robustness else view


def plot_sweep(rows: Sequence[RunRow], folder: Path, path: Path | str | None, figure: str | None) -> Any:
    """Draw the runs of a comparison or a campaign, as `Comparison.plot` describes."""
    from topologies.reporting.charts.sweep_figure import sweep_figure  # imports matplotlib
    from topologies.reporting.sweep import Sweep

    sweep = Sweep(rows, figure)
    if not sweep.axes:
        hint = "compare several values of a key, such as --set links.radio.loss_ratio=0,0.1"
        raise InputError("needs a sweep", file=folder, key="--plot", hint=hint)
    panels = sweep.main_panels()
    if not panels:
        hint = f"the runs are in {folder}"
        raise InputError("no valid run has a figure to draw", key="--plot", hint=hint)
    return _plotted(partial(sweep_figure, panels, sweep.series), path, "sweep")


def _latency_chart(shown: Sequence[ShownRun], figure: str | None) -> Callable[..., Any]:
    """What draws the latency of the kind that `figure` names, or of each kind. Raises InputError."""
    from topologies.reporting.charts.distributions import LatencyCurves, charted_kinds  # imports matplotlib
    from topologies.reporting.charts.sweep_figure import latency_figure
    from topologies.reporting.grouping import architectures, counted

    most_victims = max(run.row.k for run in shown)
    summaries = counted([run.summary.called(run.row.name) for run in shown if run.row.k == most_victims])
    kinds = charted_kinds(summaries)
    _, _, chosen = (figure or "").partition("_of_")
    if not kinds:
        hint = "it needs observations, and the traces of runs from earlier releases"
        raise InputError("there is no latency to draw", key="--plot", hint=hint)
    if chosen and chosen not in kinds:
        raise unknown("kind of data", chosen, kinds, "--figure")
    by_kind = {kind: LatencyCurves(summaries, kind) for kind in ([chosen] if chosen else kinds)}
    return partial(latency_figure, by_kind, list(architectures(summaries)))


def _time_lines(
    shown: Sequence[ShownRun], figure: str | None, *, by_default: bool
) -> Callable[..., Any] | None:
    """What draws the time lines for `plot`, or None if it draws another chart. Raises InputError."""
    from topologies.reporting.charts.lanes import lanes_figure
    from topologies.reporting.time_lines import printed_charts

    if any(figure in run.manifest.own_figures for run in shown) or not (figure or by_default):
        return None
    charts = printed_charts(shown, figure)
    if not charts and figure in ("store", "job"):
        hint = "it needs a whole trace, and " + (
            "a [[job]]" if figure == "job" else "a replicated storage.kind"
        )
        raise InputError(f"there is no time line of a {figure}", key="--figure", hint=hint)
    return partial(lanes_figure, charts) if charts else None


def _plotted(draw: Callable[..., Any], path: Path | str | None, salt: str) -> Any:
    """Save the figure that `draw` makes or, without a path, return it for a notebook."""
    from topologies.reporting.charts.images import PRINT_DPI, image_bytes

    if path is None:
        from topologies.reporting.charts.cell_figure import cell_figure  # imports pyplot

        return draw(cell_figure)
    image = image_bytes(draw(), Path(path), salt=salt, dpi=PRINT_DPI)
    with writing(path):
        Path(path).write_bytes(image)
    return None


def setting_labels(settings: Mapping[str, Any]) -> list[str]:
    """Label swept settings. String values need no key.

    >>> setting_labels({"storage.kind": "paxos", "links.radio.loss_ratio": 0.05})
    ['paxos', 'loss_ratio=0.05']
    """
    labels: list[str] = []
    for key, value in settings.items():
        if isinstance(value, str):
            labels.append(value)
        else:
            labels.append(f"{short_key(key)}={value}")
    return labels


def load(folder: Path | str) -> Run | Comparison:
    """Load a run or a comparison. Raises InputError if the folder is neither."""
    folder = Path(folder)
    if (folder / Comparison.FILE).exists():
        return Comparison(folder)
    if (folder / "manifest.json").exists():
        return Run(folder)
    refuse_study(folder)
    raise InputError(
        "is neither a run nor a comparison",
        file=folder,
        hint="give a folder that contains manifest.json or comparison.json",
    )


def write_csv(rows: Iterable[Row], path: Path) -> None:
    """Write rows as CSV, with the columns in order of first mention."""
    path.write_text(csv_text(list(rows)), encoding="utf-8", newline="")
