"""Finds the readings with which an alert's condition begins or ceases to hold, or cannot be judged any more.

A device may send each reading to another gateway, so the state is in the store. Each route and series has a
*mark* there, at `alert:{device}:kind:route`. It says whether the condition held for the newest reading, and
when that was taken. An older reading or a retry therefore changes nothing. Imports never come here.

A gateway queues each judged reading on its disk, in the handler that accepts it. It then applies a series'
queue to the mark with a compare-and-set, so only one gateway can find a given change. That gateway may crash
before it learns that its write succeeded, and another may write the mark meanwhile. So the mark also keeps a
*receipt* of each gateway's last write, which names the readings that were changes. A gateway reports what its
receipt says, and removes those readings from its queue in the same handler. Each change is reported once.

A reading that cannot be judged leaves the condition as it was. The first of them counts as a change too, and
the mark then notes that the webhook was told. An alert without `on_change` has a mark only for this.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from hashlib import blake2b
from itertools import islice

import msgspec

from edge.observation import Observation
from gateway.delivery.destinations.webhook_messages import condition_change, unjudged_notice
from gateway.delivery.routing.routes import Route
from gateway.delivery.routing.verdicts import Verdict
from gateway.delivery.writer import RETRY_S
from gateway.observations.times import SKEW_S_MAX, future_begins_s
from gateway.storage.script import ROUTE_BY_KEY, Script, read_range, run_script
from kv.client import Client
from underlay.node import Context, Timer
from underlay.store import prefix_end

APPLY_CHANGES: Timer = "apply-condition-changes"
MARK_EXPIRY_S = 30 * 86_400
"""Removes the marks of routes and devices that are gone."""
RECOVERY_S = 3600.0
"""How long an alert must judge all readings before it reports again that it cannot, unless it has reported a
change. Otherwise a sensor that fails now and then would send a message each time.
"""
QUEUED_MAX = 100_000
_SERIES_AT_ONCE = 4
_BATCH_MAX = 256
_TIES_MAX = 16
_QUEUE = b"n:judged:"


class _Judged(msgspec.Struct, array_like=True, frozen=True):
    """A queued reading. On the disk, the message that would report it follows."""

    number: int
    """Its position in the queue."""
    token: int
    """Random, so that no earlier receipt can name it, even if this gateway's disk was replaced."""
    route: str
    mark_key: bytes
    rank: tuple[float, float]
    """Orders the readings of a series as `gateway.devices.registry` does. The second part is `t_event`."""
    fingerprint: bytes
    holds: bool
    is_unjudged: bool = False


class _Receipt(msgspec.Struct, array_like=True):
    last: int
    """The token of the last reading that the write applied."""
    changes: list[int]


class _Mark(msgspec.Struct, array_like=True):
    holds: bool = False
    rank: tuple[float, float] = (0.0, 0.0)
    ties: list[bytes] = []
    """The fingerprints of the readings with that rank. A clock with whole seconds gives several."""
    receipts: dict[str, _Receipt] = {}
    """By gateway."""
    unjudged_rank: tuple[float, float] = (0.0, 0.0)
    """That of the newest reading that could not be judged. Releases up to 0.11.0 drop this and the next."""
    has_told: bool = False
    """Whether the webhook was told that the alert cannot judge, and need not be told again."""


class ConditionChanges:
    """Tracks the conditions of all alerts. It runs inside the gateway node.

    Args:
        report: takes a route and the message to send to its webhook.
    """

    def __init__(
        self,
        client: Client[Context],
        routes: Iterable[Route],
        report: Callable[[Context, Route, Observation], None],
    ) -> None:
        self._client = client
        self._report = report
        self._routes = {route.name: route for route in routes}
        self._identities = {name: _identity(route) for name, route in self._routes.items()}
        self._queues: dict[bytes, deque[_Judged]] = {}
        """By the key of their mark. Each of these keys is either in `_ready` or being applied."""
        self._ready: OrderedDict[bytes, None] = OrderedDict()
        self._running = 0
        self._queued = 0
        self._number = 0

    def on_start(self, ctx: Context) -> None:
        """Load the queue. The readings of a route that was changed or removed are discarded."""
        names = {identity: name for name, identity in self._identities.items()}
        for key, row in list(ctx.store.scan(_QUEUE, prefix_end(_QUEUE))):
            judged, _ = _decode_row(row)
            self._number = judged.number
            _, _, identity = judged.mark_key.decode().rpartition(":")
            if self._identities.get(judged.route) == identity:
                self._enqueue(judged)
            elif identity in names:  # The route has another name now.
                self._enqueue(msgspec.structs.replace(judged, route=names[identity]))
            else:
                ctx.store.delete(key)
        self.run(ctx)

    def add(
        self, ctx: Context, route: Route, reading: Observation, fingerprint: bytes, verdict: Verdict
    ) -> bool:
        """Queue a new live reading. Return False if the queue is full."""
        if self._queued >= QUEUED_MAX:
            return False
        rank_s = reading.t_event
        if rank_s > future_begins_s(ctx.unix_now):
            rank_s = ctx.unix_now - SKEW_S_MAX
        identity = self._identities[route.name]
        self._number += 1
        judged = _Judged(
            number=self._number,
            token=ctx.rng.getrandbits(63),
            route=route.name,
            mark_key=_marks_of(reading.id.device, reading.kind) + identity.encode(),
            rank=(rank_s, reading.t_event),
            fingerprint=fingerprint,
            holds=verdict.holds and route.on_change,
            is_unjudged=bool(verdict.doubt),
        )
        if verdict.doubt:
            message = unjudged_notice(reading, route.condition_text, verdict.doubt)
        else:
            message = condition_change(reading, route.condition_text, holds=verdict.holds)
        ctx.store.put(_row_key(judged), msgspec.msgpack.encode((judged, message)))
        self._enqueue(judged)
        self.run(ctx)
        return True

    def run(self, ctx: Context) -> None:
        """Apply the queues that wait. Call when the timer `APPLY_CHANGES` fires."""
        while self._ready and self._running < _SERIES_AT_ONCE:
            key, _ = self._ready.popitem(last=False)
            self._running += 1
            script = _apply(key, self._queues[key], ctx.device, future_begins_s(ctx.unix_now))
            run_script(ctx, self._client, script, partial(self._on_applied, key))

    def _enqueue(self, judged: _Judged) -> None:
        if judged.mark_key not in self._queues:
            self._queues[judged.mark_key] = deque()
            self._ready[judged.mark_key] = None
        self._queues[judged.mark_key].append(judged)
        self._queued += 1

    def _on_applied(self, key: bytes, ctx: Context, receipt: _Receipt | None) -> None:
        self._running -= 1
        if receipt is None:
            self._ready[key] = None
            ctx.set_timer(APPLY_CHANGES, RETRY_S)
            return
        queue = self._queues[key]
        changes = []
        while True:
            judged = queue.popleft()
            self._queued -= 1
            if judged.token in receipt.changes:
                _, message = _decode_row(ctx.store.get(_row_key(judged)) or b"")
                changes.append((self._routes[judged.route], message))
            ctx.store.delete(_row_key(judged))
            if judged.token == receipt.last:
                break
        if queue:
            self._ready[key] = None
        else:
            del self._queues[key]
        for route, message in changes:
            self._report(ctx, route, message)
        self.run(ctx)


