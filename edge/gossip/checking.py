"""Finds gossip's losses and failures in a quiet network.

Frequent digests and probes find them quickly, but cost far more than the data if items are rare. So a quiet
network is normally *calm*: it announces about once in a sensor period, and probes no silent edges.

Each item is checked instead. Once it has had time to spread, its origin asks its *witnesses* whether they
have it. Those are the next devices towards the subscribers. A witness that lacks the item requests it, and
then asks its own witnesses. That repairs losses, and does not depend on the tree being intact.

A witness that does not answer may be dead, and the way around it may begin anywhere. So the node floods an
`Alarm`, and all nodes use the timers of a busy network for a while. It renews the alarm until the witness
answers or the deadline of the last unconfirmed item has passed.

The first check follows an item after `graft_timeout_s`, and the alarm follows `UNANSWERED_MAX` unanswered
checks. `topologies.planning.gossip_checks` decides whether a network is quiet, and how long an alarm lasts.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import islice
from math import inf

from edge.gossip.addresses import address_of, broadcast_address
from edge.gossip.anti_entropy import AntiEntropy
from edge.gossip.config import GossipConfig
from edge.gossip.fetch import MISSING_MAX
from edge.gossip.item_store import ItemStore
from edge.gossip.messages import Alarm, Check, Checked, ItemId
from edge.gossip.overlay import Overlay
from edge.gossip.repair import Repair
from edge.gossip.speed_groups import SpeedGroups
from underlay.node import Context
from underlay.retry import RetryPolicy
from underlay.support.bounded import BoundedMap

CHECK = "check"
ALARM = "alarm"
UNANSWERED_MAX = 3
"""Checks that a witness may leave unanswered before the alarm is raised."""
ALARMS_PER_ALERT = 6
"""An alarm is repeated this often within the time that it lasts, because it may be lost."""


@dataclass(slots=True)
class _Witness:
    unconfirmed: BoundedMap[ItemId, None] = field(default_factory=lambda: BoundedMap(MISSING_MAX))
    urgent_until_s: float = -inf
    """The deadline of the newest unconfirmed item."""
    due_s: float = inf
    """Time of the next check."""
    tries: int = 0
    """Checks since an item was last added or confirmed."""
    unanswered: int = 0


class Checking:
    """Confirms that items reach the subscribers. Checks and alarms need `GossipConfig.quiet`."""

    def __init__(
        self,
        config: GossipConfig,
        item_store: ItemStore,
        groups: SpeedGroups,
        overlay: Overlay,
        repair: Repair,
        anti_entropy: AntiEntropy,
    ) -> None:
        self._config = config
        self._item_store = item_store
        self._groups = groups
        self._overlay = overlay
        self._repair = repair
        self._anti_entropy = anti_entropy
        if config.quiet:
            self._witnesses = {peer: _Witness() for peer in config.quiet.witnesses}
        else:
            self._witnesses = {}
        self.expected = BoundedMap[ItemId, str](MISSING_MAX)
        """Maps each missing item that a neighbour has asked about to that neighbour."""
        self._alarmed_s = -inf

    def confirm(self, ctx: Context, items: tuple[ItemId, ...], asker: str | None = None) -> None:
        """Schedule checks that the witnesses have these items.

        A check normally waits until the items have had time to spread. If a neighbour, `asker`, has asked
        about them, witnesses with no pending check are asked at once.
        """
        quiet = self._config.quiet
        if quiet is None or not items:
            return
        for peer, witness in self._witnesses.items():
            if peer == asker:
                continue
            was_idle = not witness.unconfirmed
            for key in items:
                witness.unconfirmed.put(key, None)
            witness.urgent_until_s = ctx.now + quiet.deadline_s
            witness.tries = 0
            if was_idle and asker:
                self.check(ctx, peer)
            else:
                self._schedule_check(ctx, peer, self._groups.of(peer).config.graft_timeout_s)

    def check(self, ctx: Context, peer: str) -> None:
        """Ask a witness about the newest unconfirmed items that are still stored here, even overdue ones."""
        witness = self._witnesses[peer]
        quiet = self._config.quiet
        assert quiet is not None
        witness.due_s = inf
        still_stored = (key for key in reversed(witness.unconfirmed) if key in self._item_store.items)
        items = tuple(islice(still_stored, self._config.names_max))
        if not items:
            witness.unconfirmed.clear()
            return
        urgent = ctx.now < witness.urgent_until_s
        if urgent and witness.unanswered >= UNANSWERED_MAX:
            self.raise_alarm(ctx)
        ctx.send(address_of(ctx, peer), Check(items))
        witness.unanswered += 1
        witness.tries += 1
        # Until the deadline, checks stay frequent enough to renew the alarm.
        longest_s = quiet.alert_s / ALARMS_PER_ALERT if urgent else self._config.retry_max_s
        policy = RetryPolicy(floor_s=self._groups.of(peer).config.graft_timeout_s, ceiling_s=longest_s)
        failures = max(0, witness.tries - UNANSWERED_MAX - 1)  # The backoff must not delay the alarm.
        radio_wait_s = quiet.witnesses[peer]
        self._schedule_check(ctx, peer, radio_wait_s + policy.pause_s(failures, ctx.rng))

    def on_check(self, ctx: Context, peer: str, check: Check) -> None:
        """Confirm the items that this node has, and request the others."""
        received_items = tuple(filter(self._item_store.whole, check.items))
        self._answer(ctx, peer, received_items)
        missing_items = [key for key in reversed(check.items) if key not in received_items]
        if missing_items:
            for key in missing_items:
                self.expected.put(key, peer)
            self._repair.demand(ctx, peer, missing_items)

    def on_complete(self, ctx: Context, key: ItemId) -> None:
        """Answer the check that waits for this new item, if there is one."""
        asker = self.expected.pop(key, None)
        if asker:
            self._answer(ctx, asker, (key,))

    def on_checked(self, ctx: Context, peer: str, checked: Checked) -> None:
        witness = self._witnesses.get(peer)
        if witness is None:
            return
        # The witness is back after a silence, so both sides have to catch up.
        if witness.unanswered > UNANSWERED_MAX:
            self.raise_alarm(ctx)
        witness.unanswered = 0
        for key in checked.items:
            witness.unconfirmed.pop(key, None)
        if not witness.unconfirmed:
            witness.due_s = inf
            ctx.cancel_timer((CHECK, peer))
        elif checked.items:
            witness.tries = 0
            self._schedule_check(ctx, peer, self._groups.of(peer).config.graft_timeout_s)

    def seems_cut_off(self) -> bool:
        """Whether this node seems unable to pass items on.

        In a quiet network, that means that no witness answers. In a busy network without a shared channel, it
        means that no neighbour answers.
        """
        if self._config.subscriber:
            return False
        if self._config.quiet:
            return all(witness.unanswered > UNANSWERED_MAX for witness in self._witnesses.values())
        return not self._config.on_channel and all(
            edge.failures for edge in self._overlay.tree.edges.values()
        )

    def raise_alarm(self, ctx: Context, *, spread: bool = True) -> None:
        """Switch to a busy network's short timers and, with `spread`, pass the alarm on.

        An alarm soon after another is ignored, which ends the flood.
        """
        quiet = self._config.quiet
        if quiet is None:
            return
        shortest_pause_s = quiet.alert_s / (ALARMS_PER_ALERT + 1)
        if ctx.now - self._alarmed_s < shortest_pause_s:
            return
        self._alarmed_s = ctx.now
        self._overlay.stay_alert(ctx.now + quiet.alert_s)
        self._anti_entropy.reset_interval(ctx)
        self._overlay.watch_edges(ctx)
        if spread:
            ctx.set_timer(ALARM, self._config.relay_wait_s * ctx.rng.random())

    def send_alarm(self, ctx: Context) -> None:
        if self._config.on_channel:  # A broadcast also goes over the links.
            ctx.send(broadcast_address(ctx), Alarm())
        else:
            for peer in self._overlay.tree.edges:
                ctx.send(address_of(ctx, peer), Alarm())

    def _schedule_check(self, ctx: Context, peer: str, wait_s: float) -> None:
        witness = self._witnesses[peer]
        if ctx.now + wait_s < witness.due_s:
            witness.due_s = ctx.now + wait_s
            ctx.set_timer((CHECK, peer), wait_s)

    def _answer(self, ctx: Context, asker: str, received_items: tuple[ItemId, ...]) -> None:
        ctx.send(address_of(ctx, asker), Checked(received_items))
        # Checks list the newest item first, but `unconfirmed` keeps the oldest first.
        self.confirm(ctx, received_items[::-1], asker)
