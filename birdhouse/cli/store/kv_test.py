"""`birdhouse kv test`: the command line of `topologies.store_testing`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Annotated

import typer

from birdhouse.cli.options import JsonOption, log
from birdhouse.cli.settings import parse_seconds


def _seconds_up_to(most_s: float) -> Callable[[str], float]:
    def seconds(text: str) -> float:
        value_s = parse_seconds(text)
        if not 0.1 <= value_s <= most_s:
            raise typer.BadParameter(f"{text} is out of range (0.1 to {most_s} s)")
        return value_s

    return seconds


def check_store(
    command: Annotated[
        list[str], typer.Argument(metavar="-- COMMAND...", help="Starts one node of your store.")
    ],
    stage: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME",
            help="calm, lossy, partitions, crashes, power-cut or all; repeatable. Default: the first three.",
        ),
    ] = None,
    nodes: Annotated[
        int,
        typer.Option(
            "--hosts",
            metavar="N",
            min=1,
            max=31,
            help="Number of hosts. Each runs one node of your store.",
        ),
    ] = 3,
    seed: Annotated[
        int,
        typer.Option(
            metavar="N",
            min=0,
            max=2**32,
            help="Seeds calls and faults. Real processes do not repeat exactly.",
        ),
    ] = 1,
    link: Annotated[
        str, typer.Option(metavar="PROFILE", help="The profile of every link.")
    ] = "ethernet-100m",
    duration: Annotated[
        float,
        typer.Option(
            metavar="SECONDS",
            parser=_seconds_up_to(600),
            help="Scales all stages: the default ones take about 15 times as long. More explores more.",
        ),
    ] = 8,
    patience: Annotated[
        float,
        typer.Option(
            metavar="SECONDS",
            parser=_seconds_up_to(3600),
            help="Seconds that the store may take to start, or to recover.",
        ),
    ] = 30,
    duplicates: Annotated[
        bool, typer.Option("--duplicates", help="In the stage lossy, also duplicate messages between nodes.")
    ] = False,
    out: Annotated[
        Path | None, typer.Option(help="New folder for the results. Default: runs/kv-test-<n>.")
    ] = None,
    as_json: JsonOption = False,
    require_failover: Annotated[
        bool,
        typer.Option(
            "--require-failover",
            help="Exit with 4 unless the majority accepts writes while each node is cut off.",
        ),
    ] = False,
) -> None:
    """Test your own store for linearizability and progress under faults.

    It speaks Maelstrom's lin-kv protocol on standard input and output. A crash or power cut is SIGKILL:
    all that a node wrote to the folder $BIRDHOUSE_DATA survives, even without fsync.

    Exit codes: 0 passed, 3 violation, 4 no progress, 5 program error, 6 undecided.
    """
    from topologies.running.folders import hand_over, new_folder
    from topologies.running.interrupts import keeping, uninterrupted
    from topologies.store_testing.evidence.folder import result_json, write_evidence, write_stage
    from topologies.store_testing.evidence.terminal import describe
    from topologies.store_testing.results import EXIT_CODES, StageResult
    from topologies.store_testing.runner import run_stages
    from topologies.store_testing.settings import Settings
    from underlay.plan import Plan

    stage_names: list[str] = []
    for names in stage or ():
        stage_names += [name.strip() for name in names.split(",")]
    settings = Settings(
        command=tuple(command),
        stages=tuple(stage_names),
        node_count=nodes,
        seed=seed,
        link=link,
        duration_s=duration,
        patience_s=patience,
        duplicates=duplicates,
        require_failover=require_failover,
    )
    folder = new_folder("kv-test", out)
    finished: list[tuple[StageResult, Plan, list[str]]] = []

    def keep(_: BaseException) -> str | None:
        if not finished:
            return None
        for done, plan, _later in finished:
            write_stage(done, settings.nodes, plan, folder)
        hand_over(folder)
        verdicts = ", ".join(f"{done.name}: {done.verdict}" for done, *_rest in finished)
        later = ",".join(finished[-1][2])
        return f"the finished stages are kept in {folder} ({verdicts}); `--stage {later}` tests the rest"

    with keeping(keep, log):
        result, plans = run_stages(
            settings, folder, log, lambda done, plan, later: finished.append((done, plan, later))
        )
    with uninterrupted():  # No command can write these files later.
        write_evidence(result, plans, folder)
        hand_over(folder)
    typer.echo(result_json(result, folder) if as_json else describe(result, folder))
    raise typer.Exit(EXIT_CODES[result.verdict])
