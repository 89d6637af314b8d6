"""`birdhouse kv`: the command line of `kv.service`."""

from __future__ import annotations

import os
import socket
import sys
from collections.abc import Iterable
from enum import StrEnum
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from birdhouse.cli.group import Commands
from birdhouse.cli.options import argument_bytes, log
from birdhouse.cli.startup import loading
from birdhouse.cli.store.kv_test import check_store
from birdhouse.cli.sudo import owned_by_caller
from birdhouse.cli.tokens import DEFAULT_FOLDER as SERVICE_FOLDER
from underlay.errors import InputError, RunFailed
from underlay.wording import counted

if TYPE_CHECKING:
    from kv.service import Backup, Where

app = typer.Typer(
    name="kv",
    cls=Commands,
    help="Serve and use a replicated key-value store, without root. `kv test` tests your own store.",
    no_args_is_help=True,
)

app.command("test", context_settings={"allow_interspersed_args": False})(check_store)

DEFAULT_FOLDER = Path("birdhouse-kv")
WATCH_S = 0.5


class KindName(StrEnum):
    primary_backup = "primary-backup"
    paxos = "paxos"
    sharded = "sharded"


def _existing_store(ctx: typer.Context, folder: Path) -> Path:
    """Without `--dir`, use the folder of `birdhouse serve` if only that one exists."""
    source = ctx.get_parameter_source("folder")
    is_given = source is not None and source.name != "DEFAULT"
    if is_given or os.path.lexists(folder) or not os.path.isdir(SERVICE_FOLDER):
        return folder
    return SERVICE_FOLDER


DirOption = Annotated[
    Path,
    typer.Option(
        "--dir",
        metavar="FOLDER",
        help=f"The store's folder. {SERVICE_FOLDER} replaces the default if only that exists.",
        callback=_existing_store,
    ),
]
AtOption = Annotated[
    list[str] | None,
    typer.Option(
        "--at", metavar="HOST=IP", help="A storage host of a running network, instead of --dir; repeatable."
    ),
]
DeadlineOption = Annotated[
    float,
    typer.Option(
        "--deadline",
        metavar="SECONDS",
        min=0.1,
        max=3600.0,
        help="Seconds to wait for completion.",
    ),
]
KeyArgument = Annotated[str, typer.Argument(metavar="KEY")]
GroupArgument = Annotated[str, typer.Argument(metavar="GROUP", help="Such as g2.")]


@app.command()
def serve(
    kind: Annotated[KindName | None, typer.Option(help="Kind of a new store. Default: sharded.")] = None,
    hosts: Annotated[
        int | None,
        typer.Option(metavar="N", min=1, help="Number of host processes. Default: 5, or 3 with one group."),
    ] = None,
    groups: Annotated[
        int | None, typer.Option(metavar="N", min=1, help="Groups in a sharded store. Default: 3.")
    ] = None,
    replicas: Annotated[
        int | None,
        typer.Option(metavar="N", min=1, help="Replicas per group. Default: 3, or 2 for primary-backup."),
    ] = None,
    folder: Annotated[
        Path, typer.Option("--dir", metavar="FOLDER", help="The store's folder.")
    ] = DEFAULT_FOLDER,
    port: Annotated[
        int | None, typer.Option(help="First of the hosts' consecutive Redis ports. Default: 7001.")
    ] = None,
    host: Annotated[str, typer.Option(metavar="HOST", help="Serve only this host.")] = "",
    respawn: Annotated[bool, typer.Option("--respawn", help="Restart hosts that exit.")] = False,
) -> None:
    """Serve a store until Ctrl-C, with one process per host. The data stays in --dir.

    You need no password. Other users of this machine need a token from the folder's `tokens/`.
    """
    with loading():
        from kv import service

    _refuse_cluster(folder, f"use `birdhouse serve --dir {folder}`")
    with owned_by_caller(folder):
        service.serve(
            folder,
            kind=kind.value if kind else None,
            hosts=hosts,
            groups=groups,
            replicas=replicas,
            port=port,
            only=host,
            respawn=respawn,
            say=log,
        )


