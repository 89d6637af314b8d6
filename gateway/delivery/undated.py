"""Lets all gateways give one time, and thus one key, to an undated observation and its retries.

This applies the rule of `gateway.observations.duplicates` through the store. Before it spools the
observation, a gateway claims `retry:{device}:kind:boot:number` for `RETRY_WINDOW_S`, with a hash of the
payload and its time of arrival. If an earlier claim has the same hash, this is a retry, and it takes that
claim's time.

Another hash means that the device has restarted its numbering. The gateway then changes `boot`, which is
at `retry:{device}:kind`, so that all earlier claims cease to apply. The new value depends only on the old one
and the observation, so gateways that notice the same restart agree.

Two temperatures are often equal, but two photographs never are. So a picture needs no number: it claims
`retry:{device}:kind:picture:hash:number`. That claim lasts longer, because a camera may retry only when it
wakes up again, and the upload itself can take an hour.

A `Repeatable` event has a time, but shares it with equal events. These are counted at
`retry:{device}:kind:equal:hash`, and each arrival claims its number, the copy of `gateway.storage.identity`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from hashlib import blake2b
from itertools import islice
from struct import Struct

from edge.observation import Observation
from gateway.messages import Repeatable, Undated, Unidentified
from gateway.observations.duplicates import RETRY_WINDOW_S
from gateway.observations.readings import JPEG_START, Notes, with_notes
from gateway.observations.validation import KIND, NAME
from gateway.storage.identity import content_of
from gateway.storage.script import ROUTE_BY_KEY, Script, read_range, run_script
from kv.client import Client
from kv.transactions import Transaction
from underlay.node import Context

BATCH_MAX = 64
PICTURE_WINDOW_S = 86_400
EQUAL_WINDOW_S = 7 * 86_400
"""How long equal events are counted. After such a pause, another equal event counts as a retry."""
_CLAIM_AGE_S_MAX = 2 * RETRY_WINDOW_S
"""A key may outlive a long pause of the store (`kv.log_clock`), so a claim also ends by its date.

The margin allows for gateways whose clocks differ. Beyond it, a second copy is better than a lost event.
"""
_CLAIM = Struct(">24sd")
"""The payload's hash in hexadecimal, and the claimed event time."""

Dated = Callable[[Context, Observation | None], None]
"""Takes the observation with its agreed time, or None if the store did not answer."""


def needs_shared_date(observation: Observation) -> bool:
    """Whether only the store can tell a retry from a new observation."""
    if isinstance(observation, Unidentified):
        return observation.payload.startswith(JPEG_START)
    return isinstance(observation, Undated | Repeatable)


class SharedDates:
    """Agrees on the times of undated observations through the store, in order within each series.

    `after_batch` is called after each batch of observations has been handled.
    """

    def __init__(self, client: Client[Context], after_batch: Callable[[Context], None]) -> None:
        self._client = client
        self._after_batch = after_batch
        self._queues: dict[bytes, deque[tuple[Observation, Dated]]] = {}

    def agree(self, ctx: Context, observation: Observation, dated: Dated) -> None:
        """Find the time that all gateways give to the observation, then call `dated` once."""
        if not NAME.match(observation.id.device) or not KIND.match(observation.kind):
            dated(ctx, observation)  # it will become a dead letter
            return
        series = f"retry:{{{observation.id.device}}}:{observation.kind}".encode()
        if isinstance(observation, Repeatable):
            run_script(ctx, self._client, _claim_copy(series, observation), partial(self._on_single, dated))
            return
        if observation.payload.startswith(JPEG_START):
            script = _claim_picture(series, observation)
            run_script(ctx, self._client, script, partial(self._on_single, dated))
            return
        queue = self._queues.setdefault(series, deque())
        queue.append((observation, dated))
        # With a longer queue, a batch is already running and will start the next.
        if len(queue) == 1:
            self._start(ctx, series)

    def _on_single(self, dated: Dated, ctx: Context, observation: Observation | None) -> None:
        dated(ctx, observation)
        self._after_batch(ctx)

    def _start(self, ctx: Context, series: bytes) -> None:
        batch = [observation for observation, _ in islice(self._queues[series], BATCH_MAX)]
        run_script(ctx, self._client, _claim(series, batch), partial(self._on_claimed, series))

    def _on_claimed(self, series: bytes, ctx: Context, times: list[float] | None) -> None:
        queue = self._queues[series]
        for t_event in times or ():
            undated, dated = queue.popleft()
            observation = Observation(undated.id, undated.kind, t_event, undated.t_gen, undated.payload)
            dated(ctx, observation)
        if queue and times is not None:
            self._start(ctx, series)
        else:
            # The queue is empty, or the store has failed and all that still wait get None.
            for _, dated in self._queues.pop(series):
                dated(ctx, None)
        self._after_batch(ctx)


