"""Starts or resumes a campaign: the missing runs, then shrinking, then the report."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from math import inf
from pathlib import Path
from time import monotonic
from typing import Any

import msgspec
from msgspec.structs import replace

from topologies.arguments import whole
from topologies.formats import seconds
from topologies.protocols.source import keep_copies
from topologies.results import write_csv
from topologies.running.fabrics import measures_programs
from topologies.running.grid import Point, check_sweep, swept
from topologies.running.interrupts import keeping
from topologies.running.parallel import dask_workers, local_workers, worker_count
from topologies.running.runner import OnMessage, quiet, warnings_to
from topologies.running.time_budget import TimeBudget
from topologies.spec.network_copy import with_network_copy
from topologies.spec.reader import expanded, parse_toml, to_toml
from topologies.spec.retired import remove_retired
from topologies.spec.stored import MODEL
from topologies.spec_source import AnySpec, Architectures, SpecSource, source_of
from topologies.studies.campaigns.coverage import check_victims, record_coverage
from topologies.studies.campaigns.design import Design, NumberedGrid
from topologies.studies.campaigns.extension import extend
from topologies.studies.campaigns.journal import (
    RUNS,
    SHRUNK,
    Journal,
    folder_for,
    locked,
    read_design,
    write_json,
)
from topologies.studies.campaigns.probing import PROBES_MAX, Prober
from topologies.studies.campaigns.results import Campaign
from topologies.studies.campaigns.trial import FIGURES, TIMEOUT_S, Outcome, Trial, run_trial
from topologies.study_folders import is_campaign
from underlay.errors import InputError
from underlay.support.files import write_whole
from underlay.support.pool import Workers

SEEDS = 100
FIRST_ESTIMATE_S = 3.0
PROGRESS_INTERVAL_S = 20.0


def campaign(
    spec: AnySpec | None = None,
    *,
    architectures: Architectures = (),
    fabric: str | None = None,
    seed: int | None = None,
    seeds: int | None = None,
    settings: Mapping[str, Any] | None = None,
    kill: int | None = None,
    shrink: int = 3,
    figure: str | None = None,
    workers: int | None = None,
    scheduler: str = "",
    timeout_s: float = TIMEOUT_S,
    out: Path | str | None = None,
    say: OnMessage = quiet,
    report: bool = True,
) -> Campaign:
    """Run a spec with many seeds, find its worst runs, and shrink those that fail.

    After an interrupt, the same call executes only the missing runs. With more `seeds` and the same folder,
    it extends the campaign.

    Args:
        spec: a spec, or the folder of a campaign to resume. Defaults to the bundled quickstart.
        fabric: `mininet` executes one run at a time. The default is the simulation, unless the spec says so,
            has a plain network, or takes figures from programs.
        seeds: runs for each architecture, swept setting and number of failures; 100 by default.
        shrink: how many different failures to shrink.
        figure: the share or column of `summary.csv` that a sweep's charts show, such as `availability`.
        workers: simulations to run at once; by default one per core.
        scheduler: the address of a Dask scheduler whose workers execute the runs. For Mininet they need root.
        timeout_s: a longer simulation is an error. Resuming with a higher limit retries those runs.

    Other arguments and errors are as in `compare`. A run that raises is an outcome, not an error.
    """
    seed = whole(seed, "seed")
    seeds = whole(seeds, "seeds")
    kill = whole(kill, "kill")
    # A spec describes the design. A folder already has one, of which only the seeds may change.
    if not isinstance(spec, str | Path) or not Path(spec).is_dir():
        values = swept(settings)
        seeds = SEEDS if seeds is None else seeds
        check_sweep(values, seed, seeds, architectures)
        design = _design(source_of(spec, architectures), values, fabric, seeds)
        design = replace(design, seed=seed, kill=kill)
        if out is not None and is_campaign(Path(out)):
            design = _continuing(read_design(Path(out)), design)
    elif architectures or settings or any(argument is not None for argument in (fabric, seed, kill, out)):
        hint = "only --seeds can change; name a spec to start a new campaign"
        raise InputError("a resumed campaign cannot change its runs", file=spec, hint=hint)
    else:
        design = _resumed_design(Path(spec), seeds)
        out = spec
    emulated = design.fabric == "mininet"
    count = _local_worker_count(workers, emulated=emulated)
    out_folder = None if out is None else Path(out)
    grid = NumberedGrid(design, out_folder)
    _check_options(figure, timeout_s, grid.points)
    with warnings_to(say) as collector, ExitStack() as stack:
        collector.add(grid.check(here=not scheduler))
        names = tuple(point.spec.architectures for point in grid.points)
        design = grid.design = replace(design, inputs=grid.inputs, point_architectures=names)
        if scheduler:
            pool = stack.enter_context(dask_workers(scheduler, one_each=emulated, modules=[__name__]))
        else:
            pool = stack.enter_context(local_workers(count))
        folder = folder_for(design, grid.points[0].spec.name, out_folder)
        with locked(folder) as scratch, stack:  # the workers end before their files are removed
            check_victims(folder, grid)
            extend(folder, grid)
            record_coverage(folder, grid)
            keep_copies(list(grid.protocols.values()), folder)
            for point in grid.points:
                with_network_copy(point.spec, Path(), folder)
            local_scratch = None if scheduler else scratch
            budget = None
            if emulated and not scheduler:  # On other machines, each run has a budget of its own.
                budget = TimeBudget(unplanned_s=_emulated_s(grid, range(len(grid))))
            run = partial(run_trial, local_scratch, timeout_s=timeout_s, budget=budget)
            kept = f"finished runs are kept; resume: `birdhouse campaign {shlex.quote(str(folder))}`"
            with keeping(lambda _: kept, say):
                result = _complete(folder, grid, pool, run, timeout_s, say)
                _shrink(result, shrink, pool, run, say)
                collector.add(result.diagnostics)
                if report:
                    from topologies.studies.campaigns.report import render  # imports matplotlib

                    write_whole(folder / "report.html", render(result, figure))
    return result


def _check_options(figure: str | None, timeout_s: float, points: Sequence[Point]) -> None:
    if figure is not None and figure not in FIGURES:
        from topologies.running.sweep_plot import check_figure  # imports numpy

        check_figure(figure, points, also_known=list(FIGURES))
    if not 0 < timeout_s < inf:
        raise InputError(f"must be a positive number, not {timeout_s:g}", key="--timeout")


def _design(source: SpecSource, settings: Mapping[str, list[Any]], fabric: str | None, seeds: int) -> Design:
    data = msgspec.json.encode(list(settings.items()))  # as they will be read back
    stored = msgspec.json.decode(data, type=tuple[tuple[str, tuple[Any, ...]], ...])
    first = source.read([(key, values[0]) for key, values in stored if values])
    for key, values in stored:  # Only a stored campaign may ask for an earlier model.
        for value in values[1:]:
            remove_retired(expanded(parse_toml(source.text), [(key, value)])).raise_if_any()
    fabric = str(fabric or first.fabric.default)
    if fabric == "auto":
        fabric = "mininet" if measures_programs(first) else "simulation"
    return Design(
        file=str(source.file.absolute()),
        text=source.text,
        architectures=source.architectures,
        seeds=seeds,
        settings=stored,
        fabric=fabric,
    )


def _resumed_design(folder: Path, seeds: int | None) -> Design:
    """The folder's design, with another number of seeds if one is given."""
    design = read_design(folder)
    if seeds is None:
        return design
    check_sweep(dict(design.settings), design.seed, seeds)
    return replace(design, seeds=seeds)