@app.command()
def status(
    watch: Annotated[bool, typer.Option("--watch", help="Refresh until Ctrl-C.")] = False,
    folder: DirOption = DEFAULT_FOLDER,
    at: AtOption = None,
    as_json: Annotated[
        bool, typer.Option("--json", help="Print JSON; with --watch, one document per line.")
    ] = False,
) -> None:
    """Show leaders, log positions and slots. Exit code 1 if the store is not healthy.

    It is healthy if all slots are served, no replicas differ, and every member answers and has its vote.
    For `birdhouse serve`, also show rejected settings and expiring certificates.
    """
    from birdhouse.cli.store.kv_tables import full_status, show, watch_lines, watch_live

    cluster_folder = None
    if not at and _is_cluster(folder):
        cluster_folder = folder
    fetch = partial(full_status, _where(folder, at), cluster_folder)
    if not watch:
        is_healthy = show(fetch(), as_json=as_json)
        if not is_healthy:
            raise typer.Exit(1)
    elif as_json:
        watch_lines(fetch, WATCH_S)
    else:
        watch_live(fetch, WATCH_S)


@app.command()
def check(
    folder: DirOption = DEFAULT_FOLDER,
    at: AtOption = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    deadline_s: DeadlineOption = 3600.0,
) -> None:
    """Compare the replicas' data now. Exit code 1 unless all were compared and are equal.

    A replica that differs from a majority is rebuilt from the others, and its old data is kept.
    """
    from birdhouse.cli.store.kv_check import show_checks

    with loading():
        from kv import service

    if not show_checks(service.check(_where(folder, at), deadline_s=deadline_s), as_json=as_json):
        raise typer.Exit(1)


@app.command()
def get(
    key: KeyArgument,
    folder: DirOption = DEFAULT_FOLDER,
    at: AtOption = None,
    stale: Annotated[bool, typer.Option("--stale", help="Read from any replica; may be outdated.")] = False,
    deadline_s: DeadlineOption = 10.0,
) -> None:
    """Print a value. Exit code 1 if the key does not exist."""
    with loading():
        from gateway.service import kv_commands

    value = kv_commands.get(_where(folder, at), os.fsencode(key), stale=stale, deadline_s=deadline_s)
    if value is None:
        raise RunFailed(f"key {key!r} does not exist")
    sys.stdout.flush()
    # Only a terminal gets a newline, so that redirected output is exactly the value.
    if sys.stdout.isatty():
        value += b"\n"
    sys.stdout.buffer.write(value)
    sys.stdout.buffer.flush()


@app.command()
def put(
    key: KeyArgument,
    value: Annotated[str, typer.Argument(metavar="VALUE|@FILE", help="@- is standard input.")],
    folder: DirOption = DEFAULT_FOLDER,
    at: AtOption = None,
    deadline_s: DeadlineOption = 10.0,
) -> None:
    """Write a value and wait until it is replicated and durable."""
    with loading():
        from kv import service

    data = argument_bytes(value, stdin="@-")
    service.put(_where(folder, at), os.fsencode(key), data, deadline_s=deadline_s)


@app.command()
def delete(
    keys: Annotated[list[str], typer.Argument(metavar="KEY")],
    folder: DirOption = DEFAULT_FOLDER,
    at: AtOption = None,
    deadline_s: DeadlineOption = 10.0,
) -> None:
    """Delete keys and print how many existed."""
    with loading():
        from gateway.service import kv_commands

    print(kv_commands.delete(_where(folder, at), *map(os.fsencode, keys), deadline_s=deadline_s))


@app.command()
def scan(
    prefix: Annotated[str, typer.Argument(metavar="PREFIX", show_default=False)] = "",
    folder: DirOption = DEFAULT_FOLDER,
    at: AtOption = None,
) -> None:
    """Print all keys with a prefix, one per line."""
    with loading():
        from gateway.service import kv_commands

    _print_lines((key,) for key in kv_commands.scan(_where(folder, at), os.fsencode(prefix)))


@app.command("range")
def range_(
    start: Annotated[str, typer.Argument(metavar="START")],
    end: Annotated[str, typer.Argument(metavar="END", help="Not included.")],
    limit: Annotated[int | None, typer.Option(metavar="N", min=1, help="Maximum number of keys.")] = None,
    folder: DirOption = DEFAULT_FOLDER,
    at: AtOption = None,
) -> None:
    """Print a consistent, sorted snapshot of one slot's keys and values from START to END.

    Keys with the same text in braces share a slot: obs:{cam3}:17.
    """
    with loading():
        from gateway.service import kv_commands

    _print_lines(kv_commands.range_(_where(folder, at), os.fsencode(start), os.fsencode(end), limit=limit))


@app.command()
def move(
    slots: Annotated[str, typer.Argument(metavar="SLOTS", help="Such as 0-99,512.")],
    group: GroupArgument,
    folder: DirOption = DEFAULT_FOLDER,
    at: AtOption = None,
    deadline_s: DeadlineOption = 60.0,
) -> None:
    """Move slots to a group and wait until it serves them."""
    with loading():
        from kv import service

    configuration = service.move(_where(folder, at), slots, group, deadline_s=deadline_s)
    print(f"configuration {configuration}")


