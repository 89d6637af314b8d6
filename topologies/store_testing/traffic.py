"""Guesses from the traffic which node leads. A wrong guess makes a fault less useful, but changes no verdict.

The `type` of a message between nodes is only a label here. The type that is broadcast most often is taken to
be a leader's, such as Raft's AppendEntries. A node that begins to broadcast it was probably just elected.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Collection, Mapping
from contextlib import suppress
from math import inf

_BROADCAST_S = 0.01
"""Messages of one type to different nodes within this time are a broadcast."""
_PAUSE_S = 0.35
"""A leader is assumed to broadcast more often than this."""


class Traffic:
    """What the nodes have printed, whether or not it arrived."""

    def __init__(self, nodes: tuple[str, ...]) -> None:
        self.takeovers: list[str] = []
        """A node is added whenever it begins to broadcast like a leader."""
        self.acknowledgements: list[tuple[str, float]] = []
        """The node and the call's number for each acknowledged write or cas."""
        self.broadcast_s = dict.fromkeys(nodes, -inf)
        """When each node last broadcast anything."""
        self._nodes = nodes
        self._recent: deque[tuple[str, str, bool]] = deque(maxlen=12 * len(nodes))
        self._last_sent: dict[tuple[str, str], tuple[str, float]] = {}
        self._broadcasts: Counter[str] = Counter()
        self._leader_label = ""
        self._led_s = dict.fromkeys(nodes, -inf)

    def on_reply(self, node: str, fields: Mapping[str, str]) -> None:
        if fields.get("type") in ("write_ok", "cas_ok"):
            with suppress(KeyError, ValueError):  # The client reports an invalid reply.
                self.acknowledgements.append((node, float(fields["in_reply_to"])))

    def on_peer_message(self, sender: str, receiver: str, label: str, now_s: float) -> None:
        last_receiver, last_s = self._last_sent.get((sender, label), (receiver, -inf))
        self._last_sent[sender, label] = (receiver, now_s)
        is_broadcast = receiver != last_receiver and now_s - last_s <= _BROADCAST_S
        if is_broadcast:
            self.broadcast_s[sender] = now_s
            self._broadcasts[label] += 1
            self._leader_label = max(self._leader_label, label, key=self._broadcasts.__getitem__)
        leads = is_broadcast and label == self._leader_label
        self._recent.append((sender, receiver, leads))
        if leads:
            if now_s - self._led_s[sender] > _PAUSE_S:
                self.takeovers.append(sender)
            self._led_s[sender] = now_s

    def busiest_first(self, absent: Collection[str] = ()) -> list[str]:
        """Rank the nodes that are not `absent` by their part in the latest messages."""
        scores: Counter[str] = Counter()
        for sender, receiver, leads in self._recent:
            if sender not in absent:
                scores[sender] += 3 if leads else 1
                scores[receiver] += 1
        return sorted((node for node in self._nodes if node not in absent), key=lambda node: -scores[node])
