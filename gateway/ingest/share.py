"""Shares ingest between peer gateways that all receive every observation (gossip, caching).

If every gateway stored all that it receives, n gateways would cause n times the writes. If each ignored the
devices of the others, an observation would be lost whenever its owner missed it. So this node, between the
dissemination and the gateway node, forwards the observations of its own devices (`precedence`) and buffers
the others. It acknowledges an observation only when some gateway has it durably.

A buffered observation leaves in one of four ways: a peer reports it durable, and it is dropped; or it is
forwarded because its owner has gone silent, it has waited `hold_s`, or it is the oldest in a full buffer. A
peer that misses an observation, or whose report is lost, therefore causes a delay or a duplicate but no loss.
"""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

import msgspec

from edge.intervals import Intervals
from edge.observation import Arrived, Observation, ObservationId, Observed
from edge.sink import UNREADABLE, Busy, Kept, Unreadable
from gateway.ingest.precedence import FailureDetector, preference, shard_of
from gateway.messages import NODE as GATEWAY
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer, address, device_of
from underlay.tracing.trace import Malformed

NODE = "share"
"""The node's name, on every gateway's device."""
PORT = 7190
GAPS_MAX = 200
"""Gaps remembered in a device's sequence numbers. Forgetting gaps or devices only causes duplicates."""
DEVICES_MAX = 10_000
REPORT_NUMBERS_MAX = 8000
"""Numbers per message. This keeps a message under 64 KiB."""
_NUMBERS_PER_NAME = 16
"""What a device's name counts as in that limit."""
_OBJECT_BYTES = 500
"""An observation's memory overhead, excluding its payload."""
_BEAT: Timer = "beat"

Bounds = tuple[int, ...]
"""Interval bounds: `first, last, first, last, ...`."""


class ShareConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Sharing settings, which must be equal on all gateways."""

    gateways: tuple[str, ...]
    shards: int
    """A multiple of the number of gateways balances the load."""
    beat_s: float = 0.5
    timeout_s: float = 2.0
    """The time without a heartbeat after which the next gateway takes over."""
    hold_s: float = 5.0
    """How long to wait for a peer to report a buffered observation as durable."""
    memory_bytes: int = 16_000_000
    """The size of the buffer."""


class Beat(Message, frozen=True, array_like=True, tag=1):
    """Heartbeat."""

    transport = "datagram"


class KeptBy(Message, frozen=True, array_like=True, tag=2):
    """The sequence numbers that the sender knows to be durable at some gateway, by device."""

    transport = "stream"
    numbers: dict[str, Bounds]


class TellAll(Message, frozen=True, array_like=True, tag=3):
    """The sender has just started and requests a full `KeptBy` report."""

    transport = "stream"


class _Held(NamedTuple):
    """A buffered observation."""

    sender: Address
    observation: Observation
    may_drop_surplus: bool
    since_s: float

    @property
    def size_bytes(self) -> int:
        return len(self.observation.payload) + _OBJECT_BYTES


class Share(Node):
    """Decides which observations this gateway accepts."""

    protocol = Protocol("share", Beat, KeptBy, TellAll)

    def __init__(self, config: ShareConfig) -> None:
        self._config = config
        self._detector = FailureDetector(config.timeout_s)
        self._others: tuple[str, ...] = ()
        self._kept: dict[str, Intervals] = {}
        """The sequence numbers known to be durable at some gateway, by device."""
        self._unreported: dict[str, dict[str, None]] = {}
        """For each peer, the devices with unreported changes."""
        self._forwarded: dict[str, Address] = {}
        """The sender of each observation that awaits the gateway node's reply, by id."""
        self._held: dict[str, dict[int, _Held]] = {}
        """The buffer, by device and sequence number, in arrival order."""
        self._held_bytes = 0

    def on_start(self, ctx: Context) -> None:
        self._others = tuple(gateway for gateway in self._config.gateways if gateway != ctx.device)
        self._unreported = {gateway: {} for gateway in self._others}
        self._detector.reset(self._others, ctx.now)
        for gateway in self._others:
            ctx.send(address(gateway, NODE), TellAll())
        self.on_timer(ctx, _BEAT)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Beat | KeptBy | TellAll) and device_of(sender) not in self._others:
            ctx.emit(Malformed(sender, f"{type(message).__name__} from a sender that is not a peer gateway"))
            return
        match message:
            case Observed(observation):
                may_drop_surplus = Arrived.of(message).may_drop_surplus
                self._on_observed(ctx, _Held(sender, observation, may_drop_surplus, since_s=ctx.now))
            case Unreadable():
                if message.id:
                    self._forwarded[message.id] = sender
                ctx.send(address(ctx.device, GATEWAY), message)
            case Kept(id):
                self._on_kept(ctx, id)
            case Busy(id):
                if id in self._forwarded:
                    ctx.send(self._forwarded.pop(id), message)
            case Beat():
                self._detector.heartbeat(device_of(sender), ctx.now)
            case KeptBy(numbers):
                self._on_kept_by(ctx, numbers)
            case TellAll():
                self._report_all(sender)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        ctx.set_timer(_BEAT, self._config.beat_s)
        for gateway in self._others:
            ctx.send(address(gateway, NODE), Beat())
            self._report(ctx, gateway)
        for device in list(self._held):
            self._release(ctx, device)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        """Report everything again, because earlier reports may have been lost."""
        self._report_all(peer)

    def _on_observed(self, ctx: Context, entry: _Held) -> None:
        device = entry.observation.id.device
        sequence = entry.observation.id.sequence
        if sequence in self._kept.get(device, ()):
            ctx.send(entry.sender, Kept(str(entry.observation.id)))
            return
        self._hold(device, entry)
        self._release(ctx, device)
        while self._held_bytes > self._config.memory_bytes:
            # Each device's first entry is its oldest. Forward the oldest of those.
            first_entries = (next(iter(entries.values())) for entries in self._held.values())
            oldest = min(first_entries, key=lambda first: first.since_s)
            self._forward(ctx, oldest)

    def _on_kept(self, ctx: Context, id_text: str) -> None:
        sender = self._forwarded.pop(id_text, None)
        if sender is None:
            return
        ctx.send(sender, Kept(id_text))
        if id_text.startswith(UNREADABLE):
            return
        observation_id = ObservationId.parse(id_text)
        self._note(observation_id.device, Intervals((observation_id.sequence, observation_id.sequence)))
        for unreported in self._unreported.values():
            unreported[observation_id.device] = None

    def _on_kept_by(self, ctx: Context, numbers: Mapping[str, Bounds]) -> None:
        for device, bounds in numbers.items():
            self._note(device, Intervals(bounds))
            kept = self._kept[device]
            for sequence, entry in list(self._held.get(device, {}).items()):
                if sequence in kept:
                    self._unbuffer(entry)
                    ctx.send(entry.sender, Kept(str(entry.observation.id)))

    def _report_all(self, gateway: Address) -> None:
        if device_of(gateway) in self._unreported:
            self._unreported[device_of(gateway)] = dict.fromkeys(self._kept)

    def _report(self, ctx: Context, gateway: str) -> None:
        if self._detector.silent((gateway,), ctx.now):
            return
        unreported = self._unreported[gateway]
        self._unreported[gateway] = {}
        for part in split_report({device: self._kept[device].bounds() for device in unreported}):
            ctx.send(address(gateway, NODE), KeptBy(part))

    def _note(self, device: str, numbers: Intervals) -> None:
        kept = self._kept.setdefault(device, Intervals())
        kept.update(numbers)
        bounds = kept.bounds()
        # Each interval has two bounds. With too many gaps, forget the lowest interval.
        if len(bounds) > 2 * (GAPS_MAX + 1):
            self._kept[device] = Intervals(bounds[2:])
        if len(self._kept) > DEVICES_MAX:
            forgotten = next(iter(self._kept))
            del self._kept[forgotten]
            for unreported in self._unreported.values():
                unreported.pop(forgotten, None)

    def _hold(self, device: str, entry: _Held) -> None:
        of_device = self._held.setdefault(device, {})
        sequence = entry.observation.id.sequence
        if sequence not in of_device:
            of_device[sequence] = entry
            self._held_bytes += entry.size_bytes

    def _unbuffer(self, entry: _Held) -> None:
        device = entry.observation.id.device
        sequence = entry.observation.id.sequence
        of_device = self._held[device]
        del of_device[sequence]
        self._held_bytes -= entry.size_bytes
        if not of_device:
            del self._held[device]

    def _release(self, ctx: Context, device: str) -> None:
        """Forward all of a device's observations if this gateway owns it, and otherwise the overdue ones."""
        order = preference(shard_of(device, self._config.shards), self._config.gateways)
        preferred_gateways = order[: order.index(ctx.device)]
        is_owner = self._detector.silent(preferred_gateways, ctx.now)
        waited_since_s = ctx.now - self._config.hold_s
        for entry in list(self._held.get(device, {}).values()):
            if not is_owner and entry.since_s > waited_since_s:
                return
            self._forward(ctx, entry)

    def _forward(self, ctx: Context, entry: _Held) -> None:
        self._unbuffer(entry)
        self._forwarded[str(entry.observation.id)] = entry.sender
        ctx.send(address(ctx.device, GATEWAY), Arrived(entry.observation, entry.may_drop_surplus))


def split_report(numbers: Mapping[str, Bounds]) -> Iterator[dict[str, Bounds]]:
    """Split a report into parts that each fit in a message."""
    part: dict[str, Bounds] = {}
    size = 0
    for device, bounds in numbers.items():
        device_size = _NUMBERS_PER_NAME + len(bounds)
        size += device_size
        if part and size > REPORT_NUMBERS_MAX:
            yield part
            part = {}
            size = device_size
        part[device] = bounds
    if part:
        yield part
