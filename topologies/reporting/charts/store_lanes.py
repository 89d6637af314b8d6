"""The lanes of the store's time line: its service, its changes, each group and each host."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise

from kv.node_names import CONTROLLER
from topologies.formats import percent, seconds
from topologies.metrics.clients.totals import StoreUse
from topologies.metrics.failures.outage_names import describe_outage
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.ledger.outage_index import stops
from topologies.metrics.ledger.ownership import Ownership
from topologies.metrics.ledger.reasons import main_clause
from topologies.metrics.records.roles import Role, roles_of
from topologies.metrics.storage.history import Term, terms_of
from topologies.reporting.charts.lanes import Lane, Mark, Span, Style, time_text
from topologies.reporting.charts.palette import INK, MUTED, RED, SERIES_COLOURS
from underlay.support.intervals import Period, gaps, length, union, within
from underlay.tracing.trace import NODES

ROWS_MAX = 40
"""With more replicas than this, only leaders are drawn."""
LABELLED_FAULTS_MAX = 20
CAUSES_MAX = 3
_ROW_PX = 16

_ORANGE, _BLUE, _GREEN, _MAUVE, _CYAN, *_ = SERIES_COLOURS
AVAILABLE = Style("", _GREEN, 0.15)
UNAVAILABLE = Style("some or all keys not served", RED, 0.5, "solid")
NO_LEADER = Style("no leader", RED, 0.25, "dotted")
DOWN = Style("host down", INK, 0.25, "dashed")
FAULT = Style("other fault", _MAUVE, 0.4, "dashed")
DISK = Style("disk fault", RED, marker="X")
LEADS = Style("leader", _BLUE, 0.35, "solid")
PRIMARY = LEADS._replace(name="primary")
FOLLOWS = Style("up, not leading", _BLUE, 0.08)
IDLE = Style("spare or replaced", _BLUE, 0.0, "dotted")
SHARE = Style("share of the keys", _CYAN, 0.3)
MOVE = Style("keys move", _ORANGE, 0.5, "solid")
CHANGE = Style("join, leave or replacement", _ORANGE, 0.25, "dotted")
_TEXT_ONLY = Style("", MUTED, 0.0)


class StoreLanes:
    """Builds the lanes of one run, and the notes that say what they leave out."""

    def __init__(self, analysis: DeliveryAnalysis) -> None:
        self._analysis = analysis
        self._manifest = manifest = analysis.trace.manifest
        self._end_s = manifest.duration_s
        self._use = use = StoreUse(analysis)
        self._leads = PRIMARY if manifest.storage == "primary-backup" else LEADS
        self._terms = list(terms_of(analysis))
        self._ownership = Ownership(analysis.trace)
        hosts = [device.name for device in manifest.devices if device.role == "storage"]
        places = {*hosts, *manifest.sinks}
        outages = analysis.accounts.outage_index.all.outages
        self._outages = [outage for outage in outages if places.intersection(outage.devices)]
        roles = roles_of(analysis.trace)
        self._roles = {host: roles[host] for host in hosts}
        self._roles |= {sink: [Role("gateway")] for sink in sorted(manifest.sinks)}
        rows = sum(len({role.group for role in roles[host]}) for host in hosts)
        self._only_leaders = rows > ROWS_MAX

        window = " to ".join(time_text(t_s, self._end_s) for t_s in (manifest.warmup_s, manifest.stop_s))
        self.notes = [f"Measured from {window}: unavailable for {seconds(length(use.unavailable))} in all."]
        longest = sorted(use.unavailable, key=lambda period: -length([period]))[:CAUSES_MAX]
        self.notes += map(self._cause, sorted(longest))
        if len(use.unavailable) > CAUSES_MAX:
            self.notes.append(f"These are the longest {CAUSES_MAX} of {len(use.unavailable)} periods.")
        self.lanes = [self._service("storage", use.unavailable)]
        if manifest.has_sensors and analysis.trace.schedule.clients:
            self.lanes.append(self._service("for clients", use.stalled))
        others = [self._changes(), *map(self._group, self._ownership.groups), self._other_faults()]
        others += map(self._host, [*hosts, *sorted(manifest.sinks)])
        self.lanes += [lane for lane in others if lane.spans or lane.marks]
        if self._only_leaders:
            self.notes.append(f"With over {ROWS_MAX} replicas, only leaders and faults are drawn.")
        if len(self._outages) > LABELLED_FAULTS_MAX:
            self.notes.append(f"With over {LABELLED_FAULTS_MAX} faults, short periods have no label.")
            for number, lane in enumerate(self.lanes):
                self.lanes[number] = lane._replace(
                    spans=[span._replace(callout=span.style in (CHANGE, MOVE)) for span in lane.spans]
                )

    def _cause(self, period: Period) -> str:
        """Why storage was unavailable. A stall is judged whole, even if only a part of it was measured."""
        stall = next((each for each in self._analysis.stalls.periods if within([each], *period)), period)
        of_clients = {} if self._manifest.has_sensors else self._use.stalled_s([period])
        cause = main_clause(of_clients or {self._analysis.storage.of_stall(*stall): 1.0})
        return f"From {time_text(period[0], self._end_s)}: {cause or 'the cause is unknown'}."

    def _service(self, name: str, unavailable: Sequence[Period]) -> Lane:
        start_s, stop_s = self._manifest.warmup_s, self._manifest.stop_s
        is_used = self._analysis.stalls.given_s or self._use.calls
        label = "available" if is_used else "no writes"
        spans = [Span(*period, AVAILABLE, label) for period in gaps(unavailable, start_s, stop_s)]
        unmeasured = gaps([(start_s, stop_s)], 0.0, self._end_s)
        spans += [Span(*period, _TEXT_ONLY, "not measured") for period in unmeasured]
        spans += [self._timed(period, UNAVAILABLE, "unavailable") for period in unavailable]
        return Lane(name, spans)

    def _changes(self) -> Lane:
        changes = self._use.changes.each if self._use.changes else ()
        spans = [
            Span(change.at_s, min(change.end_s, self._end_s), CHANGE, str(change), callout=True)
            for change in changes
            if change.kind != "switch-on"
        ]
        return Lane("changes", spans, height_px=8)

    def _group(self, group: str) -> Lane:
        ownership = self._ownership
        largest = max(share for each in ownership.groups for _, _, share in ownership.shares(each))
        leaderless = self._analysis.stalls.without_leader(group)
        spans = []
        for start_s, end_s, share in ownership.shares(group):
            if share:
                spans.append(Span(start_s, end_s, SHARE, high=share / largest))
            label = f"{percent(share)} of the keys" if share else "no keys"
            spans += [Span(*period, _TEXT_ONLY, label) for period in gaps(leaderless, start_s, end_s)]
        style = NO_LEADER._replace(name=f"no {self._leads.name}")
        spans += [self._timed(period, style, f"{group} has {style.name}") for period in leaderless]
        for move in ownership.moves:
            if move.source == group:
                spans.append(Span(move.start_s, move.end_s, MOVE))
            elif move.target == group:
                label = f"{group} gets {percent(move.share)} of the keys from {move.source}"
                if len(move.slots) == 1:
                    label += " (slots {}–{})".format(*move.slots[0])
                spans.append(Span(move.start_s, move.end_s, MOVE, label, callout=True))
        return Lane(f"group {group}", spans)

    def _other_faults(self) -> Lane:
        others = [outage for outage in self._outages if not stops(outage, NODES)]
        return Lane("other faults", [self._fault(outage, FAULT) for outage in others], height_px=8)

    def _fault(self, outage: Outage, style: Style) -> Span:
        what = describe_outage(outage)
        if outage.kind == "crash" and not outage.detail:
            what = f"{outage.subject} crashed: down"
        until = "on" if outage.end_s is None else f"to {time_text(outage.end_s, self._end_s)}"
        label = f"{what} from {time_text(outage.start_s, self._end_s)} {until}"
        return Span(outage.start_s, outage.until(self._end_s), style, label, callout=True)

    def _host(self, host: str) -> Lane:
        """A row for each of the host's groups. A fault that stops it covers them all."""
        outages = [outage for outage in self._outages if outage.subject == host and stops(outage, NODES)]
        down = union((outage.start_s, outage.until(self._end_s)) for outage in outages)
        rows: defaultdict[str, list[Span]] = defaultdict(list)
        if not self._only_leaders or host in self._manifest.sinks:
            for group, span in self._following(host, down):
                rows[group].append(span)
        for term in self._terms:
            if term.host == host:
                rows[term.group].append(self._leading(term))
        spans = [
            span._replace(low=1 - (number + 1) / len(rows), high=1 - number / len(rows))
            for number, group in enumerate(sorted(rows))
            for span in rows[group]
        ]
        spans += [self._fault(outage, DOWN) for outage in outages]
        marks = [
            Mark(loss.start_s, DISK, loss.label)
            for loss in self._analysis.accounts.outage_index.disk_losses.outages
            if loss.subject == host
        ]
        return Lane(host, spans, marks, _ROW_PX * max(1, len(rows)))

    def _leading(self, term: Term) -> Span:
        """The label has a time if the host took over, but not if it led first or resumed after a pause."""
        group = "the shard controller" if term.group == CONTROLLER else term.group
        label = f"leads {group}" if self._leads is LEADS else "is primary"
        took_over = (term.start_s, term.host) in self._analysis.trace.leaders[term.group][1:]
        when = f" from {time_text(term.start_s, self._end_s)}" if took_over else ""
        return Span(term.start_s, term.end_s, self._leads, f"{term.host} {label}{when}", callout=True)

    def _following(self, host: str, down: Sequence[Period]) -> Iterator[tuple[str, Span]]:
        """By group, the host's roles while it was up and did not lead."""
        by_group: defaultdict[str, list[Role]] = defaultdict(list)
        for role in self._roles.get(host, ()):
            by_group[role.group].append(role)
        for group, roles in by_group.items():
            led = [(term.start_s, term.end_s) for term in self._terms if term[:2] == (group, host)]
            free = gaps(union([*down, *led]), 0.0, self._end_s)
            periods: defaultdict[Role, list[Period]] = defaultdict(list)
            for role, following in pairwise([*roles, Role("", start_s=self._end_s)]):
                # A leader keeps its role until the next election, even if its term has ended.
                name = {"leader": "replica", "primary": "server"}.get(role.name, role.name)
                periods[Role(name, group)] += within(free, role.start_s, following.start_s)
            # A change of role gets a callout. That of a new leader belongs to its term.
            changes_s = [role.start_s for role in roles[1:] if role.name not in ("leader", "primary")]
            for role, its_periods in periods.items():
                style = IDLE if role.name in ("spare", "former replica") else FOLLOWS
                for start_s, end_s in union(its_periods):
                    is_new = start_s in changes_s and start_s > self._manifest.warmup_s
                    label = f"{role} from {time_text(start_s, self._end_s)}" if is_new else str(role)
                    yield group, Span(start_s, end_s, style, label, callout=is_new)

    def _timed(self, period: Period, style: Style, what: str) -> Span:
        start_s, end_s = period
        label = f"{what} for {seconds(end_s - start_s)} from {time_text(start_s, self._end_s)}"
        return Span(start_s, end_s, style, label, callout=True)