@app.command()
def join(
    group: GroupArgument,
    hosts: Annotated[list[str], typer.Argument(metavar="HOST", help="Such as store6; created if new.")],
    folder: DirOption = DEFAULT_FOLDER,
    at: AtOption = None,
    deadline_s: DeadlineOption = 60.0,
) -> None:
    """Add a group and wait until it serves its share of the slots."""
    with loading():
        from kv import service

    with owned_by_caller(folder):
        configuration = service.join(_where(folder, at), group, hosts, deadline_s=deadline_s)
        print(f"configuration {configuration}")


@app.command()
def leave(
    group: GroupArgument,
    folder: DirOption = DEFAULT_FOLDER,
    at: AtOption = None,
    deadline_s: DeadlineOption = 60.0,
) -> None:
    """Remove a group and wait until the other groups serve its slots."""
    with loading():
        from kv import service

    with owned_by_caller(folder):
        configuration = service.leave(_where(folder, at), group, deadline_s=deadline_s)
        print(f"configuration {configuration}")


@app.command()
def replace(
    old: Annotated[str, typer.Argument(metavar="HOST", help="The host to remove, running or not.")],
    new: Annotated[str | None, typer.Argument(metavar="NEW", show_default=False)] = None,
    folder: DirOption = DEFAULT_FOLDER,
    deadline_s: DeadlineOption = 60.0,
) -> None:
    """Replace a host and wait until the new one has caught up and votes."""
    with loading():
        from kv import service
        from kv.service.service import load

    with owned_by_caller(folder):
        if _is_cluster(folder):
            print(_replace_in_cluster(folder, old, new, deadline_s))
        else:
            was_retired = old not in load(folder).tier.hosts
            successor = service.replace(folder, old, new, deadline_s=deadline_s)
            if was_retired:
                log(f"{old} is already retired: {successor} has replaced it")
            print(successor)


@app.command()
def backup(
    file: Annotated[
        Path,
        typer.Argument(
            metavar="FILE", help="An earlier backup of this store is replaced. Another is renamed."
        ),
    ],
    folder: DirOption = DEFAULT_FOLDER,
    at: AtOption = None,
    deadline_s: Annotated[
        float,
        typer.Option(
            "--deadline",
            metavar="SECONDS",
            min=0.1,
            max=3600.0,
            help="Seconds to wait for hosts and leaders.",
        ),
    ] = 30.0,
) -> None:
    """Write a consistent snapshot of a running store to a file."""
    with loading():
        from gateway.service import kv_commands

    with owned_by_caller(file):
        new_backup = kv_commands.backup(_where(folder, at), file, deadline_s=deadline_s, say=log)
        print(f"{file}: {_contents(new_backup)}")


@app.command()
def restore(
    ctx: typer.Context,
    file: Annotated[Path, typer.Argument(metavar="FILE", help="A file from `birdhouse kv backup`.")],
    folder: Annotated[
        Path,
        typer.Option("--dir", metavar="FOLDER", help="A new or empty folder, or that of `birdhouse serve`."),
    ] = DEFAULT_FOLDER,
    kind: Annotated[KindName | None, typer.Option(help="Kind of the new store.")] = None,
    hosts: Annotated[int | None, typer.Option(metavar="N", min=1, help="Number of hosts.")] = None,
    groups: Annotated[int | None, typer.Option(metavar="N", min=1, help="Groups in a sharded store.")] = None,
    replicas: Annotated[int | None, typer.Option(metavar="N", min=1, help="Replicas per group.")] = None,
    check: Annotated[bool, typer.Option("--check", help="Only verify the file.")] = False,
    merge: Annotated[
        bool, typer.Option("--merge", help="Add to the keys that `birdhouse serve` already has.")
    ] = False,
) -> None:
    """Create a store from a backup, by default of the same kind and size as the original.

    With a folder of `birdhouse serve` or `birdhouse cluster init`, write the keys to that running store.
    --merge finds birdhouse-data as the other commands do.
    """
    from birdhouse.job_progress import showing_stages
    from kv import service
    from kv.service.recovery.backup_replacement import kept_backups

    # Nobody may have read the message of the nightly backup that kept them.
    for kept in kept_backups(file):
        log(f"an earlier {file} was kept as {kept}")
    if check:
        with showing_stages(log):
            verified = service.verify_backup(file)
        print(f"{file} is intact: {_contents(verified)}")
        return
    if merge:  # Otherwise the default folder is that of a new store.
        folder = _existing_store(ctx, folder)
    if _is_cluster(folder):
        from gateway.service import cluster_admin

        if kind or hosts or groups or replicas:
            hint = "omit --kind, --hosts, --groups and --replicas"
            raise InputError("cluster.toml sets the size of this store", file=folder, hint=hint)
        with showing_stages(log):
            restored = cluster_admin.restore(folder, file, merge=merge)
        _print_restored(restored)
        return
    if merge:
        raise InputError("needs the folder of a running `birdhouse serve`", key="--merge", hint="set --dir")
    with owned_by_caller(folder), showing_stages(log):
        restored = service.restore(
            file, folder, kind=kind.value if kind else None, hosts=hosts, groups=groups, replicas=replicas
        )
    _print_restored(restored)
    log(f"birdhouse kv serve --dir {folder} starts the store")