def _continuing(earlier: Design, design: Design) -> Design:
    """Take what the release that began a campaign has decided, if `design` makes the same runs."""
    design = replace(design, model=earlier.model)
    if (design.text, design.settings, design.architectures) != (
        earlier.text,
        earlier.settings,
        earlier.architectures,
    ):
        return design
    return replace(design, point_architectures=earlier.point_architectures)


def _local_worker_count(workers: int | None, *, emulated: bool) -> int:
    if not emulated:
        return worker_count(workers)
    if workers is not None and workers > 1:
        hint = "omit --workers, or use several machines with --scheduler"
        raise InputError("Mininet supports one run at a time on a machine", hint=hint)
    return 1


def _complete(
    folder: Path,
    grid: NumberedGrid,
    pool: Workers,
    run: Callable[[Trial], Outcome],
    timeout_s: float,
    say: OnMessage,
) -> Campaign:
    """Make the missing runs, and write the table of all runs and the specs of the worst."""
    unfinished = Campaign(folder, timeout_s)
    unfinished.grid = grid  # this grid has already read the protocols
    _run_missing(unfinished, pool, run, say)
    result = Campaign(folder)
    result.grid = grid
    _write_runs(result)
    return result


def _run_missing(begun: Campaign, pool: Workers, run: Callable[[Trial], Outcome], say: OnMessage) -> None:
    grid = begun.grid
    journal = Journal(begun.folder / RUNS, Outcome)
    done_before = begun.counts["runs"]
    failed = begun.counts["failed"]
    left = len(grid) - done_before
    if done_before:
        say(f"resuming {begun.folder}: {done_before:,} of {len(grid):,} runs are done")
    if left and grid.design.fabric == "mininet":
        _announce_emulations(begun, left, pool.count, say)
    elif left:
        say(f"{left:,} simulations, {pool.count} at a time, into {begun.folder}")
    start_s = monotonic()
    next_report_s = 0.0
    first_round_s = 0.0
    for done, outcome in enumerate(pool.unordered(run, map(grid.trial, begun.missing())), 1):
        journal.append(outcome)
        if outcome.failures:
            failed += 1
        spent_s = monotonic() - start_s
        progress = f"[{done_before + done}/{len(grid)}] {failed} failed"
        if done == left:
            say(f"{progress}, took {seconds(spent_s)}")
        elif done == pool.count:
            # The first runs include the workers' start, so they set the pace only if they are long.
            first_round_s = spent_s
            next_report_s = spent_s + FIRST_ESTIMATE_S
            if first_round_s > 3 * PROGRESS_INTERVAL_S:
                say(f"{progress}, about {seconds(first_round_s / done * (left - done))} left")
        elif done >= 2 * pool.count and spent_s >= next_report_s:
            pace_s = (spent_s - first_round_s) / (done - pool.count)
            say(f"{progress}, about {seconds(pace_s * (left - done))} left")
            next_report_s = spent_s + PROGRESS_INTERVAL_S


