"""`birdhouse routes`: explains how a gateway routes an observation."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from birdhouse.cli.group import Commands
from birdhouse.cli.options import JsonOption, argument_bytes
from underlay.errors import InputError

if TYPE_CHECKING:
    from gateway.delivery.routing.routes import Step

app = typer.Typer(
    name="routes",
    cls=Commands,
    help="Show where a gateway would send an observation, and why.",
    no_args_is_help=True,
)


@app.command()
def explain(
    spec: Annotated[Path, typer.Argument(metavar="SPEC", help="A spec with gateway routes.")],
    observation: Annotated[
        str,
        typer.Argument(
            metavar="OBSERVATION", help="JSON (docs/reference/http-api.md), @FILE, or - for stdin."
        ),
    ],
    age_s: Annotated[float, typer.Option(min=0.0, help="Its age on arrival, in seconds.")] = 0.0,
    as_json: JsonOption = False,
) -> None:
    """Show which routes match an observation, and why."""
    from birdhouse.cli.tables import console, print_json, rows_table

    steps = explain_routing(spec, argument_bytes(observation, stdin="-"), age_s)
    if as_json:
        print_json(steps)
    else:
        rows = [
            {"route": step.route, "": "takes it" if step.takes else "no", "to": step.to, "why": step.why}
            for step in steps
        ]
        console().print(rows_table(rows))


def explain_routing(spec: Path, observation: bytes, age_s: float = 0.0) -> tuple[Step, ...]:
    """Each route's decision on a JSON observation (docs/reference/http-api.md) of age `age_s`.

    Raises InputError.
    """
    from gateway.observations.formats.documents import from_json
    from gateway.observations.formats.malformed import Malformed
    from topologies.spec.reader import load_spec

    table = load_spec(spec).gateway.table
    try:
        parsed = from_json(observation, age_s)
    except Malformed as error:
        where = f" at {error.where}" if error.where else ""
        raise InputError(f"invalid observation: {error.problem}{where}", key="OBSERVATION") from error
    if len(parsed) != 1:
        raise InputError(f"expected one observation, got {len(parsed)}", key="OBSERVATION")
    return table.explain(parsed[0], len(parsed[0].encode()), age_s)
