"""The Python API: each command of `birdhouse` as one documented call. Re-exported by `topologies`.

>>> import topologies
>>> checked = topologies.check(topologies.quickstart())
>>> checked.birdhouses, checked.hops_max
(12, 5)
"""

# ruff: noqa: PLC0414 (`X as X` marks a name that `topologies` takes from here)

from __future__ import annotations

import logging
import re
import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from topologies.arguments import whole
from topologies.bundled import examples_folder, quickstart
from topologies.checks.checked import Checked as Checked
from topologies.checks.checking import check_spec
from topologies.combining import combined
from topologies.explaining.why import Why
from topologies.metrics.across_runs.difference import Diff
from topologies.metrics.across_runs.difference import diff as compare_runs
from topologies.network.topology import Topology
from topologies.reporting.tuning import FOLDER as TUNED_FOLDER
from topologies.results import Comparison as Comparison
from topologies.results import Run as Run
from topologies.results import load as load
from topologies.running.comparison import Case, plan_comparison, run_comparison, write_reports
from topologies.running.export_targets import check_target
from topologies.running.grid import Settings, swept
from topologies.running.interrupts import keeping, report_hint
from topologies.running.live_networks.live_api import live as live
from topologies.running.runner import (
    OnMessage,
    quiet,
    warnings_to,
    write_page,
)
from topologies.running.single_experiment import single_experiment
from topologies.running.single_run import run as run
from topologies.running.stage_display import showing_planning
from topologies.spec.model import Spec
from topologies.spec.reader import load_spec as load_spec
from topologies.spec.tables.protocols import check_name, name_of
from topologies.spec_source import AnySpec, Architecture, Architectures, source_of
from topologies.studies.campaigns.execution import campaign as campaign
from topologies.studies.campaigns.results import Campaign as Campaign
from topologies.studies.questions.asking import Answer as Answer
from topologies.studies.questions.asking import question as question
from topologies.studies.robustness.study import RobustnessStudy
from topologies.studies.tuning.study import TuningStudy, check_tunable
from topologies.study_folders import is_campaign, is_study
from underlay import diagnostics
from underlay.errors import InputError
from underlay.support.files import write_whole, writing

if TYPE_CHECKING:
    from topologies.planning.endpoint import Endpoint
    from underlay.emulation.run.control import Injected

Result = Path | str | Run | Comparison | Campaign
_log = logging.getLogger("birdhouse")


def check(
    spec: AnySpec,
    *,
    settings: Mapping[str, Any] | None = None,
    plot: Path | str | None = None,
    architectures: Architectures = (),
    execute: bool = True,
    say: OnMessage = _log.warning,
    map_file: Path | str | None = None,
    geojson: Path | str | None = None,
) -> Checked:
    """Read a spec and everything it refers to, and build its plans. Raises InputError.

    `plot` is an SVG, PNG or PDF file to draw the network in. `architectures` replace the spec's list.
    `map_file` is such a file for a map of the signal margins, and `geojson` a file for them as GeoJSON.

    This executes the spec's protocols, job files and Mininet script. Each is first announced to `say`, or
    logged. With `execute=False` none is executed, and `unchecked` lists what that leaves open.
    """

    def draw(topology: Topology, name: str) -> None:
        from topologies.reporting.charts.network_plot import plot_network  # matplotlib is slow to import

        plot_network(topology, name, Path(plot or ""))

    drawing = None if plot is None else draw
    checked, topology = check_spec(
        spec, settings, drawing, architectures, execute=execute, say=say, output=geojson
    )
    if map_file or geojson:
        from topologies.reporting.site_files import write_site_files

        write_site_files(checked, topology, map_file, geojson)
    return checked


