"""`birdhouse cluster`: creates and maintains the files of a service on several machines."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from birdhouse.cli.diagnostics import with_diagnostics
from birdhouse.cli.group import Commands
from birdhouse.cli.options import log
from birdhouse.cli.sudo import owned_by_caller
from birdhouse.cli.tokens import GatewayOptions, with_gateway
from underlay.errors import InputError
from underlay.wording import counted

if TYPE_CHECKING:
    from gateway.cluster.config import Cluster

app = typer.Typer(
    name="cluster",
    cls=Commands,
    help="Set up `birdhouse serve` on several machines, replace or revoke them, and confirm limits.",
    no_args_is_help=True,
)

DirOption = Annotated[Path, typer.Option("--dir", metavar="FOLDER", help="The administrator's folder.")]
DeadlineOption = Annotated[
    float,
    typer.Option("--deadline", metavar="SECONDS", min=0.1, max=86400.0, help="Seconds to wait."),
]


@app.command()
def init(
    folder: Annotated[
        Path, typer.Argument(metavar="FOLDER", help="The administrator's folder; new or empty.")
    ],
    hosts: Annotated[
        list[str],
        typer.Argument(
            metavar="NAME=ADDRESS", help="Such as barn=10.0.0.1 or barn=10.0.0.1,barn.example.org."
        ),
    ],
    port: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME=N", help="The port of http, redis, mqtt, coap or nodes; repeatable."),
    ] = None,
    groups: Annotated[
        int | None, typer.Option(metavar="N", min=1, help="Paxos groups. Default: 3, or 1 on one host.")
    ] = None,
    replicas: Annotated[
        int | None,
        typer.Option(metavar="N", min=1, help="Replicas per group. Default: one on each host, up to 3."),
    ] = None,
    pack: Annotated[
        bool,
        typer.Option("--pack", help="Store readings in compressed blocks, which Redis clients cannot read."),
    ] = False,
    previous: Annotated[
        Path | None,
        typer.Option(
            "--from",
            metavar="FOLDER",
            help="Keep the authority, tokens and settings of this service or cluster.",
        ),
    ] = None,
) -> None:
    """Create a cluster file, keys and tokens, and a folder to copy to each machine."""
    from gateway.cluster.config import Host
    from gateway.service.cluster_admin import create
    from gateway.service.cluster_revocation import has_revoked_tokens

    if previous is not None and has_revoked_tokens(previous):
        hint = "repeat `birdhouse cluster revoke` first"
        raise InputError("still has the tokens of a revoked machine", file=previous, hint=hint)
    machines = {}
    for name, text in _pairs(hosts, "barn=10.0.0.1").items():
        address, *names = text.split(",")
        machines[name] = Host(address, tuple(names))
    with owned_by_caller(folder):
        cluster = create(
            folder,
            machines,
            ports=_ports(port or []),
            groups=groups,
            replicas=replicas,
            pack=pack,
            previous=previous,
        )
    print(_summary(cluster))
    _print_copies(folder, cluster)
    print("Then run on each machine: birdhouse serve --host NAME")
    if previous is not None:
        print("Move the data and the devices' tokens with `birdhouse kv backup` and `birdhouse kv restore`.")


@app.command()
@with_diagnostics
def check(
    folder: Annotated[Path, typer.Option("--dir", metavar="FOLDER", help="A folder with a cluster.toml.")],
) -> None:
    """Check a cluster file and list its hosts. Changes nothing."""
    from gateway.cluster.config import FILE, load
    from gateway.cluster.limits import misspelled_kinds
    from gateway.cluster.stamp import check_stamp
    from gateway.service.held_limits import held_in
    from underlay.diagnostics import report

    cluster = load(folder)
    check_stamp(folder, cluster)
    report(misspelled_kinds(cluster.retention, folder / FILE))
    print(_summary(cluster))
    for name, host in cluster.hosts.items():
        print(f"  {name}: {', '.join((host.address, *host.names))}")
    if cluster.retention.enabled:
        print(f"Limits: {cluster.retention.in_words()}")
    for key in cluster.storage.ambiguous_limits:
        print(f"  {key} has no clear unit, so a new value is held until `birdhouse cluster confirm`.")
    preview = held_in(folder, cluster)
    if preview:
        print(f"In the running service, {preview}")


@app.command()
@with_gateway
def confirm(
    gateway: GatewayOptions,
    code: Annotated[str, typer.Argument(metavar="CODE", help="From the preview. Omit it to see that.")] = "",
) -> None:
    """Apply changed limits of retention that are held because they could delete much."""
    from shlex import join

    from gateway.service.held_limits import confirm_limits, limit_states

    client = gateway.client()
    states = confirm_limits(client, code) if code else limit_states(client)
    for url, state in states.items():
        if isinstance(state, str):
            print(f"{url}: {state}")
        elif state.state == "held":
            print(f"{url}: {state.preview(join(gateway.flags()))}")
        elif state.state == "checking":
            print(f"{url}: the limits are still being checked: {state.in_words}")
        else:
            print(f"{url}: the limits apply: {state.in_words}")


@app.command()
def update(folder: DirOption) -> None:
    """Pass an edited cluster.toml on to the machines' folders."""
    from gateway.service import cluster_admin

    with owned_by_caller(folder):
        _print_copies(folder, cluster_admin.update(folder))


@app.command()
def renew(
    folder: DirOption,
    tokens: Annotated[bool, typer.Option("--tokens", help="Also replace the three tokens.")] = False,
) -> None:
    """Issue new keys and certificates for all machines. Old certificates stay valid: see `revoke`."""
    from gateway.service import cluster_admin

    with owned_by_caller(folder):
        cluster = cluster_admin.renew(folder, tokens=tokens)
    _print_copies(folder, cluster)
    print("This does NOT shut out a stolen machine or folder: its old certificate still opens the store.")
    if cluster.local:
        print("After a theft, restore a backup into a new folder.")
    else:
        print(f"After a theft, copy nothing yet, and run: birdhouse cluster revoke HOST --dir {folder}")


