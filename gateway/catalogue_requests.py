"""Answers an endpoint's requests to list, begin, complete and undo imports."""

from __future__ import annotations

from gateway import catalogue
from gateway.catalogue import CatalogueRequest
from gateway.import_writer import TRY_S
from gateway.messages import Answer
from gateway.peers import Peers
from gateway.recovery import Recovery
from gateway.store_script import CommandFailed, Script, run_script
from gateway.undo import UndoProgress, Unsafe, undo_some
from kv.client import Client
from underlay.node import Address, Context


def answer_catalogue_request(
    ctx: Context,
    client: Client[Context],
    recovery: Recovery,
    peers: Peers,
    sender: Address,
    request: CatalogueRequest,
) -> None:
    """The end of an undo is reported once this gateway's latest values reflect it."""

    def done(ctx: Context, answer: Answer | None) -> None:
        assert answer is not None
        if isinstance(answer.body, UndoProgress) and answer.body.state == "undone":
            recovery.refresh(ctx, lambda ctx: ctx.send(sender, answer))
        else:
            ctx.send(sender, answer)

    def start(ctx: Context, outdated: list[str]) -> None:
        if outdated:
            reason = (
                f"upgrade {', '.join(outdated)} first: an earlier release does not record "
                "that an imported reading also came live"
            )
            ctx.send(sender, Answer(request.token, Unsafe(reason)))
        else:
            run_script(ctx, client, _answer(request, ctx.unix_now), done, try_s=TRY_S)

    if request.action in ("begin", "undo"):
        peers.find_outdated(ctx, start)
    else:
        start(ctx, outdated=[])


def _answer(request: CatalogueRequest, unix_s: float) -> Script[Answer]:
    script: Script[object]
    match request.action:
        case "list":
            script = catalogue.read_catalogue()
        case "begin":
            script = catalogue.begin(request.id, request.description, unix_s)
        case "complete":
            script = catalogue.complete(request.id)
        case "undo":
            script = undo_some(request.id)
    try:
        return Answer(request.token, (yield from script))
    except CommandFailed as error:
        return Answer(request.token, problem=str(error))
