"""The gateway node: creates the gateway's parts, and passes messages and timers to them.

The parts validate, deduplicate, route and spool observations. `gateway.ingest.intake.replies` answers the
senders. A *spool* is the durable queue for one destination, and a *writer* delivers it (`gateway.delivery`).

An observation is acknowledged once it is durable in a spool or as a dead letter, or if it is a duplicate. It
stays in the spool until its destination confirms that it is durable there, however long that takes. A sender
whose observation does not fit receives `busy` and a retry delay. With `acknowledge_stored`, the reply also
waits for the store; see `gateway.delivery.confirmation`.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import msgspec

from edge.events import Stored
from edge.observation import DEAD_LETTERS, Observation, Observed
from edge.sink import BrokerState, Unreadable
from gateway.deletion_requests import answer_deletion_request
from gateway.delivery.condition_changes import APPLY_CHANGES, ConditionChanges
from gateway.delivery.confirmation import CHECK, Confirmations
from gateway.delivery.dead_letters import DeadLetterRouter
from gateway.delivery.destinations.dispatch import LANES, Destinations, bounds_of, paced
from gateway.delivery.destinations.parts import NextPart, Part
from gateway.delivery.destinations.store import StoreDestination
from gateway.delivery.destinations.upstream import TIMEOUT_S
from gateway.delivery.destinations.webhook import SPOOL_SUFFIX
from gateway.delivery.destinations.webhook_messages import notice
from gateway.delivery.device_queue import Entry
from gateway.delivery.routing.config import Routing
from gateway.delivery.routing.names import DEAD_LETTER, STORE
from gateway.delivery.routing.routes import Counts, Route
from gateway.delivery.routing.targets import type_of
from gateway.delivery.shared_runs import SharedRuns
from gateway.delivery.spool import END, PREFIX, Bounds, Spool
from gateway.delivery.undated import SharedDates
from gateway.delivery.writer import STUCK_S, Write, Writer
from gateway.devices.recovery import RECOVER, Recovery
from gateway.devices.registry import Registry, last_arrival_s
from gateway.devices.silence import WATCH, Change, SilenceWatch
from gateway.devices.tokens import FOLLOW_TOKENS, TokenFollower, TokenRequest
from gateway.events import DestinationWritten
from gateway.experiments.auditing.audit import AUDIT, Audit
from gateway.imports.server.catalogue_requests import answer_catalogue_request
from gateway.imports.server.writer import ImportWriter
from gateway.ingest.intake.admission import Admitter
from gateway.ingest.intake.replies import DurableReply, Replier
from gateway.ingest_log import IngestLog
from gateway.messages import (
    Answer,
    Ask,
    Clocks,
    ClockState,
    DeadLetter,
    HandedOn,
    HandOn,
    Ignored,
    Inquire,
    Offered,
    OfferedLetter,
    RefreshLatest,
    Refused,
    Skipped,
    Told,
    Withdrawn,
)
from gateway.observations.times import gateway_time
from gateway.observations.validation import EVENT_S_MAX, Limits
from gateway.offer_requests import OfferExchange, answer_search_request
from gateway.queries import QueryHandler
from gateway.storage.deletion.messages import DeletionRequest
from gateway.storage.import_records.catalogue import CatalogueRequest
from gateway.storage.import_records.readings import AskBudgets, Import
from gateway.storage.monitor import StoreMonitor
from gateway.storage.picture_search import SearchRequest
from gateway.storage.receipts import ReceiptRequest
from gateway.storage.retention.clocks import RECORD_TIME, ClockHistory
from gateway.storage.retention.holds import LimitsRequest, LimitStatus
from gateway.storage.retention.limits import LETTERS_MIN, Retention
from gateway.storage.retention.sweeper import SWEEP, OnClocks, Sweeper
from kv.client import Client
from kv.messages import CLIENT_MESSAGES
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer
from underlay.security.credentials import DeviceTokens


class GatewayConfig(msgspec.Struct, frozen=True):
    """The settings of one gateway."""

    limits: Limits = Limits()
    bounds: Bounds = Bounds()
    """Limits of each destination's spool, unless `routing` sets them."""
    routing: Routing = Routing()
    peers: tuple[str, ...] = ()
    """The devices of the other gateways that share the load."""
    read_back_at_s: float | None = None
    """When to audit all acknowledged writes, on the device's clock. None disables the audit."""
    read_back_by_digest: bool = False
    """Whether the audit compares digests where it can, because the values would take too long to read."""
    retention: Retention = Retention()
    limit_status: LimitStatus | None = None
    """With it, changed limits of retention may be held. It shows which are in force."""
    upstream_timeout_s: float = TIMEOUT_S
    durable_registry: bool = False
    """Whether the devices and their latest values survive a restart. It costs a write per observation."""
    acknowledge_stored: bool = False
    """Acknowledge only what the store has, so that nothing acknowledged is lost with this gateway's disk."""
    follow_store: bool = False
    """Also list the devices and latest values that imports and other gateways write to the store."""
    slack_s: float = 0.0
    """How long a quiet store may go unobserved. An idle retention waits at least this long between sweeps."""
    sweep_interval_s: float = 0.0
    """The least pause between sweeps, up to 30 s. With a longer one, the store exceeds its limits by more."""
    keep_dead_letters: bool = False
    """For real senders: store dead letters whole, never drop a flood's surplus, and log what is refused."""
    takes_imports: bool = False
    """Whether imports can be made and undone. Live readings are then protected from an undo.

    Only then can the store have packed readings."""
    pack: bool = False
    """Whether imports and older live readings are packed. Existing blocks are read either way."""
    silent_after_s: float | None = None
    """When a device counts as silent; see `gateway.devices.silence`. None means never."""


