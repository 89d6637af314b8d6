"""`birdhouse delete` and `birdhouse export`."""

from __future__ import annotations

import sys
from collections.abc import Callable
from datetime import UTC, datetime
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from birdhouse.cli.diagnostics import with_diagnostics
from birdhouse.cli.options import log
from birdhouse.cli.service.importing import showing_progress
from birdhouse.cli.startup import loading
from birdhouse.cli.sudo import owned_by_caller
from birdhouse.cli.tokens import GatewayOptions, with_gateway
from underlay.errors import InputError, RunFailed, unknown
from underlay.wording import counted

if TYPE_CHECKING:
    from gateway.service.admin.deletion import Preview, Unstored

_ParseBound = Callable[[str, str], float]
_SinceOption = Annotated[
    str | None,
    typer.Option(metavar="TIME", help="From this time: ISO 8601, in UTC by default, or Unix seconds."),
]
_UntilOption = Annotated[str | None, typer.Option(metavar="TIME", help="Before this time.")]


@with_diagnostics
@with_gateway
def delete(
    device: Annotated[str, typer.Argument(metavar="DEVICE", help="Without options, the whole device goes.")],
    gateway: GatewayOptions,
    kind: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Only readings of this kind; repeatable.")
    ] = None,
    since: _SinceOption = None,
    until: _UntilOption = None,
    time: Annotated[
        list[str] | None, typer.Option("--time", metavar="TIME", help="Only this millisecond; repeatable.")
    ] = None,
    yes: Annotated[bool, typer.Option("--yes", help="Delete without asking.")] = False,
) -> None:
    """Delete readings or a device, after a preview.

    For example: birdhouse delete pond --kind temperature --until 2024-06-01
    """
    with loading():
        from gateway.imports.client.results import Progress
        from gateway.observations.formats.full_kinds import as_stored
        from gateway.service.admin.deletion import (
            is_disk_full,
            preview_deletion,
            run_deletion,
            visit_gateways,
            wait_for_room,
        )
        from gateway.service.admin.inventory import kinds_by_device
        from gateway.service.admin.time_bounds import DeletionBounds
        from gateway.service.devices import sensors_of
        from gateway.storage.deletion.messages import Selection

    bounds = DeletionBounds(now_s=datetime.now(UTC).timestamp())
    ranges = [_time_range(since, until, bounds.parse)]
    if time:
        if since is not None or until is not None:
            raise InputError("cannot be combined with --since or --until", key="--time")
        times_s = {round(_seconds("time", text, bounds.parse), 3) for text in time}
        ranges = [(time_s, time_s + 0.001) for time_s in sorted(times_s)]
    kinds: list[str | None] = list(dict.fromkeys(map(as_stored, kind))) if kind else [None]
    client = gateway.client()
    devices = list(kinds_by_device(client))
    names = [device, *sensors_of(client, device, devices)]
    selections = [
        Selection(name, selected_kind, since_s, until_s)
        for name, selected_kind, (since_s, until_s) in product(names, kinds, ranges)
    ]
    previews = []
    for selection in selections:
        preview = preview_deletion(client, selection)
        bounds.check(preview)
        # A known device can be deleted as a whole even if it has no readings.
        removes_device = selection.is_whole_device and (selection.device in devices or preview.has_receipts)
        if preview.parts or removes_device:
            _print_preview(preview)
            previews.append(preview)
    if not previews:
        is_known = any(name in devices for name in names)
        reason = f"no reading of {device} matches" if is_known else unknown("device", device, devices)
        print(f"nothing to delete: {reason}")
        _print_unstored(device, visit_gateways(client, selections, deleted=()))
        return
    if not yes and not _user_confirms_deletion():
        print("nothing was deleted; --yes deletes without asking")
        return
    with showing_progress() as on_progress:
        counts = [
            run_deletion(client, preview, lambda count: on_progress(Progress("removing", count)))
            for preview in previews
        ]
    print(f"deleted {counted(sum(count.deleted for count in counts), 'reading')}")
    # In this order, a reading that moves from a spool to the store meanwhile is not missed.
    _print_unstored(device, visit_gateways(client, selections, deleted=previews))
    blocked = sum(count.blocked for count in counts)
    if blocked:
        raise RunFailed(
            f"{counted(blocked, 'packed reading')} could not be deleted: the disk is too full to rewrite a "
            "block that also has other readings; widen the range, or repeat the command once there is room"
        )
    if any(preview_deletion(client, selection).parts for selection in selections):
        print("readings that arrived after the preview were kept; repeat the command to delete them")
    if is_disk_full(client):
        print("the disk is full; waiting up to 3 minutes for room (Ctrl-C ends only the wait)", flush=True)
        refusal = wait_for_room(client)
        if refusal:
            print(
                f"the readings are deleted, but new data is still refused: {refusal}. "
                "A gateway needs 64 MiB of free space, and a large store up to 700 MB to compact its files. "
                "Remove other files, enlarge the disk or delete more; the service then continues by itself"
            )
        else:
            print("there is room again")


