"""`birdhouse question`: the command line of `topologies.studies.questions`."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path
from typing import Annotated

import typer

from birdhouse.cli.diagnostics import print_json_result, with_diagnostics
from birdhouse.cli.options import FabricName, JsonOption, SetOption, WorkersOption, command_line, log_once
from birdhouse.cli.settings import single_settings
from birdhouse.cli.startup import loading
from birdhouse.cli.sudo import give_to_caller

_WIDTH_MAX = 110


@with_diagnostics
def question(
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="NAME", help="A bundled question, or a spec with [question]. Default: list them."
        ),
    ] = None,
    copy: Annotated[
        bool, typer.Option("--copy", help="Write the question to NAME.toml for editing.")
    ] = False,
    spec: Annotated[Path | None, typer.Option(metavar="FILE", help="Use your own network.")] = None,
    settings: SetOption = None,
    seeds: Annotated[
        int | None,
        typer.Option(metavar="N", min=1, help="Runs per choice. Default: the question's; 1 on Mininet."),
    ] = None,
    cases: Annotated[
        list[str] | None,
        typer.Option(
            "--case",
            metavar="NAME",
            help="Run only this additional case; repeatable. Default: the usual ones; none on Mininet.",
        ),
    ] = None,
    fabric: Annotated[
        FabricName, typer.Option(help="mininet needs root or user namespaces.")
    ] = FabricName.simulation,
    out: Annotated[
        Path | None, typer.Option(help="New folder for the results, or with --copy the new file.")
    ] = None,
    workers: WorkersOption = None,
    as_json: JsonOption = False,
    details: Annotated[
        bool, typer.Option("--details", help="Add confidence intervals, all figures and all reasons.")
    ] = False,
    robust: Annotated[
        bool, typer.Option("--robust", help="Also try other plausible values of the assumed settings.")
    ] = False,
) -> None:
    """Answer a distributed-systems course question with measurements and a chart."""
    from topologies.studies import questions

    if name is None:
        if copy or spec or settings:
            raise typer.BadParameter("name a question; `birdhouse question` lists them")
        _print_list(questions.listed(), as_json=as_json)
        return
    if copy:
        if spec or settings:
            raise typer.BadParameter(
                "--copy writes the question as it is, and takes neither --spec nor --set"
            )
        new_file = questions.copy(name, out)
        give_to_caller(new_file)
        print(f"wrote {new_file}\ntry: birdhouse question {new_file}")
        return
    with loading():
        from topologies.studies.questions import asking

    answer = asking.question(
        name,
        spec=spec,
        settings=single_settings(settings or []),
        seeds=seeds,
        cases=cases,
        fabric=fabric.value,
        out=out,
        workers=workers,
        command=command_line(),
        say=log_once(),
        robust=robust,
    )
    if as_json:
        print_json_result(answer)
        return
    terminal_width = shutil.get_terminal_size(fallback=(100, 24)).columns
    text = answer.text(min(terminal_width, _WIDTH_MAX), details=details)
    text += f"\n\npicture: {answer.picture}"
    if not details:
        text += f"\ndetails: {Path(answer.folder, asking.TEXT)}, or --details"
    if answer.map:
        text += f"\nmap: {answer.map}"
    text += f"\nruns: {answer.folder}; `birdhouse why` explains each"
    # Replace the characters that the terminal's encoding lacks.
    print(text.encode(sys.stdout.encoding, "replace").decode(sys.stdout.encoding))


def _print_list(rows: list[dict[str, str]], *, as_json: bool) -> None:
    from birdhouse.cli.tables import console, print_json, rows_table

    if as_json:
        print_json(rows)
    else:
        console().print(rows_table(rows))
        print("try: birdhouse question connect")