class Gateway(Node):
    """One gateway. `connect(lanes)` creates its client of the storage tier.

    It keeps `tokens` up to date, which a service's ports use.
    """

    protocol = Protocol("gateway", HandOn, HandedOn, Part, NextPart, Inquire, Told, *CLIENT_MESSAGES)

    def __init__(
        self,
        connect: Callable[[int], Client[Context]],
        config: GatewayConfig | None = None,
        tokens: DeviceTokens | None = None,
    ) -> None:
        self._config = config or GatewayConfig()
        routing = self._config.routing
        writes_max = routing.writes_max or LANES
        self._client = connect(writes_max)
        self._table = routing.table
        self._counters = {route.name: Counts() for route in self._table.all}
        self._log = IngestLog(enabled=self._config.keep_dead_letters)
        self._clock = ClockHistory(self._log_clock)

        # Background work on what is stored.
        self._sweeper = self._create_sweeper()
        self._packer = None
        if self._config.pack:
            from gateway.storage.packing.packer import Packer  # noqa: PLC0415 (it loads NumPy)

            self._packer = Packer(self._client, self._log, self._sweeper.is_busy)

        # Delivery: one spool and one writer for each destination.
        self._destinations = Destinations(self._config.upstream_timeout_s)
        self._store_destination = StoreDestination(
            self._client, self._sweeper.recorder, self._on_stored, takes_imports=self._config.takes_imports
        )
        store_spool = self._create_store_spool()
        stuck_s = STUCK_S * self._client.patience.stretch
        self._writers = {
            STORE: self._writer(STORE, STORE, self._store_destination.write, store_spool, writes_max, stuck_s)
        }
        self._add_other_writers()
        self._writers_by_timer = {writer.pace: writer for writer in self._writers.values()}

        # What is known about the devices and the store.
        self._registry = Registry()
        follow = self._config.follow_store or self._config.retention.enabled
        self._recovery = Recovery(
            self._client, self._registry, store_spool, follow=follow, takes_imports=self._config.takes_imports
        )
        self._monitor = StoreMonitor(
            self._client, self._recovery.on_status, always=self._config.acknowledge_stored
        )

        # Intake: what is accepted, and when it is acknowledged.
        self._confirmations = Confirmations(
            store_spool,
            SharedDates(self._client, self._pump),
            SharedRuns(self._client, self._pump),
            self._monitor.outage,
            self._config.peers,
        )
        self._dead_letters = DeadLetterRouter(
            routing.dead_letter,
            self._writers,
            self._counters[DEAD_LETTER],
            self._log,
            whole=self._config.keep_dead_letters,
        )
        self._changes = ConditionChanges(self._client, self._table.alerts, self._report_change)
        limits = self._config.limits
        if self._config.follow_store:
            # A service cannot tell whether a device's clock is ahead or its own is behind, even in 1970.
            limits = msgspec.structs.replace(limits, future_s_max=EVENT_S_MAX)
        self._admitter = Admitter(
            limits,
            self._table,
            self._writers,
            self._counters,
            self._registry,
            self._dead_letters,
            self._changes,
            self._on_abandoned,
            acknowledge_stored=self._config.acknowledge_stored,
            audited=self._config.read_back_at_s is not None,
        )

        self._queries = QueryHandler(
            client=self._client,
            registry=self._registry,
            recovery=self._recovery,
            writers=self._writers,
            dead=self._dead_letters.table,
            table=self._table,
            counters=self._counters,
            monitor=self._monitor,
            log=self._log,
            clock=self._clock,
            peers=self._config.peers,
            has_blocks=self._config.takes_imports,
            is_silent=lambda device: self._silence is not None and self._silence.is_silent(device),
            is_imported=lambda device: self._silence is not None and not self._silence.is_watched(device),
            silent_after_s=self._config.silent_after_s,
        )
        self._silence: SilenceWatch | None = None
        after_s = self._config.silent_after_s
        if after_s:
            self._silence = SilenceWatch(
                after_s,
                self._client,
                self._queries.peers,
                self._monitor.outage,
                self._report_silence,
                owner_of=(tokens or DeviceTokens()).owner_of,
            )
        self._tokens = TokenFollower(self._client, tokens) if tokens else None
        self._audit = Audit(
            self._client, self._config.read_back_at_s, by_digest=self._config.read_back_by_digest
        )
        self._replier = Replier(
            admitter=self._admitter,
            registry=self._registry,
            confirmations=self._confirmations,
            dead_letters=self._dead_letters,
            writers=self._writers,
            pump=self._pump,
            silence=self._silence,
            log=self._log,
            acknowledge_stored=self._config.acknowledge_stored,
            keep_dead_letters=self._config.keep_dead_letters,
        )

    def on_start(self, ctx: Context) -> None:
        self._registry.update_clock(ctx.now, ctx.unix_now)
        self._dead_letters.table.load(ctx.store)
        for writer in self._writers.values():
            writer.spool.load(ctx.store, ctx.now)
        self._adopt_orphans(ctx)
        self._clock.on_start(ctx)
        self._log.on_start(ctx)
        if self._config.follow_store:
            self._clock.resume(ctx, last_arrival_s(ctx.store))
        self._sweeper.on_start(ctx)
        if self._packer:
            self._packer.run(ctx)
        self._destinations.on_start(ctx)
        self._pump(ctx)
        self._changes.on_start(ctx)
        self._audit.on_start(ctx)
        if self._config.durable_registry:
            routes = (*self._table.routes, self._table.unmatched)
            self._registry.load(ctx.store, ctx.now, all_for_tier=all(route.to == STORE for route in routes))
        registry_needs_store = self._config.durable_registry and self._table.leading_to(STORE)
        if self._config.follow_store or registry_needs_store:
            self._recovery.run(ctx)
        self._monitor.on_start(ctx)
        if self._silence:
            self._silence.on_start(ctx, self._registry.senders())
        if self._tokens:
            self._tokens.on_start(ctx)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        self._registry.update_clock(ctx.now, ctx.unix_now)
        match message:
            case Observed():
                self._replier.on_observed(ctx, sender, message)
            case DurableReply(to, reply):
                ctx.send(to, reply)
            case Offered():
                with self._registry.batch():
                    self._replier.on_offered(ctx, sender, message)
            case Withdrawn(token):
                self._replier.runs.withdraw((sender, token))
            case HandOn() | Part():
                self._replier.on_handed_on(ctx, sender, message)
            case Unreadable():
                self._replier.on_unreadable(ctx, sender, message)
            case OfferedLetter():
                self._replier.on_offered_letter(ctx, sender, message)
            case Refused(endpoint, client, reason):
                self._log.refused(ctx, endpoint, client, reason)
            case Ignored(topic, count):
                self._log.ignored(ctx, topic, count)
            case Skipped(topic, reason):
                self._log.skipped(ctx, topic, reason)
            case AskBudgets(token):
                self._sweeper.on_ask_budgets(ctx, sender, token)
            case LimitsRequest():
                self._sweeper.on_limits_request(ctx, sender, message)
            case Import():
                ImportWriter(
                    self._client,
                    self._sweeper.recorder,
                    self._on_imported,
                    sender,
                    message,
                    pack=self._config.pack,
                ).run(ctx)
            case CatalogueRequest():
                answer_catalogue_request(
                    ctx,
                    self._client,
                    self._recovery,
                    sender,
                    message,
                    recorder=self._sweeper.recorder,
                    pack=self._config.pack,
                )
            case TokenRequest() if self._tokens:
                self._tokens.on_request(ctx, sender, message)
            case ReceiptRequest():
                self._on_receipt_request(ctx, sender, message)
            case SearchRequest():
                answer_search_request(
                    ctx, self._client, sender, message, has_blocks=self._config.takes_imports
                )
            case DeletionRequest():
                spool = self._writers[STORE].spool
                answer_deletion_request(
                    ctx,
                    self._client,
                    self._recovery,
                    sender,
                    message,
                    peers=self._config.peers,
                    spooled=spool,
                )
            case RefreshLatest(token):
                self._recovery.refresh(ctx, lambda ctx: ctx.send(sender, Answer(token)))
            case Ask():
                self._queries.ask(ctx, sender, message)
            case Inquire():
                self._queries.peers.on_inquire(ctx, sender, message)
            case Told():
                self._queries.peers.on_told(ctx, sender, message)
            case BrokerState():
                self._queries.brokers[sender] = message
            case _:
                # Each part returns whether it handled the message. The rest is for the storage client.
                for part in (self._monitor, self._destinations):
                    if part.on_message(ctx, sender, message):
                        return
                self._client.on_message(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if timer == AUDIT:
            self._audit.on_timer(ctx)
        elif timer == RECORD_TIME:
            self._clock.record_time(ctx)
        elif timer == SWEEP:
            self._sweeper.sweep(ctx)
        elif self._packer and timer == self._packer.timer:
            self._packer.run(ctx)
        elif self._tokens and timer == FOLLOW_TOKENS:
            self._tokens.run(ctx)
        elif self._silence and timer == WATCH:
            self._silence.run(ctx)
        elif timer == APPLY_CHANGES:
            self._changes.run(ctx)
        elif timer == RECOVER:
            self._recovery.run(ctx)
        elif timer == CHECK:
            self._confirmations.check(ctx)
        elif timer in self._writers_by_timer:
            self._writers_by_timer[timer].pump(ctx)
        else:
            for part in (self._queries.peers, self._destinations, self._monitor):
                if part.on_timer(ctx, timer):
                    return
            self._client.on_timer(ctx, timer)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._monitor.on_peer_down(ctx, peer)
        self._queries.peers.on_peer_down(ctx, peer)
        if not self._destinations.on_peer_down(ctx, peer):
            self._client.on_peer_down(ctx, peer)

    def _on_receipt_request(self, ctx: Context, sender: Address, request: ReceiptRequest) -> None:
        def outage(ctx: Context) -> str:
            return self._config.bounds.shortage(ctx.room_bytes) or self._monitor.outage(request.device)

        has_blocks = self._config.takes_imports
        OfferExchange(self._client, self._admitter, self._sweeper, outage, sender, request, has_blocks).start(
            ctx
        )

    def _read_clocks(self, ctx: Context, then: OnClocks) -> None:
        """Collect the gateways' clocks. In a service, the result is empty unless at least half answer."""
        if not self._config.follow_store:
            then(ctx, (self._clock.state(ctx),))
            return
        gateway_count = len(self._config.peers) + 1

        def on_clocks(ctx: Context, clocks: tuple[ClockState, ...]) -> None:
            self._clock.on_clocks(ctx, clocks)
            if len(clocks) >= gateway_count / 2:
                then(ctx, clocks)
            else:
                then(ctx, ())

        self._queries.peers.ask(ctx, Clocks(), on_clocks)

    def _log_clock(self, news: str) -> None:
        if self._config.retention.enabled:
            self._log.retention(news)

    # -- construction

    def _create_sweeper(self) -> Sweeper:
        letters_bytes = LETTERS_MIN * self._config.limits.message_bytes_max
        retention = msgspec.structs.replace(self._config.retention, dead_letter_bytes_min=letters_bytes)
        return Sweeper(
            retention,
            self._client,
            self._read_clocks,
            self._log,
            self._config.slack_s,
            date_s=self._clock.date_s,
            has_blocks=self._config.takes_imports,
            status=self._config.limit_status,
            interval_s=self._config.sweep_interval_s,
        )

    def _spool_bounds(self) -> Bounds:
        """The bounds of a spool. Those in the spec's routing section win."""
        routing, bounds = self._config.routing, self._config.bounds
        return msgspec.structs.replace(
            bounds,
            bytes_max=routing.spool_bytes or bounds.bytes_max,
            entries_max=routing.spool_observations or bounds.entries_max,
        )

    def _create_store_spool(self) -> Spool:
        bounds = self._spool_bounds()
        batch_max = self._config.routing.batch_observations or bounds.batch_max
        routes = self._table.leading_to(STORE)
        if self._config.keep_dead_letters:
            routes += (self._table.dead_letter,)
        return Spool(msgspec.structs.replace(bounds, batch_max=batch_max), STORE, routes)

    @property
    def store_spool(self) -> Spool:
        """What waits for the storage tier."""
        return self._writers[STORE].spool

    def _add_other_writers(self) -> None:
        routing = self._config.routing
        for name, destination in routing.destination.items():
            write = self._destinations.write_to(name, destination, partial(self._on_failed, name))
            bounds, lanes = bounds_of(destination, self._spool_bounds())
            spool_name = name + SPOOL_SUFFIX if name in routing.webhooks else name
            routes = [paced(route, destination) for route in self._table.leading_to(name)]
            spool = Spool(bounds, spool_name, routes)
            stuck_s = self._destinations.stuck_s(destination)
            self._writers[name] = self._writer(name, type_of(destination), write, spool, lanes, stuck_s)

    # -- delivery

    def _pump(self, ctx: Context) -> None:
        """Let each writer deliver what waits in its spool."""
        for writer in self._writers.values():
            writer.pump(ctx)

    def _writer(self, name: str, kind: str, write: Write, spool: Spool, lanes: int, stuck_s: float) -> Writer:
        def on_written(ctx: Context, entry: Entry, _data: bytes) -> None:
            self._counters[entry.route].written += 1
            if name != STORE:
                ctx.emit(DestinationWritten(entry.id, name))

        def on_rejected(ctx: Context, entry: Entry, data: bytes, reason: str) -> None:
            self._counters[entry.route].dead_lettered += 1
            self._on_abandoned(ctx, name, entry, reason)
            at = gateway_time(ctx.now, ctx.unix_now)
            letter = DeadLetter(at, name, entry.id, reason, data, device=entry.device)
            if entry.route == DEAD_LETTER:
                self._dead_letters.on_returned(ctx, name, letter)
            else:
                # a webhook's rejection must not count as hearing from the device
                if name not in self._config.routing.webhooks:
                    self._registry.refused(entry.device, ctx.now)
                self._dead_letters.keep(ctx, letter)

        return Writer(name, kind, spool, lanes, write, on_written, on_rejected, stuck_s)

    def _report_silence(self, ctx: Context, device: str, change: Change) -> None:
        """Spool a notice for the webhooks. Notices are small and rare, so even a full spool takes them."""
        message = notice(device, change, ctx.unix_now)
        for route in self._table.notices:
            if self._config.routing.webhooks[route.to].report_silence:
                self._counters[route.name].matched += 1
                self._writers[route.to].spool.add(ctx.store, message, message.encode(), ctx.now, route.name)
        self._pump(ctx)

    def _report_change(self, ctx: Context, route: Route, message: Observation) -> None:
        self._admitter.spool_alert(ctx, route, message)
        self._pump(ctx)

    def _on_failed(self, name: str, device: str, error: str) -> None:
        self._writers[name].failed(device, error)

    def _on_imported(self, ctx: Context, key: bytes, newest: Observation) -> None:
        size_bytes = len(newest.encode())
        self._on_written(ctx, key, size_bytes)
        self._registry.found(newest, key, ctx.now, ctx.unix_now, size_bytes)

    def _on_written(self, ctx: Context, key: bytes, value_bytes: int) -> None:
        self._sweeper.on_stored(ctx)
        if self._packer:
            self._packer.on_stored(ctx, key, value_bytes)

    def _on_stored(self, ctx: Context, entry: Entry, data: bytes, key: bytes) -> None:
        self._on_written(ctx, key, len(data))
        if key != entry.key:
            self._registry.moved(Observation.decode(data), key)
        if entry.device != DEAD_LETTERS:
            self._audit.on_stored(ctx, key, entry, data)
            ctx.emit(Stored(entry.id))
        self._confirmations.on_finished(ctx, entry.fingerprint)

    def _on_abandoned(self, ctx: Context, destination: str, entry: Entry, reason: str) -> None:
        """An entry left its spool unwritten, so it must not be confirmed."""
        if destination == STORE and self._config.acknowledge_stored:
            self._confirmations.on_finished(ctx, entry.fingerprint, reason)

    def _adopt_orphans(self, ctx: Context) -> None:
        """Move observations spooled for a removed destination to the store's spool."""
        store_spool = self._writers[STORE].spool
        webhooks = self._config.routing.webhooks
        for spool_key, data in list(ctx.store.scan(PREFIX, END)):
            encoded_name, _, _ = spool_key.removeprefix(PREFIX).partition(b":")
            name = encoded_name.decode()
            # The spool of a removed webhook is dropped, not moved.
            if name.endswith(SPOOL_SUFFIX):
                if name.removesuffix(SPOOL_SUFFIX) not in webhooks:
                    ctx.store.delete(spool_key)
            elif name not in self._writers or name in webhooks:
                # The destination is gone, or its name now belongs to a webhook.
                ctx.store.delete(spool_key)
                observation = Observation.decode(data)
                if not store_spool.holds(observation.exact_fingerprint()):
                    store_spool.add(ctx.store, observation, data, ctx.now)
