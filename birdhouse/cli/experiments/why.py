"""`birdhouse why`."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from textwrap import fill
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer
from msgspec.structs import replace

from birdhouse.cli.diagnostics import print_notes, with_diagnostics
from birdhouse.cli.options import JsonOption, TrustOption, WorkersOption, log
from birdhouse.cli.settings import parse_seconds
from birdhouse.cli.startup import loading
from underlay.diagnostics import report, visible
from underlay.errors import InputError

if TYPE_CHECKING:
    from topologies.explaining.why import Why
    from topologies.reporting.device_labels import DeviceLabels
    from topologies.results import Run

_WIDTH = 80
_HANGING_INDENT = 3
"""An indented line continues this many columns further right, up to `_INDENT_MAX`."""
_INDENT_MAX = 5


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
        bool,
        typer.Option("--test", help="Search for a fix, and simulate the run without each suspected fault."),
    ] = False,
    trust: TrustOption = False,
    everything: Annotated[bool, typer.Option("--details", help="Show every reason.")] = False,
    as_json: JsonOption = False,
    budget: Annotated[
        float,
        typer.Option(
            metavar="SECONDS",
            parser=parse_seconds,
            help="How long --test may search for a fix to each run. 0 skips the search.",
        ),
    ] = 300,
    workers: WorkersOption = None,
) -> None:
    """Rank the causes of late or missing observations. With --test, find settings that help."""
    with loading():
        from birdhouse.job_progress import showing_stages
        from topologies.results import Run, load

    if budget < 0:
        raise InputError("must not be negative", key="--budget")
    loaded = load(run)
    runs = (loaded,) if isinstance(loaded, Run) else loaded.runs
    if test:
        from topologies.explaining.repeats import has_faults

        if any(has_faults(member.folder) for member in runs):
            log("simulating again, once for each suspected fault")
    with showing_stages(log):
        answers = [member.why(subject, test=test, trust=trust) for member in runs]
    report(diagnostic for answer in answers for diagnostic in answer.diagnostics)
    answers = [replace(answer, diagnostics=visible(answer.diagnostics)) for answer in answers]
    fixes = {}
    if test and budget and not subject:
        from topologies.studies.fixes.search import find_fixes

        for member in runs:
            fixes[str(member.folder)] = find_fixes(
                member, budget_s=budget, workers=workers, trust=trust, say=log
            )
    if as_json:
        from birdhouse.cli.tables import print_json

        data = [msgspec.structs.asdict(answer) | {"fixes": fixes.get(answer.run)} for answer in answers]
        if isinstance(loaded, Run):
            print_json(data[0])
        else:
            print_json(data)
    elif len(answers) == 1 or everything or test:
        _print_in_full(runs, answers, fixes, everything)
    else:
        _print_overview(runs, answers)


def _print_in_full(
    runs: Sequence[Run], answers: Sequence[Why], fixes: Mapping[str, object], everything: bool
) -> None:
    for run, answer in zip(runs, answers, strict=True):
        if len(answers) > 1:
            print(f"== {answer.run}")
        _print(_with_headline(answer, run), _labels(run), everything)
        if answer.run in fixes:
            print(f"\n{fixes[answer.run]}")


def _labels(run: Run) -> DeviceLabels:
    from topologies.reporting.device_labels import DeviceLabels

    return DeviceLabels.of([run.manifest], run.summary.ledger.by_kind)


def _print_overview(runs: Sequence[Run], answers: Sequence[Why]) -> None:
    for run, answer in zip(runs, answers, strict=True):
        _print_wrapped(f"{Path(answer.run).name}: {_labels(run).in_text(answer.answer)}")
    print_notes()
    print(f"Name one run for its details, such as {answers[0].run}, or use --details.")


def _with_headline(answer: Why, run: Run) -> Why:
    """Replace the answer's opening text with the headline that `birdhouse run` prints.

    Only facts that neither the headline nor the reasons state are appended.
    """
    from topologies.explaining.explainer import client_answer, refutation
    from topologies.reporting.flows import blocked
    from topologies.reporting.shown_runs import shown_runs
    from topologies.reporting.without_sensors import answer_to

    if answer.subject:
        return answer
    if not answer.fates.scheduled and not run.summary.clients:
        return answer
    headline = answer_to(shown_runs([run.folder]))[0]
    text = headline + refutation(answer)
    clients = run.summary.clients
    if clients:
        text += f" {client_answer(clients, said=text)}"
    return replace(answer, answer=" ".join([text, *answer.bypass, *blocked([run.summary])]))


def _print(answer: Why, labels: DeviceLabels, everything: bool) -> None:
    from topologies.explaining.replay_commands import replay_command

    notes = tuple(diagnostic for diagnostic in answer.diagnostics if diagnostic.severity != "warning")
    answer = replace(answer, diagnostics=notes)  # the warnings are already on stderr
    lines = answer.lines(sys.maxsize) if everything else answer.lines()
    for line in lines:
        if line.startswith("\n"):
            print()
        if line.startswith("  effect: birdhouse "):  # A wrapped command cannot be pasted.
            print(line)
            continue
        text = line
        if len(line) > _WIDTH:
            # A replay's command is long, so its path is abbreviated.
            text = line.replace(replay_command(answer.run), replay_command("RUN"))
        _print_wrapped(labels.in_text(text.lstrip("\n")))


def _print_wrapped(line: str) -> None:
    indent = ""
    if line.startswith(" "):
        leading_spaces = len(line) - len(line.lstrip())
        indent = " " * min(leading_spaces + _HANGING_INDENT, _INDENT_MAX)
    print(fill(line, _WIDTH, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False))
