"""`run` of the Python API. The command imports it from here, without the comparisons and studies."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from topologies.arguments import single
from topologies.planning.roaming import baseline_of
from topologies.results import Run
from topologies.rules.reports import INCOMPLETE_COMPARISON
from topologies.running.fabrics import priority_for
from topologies.running.folders import atomic_folder, new_folder
from topologies.running.interrupts import report_hint
from topologies.running.progress import Progress, unwatched, watched
from topologies.running.runner import (
    OnMessage,
    draw_jobs,
    keep_run,
    known_before,
    quiet,
    run_experiment,
    warnings_to,
    write_page,
)
from topologies.running.single_experiment import experiment_on_fabric
from topologies.running.stage_display import showing_planning
from topologies.spec_source import AnySpec, Architecture, source_of
from underlay import diagnostics


def run(
    spec: AnySpec,
    architecture: Architecture | None = None,
    *,
    fabric: str | None = None,
    seed: int | None = None,
    settings: Mapping[str, Any] | None = None,
    pcap: bool = False,
    out: Path | str | None = None,
    command: str = "",
    say: OnMessage = quiet,
    report: bool = True,
    messages: bool = False,
) -> Run:
    """Run one architecture of a spec. The result folder appears when it is complete.

    Args:
        spec: a TOML file, a dict with the same keys, or a `Spec`. In the last two, the names of files start
            from the working directory.
        architecture: a name, a protocol's file, or a `Dissemination` class. Defaults to the spec's first.
        fabric: `auto`, `simulation` or `mininet`; defaults to the spec's.
        settings: overrides of the spec, by dotted key.
        out: a new or empty folder; defaults to `runs/<name>-<n>`.
        say: receives warnings and progress messages. By default only the warnings are logged.
        report: write `report.html`. `report()` can write it later.
        messages: record every message for `replay`, which can only repeat a simulated run.

    Raises:
        InputError: the spec is invalid, or the folder is not empty.
        Unavailable: the requested fabric does not work on this machine.
        RunFailed: the run ended early. Its logs are in `<folder>.failed`.
    """
    settings = dict(single(settings))
    if messages:
        settings["messages"] = True
    source = source_of(spec, architecture or ())
    with showing_planning(say):
        experiment, choice = experiment_on_fabric(source, seed, settings, fabric, pcap=pcap)
    say(f"{choice.fabric} ({choice.reason})")
    folder = new_folder(experiment.spec.name, out)
    baseline = baseline_of(experiment.spec)
    experiments = [experiment]
    uncontrolled = None
    if baseline is not None:
        uncontrolled = msgspec.structs.replace(experiment, spec=baseline)
        experiments.append(uncontrolled)
    progress = Progress(say, [planned.name for planned in experiments])
    on_step = progress.update if choice.fabric == "simulation" else unwatched

    def keep(partial: Path) -> str | None:
        missing = []
        kept = "the run was finished and is kept"
        second = partial / Run.BASELINE
        if uncontrolled is not None and not keep_run(uncontrolled, second):
            shutil.rmtree(second, ignore_errors=True)
            missing.append(INCOMPLETE_COMPARISON("the run without the roaming controller is missing"))
            kept += ", without its baseline"
        if not keep_run(experiment, partial, *missing):
            return None
        return f"{kept}; {report_hint(folder)}"

    with warnings_to(say), priority_for(choice):
        early_diagnostics = known_before(experiment, choice)
        diagnostics.report(early_diagnostics)
        fields: dict[str, Any] = {"command": command, "excerpts": {} if report else None}
        if choice.fabric == "mininet":
            from topologies.running.first_dilation import budget_for

            fields["budget"] = budget_for(experiments)
        with atomic_folder(folder, keep, say) as partial, progress:
            with watched(on_step, experiment.name, experiment) as pauses:
                run_experiment(experiment, choice, partial, say, pauses, known=early_diagnostics, **fields)
            if uncontrolled is not None:
                say("repeating the run without the roaming controller")
                (partial / Run.BASELINE).mkdir()
                with watched(on_step, Run.BASELINE, uncontrolled) as pauses:
                    run_experiment(uncontrolled, choice, partial / Run.BASELINE, say, pauses, **fields)
            if report:
                shown = Run(partial).with_baseline()
                folders = [run.folder for run in shown.runs]
                draw_jobs(folders)
                write_page(folders, partial / "report.html", shown.names, excerpts=fields["excerpts"])
        result = Run(folder)
        diagnostics.report(result.diagnostics)
    return result