def compare(
    spec: AnySpec | None = None,
    *,
    architectures: Architectures = (),
    fabric: str | None = None,
    seed: int | None = None,
    seeds: int = 1,
    settings: Mapping[str, Any] | None = None,
    kill: int | None = None,
    targeted: bool = False,
    pcap: bool = False,
    out: Path | str | None = None,
    command: str = "",
    say: OnMessage = quiet,
    report: bool = True,
    repeat_late: bool = True,
    workers: int | None = None,
    messages: bool = False,
    robust: bool = False,
    tune: bool = False,
    figure: str | None = None,
    plot: Path | str | None = None,
) -> Comparison:
    """Run the architectures of a spec on the same network under the same faults.

    Args:
        spec: defaults to the bundled quickstart.
        architectures: replaces the spec's list.
        seeds: the number of seeds to run, from `seed` upwards.
        settings: a value or a list of values by dotted key. More than one value makes a sweep.
        kill: crash 0, 1, ... up to this many devices, instead of the spec's faults.
        targeted: crash the busiest devices instead of random ones. All architectures lose the same devices.
        repeat_late: repeat a run that is invalid because the machine was late: with a larger dilation if
            that is `auto`, otherwise once.
        workers: simulations to run at once. The default is one per core.
        robust: also simulate other values of the assumptions that the spec leaves open, and store in
            `Comparison.robustness` whether the winner changes. A single seed becomes five in the simulation.
        tune: also try up to eight changes to each architecture. `Comparison.tuning` has the result, and
            `Comparison.tuned` its runs. A single seed becomes three.
        figure: the column of `summary.csv` that the answer, the table and a sweep's curves show.
        plot: an SVG, PNG or PDF file for the chart that `Comparison.plot` draws.

    Other arguments and errors are as in `run`. Finished runs survive an interrupt or a failed run.
    """
    settings = dict(swept(settings))
    if pcap:
        settings["pcap"] = [True]
    if messages:
        settings["messages"] = [True]
    seed = whole(seed, "seed")
    seeds = whole(seeds, "seeds")
    kill = whole(kill, "kill")
    if figure or plot:
        from topologies.running.sweep_plot import check_chart  # imports numpy

        check_chart(settings, figure, plot, out)

    def plan(settings: Settings, seeds: int) -> list[Case]:
        with showing_planning(say):
            return plan_comparison(
                spec,
                architectures=architectures,
                seed=seed,
                seeds=seeds,
                settings=settings,
                kill=kill,
                targeted=targeted,
                fabric=fabric,
            )

    study: RobustnessStudy | TuningStudy | None = None
    if tune:
        check_tunable(settings, fabric, robust=robust, targeted=targeted)
        fabric = "simulation"
        source = source_of(spec, architectures)
        study = TuningStudy(source, settings, seed=seed, seeds=seeds, kill=kill, report=report)
    elif robust:
        study = RobustnessStudy(source_of(spec, architectures), plan, settings, seeds, fabric)
    cases = study.cases if study else plan(settings, seeds)
    if figure:
        from topologies.running.sweep_plot import check_figure

        check_figure(figure, [case.experiment for case in cases])
    with warnings_to(say):
        comparison = run_comparison(
            cases,
            fabric=fabric,
            out=out,
            command=command,
            say=say,
            report=report and not study,
            repeat_late=repeat_late,
            workers=workers,
            figure=figure,
            reserved=[TUNED_FOLDER] if tune else [],
        )
        if study:
            kept = f"the comparison is kept; {report_hint(comparison.folder)}"
            flag = "--tune" if tune else "--robust"
            with keeping(lambda _: f"{flag} did not finish, but {kept}", say):
                study.run(comparison, say, workers)
            if report:
                with keeping(lambda _: kept, say):
                    write_reports(comparison, figure)
    if plot:
        comparison.plot(plot, figure)
    return comparison


def up(
    spec: AnySpec | None = None,
    architecture: Architecture | None = None,
    *,
    seed: int | None = None,
    settings: Mapping[str, Any] | None = None,
    cli: bool = False,
    ports: Mapping[str, int] | None = None,
    outward: Sequence[str] = (),
    attach: Sequence[str] = (),
    token: str = "",
    keep: Path | str | None = None,
    ready: Callable[[list[Endpoint]], None] = lambda _: None,
    say: OnMessage = quiet,
    fabric: str = "mininet",
    speed: float | None = None,
    compare: bool = False,
) -> None:
    """Build the network and keep it up until interrupted. Tests use `live` instead.

    Args:
        spec: defaults to the bundled quickstart.
        cli: open Mininet's command line.
        ports: ports on 127.0.0.1 by endpoint name, such as `{"http": 9000}`. The rest are chosen.
        outward: ports of devices that lead to your own services, such as `["sink:1883=localhost:1883"]`.
            UDP is written `sink:9000/udp=...`.
        attach: spare interfaces of this machine to put behind devices, such as `["cam1=eth1"]`. Each serves
            DHCP to the boards on it, and is returned at the end. Needs root.
        token: what everyone but the owner needs for HTTP and Redis. If it is empty, they are refused.
        keep: a folder that saves the devices' data for the next `up`. Without one the data is deleted at the
            end, unless the network fails.
        ready: called with all endpoints once the network is up.
        fabric: `"mininet"`, or `"simulation"`, which needs no root but lacks `cli`, `outward`, `attach`
            and `keep`.
        speed: the simulated seconds per second, 1 by default. 0 starts the simulation paused.
        compare: simulate all of the spec's architectures in step. The ports lead to `architecture`.

    Other arguments and errors are as in `run`.
    """
    from topologies.running.live_networks.live import check_fabric, keep_up, live_enforcer

    mininet_options = {"--cli": cli, "--outward": outward, "--attach": attach, "--dir": keep}
    check_fabric(fabric, speed, mininet_options, compare=compare)
    source = source_of(spec, architecture or ())
    experiment = single_experiment(source, seed, settings, unending=True)
    if fabric == "simulation":
        from topologies.planning.quickstart_retention import with_quickstart_retention
        from topologies.running.live_networks.saved_faults import spec_with_faults
        from topologies.running.live_networks.simulated import keep_simulated
        from topologies.running.single_experiment import with_other_architectures

        with warnings_to(say):
            compared = with_other_architectures(experiment, source) if compare else []
            if spec is None:
                experiment, *compared = with_quickstart_retention([experiment, *compared], say)
            keep_simulated(
                experiment,
                speed=1.0 if speed is None else speed,
                ports=ports or {},
                token=token,
                ready=ready,
                say=say,
                file=source.file.name,
                spec_with=partial(spec_with_faults, source, settings, experiment.spec),
                compared=compared,
            )
        return
    named = [str(spec)] if isinstance(spec, str | Path) else []
    simulate = shlex.join(["birdhouse", "up", *named, "--fabric", "simulation"])
    folder = None if keep is None else Path(keep)
    with warnings_to(say):
        keep_up(
            experiment,
            live_enforcer(experiment, instead=simulate),
            cli=cli,
            say=say,
            ports=ports,
            outward=outward,
            attach=attach,
            token=token,
            ready=ready,
            keep=folder,
            file=source.file.name,
        )


