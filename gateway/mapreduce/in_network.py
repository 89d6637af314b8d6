"""In-network aggregation: devices merge a job's aggregate states hop by hop towards the gateway.

The tree follows the routes of the fault-free network. In each epoch, a device sends its parent one state per
key, covering its own and its children's new data. Each level sends one slot later than the level below, so
one batch covers a whole subtree. Within its slot, a device sends at a random time, or siblings would collide
in every epoch. When the sensors stop, the last epoch ends early, so that its batches reach the gateway before
the result is read.

Each record counts exactly once. Pending states are durable, a batch is resent until acknowledged, and the
parent stores each child's last batch number atomically with its states. A batch therefore waits for a failed
parent, whereas TAG chooses another parent and accepts the error.

A batch travels in datagrams, one at a time. TCP is unsuitable: its retransmissions begin after a second, and
exhaust the duty cycle of a LoRa channel.

The job file is trusted: its top level runs in every device's process, with that process's privileges. No user
function runs per record, since only built-in aggregates over plain attributes are supported.

Source: Madden, Franklin, Hellerstein, Hong, "TAG: a Tiny AGgregation Service for Ad-Hoc Sensor Networks"
(OSDI 2002), §3.2 (epochs and slots), §4.1 (partial state records).
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterable, Mapping
from dataclasses import replace
from math import floor, inf
from typing import ClassVar

import msgspec

from edge.observation import Observed
from gateway.mapreduce import aggregates
from gateway.mapreduce.aggregates import Quantile, Unsuitable
from gateway.mapreduce.aggregates.quantile_sketch import QuantileSketch
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.data.keys import BadKey
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.data.sorted_runs import Pair, frame
from gateway.mapreduce.events import CombinedRows, NotCombined
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.model.operators import VALUE_BYTES_MAX, BadValue
from gateway.mapreduce.model.query import ATTRIBUTES, ONE, TIMED, VALUE, event, reading
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer, address
from underlay.retry import RetryPolicy, RetryTimer
from underlay.store import prefix_end
from underlay.tracing.trace import Malformed

NAME = "combine"
PORT = 7096
PAIRS_BYTES_MAX = 40 * 1024
"""Size limit of a batch. The remainder goes into the next one."""
QUANTILE_VALUES_MAX = 2048
"""The quantiles of a key keep this many distinct values in all, so that their states fit in a message."""
PIECE_BYTES_MAX = 1024
RETRY = RetryPolicy(floor_s=0.2, ceiling_s=3.0, first_s=1.0)
"""The default retry timing, which suits a fast link."""
ROWS_BYTES_MAX = 24 * 1024

# Keys in the device's durable store.
_STATE = b"s"  # followed by a job's key: its pending state
_OUT = b"o"  # the unacknowledged batch
_FROM = b"f"  # followed by a child's address: the number of its last merged batch
_RECORDS = b"n"  # the number of records that the pending states cover
_SEQUENCE = b"q"  # the number of the last batch sent

_EPOCH: Timer = "epoch"
_LAST: Timer = "last"
_RESEND: Timer = "again"
_RESULT: Timer = "result"


class Partial(msgspec.Struct, frozen=True, array_like=True, tag=350):
    """A child's batch: states by key, and the number of records that they cover."""

    number: int
    records: int
    pairs: tuple[Pair, ...]


class Piece(Message, frozen=True, array_like=True, tag=352):
    """A part of an encoded batch."""

    carries_payload = True
    counted_as = "Partial"
    number: int
    offset: int
    last: bool
    data: bytes


class PieceKept(Message, frozen=True, array_like=True, tag=351):
    """The answer to a `Piece`."""

    counted_as = "PartialKept"
    number: int
    next_offset: int | None
    """None if the whole batch is stored. It goes back to 0 if the parent has restarted."""


