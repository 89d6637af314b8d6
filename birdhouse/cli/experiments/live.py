"""The commands for a live network: `up`, `fault`, `exec`, `logs` and `clean`."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

import topologies
from birdhouse.cli.diagnostics import print_json_result, with_diagnostics
from birdhouse.cli.options import (
    ArchitectureOption,
    DeviceArgument,
    DilationOption,
    JsonOption,
    OptionalSpec,
    SeedOption,
    SetOption,
    log,
    with_dilation,
)
from birdhouse.cli.settings import parse_ports, parse_seconds, single_settings
from birdhouse.cli.tokens import TokenFileOption, TokenOption, read_token
from underlay.diagnostics import report
from underlay.errors import InputError, unknown
from underlay.faults.catalogue import KINDS, describe
from underlay.faults.parameters import PARAMETERS
from underlay.kernel.system import LINUX

if TYPE_CHECKING:
    from topologies.planning.deployment import Endpoint

RunOption = Annotated[str | None, typer.Option("--run", help="Name of the network, if several are running.")]


@with_diagnostics
def up(
    spec: OptionalSpec = None,
    architecture: ArchitectureOption = None,
    seed: SeedOption = None,
    settings: SetOption = None,
    cli: Annotated[bool, typer.Option("--cli", help="Open Mininet's command line.")] = False,
    port: Annotated[
        list[str] | None,
        typer.Option("--port", metavar="NAME=PORT", help="Port on 127.0.0.1, such as http=9000; repeatable."),
    ] = None,
    token: TokenOption = "",
    token_file: TokenFileOption = None,
    as_json: JsonOption = False,
    keep: Annotated[
        Path | None,
        typer.Option(
            "--dir",
            metavar="FOLDER",
            help="Keep the stored data in this folder, and resume from it.",
        ),
    ] = None,
    dilation: DilationOption = None,
    outward: Annotated[
        list[str] | None,
        typer.Option(
            "--outward",
            metavar="DEVICE:PORT=HOST:PORT",
            help="Relay a device's port, or PORT/udp, to your own service; repeatable.",
        ),
    ] = None,
    attach: Annotated[
        list[str] | None,
        typer.Option(
            "--attach",
            metavar="DEVICE=INTERFACE",
            help="Put the boards on a spare interface behind a device, and serve DHCP there; repeatable.",
        ),
    ] = None,
    fabric: Annotated[
        str, typer.Option(metavar="NAME", help="mininet, or simulation, which needs no privileges.")
    ] = "mininet",
    speed: Annotated[
        float | None,
        typer.Option(metavar="FACTOR", help="Simulated seconds per second, 1 by default; 0 starts paused."),
    ] = None,
    compare: Annotated[
        bool, typer.Option("--compare", help="Simulate the spec's architectures side by side.")
    ] = False,
) -> None:
    """Start a spec's network and serve it on local ports until Ctrl-C."""
    if fabric == "simulation" and dilation is not None:
        raise InputError("this option needs Mininet", key="--dilation", hint="a simulation takes --speed")
    topologies.up(
        spec,
        architecture,
        seed=seed,
        settings=single_settings(with_dilation(settings, dilation)),
        cli=cli,
        ports=parse_ports(port or []),
        outward=outward or (),
        attach=attach or (),
        token=read_token(token, token_file),
        keep=keep,
        ready=lambda endpoints: print_endpoints(endpoints, as_json),
        say=log,
        fabric=fabric,
        speed=speed,
        compare=compare,
    )


def fault(
    verb: Annotated[
        str,
        typer.Argument(metavar="VERB", help="crash, restart, link-down, ...: see `birdhouse list faults`."),
    ],
    targets: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="DEVICE",
            help="One device, the two ends of a link, or a partition's groups (cam1,cam2 cam3).",
        ),
    ] = None,
    for_s: Annotated[
        float | None,
        typer.Option("--for", metavar="SECONDS", parser=parse_seconds, help="End the fault after this time."),
    ] = None,
    changes: Annotated[
        list[str] | None,
        typer.Option("--set", metavar="KEY=VALUE", help="For degrade, such as loss_ratio=0.3; repeatable."),
    ] = None,
    in_run: RunOption = None,
    as_json: JsonOption = False,
    **parameters: Any,
) -> None:
    """Inject or end a fault in the running network."""
    from topologies.rules.specs import FAULT_NO_EFFECT

    link_changes = single_settings(changes) if changes else None
    options = {"for_s": for_s, "changes": link_changes, **parameters}
    fault_keys = {key: value for key, value in options.items() if value is not None}
    result = topologies.fault(verb, run=in_run, **_target_keys(verb, targets or []), **fault_keys)
    if result.warning:
        report([FAULT_NO_EFFECT(result.warning)])
    if as_json:
        print_json_result(result)
    else:
        duration = f", for {result.for_s:g} s" if result.for_s else ""
        print(f"{result.t_s:.1f} s: {describe(result.fault)}{duration}")


