"""Answers the offers of `birdhouse send`: what the store holds, what it would not keep, and why it waits.

The receipts say what was delivered once (`gateway.storage.receipts`). Only the store says what is there now,
so the answer waits for retention's next sweep if there is a limit on size.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from msgspec.structs import replace

from gateway.delivery.routing.names import DROP, STORE
from gateway.imports.server.catalogue_requests import as_answer
from gateway.ingest.intake.admission import Admitter
from gateway.messages import Answer
from gateway.storage.large_observations import CHUNK_TRY_S
from gateway.storage.picture_search import SearchRequest, has_entries, search_pictures
from gateway.storage.receipts import (
    Offer,
    OfferAnswer,
    Receipt,
    ReceiptRequest,
    is_held,
    record_offers,
    row_of,
)
from gateway.storage.retention.sweeper import Sweeper
from gateway.storage.script import Script, run_script
from kv.client import Client
from underlay.node import Address, Context


@dataclass
class OfferExchange:
    """One request. `outage` returns why this gateway cannot store for the device now, or an empty string."""

    client: Client[Context]
    admitter: Admitter
    sweeper: Sweeper
    outage: Callable[[Context], str]
    sender: Address
    request: ReceiptRequest
    has_blocks: bool

    def start(self, ctx: Context) -> None:
        self._receipts = {offer: Receipt(offer.t_event) for offer in self.request.offers}
        self._pictures = [offer for offer in self._receipts if offer.digest]
        self._unconfirmed = [offer for offer in self._receipts if not offer.sent]
        self._diverted: set[Offer] = set()
        self._run(ctx, self._record(), self._on_recorded)

    def _record(self) -> Script[None]:
        device = self.request.device
        self._receipts |= yield from record_offers(device, self._pictures)
        yield from self._look_up(sent=False)
        unknown = [offer for offer in self._pictures if self._receipts[offer].is_awaited]
        for kind in dict.fromkeys(offer.kind for offer in unknown):
            searchable = yield from has_entries(device, kind, has_blocks=self.has_blocks)
            for offer in unknown:
                if offer.kind == kind:
                    self._update(offer, searchable=searchable)

    def _look_up(self, *, sent: bool) -> Script[None]:
        for offer in self._unconfirmed:
            receipt = self._receipts[offer]
            if offer.fingerprint and receipt.sent == sent and receipt.t_event == offer.t_event:
                held = yield from is_held(self.request.device, offer, has_blocks=self.has_blocks)
                self._update(offer, held=held)

    def _on_recorded(self, ctx: Context) -> None:
        pictures = [offer for offer in self._unconfirmed if offer.digest]
        for_store = []
        for offer in pictures:
            routes = self.admitter.routes(
                ctx, self._as_recorded(offer).blank(self.request.device), offer.payload_bytes
            )
            destinations = {route.to for route in routes} - {DROP}
            if not destinations:
                self._on_dropped(offer, routes[0].name)
            elif destinations == {STORE}:
                for_store.append(offer)
            else:  # Neither the store nor its limits tell what becomes of it.
                self._diverted.add(offer)
        awaited = [offer for offer in for_store if self._receipts[offer].is_awaited]
        rows = [row_of(self.request.device, self._as_recorded(offer)) for offer in awaited]

        def on_swept(ctx: Context, problems: list[str]) -> None:
            for offer, problem in zip(awaited, problems, strict=True):
                self._update(offer, problem=problem)
            self._run(ctx, self._look_up(sent=True), self._answer)

        if pictures:
            self.sweeper.check_room(ctx, rows, on_swept)
        else:
            self._answer(ctx)

    def _on_dropped(self, offer: Offer, route_name: str) -> None:
        self._update(offer, dropped_by=route_name)
        # A route for old data does not affect a picture that arrived when it was new.
        if self._receipts[offer].is_awaited:
            self._update(offer, problem=f"the route {route_name!r} would drop it")

    def _answer(self, ctx: Context) -> None:
        device = self.request.device
        for offer in self._diverted:  # set order: each element is handled alone
            self._update(offer, held=self._receipts[offer].held or None)
        awaited = [offer for offer, receipt in self._receipts.items() if receipt.is_awaited]
        # The sender tries another gateway after a problem, and stays with this one after a delay.
        problem = self.outage(ctx) if awaited else ""
        for offer in awaited:
            delay = self.admitter.delay(ctx, offer.blank(device), offer.payload_bytes)
            self._update(offer, delay=delay)
        answer = OfferAnswer(self._receipts, diverts=self.admitter.may_divert(device))
        ctx.send(self.sender, Answer(self.request.token, answer, problem=problem))

    def _as_recorded(self, offer: Offer) -> Offer:
        return replace(offer, t_event=self._receipts[offer].t_event)

    def _update(self, offer: Offer, **changes: Any) -> None:
        self._receipts[offer] = replace(self._receipts[offer], **changes)

    def _run(self, ctx: Context, script: Script[Any], then: Callable[[Context], None]) -> None:
        def done(ctx: Context, answer: Answer | None) -> None:
            assert answer is not None
            if answer.problem:
                ctx.send(self.sender, replace(answer, problem=self.outage(ctx) or answer.problem))
            else:
                then(ctx)

        run_script(ctx, self.client, as_answer(self.request.token, script), done, waits_for_space=False)


def answer_search_request(
    ctx: Context, client: Client[Context], sender: Address, request: SearchRequest, *, has_blocks: bool
) -> None:
    """Take one step of a search for pictures that have no receipt."""

    def done(ctx: Context, answer: Answer | None) -> None:
        assert answer is not None
        ctx.send(sender, answer)

    script = as_answer(request.token, search_pictures(request.device, request.search, has_blocks=has_blocks))
    run_script(ctx, client, script, done, try_s=CHUNK_TRY_S, waits_for_space=False)
