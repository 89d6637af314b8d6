"""A simulated disk with group commit and disk faults.

Batches written during one sync share the next. Messages that depend on a batch are released when it is
durable. A power cut discards pending batches. The seed decides whether the commit in progress is complete,
absent or torn. The next start discards a torn commit.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from math import inf
from random import Random

from underlay.event_queue import Call, EventQueue
from underlay.power.device_usage import written_bytes
from underlay.store import Batch, DamagedStore, OrderedMap
from underlay.tracing.trace import Cause

Waiting = tuple[Call, object, object]
_INTERRUPTED_OUTCOMES = ("complete", "torn", "absent")


class Commit:
    """Batches that become durable together, and the calls that wait for that, in order."""

    __slots__ = ("batches", "size_bytes", "waiting")

    def __init__(self) -> None:
        self.batches: list[tuple[str, bool, Batch]] = []
        """Node name, whether it first wiped its damaged store, and its writes."""
        self.waiting: list[Waiting] = []
        self.size_bytes = 0


@dataclass(slots=True, eq=False)
class Disk:
    """The durable items of each node of a device."""

    _events: EventQueue
    _make_rng: Callable[[], Random]
    """Creates the random stream on first use."""
    _sync_s: float
    """Duration of one commit."""
    _defer: Callable[[Call, object, object], bool]
    """Defers a call if the device is paused, and returns whether it did."""
    _failed: Callable[[Cause], None]
    """Called when a commit fails."""
    _stored_bytes: Callable[[], int]
    """Returns the total size of the stores, including uncommitted writes."""
    _on_used: Callable[[], None]
    """Called when `busy_s` or `written_bytes` grows."""

    on_commit: Callable[[float], None] | None = None
    """Called with the duration of each commit, when it begins."""
    size_bytes: float = inf
    """Capacity. A commit that exceeds it fails."""
    slow_s: float | None = None
    """Duration of a sync while a fault slows the disk."""
    failing: bool = False
    """The next commit fails."""
    lost: bool = False
    """The disk is erased at the next start."""
    torn: bool = False
    """The next start finds a partially written commit."""
    endurance_bytes: float = inf
    """Commits fail once this much is written, until the disk is lost and so replaced."""
    written_bytes: int = 0
    busy_s: float = 0.0
    """The time spent on commits. Like `written_bytes`, it counts from the last usage record."""
    _wear_bytes: int = 0
    _stops: int = 0
    """How often the writing process has ended."""
    _rng: Random | None = None
    _durable: dict[str, dict[bytes, bytes]] = field(default_factory=dict)
    _corrupt: bool = False
    _damaged: set[str] = field(default_factory=set)
    """Nodes that have not wiped their store since corruption was detected."""
    _syncing: Commit | None = None
    _next: Commit | None = None
    _unreleased: list[Commit] = field(default_factory=list)
    """Commits whose sync has ended, and whose calls have not run."""

    @property
    def room_bytes(self) -> float:
        if self.size_bytes < inf:
            return self.size_bytes - self._stored_bytes()
        return inf

    @property
    def used(self) -> bool:
        """Whether there is anything for a usage record."""
        return bool(self.written_bytes or self.busy_s)

    @property
    def unreadable(self) -> bool:
        """Whether the next start will find the disk erased or damaged."""
        return self.lost or self._corrupt

    def durable(self, node: str) -> dict[bytes, bytes]:
        """A copy of the node's committed items."""
        return dict(self._durable.get(node, ()))

    def damaged(self, node: str) -> bool:
        """Whether the node's store cannot be read."""
        return node in self._damaged

    def write(self, node: str, store: OrderedMap | DamagedStore) -> Commit:
        """Add a handler's writes to the next commit, which begins now or when the running sync is over."""
        commit = self._next
        if commit is None:
            commit = self._next = Commit()
            if self._syncing is None:
                # Deferred, so that other handlers of this instant share the sync.
                self._events.soon(self._begin, commit)
        wiped = isinstance(store, DamagedStore) and store.take_wiped()
        commit.size_bytes += store.batch_bytes
        commit.batches.append((node, wiped, store.take_batch()))
        return commit

    def waiting(self) -> list[Waiting]:
        """The calls that wait for a commit."""
        calls: list[Waiting] = []
        for commit in (self._syncing, self._next, *self._unreleased):
            if commit:
                calls += commit.waiting
        return calls

    def stop(self) -> None:
        """Discard uncommitted writes, because the writing process has ended."""
        self._stops += 1
        self._unreleased.clear()
        interrupted_commit = self._syncing
        self._syncing = self._next = None
        if interrupted_commit is None:
            return
        outcome = _INTERRUPTED_OUTCOMES[self._chance.randrange(len(_INTERRUPTED_OUTCOMES))]
        if outcome == "complete":
            self._apply(interrupted_commit)
        elif outcome == "torn":
            self.torn = True

    def start(self, nodes: Iterable[str]) -> bool:
        """Recover the disk for a start of `nodes`. Return whether a torn write was found and discarded."""
        if self.lost:
            self._wear_bytes = 0
            self._durable.clear()
            self._damaged.clear()
        elif self._corrupt:
            self._damaged.update(nodes)
        torn = self.torn and not self.lost
        self.lost = self.torn = self._corrupt = False
        return torn

    def rot(self) -> None:
        """Flip a bit, if anything was written. As in the emulation, the nodes share one checksummed log, so
        the next start finds all their stores damaged."""
        self._corrupt = bool(self._durable)

    @property
    def _chance(self) -> Random:
        if self._rng is None:
            self._rng = self._make_rng()
        return self._rng

    def _begin(self, commit: Commit, _: object) -> None:
        if self._next is commit:
            self._syncing = commit
            self._next = None
            sync_s = self._sync_s if self.slow_s is None else self.slow_s
            self.busy_s += sync_s
            if self.on_commit is not None:
                self.on_commit(sync_s)
            self._on_used()
            self._events.at(self._events.now + sync_s, self._end, commit)

    def _end(self, commit: Commit, _: object) -> None:
        if self._syncing is not commit:
            return
        if self.failing or self.room_bytes < 0:
            self._failed("disk-failed")
            return
        self._syncing = None
        self._unreleased.append(commit)
        size_bytes = written_bytes(commit.size_bytes)
        self._wear_bytes += size_bytes
        if self._wear_bytes > self.endurance_bytes:
            self._failed("disk-worn-out")
            return
        self.written_bytes += size_bytes
        self._on_used()
        self._apply(commit)
        if self._next is not None:
            self._begin(self._next, None)
        self._release(commit, self._stops)

    def _release(self, commit: Commit, stops: int) -> None:
        """Run the calls that waited for a commit.

        On a paused device, this whole method is deferred, because earlier handlers in the backlog may still
        add calls to the commit.
        """
        if stops != self._stops:  # The process has ended since the sync.
            return
        if self._defer(self._release, commit, stops):
            return
        self._unreleased.remove(commit)
        for call, a, b in commit.waiting:
            call(a, b)
        commit.waiting.clear()  # They refer to the commit, and that cycle would keep its data alive.

    def _apply(self, commit: Commit) -> None:
        for node, wiped, batch in commit.batches:
            if wiped:
                self._durable.pop(node, None)
                self._damaged.discard(node)
            items = self._durable.setdefault(node, {})
            for key, value in batch.items():
                if value is None:
                    items.pop(key, None)
                else:
                    items[key] = value
