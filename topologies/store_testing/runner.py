"""Runs the stages of a test, and gives each its verdict."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import ExitStack, closing, suppress
from functools import partial
from math import isfinite
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import msgspec

from topologies.spec.profiles import link_profile
from topologies.store_testing.cluster import Cluster
from topologies.store_testing.evidence.words import outcome_counts
from topologies.store_testing.fleet import Dismissed, Fleet
from topologies.store_testing.judging import judge_safety
from topologies.store_testing.leftovers import find_leftover
from topologies.store_testing.progress import await_audit, await_progress
from topologies.store_testing.results import (
    FAILOVER_NODES_MIN,
    ClusterCounts,
    StageFailed,
    StageResult,
    StoreResult,
)
from topologies.store_testing.settings import Settings
from topologies.store_testing.stages import DEFAULT_STAGES, STAGES, Stage, partitions
from underlay.errors import InputError, RunFailed, Unavailable, unknown
from underlay.kernel.system import POSIX
from underlay.plan import Plan
from underlay.wording import escaped

_WORST_FIRST = ("violation", "program-error", "no-progress", "undecided", "passed")


class _Outcome(NamedTuple):
    stage: StageResult
    plan: Plan
    folder: Path


def run_stages(
    settings: Settings,
    folder: Path,
    say: Callable[[str], None],
    on_stage: Callable[[StageResult, Plan, list[str]], None] = lambda *_: None,
) -> tuple[StoreResult, dict[str, Plan]]:
    """Test a store until a stage does not pass. Also returns the plan of each stage that ran.

    `on_stage` gets each finished stage, its plan, and the names of the later stages.
    Raises InputError for invalid settings, before `folder` is created.
    """
    _check(settings)
    names = _chosen_stages(settings)
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise InputError(
            f"cannot create the folder: {error.strerror}", file=folder, hint="choose another --out"
        ) from error
    stages: list[StageResult] = []
    plans: dict[str, Plan] = {}
    for number, name in enumerate(names, 1):
        say(f"stage {number} of {len(names)}: {name}")
        try:
            stage, plans[name] = _run_stage(name, settings, folder / name, say)
        except OSError as error:
            raise RunFailed(f"the stage {name} could not be run: {error}") from error
        stages.append(stage)
        on_stage(stage, plans[name], names[number:])
        if stage.verdict != "passed":
            break
    result = StoreResult(
        command=settings.command,
        nodes=settings.nodes,
        seed=settings.seed,
        link=settings.link,
        verdict=stages[-1].verdict,
        stages=stages,
        skipped=tuple(names[len(stages) :]),
    )
    return result, plans


def _run_stage(
    name: str, settings: Settings, folder: Path, say: Callable[[str], None]
) -> tuple[StageResult, Plan]:
    """Run a stage's clusters. The result and the folder are those of the worst one, or else of the first."""
    fleet = Fleet()
    futures: list[Future[_Outcome]] = []

    def start_cluster(script: Stage) -> None:
        def run(number: int) -> _Outcome:
            reseeded = msgspec.structs.replace(settings, seed=settings.seed + (number << 33))
            return _run_cluster(
                name, script, reseeded, Path(scratch, str(number)), say, fleet=fleet, number=number
            )

        futures.append(fleet.start(run))

    script = STAGES[name]
    if script is partitions:
        script = partial(partitions, start_cluster=start_cluster)
    with TemporaryDirectory(prefix="clusters-", dir=folder.parent) as scratch, closing(fleet):
        first = _run_cluster(name, script, settings, folder, say, fleet=fleet, number=0)
        outcomes = [first, *(future.result() for future in futures)]
        shown, *others = sorted(outcomes, key=lambda outcome: _WORST_FIRST.index(outcome.stage.verdict))
        if shown is not first:
            shutil.rmtree(folder)
            shown.folder.rename(folder)
        if shown.stage.verdict == "violation":
            leftover = find_leftover(settings, Path(scratch, "empty"), shown.stage.proof[0].key)
            if leftover is not None:
                unchecked = StageResult(
                    name=name,
                    verdict="program-error",
                    problem=leftover,
                    duration_s=shown.stage.duration_s,
                    calls=shown.stage.calls,
                    faults=shown.stage.faults,
                )
                shown = shown._replace(stage=unchecked)
    shown.stage.cluster_limit = first.stage.cluster_limit
    shown.stage.failovers = first.stage.failovers
    shown.stage.other_clusters = [
        ClusterCounts(
            calls=len(other.stage.calls),
            answered=outcome_counts(other.stage)["answered"],
            faults=len(other.stage.faults),
        )
        for other in others
    ]
    return shown.stage, shown.plan