def _add_fault_options() -> None:
    """Add each fault parameter to the signature of `fault`, from which Typer reads the options."""
    signature = inspect.signature(fault, eval_str=True)
    # Drop the final `**parameters`, which the derived options replace.
    *fixed_parameters, _ = signature.parameters.values()
    fault_parameters = [
        inspect.Parameter(
            name,
            inspect.Parameter.KEYWORD_ONLY,
            default=None,
            annotation=Annotated[
                parameter.type | None,
                typer.Option(help=parameter.description, rich_help_panel="For some kinds of fault"),
            ],
        )
        for name, parameter in PARAMETERS.items()
        if name not in signature.parameters
    ]
    vars(fault)["__signature__"] = signature.replace(parameters=[*fixed_parameters, *fault_parameters])


_add_fault_options()
fault_command = with_diagnostics(fault)  # only now is the signature complete


def exec_(
    node: DeviceArgument,
    command: Annotated[list[str], typer.Argument(metavar="COMMAND")],
    in_run: RunOption = None,
) -> None:
    """Run a command inside a device of the running network."""
    from topologies.running.live_networks.live import execute

    if command[0] == "--":  # Typer passes the separator through
        command = command[1:]
    raise typer.Exit(execute(node, command, in_run))


def logs(
    node: DeviceArgument,
    in_run: RunOption = None,
    dead_letters: Annotated[
        bool,
        typer.Option("--dead-letters", help="Print the dead letters of a sink without a gateway, as JSON."),
    ] = False,
) -> None:
    """Print the output of a device's processes in the running network."""
    from birdhouse.cli.tables import print_json
    from topologies.running.live_networks.live import log_files, sink_dead_letters

    if dead_letters:
        print_json(sink_dead_letters(node, in_run))
        return
    for path in log_files(node, in_run):
        print(f"==> {path.name} <==")
        sys.stdout.write(path.read_text(encoding="utf-8", errors="replace"))


def clean(
    everything: Annotated[
        bool, typer.Option("--all", help="Include other directories and, as root, other users.")
    ] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show what would be removed.")] = False,
    yes: Annotated[bool, typer.Option("--yes", help="With --all on a terminal: do not ask.")] = False,
) -> None:
    """Remove the leftovers of your killed runs in or below this directory.

    This also returns the interfaces of --attach. Runs in progress are not touched. Use sudo if the killed
    run was started with sudo.
    """
    if not LINUX:
        return
    from underlay.emulation.run.cleanup import leftovers, remove
    from underlay.emulation.run.lending import loans, return_interfaces

    abandoned_runs = leftovers()
    runs_to_remove = [
        leftover for leftover in abandoned_runs if everything or leftover.own or not leftover.paths
    ]
    paths = [path for leftover in runs_to_remove for path in leftover.paths]
    for path in paths:
        print(f"to remove: {path}")
    for leftover in runs_to_remove:
        for loan in loans(leftover.directory).values():
            print(f"to return: {loan.name}")
    if len(runs_to_remove) < len(abandoned_runs):
        print("killed runs of other users or directories are left alone; --all --dry-run lists them")
    if dry_run:
        return
    needs_consent = everything and bool(paths) and not yes
    if needs_consent and sys.stdin.isatty() and not typer.confirm("Remove these?"):
        return
    for leftover in runs_to_remove:
        for name in return_interfaces(leftover.directory):
            print(f"returned {name}")
        for path in remove(leftover.directory):
            print(f"removed {path}")


def print_endpoints(endpoints: Sequence[Endpoint], as_json: bool) -> None:
    """Print each command unwrapped on a line of its own, so that it can be copied from any terminal."""
    from birdhouse.cli.tables import print_json

    if as_json:
        print_json(endpoints)
    else:
        for endpoint in endpoints:
            print(f"{endpoint.name} (on {endpoint.device})\n  {endpoint.command}")
    sys.stdout.flush()


def _target_keys(verb: str, targets: list[str]) -> dict[str, Any]:
    """Map the positional arguments to the key that a spec's fault uses for them."""
    if verb not in KINDS:
        raise unknown("fault", verb, KINDS, "VERB")
    key = KINDS[verb].takes
    match key, targets:
        case "", []:
            return {}
        case "device", [device]:
            return {key: device}
        case "between", [_, _]:
            return {key: targets}
        case "groups", [_, *_]:
            return {key: [group.split(",") for group in targets]}
    usage_by_key = {
        "": ("no device", ""),
        "device": ("one device", " cam3"),
        "between": ("two devices", " cam3 hub"),
        "groups": ("one or more groups", " cam1,cam2"),
    }
    wanted, example = usage_by_key[key]
    raise InputError(f"{verb} takes {wanted}, got {len(targets)}", hint=f"birdhouse fault {verb}{example}")