def fault(kind: str, *, run: str | None = None, **keys: Any) -> Injected:
    """Inject or end a fault in a network that is up: `fault("crash", device="cam3", for_s=10)`.

    `keys` are those of a spec's `[[fault]]`, without `at_s`. If several networks are up, `run` is the id or
    the folder of one. Raises InputError if no network is up or the fault does not fit it.
    """
    from topologies.running.live_networks.live import inject

    return inject({"kind": kind, **keys}, run)


def report(folders: Iterable[Result] | Result, target: Path | str) -> Path:
    """Write a self-contained HTML report from one or more results or their folders, and return its path.

    Raises InputError if a folder holds no results, or the file is not an earlier export or cannot be written.
    """
    if isinstance(folders, str | Path) or hasattr(folders, "folder"):
        paths = [_folder(folders)]
    else:
        paths = [_folder(result) for result in folders]
    check_target(Path(target))
    if len(paths) == 1 and is_study(paths[0]):
        return _write_study_report(paths[0], Path(target))
    with diagnostics.collecting():
        shown = combined(paths)
        diagnostics.report(shown.warnings)
        with writing(target):
            write_page(shown.runs, Path(target), shown.names, shown.warnings)
    return Path(target)


def diff(a: Run | Path | str, b: Run | Path | str) -> Diff:
    """Compare two runs: their settings, their metrics, and where their traces diverge."""
    result = compare_runs(_single(_folder(a)).folder, _single(_folder(b)).folder)
    diagnostics.report(result.diagnostics)
    return result


def why(run: Run | Path | str, subject: str | None = None, *, test: bool = False, trust: bool = False) -> Why:
    """Explain why observations of a run were late or missing. The other arguments are those of `Run.why`.

    Raises InputError unless `run` is one run or its folder. For a comparison, give one of its `runs`.
    """
    return _single(_folder(run)).why(subject, test=test, trust=trust)


def new(path: Path | str, *, protocol: bool = False) -> Path:
    """Write a commented starter spec, or a working protocol. Raises InputError if the file exists."""
    target = Path(path)
    is_protocol = protocol or target.suffix == ".py"
    suffix = ".py" if is_protocol else ".toml"
    if target.suffix != suffix:
        target = target.with_name(target.name + suffix)
    if is_protocol:
        check_name(name_of(str(target)), Spec.__struct_fields__)
        original = examples_folder() / "flooding.py"
    else:
        original = quickstart().with_name("new.toml")
    template = original.read_text(encoding="utf-8")
    try:
        with target.open("x", encoding="utf-8") as file:
            file.write(template.replace("NAME", _name(target.stem)))
    except FileExistsError as error:
        raise InputError("already exists", file=target, hint="choose another name") from error
    except OSError as error:
        target.unlink(missing_ok=True)
        raise InputError(f"cannot be written: {error.strerror}", file=target) from error
    return target


def _write_study_report(folder: Path, target: Path) -> Path:
    from topologies.studies.campaigns import report as campaign_report  # imports matplotlib
    from topologies.studies.lifetime import report as lifetime_report
    from topologies.studies.lifetime.results import LifetimeStudy

    if is_campaign(folder):
        campaign = Campaign(folder)
        if next(campaign.missing(), None) is not None:
            raise InputError("is unfinished", file=folder, hint=f"resume: birdhouse campaign {folder}")
        page = campaign_report.render(campaign)
    else:
        page = lifetime_report.render(LifetimeStudy.read(folder))
    with writing(target):
        write_whole(target, page)
    return target


def _folder(result: Any) -> Path:
    return Path(getattr(result, "folder", result))


def _single(folder: Path | str) -> Run:
    loaded = load(folder)
    if isinstance(loaded, Comparison):
        inside = ", ".join(case.folder for case in loaded.cases[:5])
        raise InputError("is a comparison, not a run", file=folder, hint=f"name a run inside it: {inside}")
    return loaded


def _name(stem: str) -> str:
    cleaned = re.sub(r"[^\w.-]", "-", stem).lstrip("._-")
    return cleaned or "experiment"