class CombineConfig(msgspec.Struct, frozen=True):
    """A device's position and timing in the aggregation tree.

    Args:
        told_s: when the root writes the result to the trace, on its own clock.
        parent: empty for the root.
        children: the only devices whose batches are accepted.
        level: hops to the root.
        levels: the depth of the tree.
        epoch_s: the interval between batches.
        slot_s: the offset between the batches of adjacent levels.
        stop_s: when the sensors stop.
        retry: the waits for the parent's acknowledgement.
        piece_bytes: how much of a batch one datagram carries.
        quiet: whether readings are so rare that the epochs pause while there is nothing to send.
    """

    job: JobSource
    told_s: float
    parent: str
    children: tuple[str, ...]
    level: int
    levels: int
    epoch_s: float
    slot_s: float
    stop_s: float = inf
    retry: RetryPolicy = RETRY
    piece_bytes: int = PIECE_BYTES_MAX
    quiet: bool = False

    @property
    def last_slot_s(self) -> float:
        """The length of a slot in the last epoch. All slots fit in half the time until `told_s`."""
        return min(self.slot_s, (self.told_s - self.stop_s) / (2 * (self.levels + 1)))

    @property
    def last_s(self) -> float:
        """When the last epoch ends."""
        if self.stop_s >= self.told_s:
            return inf
        # The deepest level sends one slot after the sensors stop, and each level above it a slot later.
        return self.stop_s + (self.levels - self.level + 1) * self.last_slot_s


def combinable(source: JobSource) -> Grouping:
    """Return the job's operator. Raises JobFailed if the job does not support in-network aggregation."""
    operator = load(source).does
    if not isinstance(operator, Grouping):
        raise JobFailed(f"job {source.name}: in-network aggregation needs aggregate(), not a custom mapper")
    plain_key = all(part in ATTRIBUTES.values() for part in operator.key_parts)
    plain_values = all(column.value in (VALUE, ONE, TIMED, reading, event) for column in operator.columns)
    if not plain_key or not plain_values or operator.where is not None:
        raise JobFailed(
            f"job {source.name}: in-network aggregation supports only attributes (device, kind, ...) and the "
            "reading's value, not functions"
        )
    modules = (type(column.aggregate).__module__ for column in operator.columns)
    if not all(module.startswith(f"{aggregates.__name__}.") for module in modules):
        raise JobFailed(f"job {source.name}: in-network aggregation supports only built-in aggregates")
    if operator.windows is not None and operator.windows.lateness_s is not None:
        raise JobFailed(
            f"job {source.name}: in-network aggregation does not support windows with a lateness, "
            "because devices do not know the latest event time"
        )
    if operator.time_weighted:
        raise JobFailed(f"job {source.name}: in-network aggregation does not weight values by time")
    if load(source).filling is not None:
        raise JobFailed(f"job {source.name}: in-network aggregation does not fill windows; remove fill")
    return _with_small_quantiles(operator)


