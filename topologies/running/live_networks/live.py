"""Starts and controls live networks, and cleans up after killed ones."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from topologies.planning.commands import command_diagnostics
from topologies.planning.experiment import Experiment
from topologies.planning.resumption import resume, resumed_plan
from topologies.planning.timing.dilation_factors import allowed_factors
from topologies.running.fabrics import SIMULATION_WORKS, choose_fabric, enforcer_of
from topologies.running.live_networks.live_records import TRACE_BYTES_MAX, StoredDeadLetter
from topologies.running.live_networks.simulation_list import LiveSimulation, simulations
from topologies.running.runner import OnMessage
from topologies.spec.architectures.program import PROGRAM
from topologies.spec.reader import errors_in_file
from underlay.diagnostics import report, visible
from underlay.errors import InputError, Unavailable, unknown
from underlay.faults.live import Injected
from underlay.faults.requests import parse_request
from underlay.kernel.system import LINUX, is_root

if TYPE_CHECKING:
    from topologies.planning.endpoint import Endpoint
    from underlay.emulation.run.link_emulators import EnforcerName

_UP = (
    "up; Ctrl-C takes it down; `birdhouse exec` and `birdhouse logs` inspect a device,\n"
    "  `birdhouse fault restart DEVICE` restarts a device's dead processes"
)
_NO_GATEWAY = (
    "there is no HTTP API and no dashboard, because the spec has no storage tier;\n"
    "  add [storage] to it, or --set storage.kind=paxos; --fabric simulation needs none"
)
_ADDRESSES_PER_LINE = 4
_FABRICS = ("mininet", "simulation")


def keep_up(
    experiment: Experiment,
    enforcer: EnforcerName,
    *,
    cli: bool = False,
    say: OnMessage,
    ports: Mapping[str, int] | None = None,
    outward: Sequence[str] = (),
    attach: Sequence[str] = (),
    token: str = "",
    ready: Callable[[list[Endpoint]], None] = lambda _: None,
    keep: Path | None = None,
    file: str = "",
    scratch: Path | None = None,
) -> None:
    """Run the experiment until interrupted. The arguments are as in `topologies.up`.

    A caller that gives `scratch` is a program: it gets free ports and no instructions for the terminal,
    and starts the spec's programs with `control.start_deferred`.
    Without `keep` the data goes into that folder, which the caller removes.
    """
    from topologies.planning import deployment  # imports FastAPI
    from topologies.planning.attach import attachments
    from topologies.planning.outward import outward_ports
    from topologies.running.live_networks.data_folder import kept_folder, temporary_folder
    from underlay.emulation.run.fabric import Emulation
    from underlay.emulation.run.forwarding import bind_ports
    from underlay.emulation.run.network_builder import addresses

    if keep is not None and experiment.spec.fabric.dilation not in ("auto", 1):
        problem = "a dilated clock falls behind real time, so it would jump forward at the next start"
        raise InputError(problem, key="--dir", hint="omit it, or use --dilation 1")
    path = keep or scratch
    unattended = scratch is not None
    if path:
        folder_context = kept_folder(path, advise=not unattended)
    else:
        folder_context = temporary_folder(f"{experiment.spec.name}-up")
    with folder_context as folder:
        experiment = deployment.unending(experiment)
        with errors_in_file(folder.path):
            experiment, start = resume(experiment, folder.last, time.time())
        plan = resumed_plan(deployment.live_plan(experiment, token, file), start)
        factor = allowed_factors(experiment.spec, plan)[0]
        wanted_ports = deployment.ports_to_forward(experiment, plan, ports or {})
        if unattended:
            plan = deployment.with_deferred_programs(plan, experiment)
            # Port 0 lets the system choose a free one.
            chosen_ports = {endpoint.name: 0 for endpoint in wanted_ports}
            chosen_ports.update(ports or {})
            wanted_ports = deployment.ports_to_forward(experiment, plan, chosen_ports)
        relayed = outward_ports(outward, plan, wanted_ports)
        attached = attachments(attach, experiment, plan, relayed, factor)
        # A destination may start later. If an endpoint took its port, the traffic would come back in.
        forwarded = bind_ports(wanted_ports, reserved=[port.destination for port in relayed])
        plan = deployment.with_redis_listeners(plan, forwarded, token)
        plan = msgspec.structs.replace(plan, trace_bytes_max=TRACE_BYTES_MAX)

        def introduce() -> None:
            say("\n  ".join(_address_lines(addresses(plan.network))))
            for outward_port in relayed:
                say(str(outward_port))
            if not experiment.gateways and not experiment.spec.is_plain:
                say(_NO_GATEWAY)
            say(f"data is kept in {keep}" if keep else "data is deleted at the end; --dir FOLDER keeps it")
            if factor > 1:
                say(f"dilation {factor:g}: a second in the network takes {factor:g} real seconds")
            say(_UP)

        def on_start() -> None:
            folder.on_start()
            if not unattended:
                introduce()
            ready(deployment.describe_endpoints(experiment, forwarded))

        try:
            folder.begin(start)
            commands = command_diagnostics(experiment.spec, experiment.options, experiment.folder)
            report(visible((*experiment.topology.diagnostics, *commands), experiment.spec.ignore))
            for attachment in attached:
                say(str(attachment))
            if not unattended:
                say("coming up" if folder.last is None else f"coming up with the data in {folder.path}")
            Emulation().run(
                plan,
                folder.path.absolute(),
                verify=False,
                pcap=experiment.spec.pcap,
                cli=cli,
                enforcer=enforcer,
                ways=forwarded,
                outward=relayed,
                attach=attached,
                on_start=on_start,
                on_notice=say,
                persistent=True,
                dilation=factor,
            )
        finally:
            for port in forwarded:
                port.close()


def check_fabric(
    fabric: str, speed: float | None, mininet_options: Mapping[str, object], *, compare: bool = False
) -> None:
    """Raises InputError unless the fabric takes the options that were given."""
    if fabric not in _FABRICS:
        raise unknown("fabric", fabric, _FABRICS, "--fabric")
    if fabric == "mininet":
        if compare:
            problem = "only a simulation can run architectures in step"
            raise InputError(problem, key="--compare", hint="add --fabric simulation")
        if speed is not None:
            raise InputError("only a simulation has a speed", key="--speed", hint="add --fabric simulation")
        return
    from underlay.simulation.pacer import check_speed

    check_speed(speed or 0.0, "--speed")
    for option, value in mininet_options.items():
        if value and compare:  # The usual hint, to use Mininet, would lead to another error.
            raise InputError(
                "this option needs Mininet, and --compare a simulation", key=option, hint="omit one"
            )
        if value:
            raise needs_mininet("this option", option)


def needs_mininet(what: str, key: str) -> InputError:
    return InputError(f"{what} needs Mininet", key=key, hint="omit it, or omit --fabric simulation")


def live_enforcer(experiment: Experiment, instead: str = "") -> EnforcerName:
    """The link emulator for `keep_up`. Raises Unavailable if this machine cannot run the network.

    Its hint then begins with the command `instead`, unless the spec needs Mininet.
    """
    spec = experiment.spec
    try:
        chosen = choose_fabric(spec, "mininet", len(experiment.topology.roles), [experiment.name])
    except Unavailable as error:
        if not instead or spec.is_plain or spec.program or experiment.architecture == PROGRAM:
            raise
        remedy = (error.hint or "").removeprefix(f"{SIMULATION_WORKS}; ")
        hint = "; ".join(filter(None, (f"`{instead}` works here", remedy)))
        raise Unavailable(error.problem, key=error.key, hint=hint) from error
    return enforcer_of(chosen)


def _address_lines(addresses: Mapping[str, str]) -> list[str]:
    """List the devices with their emulated addresses."""
    entries = [f"{device} {ip}" for device, ip in addresses.items()]
    lines = ["these devices are reachable from each other:"]
    for start in range(0, len(entries), _ADDRESSES_PER_LINE):
        line_entries = entries[start : start + _ADDRESSES_PER_LINE]
        lines.append(", ".join(line_entries))
    return lines


def execute(node: str, command: Sequence[str], run: str | None = None) -> int:
    """Run a command inside a device, attached to this terminal, and return its exit status."""
    run = choose_run(run, "exec")
    from underlay.emulation.run import control

    return control.execute(node, command, run)


def log_files(node: str, run: str | None = None) -> list[Path]:
    """Files with the output of a device's processes."""
    run = choose_run(run, "logs")
    from underlay.emulation.run import control

    return control.logs(node, run)