@with_diagnostics
@with_gateway
def export(
    folder: Annotated[Path, typer.Argument(metavar="FOLDER", help="It gets a folder for each device.")],
    gateway: GatewayOptions,
    device: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Only this device; repeatable.")
    ] = None,
    since: _SinceOption = None,
    until: _UntilOption = None,
) -> None:
    """Save stored photographs as JPEG files.

    Repeating it adds only what is missing. For example: birdhouse export pictures --device nest
    """
    with loading():
        from birdhouse.job_progress import showing_stages
        from gateway.service.admin.photograph_export import export_photographs
        from gateway.times import parse_bound

    since_s, until_s = _time_range(since, until, parse_bound)
    client = gateway.client(read_only=True)
    with owned_by_caller(folder), showing_stages(log):
        counts = export_photographs(client, folder, device or (), since_s=since_s, until_s=until_s)
    print(f"saved {counted(counts.new, 'photograph')} in {folder}; {counts.known:,} already there")


def _user_confirms_deletion() -> bool:
    return sys.stdin.isatty() and typer.confirm("Delete this permanently?", err=True)


def _time_range(
    since: str | None, until: str | None, parse: _ParseBound
) -> tuple[float | None, float | None]:
    since_s = None if since is None else _seconds("since", since, parse)
    until_s = None if until is None else _seconds("until", until, parse)
    if since_s is not None and until_s is not None and until_s <= since_s:
        raise InputError("must be later than --since", key="--until", hint="the range excludes its end")
    return since_s, until_s


def _seconds(name: str, text: str, parse: _ParseBound) -> float:
    from gateway.storage.deletion.messages import END_S

    try:
        return min(max(0.0, parse(name, text)), END_S)
    except ValueError as error:
        # The message starts with `name`, so the dashes turn that into the option.
        raise InputError(f"--{error}") from error


def _print_preview(preview: Preview) -> None:
    from gateway.storage.import_records.tables import REMAINDER_KIND

    scope = "the whole device" if preview.selection.is_whole_device else "readings of"
    print(f"to delete: {scope} {preview.selection.device}")
    for kind, summary in preview.kinds().items():
        amount = f"{kind}: {counted(summary.readings, 'reading')}"
        if kind == REMAINDER_KIND:
            amount = f"other cells of {counted(summary.readings, 'imported row')}"
        print(f"  {amount}, {_date(summary.first_s)} to {_date(summary.last_s)}")


def _print_unstored(device: str, unstored: Unstored) -> None:
    for gateway, count in unstored.spooled.items():
        readings = counted(count, "reading")
        print(f"{gateway} has yet to store {readings} of {device}; repeat the command once it has")
    for gateway in unstored.absent:
        print(
            f"{gateway} has not confirmed this, and may still store readings of {device} that it holds; "
            "repeat the command when it is back or upgraded"
        )


def _date(time_s: float) -> str:
    text = datetime.fromtimestamp(time_s, UTC).isoformat(timespec="milliseconds")
    return text.removesuffix("+00:00").removesuffix(".000") + "Z"
