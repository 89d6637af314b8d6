"""The shuffle: copies a reducer's partition of every map output into its scratch space.

Any map task can emit any key, but one reducer must see all values of a key. So each map task divides its
output into R partitions by key, and reducer r collects partition r from every map task. It starts when it has
exactly one complete copy per map task. Outputs on its own worker are read in place.

Map outputs are not replicated. If one cannot be fetched, the coordinator reruns that map task and sends the
new location. Two attempts of a task need not produce the same bytes, so a copy never mixes them: if half of
map 3 has arrived when its worker dies, that half is deleted and the new attempt's output is fetched from its
start. A copy that was already complete is kept.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from gateway.mapreduce.compute.scratch import Scratch
from gateway.mapreduce.engine.messages import AskPiece, Attempt, OutputLocation, Piece
from underlay.node import Address, Context

CONCURRENT_FETCHES = 4
TIMEOUT_S = 5.0
"""Timeout for one piece. It allows 48 KiB over a link of 80 kbit/s."""
TRIES_MAX = 3
RESETS_MAX = 5
_NO_FILE = ""
"""The name of an empty partition's run."""


@dataclass
class _Fetch:
    place: OutputLocation
    number: int = 0
    """Identifies the pending request; 0 before the first."""
    offset: int = 0
    tries: int = 0
    resets: int = 0


class Fetcher:
    """Fetches the input of one reduce attempt.

    Args:
        own: this worker's address.
        has: tests whether a map attempt's output is on this worker.
        unreachable: called for each location that cannot be fetched.
    """

    def __init__(
        self,
        attempt: Attempt,
        own: Address,
        scratch: Scratch,
        has: Callable[[Attempt], bool],
        unreachable: Callable[[Context, OutputLocation], None],
    ) -> None:
        self.attempt = attempt
        self.fetched_bytes = 0
        self._own = own
        self._scratch = scratch
        self._has = has
        self._unreachable = unreachable
        self._known: dict[int, OutputLocation] = {}
        self._complete: dict[int, str] = {}
        """File names of the complete runs, by map task."""
        self._fetches: dict[int, _Fetch] = {}
        self.missing: dict[int, OutputLocation] = {}
        """Failed locations that have no replacement yet, by map task."""

    def has(self, maps: int) -> bool:
        """Whether the outputs of all `maps` map tasks are here."""
        return len(self._complete) == maps

    @property
    def runs(self) -> tuple[str, ...]:
        """The names of all non-empty runs, ordered by map task."""
        names = [self._complete[task] for task in sorted(self._complete)]
        return tuple(name for name in names if name != _NO_FILE)

    def on_places(self, ctx: Context, places: tuple[OutputLocation, ...]) -> None:
        for place in places:
            self._known[place.task] = place
            self.missing.pop(place.task, None)
            fetch = self._fetches.get(place.task)
            if fetch is not None and fetch.place.attempt != place.attempt:
                self._abandon(ctx, fetch)
        self.start_fetches(ctx)

    def start_fetches(self, ctx: Context) -> None:
        """Start fetches up to the concurrency limit."""
        for task in sorted(self._known):
            place = self._known[task]
            if task in self._complete or task in self._fetches:
                continue
            if place.size_bytes == 0:
                self._complete[task] = _NO_FILE
            elif place.worker == self._own and self._has(place.attempt):
                self._complete[task] = f"{place.attempt}.{self.attempt.task}"
            elif place.worker == self._own:
                # The output should be on this worker, but is gone.
                self._fail(ctx, _Fetch(place))
                return
            elif len(self._fetches) < CONCURRENT_FETCHES:
                fetch = self._fetches[task] = _Fetch(place)
                self._ask(ctx, fetch)

    def forget(self, ctx: Context, attempt: Attempt) -> None:
        """Handle the removal of a local map output that was to be read in place."""
        if self._complete.get(attempt.task, _NO_FILE).startswith(f"{attempt}."):
            del self._complete[attempt.task]
            self.start_fetches(ctx)

    def on_piece(self, ctx: Context, piece: Piece) -> None:
        """Store a piece. Replies to other attempts and to abandoned requests are ignored."""
        fetch = self._fetch_with_request(piece.number)
        if fetch is None:
            return
        ctx.cancel_timer(("piece", fetch.number))
        task = fetch.place.task
        if piece.size_bytes < 0:
            self._fail(ctx, fetch)
            return
        fetch.tries = fetch.resets = 0
        self._scratch.append(self._name(task), piece.data)
        fetch.offset += len(piece.data)
        self.fetched_bytes += len(piece.data)
        if fetch.offset < piece.size_bytes:
            self._ask(ctx, fetch)
        else:
            del self._fetches[task]
            self._complete[task] = self._name(task)
            self.start_fetches(ctx)

    def on_timeout(self, ctx: Context, number: int) -> None:
        """Retry a request that timed out, if it belongs to this attempt."""
        fetch = self._fetch_with_request(number)
        if fetch is None:
            return
        fetch.tries += 1
        ctx.reset_stream(fetch.place.worker)
        if fetch.tries == TRIES_MAX:
            self._fail(ctx, fetch)
        else:
            self._ask(ctx, fetch)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        """Resend pending requests. A restarted peer resets the first connection, so one reset is normal."""
        fetches_from_peer = [fetch for fetch in self._fetches.values() if fetch.place.worker == peer]
        for fetch in fetches_from_peer:
            ctx.cancel_timer(("piece", fetch.number))
            fetch.resets += 1
            if fetch.resets == RESETS_MAX:
                self._fail(ctx, fetch)
            else:
                self._ask(ctx, fetch)

    def stop(self, ctx: Context) -> None:
        for fetch in self._fetches.values():
            ctx.cancel_timer(("piece", fetch.number))
        self._fetches.clear()

    def _fetch_with_request(self, number: int) -> _Fetch | None:
        for fetch in self._fetches.values():
            if fetch.number == number:
                return fetch
        return None

    def _ask(self, ctx: Context, fetch: _Fetch) -> None:
        # random, so that replies to an earlier incarnation are ignored
        fetch.number = ctx.rng.getrandbits(60) + 1
        question = AskPiece(fetch.number, fetch.place.attempt, self.attempt.task, fetch.offset)
        ctx.send(fetch.place.worker, question)
        ctx.set_timer(("piece", fetch.number), TIMEOUT_S)

    def _fail(self, ctx: Context, fetch: _Fetch) -> None:
        self._known.pop(fetch.place.task, None)
        self.missing[fetch.place.task] = fetch.place
        self._abandon(ctx, fetch)
        self._unreachable(ctx, fetch.place)
        self.start_fetches(ctx)

    def _abandon(self, ctx: Context, fetch: _Fetch) -> None:
        ctx.cancel_timer(("piece", fetch.number))
        self._fetches.pop(fetch.place.task, None)
        self._scratch.remove(self._name(fetch.place.task))

    def _name(self, task: int) -> str:
        return f"{self.attempt}.in.{task:06d}."