@app.command()
def refound(
    group: Annotated[str, typer.Argument(metavar="GROUP", help="Such as g1, or ctl for the controller.")],
    source: Annotated[
        str | None,
        typer.Option("--from", metavar="HOST", help="The disk to keep. Default: the most recent intact one."),
    ] = None,
    folder: DirOption = DEFAULT_FOLDER,
    yes: Annotated[bool, typer.Option("--yes", help="Accept the loss and proceed.")] = False,
) -> None:
    """Rebuild a group of a stopped store from one intact disk, after too many disks were lost.

    Prints what may be lost. Without --yes it changes nothing, and the exit code is 1.
    """
    with loading():
        from kv import service

    def confirm(plan: service.Refounding) -> bool:
        print("\n".join(plan.describe()), flush=True)
        return yes

    _refuse_cluster(folder, "restore a backup into a new cluster")
    with owned_by_caller(folder):
        service.refound(folder, group, source=source, confirm=confirm)
    if not yes:
        log("nothing was changed; add --yes to proceed")
        raise typer.Exit(1)
    log(f"{group} is rebuilt; birdhouse kv serve --dir {folder} starts the store")


def _print_restored(restored: Backup) -> None:
    expired = f"; {restored.expired:,} of them had expired and are left out" if restored.expired else ""
    print(f"restored {_contents(restored)}{expired}")


def _contents(backup: Backup) -> str:
    from kv.service.diagnosis import utc

    return f"{counted(backup.keys, 'key')} as of {utc(backup.header.unix_s)}, {backup.size_bytes:,} bytes"


def _is_cluster(folder: Path) -> bool:
    """Whether the folder belongs to `birdhouse serve`."""
    return os.path.exists(folder / "cluster.toml") and not os.path.exists(folder / "service.json")


def _refuse_cluster(folder: Path, hint: str) -> None:
    if _is_cluster(folder):
        raise InputError("this command needs a folder of `birdhouse kv serve`", file=folder, hint=hint)


def _replace_in_cluster(folder: Path, old: str, new: str | None, deadline_s: float) -> str:
    from gateway.cluster.config import load
    from gateway.service.cluster_replacement import replace_local

    if not load(folder).local:
        _refuse_cluster(folder, f"use `birdhouse cluster replace {old} --dir {folder}`")
    if new not in (None, old):
        raise InputError("a host of `birdhouse serve` keeps its name", hint=f"omit {new}")
    replace_local(folder, old, deadline_s)
    return old


def _where(folder: Path, at: list[str] | None) -> Where:
    """The folder, or the addresses of `--at`: each is `store1=10.0.0.7` or a resolvable name."""
    if not at and _is_cluster(folder):
        from gateway.cluster.folder import store_of

        return store_of(folder)
    if not at:
        return folder
    hosts = {}
    for text in at:
        host, _, ip = text.partition("=")
        # A name of only digits and dots is an IP address without its `HOST=`.
        if not host.strip("0123456789."):
            raise InputError(f"{text!r} lacks the host's name", key="--at", hint="use HOST=IP")
        try:
            hosts[host] = socket.gethostbyname(ip or host)
        except (OSError, UnicodeError) as error:
            raise InputError(f"cannot resolve {text!r}", key="--at", hint="use HOST=IP") from error
    return hosts


def _print_lines(rows: Iterable[Iterable[bytes]]) -> None:
    """Print tab-separated fields, escaping bytes that are not UTF-8."""
    for row in rows:
        print("\t".join(field.decode(errors="backslashreplace") for field in row))
