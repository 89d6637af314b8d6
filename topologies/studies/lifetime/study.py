"""The entry point of the lifetime model: checks the spec, runs each architecture and writes the folder."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from topologies.arguments import single, whole
from topologies.planning.experiment import Experiment
from topologies.rules import studies as rules
from topologies.rules.reports import INCOMPLETE_COMPARISON
from topologies.rules.specs import UNUSED_KEY
from topologies.running.folders import atomic_folder, new_folder
from topologies.running.grid import Condition, Grid, check_sweep, swept
from topologies.running.interrupts import report_hint
from topologies.running.parallel import local_workers
from topologies.running.runner import OnMessage, quiet, warnings_to
from topologies.spec.profiles import device_profiles, disk_profiles
from topologies.spec.reader import errors_in_file, to_toml
from topologies.spec.validation.plain import refuse_plain
from topologies.spec_source import AnySpec, Architectures, source_of
from topologies.studies.lifetime.histories import HOURS_PER_YEAR
from topologies.studies.lifetime.outlook import Sampled, leads_of, outlook_of
from topologies.studies.lifetime.results import LifetimeStudy
from topologies.studies.lifetime.weather import latitude_of
from topologies.studies.lifetime.wording import poor_predictions
from underlay.diagnostics import visible
from underlay.errors import InputError, unknown
from underlay.support.files import write_whole
from underlay.wording import abridged_list

DEVICE_HISTORIES_MAX = 25_000
HISTORY_YEARS_MAX = 1000
FAILURES_PER_PART_MAX = 1000


def lifetime(
    spec: AnySpec,
    *,
    architectures: Architectures = (),
    seed: int | None = None,
    settings: Mapping[str, Any] | None = None,
    sweep: Mapping[str, Sequence[Any]] | None = None,
    workers: int | None = None,
    out: Path | str | None = None,
    command: str = "",
    say: OnMessage = quiet,
    report: bool = True,
) -> LifetimeStudy:
    """Estimate delivery, repairs and data loss over the years in the spec's `[lifetime]` table.

    `sweep` gives several values for some keys, and every combination is studied.
    `workers` defaults to one per core. Other arguments and errors are as in `run`.
    """
    source = source_of(spec, architectures)
    path = source.file
    values = {key: [value] for key, value in single(settings)} | swept(sweep)
    check_sweep(values, seed, 1, source.architectures)
    grid = Grid(
        lambda overrides: source.read(overrides, fabric="simulation"),
        path,
        architectures=source.architectures,
        seed=whole(seed, "seed"),
        settings=values,
    )
    planned = [(point, point.experiments(point.spec.seed)) for point in grid.points]
    with errors_in_file(path):
        for _, experiments in planned:
            refuse_plain(experiments[0].spec, "a lifetime study")
            _check(experiments[0])
    first_spec = grid.points[0].spec
    _, first_experiments = planned[0]
    latitude = latitude_of(first_experiments[0])
    spec_diagnostics = [diagnostic for point in grid.points for diagnostic in point.topology.diagnostics]
    boards = {device.profile for point in grid.points for device in point.topology.network.devices}
    for name in first_spec.lifetime.mtbf_h:
        if name in device_profiles() and name not in boards:
            hint = f"The devices are {abridged_list(sorted(boards), 5)}."
            spec_diagnostics.append(
                UNUSED_KEY("no device has this profile", hint, key=f"lifetime.mtbf_h.{name}")
            )
    if first_spec.fault or first_spec.random_fault:
        spec_diagnostics.append(
            rules.FAULTS_IGNORED("the spec's faults are ignored: devices fail as set in [lifetime]")
        )
    out_folder = None if out is None else Path(out)
    folder = new_folder(first_spec.name, out_folder)
    total = sum(len(experiments) for _, experiments in planned)
    by_point: list[list[Sampled]] = [[] for _ in planned]

    def save(unfinished: Path) -> LifetimeStudy:
        outlooks = [result.outlook for results in by_point for result in results]
        leads = [lead for results in by_point if results for lead in leads_of(results)]
        diagnostics = [*spec_diagnostics, *poor_predictions(outlooks)]
        if len(outlooks) < total:
            stopped = f"the study was stopped after {len(outlooks)} of {total} cases"
            diagnostics.append(INCOMPLETE_COMPARISON(stopped))
        study = LifetimeStudy(
            name=first_spec.name,
            title=grid.points[0].title,
            folder=folder,
            seed=first_spec.seed,
            birdhouses=len(grid.points[0].topology.birdhouses),
            settings=replace(first_spec.lifetime, latitude=latitude, board_mw=outlooks[0].board_mw),
            outlooks=tuple(outlooks),
            command=command,
            leads=tuple(leads),
            sweep={key: tuple(values[key]) for key in grid.points[0].settings},
            diagnostics=visible(diagnostics, first_spec.ignore),
        )
        (unfinished / "spec.toml").write_text(to_toml(first_spec), encoding="utf-8")
        (unfinished / "lifetime.json").write_bytes(study.json())
        return study

    def keep(unfinished: Path) -> str | None:
        if not any(by_point):
            return None
        count = len(save(unfinished).outlooks)
        return f"{count} of {total} cases were finished and are kept; {report_hint(folder)}"

    with (
        atomic_folder(folder, keep, say) as unfinished,
        local_workers(workers) as pool,
        warnings_to(say) as collector,
    ):
        collector.add(visible(spec_diagnostics, first_spec.ignore))
        for (point, experiments), results in zip(planned, by_point, strict=True):
            for experiment in experiments:
                label = Condition(experiment.name, point.settings, None).label()
                say(f"{label} ({sum(map(len, by_point)) + 1} of {total})")
                with errors_in_file(path):
                    results.append(outlook_of(experiment, point.settings, path.parent, pool))
        study = save(unfinished)
        collector.add(study.diagnostics)
        if report:
            from topologies.studies.lifetime.report import render  # imports matplotlib

            write_whole(unfinished / "report.html", render(study))
    return study


def _check(experiment: Experiment) -> None:
    spec = experiment.spec
    settings = experiment.spec.lifetime
    devices = len(experiment.topology.roles)
    profiles = [*device_profiles(), *disk_profiles()]
    mtbf_h_min = settings.years * HOURS_PER_YEAR / FAILURES_PER_PART_MAX
    for name, mtbf_h in settings.mtbf_h.items():
        if name not in profiles:
            raise unknown("device or disk profile", name, profiles, "lifetime.mtbf_h")
        if mtbf_h < mtbf_h_min:
            raise InputError(
                f"a part would fail more than {FAILURES_PER_PART_MAX} times",
                key=f"lifetime.mtbf_h.{name}",
                hint=f"use at least {mtbf_h_min:g} hours, or fewer years",
            )
    for size, unit, limit in (
        (devices, "devices", DEVICE_HISTORIES_MAX),
        (settings.years, "years", HISTORY_YEARS_MAX),
    ):
        if size * settings.histories > limit:
            raise InputError(
                f"{settings.histories} histories of {size:g} {unit} are too many",
                key="lifetime.histories",
                hint=f"histories × {unit} can be at most {limit:,}",
            )
    for device in experiment.topology.network.devices:
        power = device.power
        # Empty batteries can decide the delivery, so the study cannot just omit the battery life.
        if power and power.unmetered and settings.board_mw is None:
            problem = f"the battery life of {device.name} is unknown: {power.unmetered_problem}"
            raise InputError(problem, key="device", hint=power.unmetered_hint)
    for n in experiment.logs:
        hint = 'use trigger = "motion", with the mean period and size of the log'
        problem = "a lifetime study needs a steady workload, and a log ends"
        raise InputError(problem, key=f"sensor[{n}].trigger", hint=hint)
    start_s, stop_s = spec.counted_s
    period_s = max(sensor.period_s for sensor in spec.sensor)
    if stop_s - start_s < period_s:
        raise InputError(
            f"a run measures {stop_s - start_s:g} s, less than a sensor's period of {period_s:g} s",
            key="duration_s",
            hint=f"use at least {start_s + period_s + spec.effective_cooldown_s:g}",
        )