@app.command()
def revoke(
    hosts: Annotated[list[str], typer.Argument(metavar="HOST", help="Every host that is stolen or lost.")],
    folder: DirOption,
    replaced: Annotated[
        bool, typer.Option("--replaced", help="HOST already has a new machine, which stays in the cluster.")
    ] = False,
    force: Annotated[
        bool, typer.Option("--force", help="Start anew, even if the store loses its majority.")
    ] = False,
    deadline_s: DeadlineOption = 600.0,
) -> None:
    """Shut out a stolen machine's certificate and tokens, and confirm it on every host.

    Exit code 1 if a host is not confirmed. Repeat the command to resume.
    """
    from gateway.cluster.config import TOKENS, load
    from gateway.service.cluster_revocation import begin, confirm

    names = ", ".join(hosts)
    with owned_by_caller(folder):
        if not begin(folder, hosts, replaced=replaced, force=force):
            print(f"Continuing the revocation of {names}. If the new files are stolen too, add --force.")
    _print_copies(folder, load(folder), new_machines=hosts if replaced else ())
    print("Remove the stolen machine's address from all clients.")
    print(f"Then give them the new tokens in {folder / TOKENS}.", flush=True)
    if force:
        print("To resume later, omit --force.", flush=True)
    confirmed = confirm(folder, deadline_s, log)
    print(f"Revoked {names}: the old certificate and tokens are refused by {', '.join(confirmed)}.")
    if not replaced:
        for host in hosts:
            print(
                f"When you have a new machine, run: birdhouse cluster replace {host} ADDRESS --dir {folder}"
            )


@app.command()
def replace(
    host: Annotated[str, typer.Argument(metavar="HOST", help="The lost host. The new one keeps its name.")],
    folder: DirOption,
    address: Annotated[
        str | None, typer.Argument(metavar="ADDRESS", help="Of the new machine. Default: the old address.")
    ] = None,
    wait: Annotated[bool, typer.Option(help="Wait until the new machine votes.")] = True,
    force: Annotated[
        bool, typer.Option("--force", help="Start anew, even if HOST runs or is being replaced.")
    ] = False,
    deadline_s: DeadlineOption = 600.0,
) -> None:
    """Replace a machine and shut out its certificate. Repeat the command to resume."""
    from gateway.cluster.config import load
    from gateway.service.cluster_replacement import begin, finish

    if load(folder).local:
        hint = f"use `birdhouse kv replace {host} --dir {folder}`"
        raise InputError("this service has only one machine", file=folder, hint=hint)
    with owned_by_caller(folder):
        if not begin(folder, host, address, force=force):
            print(f"Continuing the replacement of {host}. If its new machine is lost too, add --force.")
    _print_copies(folder, load(folder), new_machines=[host])
    print(f"Then run on the new machine: birdhouse serve --host {host}", flush=True)
    if not wait:
        print(f"Finish with: birdhouse cluster replace {host} --dir {folder}")
        return
    finish(folder, host, deadline_s, log)
    print(f"{host} is replaced: the new machine votes, and the old certificate is refused.")
    print("A replacement does not change the tokens. If the old disk is stolen and not yet revoked, run:")
    print(f"  birdhouse cluster revoke {host} --replaced --dir {folder}")


def _summary(cluster: Cluster) -> str:
    size = cluster.storage
    layout = f"{counted(size.groups, 'group')} of {counted(size.replicas, 'replica')}"
    # A group still has a majority after losing this many replicas.
    spare_replicas = (size.replicas - 1) // 2
    loss = "stops if a host is lost"
    if spare_replicas:
        loss = f"survives the loss of {counted(spare_replicas, 'host')}"
    return f"{counted(len(cluster.hosts), 'host')}, {layout}: the store {loss}."


def _print_copies(folder: Path, cluster: Cluster, *, new_machines: Collection[str] = ()) -> None:
    """Print the commands that copy each host's folder to its machine.

    A host that awaits its replacement gets no command, because a thief may answer at its address.
    """
    from shlex import quote

    from gateway.cluster.config import DEFAULT_FOLDER
    from gateway.service.cluster_replacement import awaiting_replacement, old_machine_answers

    if cluster.local:
        print(f"{folder} is up to date.")
        return
    awaiting = awaiting_replacement(folder, cluster)
    print("Copy each folder to its machine, for example:")
    for name, host in cluster.hosts.items():
        if name in awaiting and name not in new_machines:
            print(f"  # {folder / name}/ is only for the machine that replaces {name}")
        elif name in new_machines and old_machine_answers(folder, name):
            print(f"  # {folder / name}/ must not go to {host.address} while the old machine answers there")
        else:
            source = quote(f"{folder / name}/")
            print(f"  rsync -rp {source} {host.address}:{DEFAULT_FOLDER}/")


def _ports(texts: list[str]) -> dict[str, int]:
    try:
        return {name: int(number) for name, number in _pairs(texts, "--port http=8443").items()}
    except ValueError as error:
        raise InputError("a port must be a number", key="--port", hint="for example http=8443") from error


def _pairs(texts: list[str], example: str) -> dict[str, str]:
    pairs: dict[str, str] = {}
    for text in texts:
        name, _, value = text.partition("=")
        if not name or not value:
            raise InputError(f"{text!r} needs a name and a value", hint=f"for example {example}")
        if name in pairs:
            raise InputError(f"{name} is given twice", hint="use each name once")
        pairs[name] = value
    return pairs
