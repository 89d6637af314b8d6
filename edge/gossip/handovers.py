"""Accepts the items of sleeping neighbours (`sleeper`), and answers with receipts."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from edge.gossip.checking import Checking
from edge.gossip.custody import Custody, Held
from edge.gossip.delivery import Delivery
from edge.gossip.item_store import ItemStore
from edge.gossip.messages import Handover, HandoverChunk, ItemId, Receipt
from edge.observation import Observation
from underlay.messages import Message
from underlay.node import Address, Context


class Handovers:
    """The awake side of a handover. `publish` must write a complete item to disk, and gossip it."""

    def __init__(
        self,
        item_store: ItemStore,
        custody: Custody,
        delivery: Delivery,
        checking: Checking,
        publish: Callable[[Context, Held], None],
    ) -> None:
        self._item_store = item_store
        self._custody = custody
        self._delivery = delivery
        self._checking = checking
        self._publish = publish

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        receipt = self._on_handover(ctx, message)
        if receipt:
            ctx.send(sender, receipt)

    def _on_handover(self, ctx: Context, message: Message) -> Receipt | None:
        """Accept data from a sleeping neighbour, and return the receipt to send, if any.

        A node without room sends no receipt, so that the sleeper tries another neighbour.
        """
        if isinstance(message, Handover):
            if not message.data:
                return None
            stream, first_number = message.first
            for number, data in enumerate(message.data, start=first_number):
                if not self._accept(ctx, ItemId(stream, number), [data]):
                    return None
            return Receipt(message.serial, cut_off=self._checking.seems_cut_off())
        if not isinstance(message, HandoverChunk):
            return None
        if not self._item_store.whole(message.item):
            item = self._custody.assemble(message, ctx.now)
            if not item.whole:
                if message.serial is None:
                    return None
                return Receipt.of(message.serial, item.chunks)
            chunks = [chunk for chunk in item.chunks if chunk]
            if not self._accept(ctx, message.item, chunks):
                return None
        if message.serial is None:
            return None
        return Receipt(message.serial, cut_off=self._checking.seems_cut_off())

    def _accept(self, ctx: Context, key: ItemId, chunks: list[bytes]) -> bool:
        """Write a sleeper's item to disk, and publish it. Returns whether the sleeper may forget it."""
        if self._item_store.whole(key):  # This node or another has accepted it before.
            return True
        data = b"".join(chunks)
        if self._delivery.sink_is_full() or len(data) > ctx.room_bytes:
            return False
        try:
            held = Held(key, str(Observation.decode(data).id), chunks)
        except msgspec.DecodeError as error:
            self._delivery.on_unreadable(ctx, key, str(error), data)
            return False
        self._publish(ctx, held)
        return True
