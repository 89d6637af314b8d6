"""Answers an endpoint's requests to list, begin, complete and undo imports."""

from __future__ import annotations

from contextlib import suppress

from msgspec.structs import replace

from edge.observation import Observation
from gateway.devices.recovery import Recovery
from gateway.imports.server.undo import UndoProgress, undo_some
from gateway.imports.server.undo_safety import Begun, begin_with_permit
from gateway.imports.server.writer import TRY_S
from gateway.messages import Answer
from gateway.storage.import_records import catalogue
from gateway.storage.import_records.catalogue import CatalogueRequest
from gateway.storage.import_records.readings import Import, Imported, ImportUndone
from gateway.storage.retention.recording import Recorder
from gateway.storage.script import CommandFailed, Script, run_script
from gateway.storage.series import DamagedBlock
from kv.client import Client
from underlay.node import Address, Context


def answer_catalogue_request(
    ctx: Context,
    client: Client[Context],
    recovery: Recovery,
    sender: Address,
    request: CatalogueRequest,
    *,
    recorder: Recorder,
    pack: bool,
) -> None:
    """Run the request's script, which sends its commands from this gateway to the store, and reply.

    The end of an undo is reported once this gateway's latest values reflect it.
    """

    def done(ctx: Context, answer: Answer | None) -> None:
        assert answer is not None
        if isinstance(answer.body, UndoProgress) and answer.body.state == "undone":
            recovery.refresh(ctx, lambda ctx: ctx.send(sender, answer))
        elif isinstance(answer.body, Begun):
            ctx.send(sender, replace(answer, body=replace(answer.body, packs=pack)))
        else:
            ctx.send(sender, answer)

    def store_gap(import_id: str, record: Observation) -> Script[None]:
        from gateway.imports.server.storing import ImportScripts  # noqa: PLC0415 (it loads NumPy)

        write = Import(request.token, (Imported(record),), import_id=import_id)
        with suppress(ImportUndone):  # then that import's own undo corrects the gap
            for script in ImportScripts(ctx, recorder, write, lambda *_: None, pack=pack):
                yield from script

    script: Script[object]
    match request.action:
        case "list":
            script = catalogue.read_catalogue()
        case "begin":
            identity = f"{ctx.unix_now} {ctx.rng.getrandbits(64):x}".encode()
            script = begin_with_permit(request.id, request.description, ctx.unix_now, new_identity=identity)
        case "complete":
            script = catalogue.complete(request.id)
        case "undo":
            script = undo_some(request.id, store_gap)
    run_script(ctx, client, as_answer(request.token, script), done, try_s=TRY_S)


def as_answer(token: int, script: Script[object]) -> Script[Answer]:
    """The script's result, or its error."""
    try:
        return Answer(token, (yield from script))
    except (CommandFailed, DamagedBlock) as error:
        return Answer(token, problem=str(error))