def _run_cluster(
    name: str,
    script: Stage,
    settings: Settings,
    folder: Path,
    say: Callable[[str], None],
    *,
    fleet: Fleet,
    number: int,
) -> _Outcome:
    failure = None
    with ExitStack() as resources, suppress(Dismissed):
        cluster = Cluster(settings, folder, resources, fleet, number)
        try:
            await_progress(cluster)
            script(cluster)
            await_audit(cluster)
        except StageFailed as error:
            if number > 0 and not cluster.faults:
                # The first cluster did start, so this one may have clashed with it, as over a lock file.
                say(f"an extra cluster did not start, and is ignored: {escaped(error.problem.message)}")
                cluster.workload.calls.clear()
            else:
                failure = error
                fleet.stop()
    for node, log in cluster.logs.items():
        if log.omitted_bytes:
            say(
                f"{node} wrote too much to standard error; {log.omitted_bytes:,} bytes of its log are omitted"
            )
    calls = list(cluster.workload.calls.values())
    stage = StageResult(
        name=name,
        verdict="passed",
        duration_s=cluster.now,
        calls=calls,
        faults=cluster.faults,
        failovers=cluster.failovers,
        cluster_limit=cluster.cluster_limit,
    )
    judge_safety(stage)
    if failure is not None and stage.verdict != "violation":
        stage.verdict = failure.verdict
        stage.problem = failure.problem
    return _Outcome(stage, msgspec.structs.replace(cluster.plan, duration_s=cluster.now), folder)


def _chosen_stages(settings: Settings) -> list[str]:
    for name in settings.stages:
        if name not in (*STAGES, "all"):
            raise unknown("stage", name, [*STAGES, "all"], "--stage")
    names = list(dict.fromkeys(settings.stages or DEFAULT_STAGES))
    if "all" in names:
        names = list(STAGES)
    if settings.node_count == 1:
        for name in ("lossy", "partitions"):
            if name in settings.stages:
                raise InputError(f"{name} needs at least two nodes", key="--stage", hint="raise --hosts")
            if name in names:
                names.remove(name)
    if settings.duplicates and "lossy" not in names:
        raise InputError(
            "only the stage lossy duplicates messages", key="--duplicates", hint="add --stage lossy"
        )
    if settings.require_failover and settings.node_count < FAILOVER_NODES_MIN:
        raise InputError(
            "failover needs at least three nodes", key="--require-failover", hint="raise --hosts"
        )
    if settings.require_failover and "partitions" not in names:
        raise InputError(
            "only the stage partitions tests failover",
            key="--require-failover",
            hint="add --stage partitions",
        )
    return names


def _check(settings: Settings) -> None:
    if not POSIX:
        raise Unavailable("`birdhouse kv test` needs Linux or macOS", hint="on Windows, use WSL")
    link_profile(settings.link, "--link")
    for flag, seconds in (("--duration", settings.duration_s), ("--patience", settings.patience_s)):
        if not isfinite(seconds):
            raise InputError(f"{seconds} is not a number of seconds", key=flag)
    program = settings.command[0]
    if shutil.which(program):
        return
    if shutil.which(f"./{program}"):
        raise InputError("is not on the PATH", file=program, hint=f"write ./{program}")
    if Path(program).is_file():
        hint = "use chmod +x, or put its interpreter first, such as python3"
        raise InputError("is not executable", file=program, hint=hint)
    raise InputError(f"there is no program {program!r}", hint="put the command after --, without quotes")