def _announce_emulations(begun: Campaign, left: int, machines: int, say: OnMessage) -> None:
    """Tell the user how long the remaining runs take at least."""
    grid = begun.grid
    total_s = _emulated_s(grid, begun.missing())
    at_once = "one" if machines == 1 else machines
    least = seconds(total_s / min(left, machines))
    say(f"{left:,} runs on Mininet, {at_once} at a time, into {begun.folder}: at least {least}")
    if any(point.spec.fabric.dilation == "auto" and not point.spec.program for point in grid.points):
        say("runs that need dilation take longer; --dilation K sets one")


def _emulated_s(grid: NumberedGrid, numbers: Iterable[int]) -> float:
    """The least time that these runs take on Mininet."""
    total_s = 0.0
    for number in numbers:
        spec = grid.point(number).spec
        dilation = 1 if spec.fabric.dilation == "auto" else spec.fabric.dilation
        total_s += spec.duration_s * dilation
    return total_s


def _write_runs(result: Campaign) -> None:
    write_csv(result.rows(), result.folder / "summary.csv")
    for rank, outcome in enumerate(result.worst, 1):
        spec = result.grid.trial(outcome.number).spec
        # A run with retired keys has no model's number. Any earlier one makes a rerun say that it differs.
        model = outcome.model or result.grid.first_model or MODEL - 1
        text = to_toml(with_network_copy(spec, Path(), result.folder), model)
        (result.folder / f"worst-{rank}.toml").write_text(text, encoding="utf-8")


def _shrink(
    result: Campaign, most: int, pool: Workers, run: Callable[[Trial], Outcome], say: OnMessage
) -> None:
    shrunk = list(result.shrunk)
    # Runs that timed out are not shrunk.
    ended = [outcome for outcome, _ in result.findings if not outcome.timeout_s]
    for outcome in ended[: max(most, 0)]:
        if any(shrunk_run.number == outcome.number for shrunk_run in shrunk):
            continue
        grid = result.grid
        spec = grid.trial(outcome.number).spec
        prober = Prober(result.folder, spec, outcome, pool, run, say)
        file = f"shrunk-{len(shrunk) + 1}.toml"
        effort = f"up to {PROBES_MAX[grid.design.fabric]} candidates"
        if grid.design.fabric == "mininet":
            # Each candidate is a real run. That is too costly for one fault, or for the user's own.
            if len(outcome.schedule) < 2 or not (spec.random_fault or grid.design.kill):
                shrunk.append(prober.keep_as(file))
                continue
            effort += (
                f" of at least {seconds(_emulated_s(grid, [outcome.number]))} each; --shrink 0 skips this"
            )
        name = grid.condition(outcome.number).run_label(outcome.seed)
        say(f"shrinking {len(outcome.schedule)} faults of {name} ({', '.join(outcome.failures)}): {effort}")
        shrunk.append(prober.shrink_to(file))
    write_json(result.folder / SHRUNK, shrunk)
