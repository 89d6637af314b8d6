"""The receiving half of a simulated TCP connection: reassembly and acknowledgements.

It acknowledges immediately at the start of a connection, after two full segments, for out-of-order data, and
after a short segment (two in interactive mode). Otherwise it waits 40 ms for a reply to carry the ACK.
Sources: RFC 1122 §4.2.3.2, RFC 2018, and Linux's quick-ACK and interactive modes.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf

from underlay.event_queue import EventQueue
from underlay.simulation.congestion import RttEstimator

DELAYED_ACK_S = 0.04
_QUICK_ACKS = 16
MSS_GUESS_BYTES = 536
_SACKS_MAX = 3

Ranges = tuple[tuple[int, int], ...]


@dataclass(slots=True, eq=False)
class Receiver:
    """The receive state of one end of a connection."""

    _events: EventQueue
    _rtt: RttEstimator
    _send_ack: Callable[[], None]
    """Sends an ACK without data, if the connection is open."""
    _deliver: Callable[[int], None]
    """Called with the sequence number up to which all bytes have arrived."""
    _mss_bytes: int
    """The size of a full segment: a guess, until a larger one arrives."""

    next: int = 0
    """Everything before this byte has arrived."""
    echo_s: float = -inf
    """The timestamp to echo in the next ACK (RFC 7323 §4.3)."""
    _out_of_order: list[tuple[int, int]] = field(default_factory=list)
    """Ranges received after a hole, the latest first."""
    _duplicate: Ranges = ()
    """The duplicate range to report in the next ACK (D-SACK, RFC 2883)."""
    _unacknowledged: int = 0
    _short: int = 0
    """Unacknowledged short segments. Each ends a message, so the node has read it."""
    _acknowledged: int = 0
    _due_s: float = inf
    _quick_acks_left: int = 0
    _interactive: bool = False
    _last_s: float = -inf

    def on_data(self, seq: int, end: int, sent_s: float) -> None:
        """Handle the bytes `seq` to `end`, sent at `sent_s`."""
        events = self._events
        # At the start, and after an idle period, the next segments are acknowledged quickly.
        if events.now - self._last_s > self._rtt.timeout_s:
            self._quick_acks_left = _QUICK_ACKS
        self._last_s = events.now
        size_bytes = end - seq
        if size_bytes < self._mss_bytes:
            self._short += 1
        else:
            self._mss_bytes = size_bytes
        # Linux discards a segment that ends before the last ACK without taking its timestamp
        # (`tcp_sequence`). After lost ACKs, the sender's RTT sample therefore includes its timeout.
        is_ignored = end < self._acknowledged
        # Echo the time of the oldest segment that the next ACK newly covers.
        if seq <= self._acknowledged and not is_ignored:
            self.echo_s = sent_s
        after_hole = seq > self.next
        is_duplicate = end <= self.next
        if after_hole or is_duplicate:
            if after_hole:
                self._add_range(seq, end)
            else:
                self._duplicate = ((seq, end),)
            self._quick_acks_left = _QUICK_ACKS
            self._interactive = False
            self._send_ack()
            return
        had_hole = bool(self._out_of_order)
        self.next = end
        if had_hole:
            self._absorb_ranges()
        self._unacknowledged += size_bytes
        if self._interactive:
            ack_is_due = self._short > 1
        else:
            ack_is_due = self._short > 0 or self._quick_acks_left > 0
        needs_timer = False
        if ack_is_due or had_hole or self._unacknowledged > self._mss_bytes:
            self._send_ack()
        elif self._due_s == inf:
            self._due_s = events.now + DELAYED_ACK_S
            needs_timer = True
        self._deliver(self.next)
        if needs_timer and self._due_s < inf:  # Otherwise the node's reply has carried the ACK.
            events.at(self._due_s, self._send_delayed_ack, self._due_s)

    def acknowledge(self, with_data: bool) -> tuple[int, Ranges]:
        """Return the ACK number and SACK ranges for an outgoing segment, and cancel the delayed ACK."""
        self._unacknowledged = self._short = 0
        self._acknowledged = self.next
        self._due_s = inf
        if self._quick_acks_left > 0:
            self._quick_acks_left -= 1
        # A prompt reply makes the connection interactive, so that later ACKs wait for replies.
        if with_data and self._events.now - self._last_s < DELAYED_ACK_S:
            self._interactive = True
        if not self._duplicate and not self._out_of_order:
            return self.next, ()
        sacks = (*self._duplicate, *self._out_of_order)
        self._duplicate = ()
        return self.next, sacks[:_SACKS_MAX]

    def is_idle(self) -> bool:
        return self._events.now - self._last_s > self._rtt.timeout_s

    def count_segment(self, arrival_s: float, *, answered: bool) -> bool:
        """Note a segment of `idle_pings`, `answered` at once or not. Return whether its ACK waits."""
        ack_waits = self._interactive
        self._quick_acks_left = _QUICK_ACKS - (2 if answered and not ack_waits else 1)
        self._interactive = answered
        self._last_s = arrival_s
        return ack_waits

    def send_pending_ack(self) -> None:
        """Send the delayed ACK now, if there is one."""
        if self._due_s < inf:
            self._send_ack()

    def _add_range(self, seq: int, end: int) -> None:
        separate_ranges = []
        for low, high in self._out_of_order:
            if high < seq or end < low:
                separate_ranges.append((low, high))
            else:
                seq = min(seq, low)
                end = max(end, high)
        self._out_of_order = [(seq, end), *separate_ranges]

    def _absorb_ranges(self) -> None:
        for low, high in sorted(self._out_of_order):
            if low <= self.next:
                self.next = max(self.next, high)
        self._out_of_order = [(low, high) for low, high in self._out_of_order if high > self.next]

    def _send_delayed_ack(self, due_s: float, _: object) -> None:
        if self._due_s == due_s:
            self._interactive = False
            self._send_ack()