def forget_conditions(device: str, kind: str, first_ms: int, last_ms: int) -> Script[None]:
    """Delete the marks whose newest reading was in a deleted range, so that the series starts afresh."""
    prefix = _marks_of(device, kind)
    marks = yield from read_range(prefix, prefix + b"\xff")
    for key, stored in marks.items():
        mark = _decode_mark(stored)
        # A condition that was never judged has no reading of its own.
        _, t_event = mark.rank if mark.ties else mark.unjudged_rank
        if first_ms - 1 < t_event * 1000 < last_ms + 1:
            yield (b"DEL", key), ROUTE_BY_KEY


def _apply(key: bytes, queue: Sequence[_Judged], gateway: str, future_s: float) -> Script[_Receipt]:
    """Apply the first readings of a queue to their mark, unless an earlier attempt has done so."""
    while True:
        stored = yield (b"GET", key), ROUTE_BY_KEY
        mark = _decode_mark(stored)
        batch = list(islice(queue, _BATCH_MAX))
        earlier = mark.receipts.get(gateway)
        if earlier and any(judged.token == earlier.last for judged in batch):
            return earlier
        if mark.rank[0] > future_s:  # A gateway's clock was ahead. Otherwise all readings would seem late.
            mark.rank = (0.0, 0.0)
        if mark.unjudged_rank[0] > future_s:
            mark.unjudged_rank = (0.0, 0.0)
        receipt = _Receipt(last=batch[-1].token, changes=_advance(mark, batch))
        mark.receipts[gateway] = receipt
        unchanged = (b"NX",) if stored is None else (b"IFEQ", stored)
        command = (b"SET", key, msgspec.msgpack.encode(mark), *unchanged, b"EX", b"%d" % MARK_EXPIRY_S)
        is_written = yield command, ROUTE_BY_KEY
        if is_written:
            return receipt


def _advance(mark: _Mark, batch: list[_Judged]) -> list[int]:
    """Update a mark with the readings that are new to it. Return the tokens of those that change it."""
    changes = []
    for judged in batch:
        if judged.rank < mark.rank or judged.fingerprint in mark.ties:
            continue
        is_news = _note_unjudged(mark, judged) if judged.is_unjudged else _note_judged(mark, judged)
        if is_news:
            changes.append(judged.token)
    return changes


def _note_judged(mark: _Mark, judged: _Judged) -> bool:
    if judged.rank > mark.rank:
        mark.rank = judged.rank
        mark.ties = []
    mark.ties = [*mark.ties, judged.fingerprint][-_TIES_MAX:]
    has_changed = judged.holds != mark.holds
    mark.holds = judged.holds
    since_unjudged_s = judged.rank[0] - mark.unjudged_rank[0]
    if since_unjudged_s >= RECOVERY_S or (has_changed and since_unjudged_s >= 0):
        mark.has_told = False
    return has_changed


def _note_unjudged(mark: _Mark, judged: _Judged) -> bool:
    if judged.rank <= mark.unjudged_rank:
        return False
    mark.unjudged_rank = judged.rank
    is_news = not mark.has_told
    mark.has_told = True
    return is_news


def _identity(route: Route) -> str:
    """A hash of a route's webhook and condition. A default name would change with the routes' order."""
    encoded = msgspec.json.encode((route.to, sorted(route.where.items())))
    if not route.on_change:
        encoded += b"each reading"
    return blake2b(encoded, digest_size=8).hexdigest()


def _marks_of(device: str, kind: str) -> bytes:
    return f"alert:{{{device}}}:{kind}:".encode()


def _decode_mark(stored: bytes | None) -> _Mark:
    try:
        return msgspec.msgpack.decode(stored or b"", type=_Mark)
    except (msgspec.DecodeError, UnicodeDecodeError):  # There is none, or a Redis client has overwritten it.
        return _Mark()


def _row_key(judged: _Judged) -> bytes:
    return _QUEUE + judged.number.to_bytes(8, "big")


def _decode_row(row: bytes) -> tuple[_Judged, Observation]:
    return msgspec.msgpack.decode(row, type=tuple[_Judged, Observation])