def sink_dead_letters(node: str, run: str | None = None) -> list[StoredDeadLetter]:
    """The dead letters on the disk of a sink that has no gateway."""
    run = choose_run(run, "logs")
    from topologies.running.live_networks.live_observations import letters_from_disk
    from underlay.emulation.run import control

    status = control.status(run)
    if status["plain"]:
        raise InputError("a plain network has no sink, so it has no dead letters")
    if node not in status["devices"]:
        raise unknown("device", node, status["devices"])
    return letters_from_disk(Path(status["folder"]) / "devices" / node / "store")


def inject(keys: Mapping[str, Any], run: str | None = None) -> Injected:
    """Apply a fault now; `keys` are those of a spec's `[[fault]]` without `at_s`."""
    request = parse_request(keys)
    chosen = _choose_network(run)
    if isinstance(chosen, LiveSimulation):
        return chosen.inject(keys)
    from underlay.emulation.run import control

    return control.inject(request, chosen)


def choose_run(wanted: str | None, command: str = "this") -> str:
    """The id of the network that is up on Mininet. Among several, `wanted` is the id or the folder of one."""
    chosen = _choose_network(wanted)
    if isinstance(chosen, LiveSimulation):
        problem = f"{command} needs Mininet, because simulated devices have no processes"
        raise InputError(problem, hint="start the network without --fabric simulation")
    return chosen


def _choose_network(wanted: str | None) -> str | LiveSimulation:
    simulated = simulations()
    folders = dict.fromkeys(simulated, "")
    if LINUX:
        from underlay.emulation.run import cleanup, control

        folders |= {run: cleanup.location(run) for run in control.runs()}
    if not folders:
        if not LINUX:
            hint = "birdhouse up SPEC --fabric simulation"
        elif is_root():
            hint = "birdhouse up SPEC"
        else:
            hint = "use sudo if it was started with sudo"
        raise InputError("no network is up", hint=hint)

    def is_wanted(run: str) -> bool:
        if not wanted or wanted == run:
            return True
        folder = folders[run]
        if not folder:
            return False
        return Path(folder).resolve() == Path(wanted).resolve()

    matching = [run for run in folders if is_wanted(run)]
    if len(matching) == 1:
        return simulated.get(matching[0], matching[0])
    problem = f"no run {wanted!r} is up" if wanted else "several networks are up"
    choices = "".join(f"\n  --run {run}   {folder}".rstrip() for run, folder in folders.items())
    raise InputError(f"{problem}; choose one by its id or its folder:{choices}")


def clean() -> list[str]:
    """Remove the leftovers of killed runs and list them."""
    if not LINUX:
        return []
    from underlay.emulation.run.cleanup import clean as clean_up

    return clean_up()