def forget_pictures(device: str, kind: str, first_ms: int, last_ms: int) -> Script[None]:
    """Delete the claims of deleted pictures, so that a picture that is sent again gets a new time."""
    prefix = f"retry:{{{device}}}:{kind}:picture:".encode()
    claims = yield from read_range(prefix, prefix + b"\xff")
    keys: list[bytes] = []
    for key, claim in claims.items():
        if len(claim) != _CLAIM.size:
            continue
        _, t_event = _CLAIM.unpack(claim)
        if first_ms - 1 < t_event * 1000 < last_ms + 1:
            keys.append(key)
    for first in range(0, len(keys), BATCH_MAX):
        yield (b"DEL", *keys[first : first + BATCH_MAX]), ROUTE_BY_KEY


def _claim(series: bytes, batch: list[Observation]) -> Script[list[float]]:
    """Claim a time for each observation, and return the agreed times.

    The list ends early if a claim has just expired, or shows that the device restarted its numbering.
    """
    boot = yield (b"GET", series), ROUTE_BY_KEY
    if boot is None:
        boot = b""
    keys = [b"%b:%b:%d" % (series, boot, observation.id.sequence) for observation in batch]
    hashes = [_hash(observation.payload) for observation in batch]
    commands = tuple(
        (b"SET", key, _CLAIM.pack(payload_hash, observation.t_event), b"NX", b"EX", b"%d" % RETRY_WINDOW_S)
        for key, payload_hash, observation in zip(keys, hashes, batch, strict=True)
    )
    yield Transaction(commands).command(series), ROUTE_BY_KEY
    # NX keeps an earlier claim, so reading the keys back shows which claims have won.
    claims = yield (b"MGET", *keys), ROUTE_BY_KEY
    times = []
    for observation, key, payload_hash, claim in zip(batch, keys, hashes, claims, strict=True):
        if claim is None:  # it has just expired
            break
        if not _is_claim_of(claim, payload_hash, observation.t_event):
            # Another observation has this number, so the device has restarted. Change `boot`.
            yield (b"SET", series, _hash(key + payload_hash)), ROUTE_BY_KEY
            break
        _, t_event = _CLAIM.unpack(claim)
        times.append(t_event)
    return times


def _is_claim_of(claim: bytes, payload_hash: bytes, arrival_s: float) -> bool:
    if len(claim) != _CLAIM.size or not claim.startswith(payload_hash):
        return False
    claimed_s: float = _CLAIM.unpack(claim)[1]
    return arrival_s - claimed_s <= _CLAIM_AGE_S_MAX


def _claim_picture(series: bytes, picture: Observation) -> Script[Observation]:
    """Return the picture with the time of its first arrival."""
    payload_hash = _hash(picture.payload)
    t_event = picture.t_event
    key = b"%b:picture:%b:%d" % (series, payload_hash, picture.id.sequence)
    new_claim = _CLAIM.pack(payload_hash, t_event)
    is_first = yield (b"SET", key, new_claim, b"NX", b"EX", b"%d" % PICTURE_WINDOW_S), ROUTE_BY_KEY
    if not is_first:
        claim = yield (b"GET", key), ROUTE_BY_KEY
        if claim is not None and len(claim) == _CLAIM.size:
            _, t_event = _CLAIM.unpack(claim)
    # The claimed time can be later than ours, if this attempt used EXIF and the first attempt did not.
    t_gen = picture.t_gen - max(0.0, picture.t_event - t_event)
    return Observation(picture.id, picture.kind, t_event, t_gen, picture.payload)


def _claim_copy(series: bytes, event: Repeatable) -> Script[Observation]:
    """Return the event with its number among the equal ones. A redelivery gets the same number."""
    counter_key = b"%b:equal:%b" % (series, _hash(content_of(event)))
    claim_key = b"%b:%r" % (counter_key, event.t_gen)
    window_s = b"%d" % EQUAL_WINDOW_S
    # Draw a number unless this arrival has one. If two gateways race, NX keeps the first for both.
    while True:
        claimed_number = yield (b"GET", claim_key), ROUTE_BY_KEY
        if claimed_number is not None:
            break
        number = yield (b"INCR", counter_key), ROUTE_BY_KEY
        set_claim = (b"SET", claim_key, b"%d" % number, b"NX", b"EX", window_s)
        renew_counter = (b"EXPIRE", counter_key, window_s)
        yield Transaction((set_claim, renew_counter)).command(series), ROUTE_BY_KEY
    payload = event.payload
    if claimed_number.isdigit() and int(claimed_number) > 1:
        payload = with_notes(payload, Notes(copy=int(claimed_number) - 1))
    return Observation(event.id, event.kind, event.t_event, event.t_event, payload)


def _hash(data: bytes) -> bytes:
    return blake2b(data, digest_size=12).hexdigest().encode()
