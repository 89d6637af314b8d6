"""`birdhouse why`."""

from __future__ import annotations

import sys
from pathlib import Path
from textwrap import fill
from typing import TYPE_CHECKING, Annotated

import typer
from msgspec.structs import replace

from birdhouse.cli.diagnostics import print_notes, with_diagnostics
from birdhouse.cli.options import JsonOption, TrustOption, log
from underlay.diagnostics import report, visible

if TYPE_CHECKING:
    from topologies.explaining.why import Why


@with_diagnostics
def why(
    run: Annotated[Path, typer.Argument(metavar="RUN", help="The folder of a run, or of a comparison.")],
    subject: Annotated[
        str | None,
        typer.Argument(
            metavar="[DEVICE|OBSERVATION]", help="Such as cam3 or cam3:17. Default: the whole run."
        ),
    ] = None,
    test: Annotated[
        bool, typer.Option("--test", help="Simulate the run again without each suspected fault.")
    ] = False,
    trust: TrustOption = False,
    everything: Annotated[bool, typer.Option("--all", help="Show every reason.")] = False,
    as_json: JsonOption = False,
) -> None:
    """Rank the causes of late or missing observations, and show the spec keys that affect them."""
    from birdhouse.cli.tables import print_json
    from topologies.results import Run, load

    loaded = load(run)
    runs = (loaded,) if isinstance(loaded, Run) else loaded.runs
    if test:
        log("simulating again, once for each suspected fault")
    answers = [each.why(subject, test=test, trust=trust) for each in runs]
    report(found for each in answers for found in each.diagnostics)
    answers = [replace(each, diagnostics=visible(each.diagnostics)) for each in answers]
    if as_json:
        print_json(answers[0] if isinstance(loaded, Run) else answers)
    elif len(answers) == 1 or everything or test:
        for answer in answers:
            if len(answers) > 1:
                print(f"== {answer.run}")
            _print(answer, everything)
    else:
        for answer in answers:
            _wrapped(f"{Path(answer.run).name}: {answer.answer}")
        print_notes()
        print(f"Name one run for its details, such as {answers[0].run}, or use --all.")


def _print(answer: Why, everything: bool) -> None:
    from topologies.explaining.moments import replay_command

    notes = tuple(each for each in answer.diagnostics if each.severity != "warning")
    answer = replace(answer, diagnostics=notes)  # the warnings are already on stderr
    for line in answer.lines(sys.maxsize) if everything else answer.lines():
        if line.startswith("\n"):
            print()
        # A wrapped command cannot be pasted, so a long path is abbreviated.
        short = line.replace(replay_command(answer.run), replay_command("RUN"))
        _wrapped((line if len(line) <= 80 else short).lstrip("\n"))


def _wrapped(line: str) -> None:
    indent = " " * min(len(line) - len(line.lstrip()) + 3, 5) if line.startswith(" ") else ""
    print(fill(line, 80, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False))