def _with_small_quantiles(operator: Grouping) -> Grouping:
    """Divide `QUANTILE_VALUES_MAX` among the quantile states. Several columns may share a state."""
    columns = list(operator.columns)
    states = {
        (column.value, column.aggregate.shared)
        for column in columns
        if isinstance(column.aggregate, Quantile)
    }
    for index, column in enumerate(columns):
        aggregate = column.aggregate
        if isinstance(aggregate, Quantile):
            exact_max = min(aggregate.exact_max, QUANTILE_VALUES_MAX // len(states))
            columns[index] = replace(column, aggregate=QuantileSketch(aggregate, exact_max))
    return Grouping(operator.key_parts, columns, operator.where, operator.windows)


class Combine(Node):
    """The aggregation node of one device."""

    protocol: ClassVar[Protocol] = Protocol("combine", Piece, PieceKept)

    def __init__(self, config: CombineConfig) -> None:
        job = load(config.job)
        self._config = config
        self._operator = combinable(config.job)
        self._takes = job.source.takes()
        self._key_names = job.key_names
        self._window_s = job.window_s
        self._states: dict[bytes, bytes] = {}
        self._records = 0
        self._unacknowledged: bytes | None = None
        """The encoded batch that awaits acknowledgement. Its number is `_sequence`."""
        self._offset = 0
        self._sent_s: float | None = None
        """When the piece at `_offset` was sent, unless it has been repeated."""
        self._retry = RetryTimer(config.retry)
        self._sequence = 0
        self._resting = False
        self._last_batch: dict[str, int] = {}
        self._incoming: dict[str, tuple[int, bytes]] = {}
        """By child: the number and the start of an incomplete batch."""
        self._children = frozenset(address(child, NAME) for child in config.children)

    def on_start(self, ctx: Context) -> None:
        self._restore(ctx)
        self._next_epoch(ctx)
        if self._config.parent:
            if self._unacknowledged is not None:
                ctx.set_timer(_RESEND, self._retry.wait_s(ctx.rng))
            if self._config.last_s < inf:
                wait_s = max(0.0, self._config.last_s - ctx.now)
                ctx.set_timer(_LAST, wait_s + ctx.rng.uniform(0, self._config.last_slot_s / 2))
        elif ctx.now <= self._config.told_s:
            ctx.set_timer(_RESULT, self._config.told_s - ctx.now)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Observed(observation):
                self._take(ctx, Record.of(observation))
            case Piece() if sender not in self._children:
                ctx.emit(Malformed(sender, "batch from a device that is not a child"))
            case PieceKept() if sender != self._parent:
                ctx.emit(Malformed(sender, "acknowledgement from a device that is not the parent"))
            case Piece(number):
                next_offset = self._on_piece(ctx, sender, message)
                ctx.send(sender, PieceKept(number, next_offset))
                self._send_stragglers(ctx)
            case PieceKept():
                self._on_acknowledged(ctx, message)
                self._send_stragglers(ctx)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        match timer:
            case "epoch":
                self._on_epoch(ctx)
            case "last":
                self._send(ctx)
            case "again":
                self._resend(ctx)
            case "result":
                self._emit_result(ctx)

    def _on_epoch(self, ctx: Context) -> None:
        config = self._config
        # After the sensors stop, the batch waits for this device's slot in the last epoch.
        awaits_last_slot = config.stop_s <= ctx.now < config.last_s < inf
        if config.parent and not awaits_last_slot:
            self._send(ctx)
        has_more_to_send = bool(config.parent and self._states)
        if config.quiet and not has_more_to_send:
            self._resting = True  # `_add` resumes the epochs
        else:
            self._next_epoch(ctx)

    def _next_epoch(self, ctx: Context) -> None:
        """Schedule the next batch. Each level has a fixed offset in the epoch, the deepest first."""
        config = self._config
        offset_s = (config.levels - config.level) * config.slot_s
        epochs = floor((ctx.now - offset_s) / config.epoch_s) + 1
        wait_s = epochs * config.epoch_s + offset_s - ctx.now
        if wait_s < config.epoch_s / 2 and not self._resting:  # rounding selected the current epoch
            wait_s += config.epoch_s
        self._resting = False
        ctx.set_timer(_EPOCH, wait_s + ctx.rng.uniform(0, config.slot_s / 2))

    def _restore(self, ctx: Context) -> None:
        states = ctx.store.scan(_STATE, prefix_end(_STATE))
        self._states = {key.removeprefix(_STATE): state for key, state in states}
        self._records = int(ctx.store.get(_RECORDS) or 0)
        self._sequence = int(ctx.store.get(_SEQUENCE) or 0)
        self._unacknowledged = ctx.store.get(_OUT)
        last_batches = ctx.store.scan(_FROM, prefix_end(_FROM))
        self._last_batch = {key.removeprefix(_FROM).decode(): int(number) for key, number in last_batches}

    def _take(self, ctx: Context, record: Record) -> None:
        """Add a local observation. Bad records are skipped; the storage hosts skip and count them too."""
        if not self._takes(record):
            return
        collector = self._operator.collector()
        try:
            collector.take(record)
            pairs = list(collector.drain())
        except (Unsuitable, BadKey, BadValue):
            return
        self._add(ctx, 1, pairs)

    def _on_piece(self, ctx: Context, sender: Address, piece: Piece) -> int | None:
        """Merge a child's batch when it is complete, unless it is a duplicate. Return the next offset."""
        if piece.number <= self._last_batch.get(sender, 0):
            return None
        number, data = self._incoming.get(sender, (0, b""))
        if number != piece.number:
            data = b""
        # A repeated or premature piece is answered with the offset that is needed.
        if piece.offset != len(data):
            return len(data)
        data += piece.data
        if not piece.last:
            self._incoming[sender] = piece.number, data
            return len(data)
        self._incoming.pop(sender, None)
        try:
            batch = msgspec.msgpack.decode(data, type=Partial)
        except msgspec.DecodeError as error:
            ctx.emit(Malformed(sender, str(error)))
            return 0
        self._last_batch[sender] = batch.number
        ctx.store.put(_FROM + sender.encode(), b"%d" % batch.number)
        self._add(ctx, batch.records, batch.pairs)
        return None

    def _add(self, ctx: Context, records: int, pairs: Iterable[Pair]) -> None:
        """Merge states. A key keeps its old state if the new one would not fit in a message."""
        for key, value in pairs:
            old_state = self._states.get(key)
            try:
                if old_state is not None:
                    (value,) = self._operator.combine(key, iter(sorted((old_state, value))))
                if len(value) > VALUE_BYTES_MAX:
                    raise BadValue(f"a state of {len(value)} bytes (the limit is {VALUE_BYTES_MAX})")
            except BadValue as error:
                ctx.emit(NotCombined(str(error)))
                records = 0  # the result must not claim to cover them
                continue
            self._states[key] = value
            ctx.store.put(_STATE + key, value)
        if self._resting:
            self._next_epoch(ctx)
        self._records += records
        ctx.store.put(_RECORDS, b"%d" % self._records)

    def _send(self, ctx: Context) -> None:
        """Send the pending states as a batch, unless the previous batch is unacknowledged."""
        if self._unacknowledged is not None or not self._states:
            return
        pairs: list[Pair] = []
        size_bytes = 0
        for key in sorted(self._states):
            size_bytes += len(key) + len(self._states[key])
            if pairs and size_bytes > PAIRS_BYTES_MAX:
                break
            pairs.append((key, self._states[key]))
        for key, _ in pairs:
            del self._states[key]
            ctx.store.delete(_STATE + key)
        # Records are counted in the batch that carries the last of their states.
        records = 0 if self._states else self._records
        self._records -= records
        self._sequence += 1
        self._unacknowledged = msgspec.msgpack.encode(Partial(self._sequence, records, tuple(pairs)))
        ctx.store.put(_RECORDS, b"%d" % self._records)
        ctx.store.put(_SEQUENCE, b"%d" % self._sequence)
        ctx.store.put(_OUT, self._unacknowledged)
        self._offset = 0
        self._sent_s = ctx.now
        self._send_piece(ctx, self._unacknowledged)

    def _send_stragglers(self, ctx: Context) -> None:
        """Send late states at once. After the last epoch, nothing is gained by waiting."""
        if self._config.parent and self._config.last_s <= ctx.now <= self._config.told_s:
            self._send(ctx)

    def _send_piece(self, ctx: Context, batch: bytes) -> None:
        end = self._offset + self._config.piece_bytes
        piece = Piece(self._sequence, self._offset, last=end >= len(batch), data=batch[self._offset : end])
        ctx.send(self._parent, piece)
        ctx.set_timer(_RESEND, self._retry.wait_s(ctx.rng))

    def _resend(self, ctx: Context) -> None:
        if self._unacknowledged is not None:
            # An answer could now belong to either copy, so it gives no round-trip time.
            self._sent_s = None
            self._retry.on_timeout()
            self._send_piece(ctx, self._unacknowledged)

    def _on_acknowledged(self, ctx: Context, kept: PieceKept) -> None:
        if self._unacknowledged is None or kept.number != self._sequence:
            return  # the answer is about another batch
        if kept.next_offset == self._offset:
            return  # the requested piece is already in flight
        if self._sent_s is not None:
            self._retry.on_answer(ctx.now - self._sent_s)
        if kept.next_offset is None:
            self._unacknowledged = None
            ctx.cancel_timer(_RESEND)
            ctx.store.delete(_OUT)
        else:
            self._offset = kept.next_offset
            self._sent_s = ctx.now
            self._send_piece(ctx, self._unacknowledged)

    def _emit_result(self, ctx: Context) -> None:
        """Write the root's current result to the trace."""
        rows: list[bytes] = []
        size_bytes = 0
        chunk = 0
        for key in sorted(self._states):
            for row in self._operator.finish(key, iter((self._states[key],)), inf):
                data = frame(key, row)
                if size_bytes + len(data) > ROWS_BYTES_MAX:
                    self._emit(ctx, chunk, rows)
                    chunk += 1
                    rows = []
                    size_bytes = 0
                rows.append(data)
                size_bytes += len(data)
        self._emit(ctx, chunk, rows)

    def _emit(self, ctx: Context, chunk: int, rows: list[bytes]) -> None:
        data = b64encode(b"".join(rows)).decode()
        states_bytes = sum(len(key) + len(value) for key, value in self._states.items())
        ctx.emit(CombinedRows(self._key_names, self._window_s, self._records, states_bytes, chunk, data))

    @property
    def _parent(self) -> Address:
        return address(self._config.parent, NAME)


def tree(parents: Mapping[str, str]) -> dict[str, int]:
    """Return each device's depth, given its parent. The root's parent is empty.

    >>> tree({"sink": "", "hub": "sink", "cam1": "hub"})
    {'sink': 0, 'hub': 1, 'cam1': 2}
    """
    levels = {}
    for device in parents:
        ancestor = device
        hops = 0
        while parents[ancestor]:
            ancestor = parents[ancestor]
            hops += 1
        levels[device] = hops
    return levels
