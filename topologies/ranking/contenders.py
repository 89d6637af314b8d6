"""Groups rows of `summary.csv` into contenders, and ranks them by a figure.

A contender is an architecture, a combination of swept settings, or both.

A share is a figure from 0 to 1, such as the on-time rate. Victims are the machines that `--kill` crashes, and
`k` is their number.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from math import inf, isfinite, isinf, sqrt
from statistics import fmean
from typing import Any, NamedTuple

from topologies import figures
from topologies.formats import count, percent, short_key
from topologies.statistics.estimates import Estimate, mean_of
from underlay.radio.path_loss import GroundModel
from underlay.wording import size

Row = Mapping[str, Any]

SHARE_TIE = 0.01
"""Shares that differ by at most this much are called alike."""
RELATIVE_TIE = 0.1
"""Times and costs that differ by at most this part of the larger one are called alike."""
SHARE_NOISE, KIND_NOISE = 0.05, 0.2
"""The assumed noise between seeds in an overall share, and in the share of one kind of data."""
COST_NOISE, TIME_NOISE = 0.2, 0.5
"""The same for a cost and for a time, as a part of the larger value. All four are rules of thumb."""
DILUTION_MIN = 0.02
"""The ongoing rate is reported if it is more than this below the overall rate."""
TRADE_OFF_FACTOR = 1.25
"""A loser's advantage in a cost or in battery life is reported from this factor on."""


class Interruption(NamedTuple):
    """A gap that a fault left in the samples of a program. The worst one sorts last."""

    is_final: bool
    """Whether the samples did not resume."""
    gap_s: float
    subject: str
    """The figure, and its series if it has several."""
    fault: str


class Facts(NamedTuple):
    """What a headline uses beyond `summary.csv`. A campaign's journal keeps only some fields."""

    brief: str = ""
    """The main reason for misses, in a few words."""
    other_causes: tuple[str, ...] = ()
    """Further reasons in a few words each, if the main one leaves many misses unexplained."""
    private_links: bool = False
    """Whether radio links are private only because a shared channel cannot express the spec."""
    lost_sources: str = ""
    """A clause on the permanent fault that stopped or cut off sources, if one did."""
    broken_brief: str = ""
    loss_reason: str = ""
    stall_reason: str | None = None
    empty_at_s: float | None = None
    """When the first battery ran empty during the run."""
    power_is_stated: bool = False
    """Whether the spec says anything about boards, power, batteries or sleep."""
    battery_life_s: float | None = None
    """The projected battery life. None unless it is a key figure."""
    battery_is_assumed: bool = False
    """Whether the spec does not state the battery that has that life."""
    battery_board: str | None = None
    """The board and the current that this life assumes, in words."""
    saturated: bool = False
    """Whether the main reason for misses is a saturated resource."""
    slow_transfer: str = ""
    """A clause that replaces the main reason if its "saturated" link or channel was mostly idle."""
    scheduled_by_kind: Mapping[str, int] = {}
    ground: GroundModel | None = None
    too_short_for_traffic: bool = False
    """See `grouping.is_too_short_for_traffic`."""
    keepalive_ratio: float = 0.0
    """The share of the traffic that MQTT's pings took."""
    shows_monthly_data: bool = False
    mqtt_over_lorawan: bool = False
    """Whether this is `star` on LoRaWAN, which a reader could take for LoRaWAN's own star."""
    uses_lora: bool = False
    """Whether sensors report in a network with LoRa links that are not LoRaWAN's."""
    hidden_by_shared: bool = False
    """Whether hidden terminals are the main reason, and `shared = true` narrowed the sensing range."""
    store_was_hit: bool = False
    """Whether a fault hit a host, a disk or a link of a replicated store."""
    network_was_hit: bool = False
    """Whether there was an outage anywhere else."""
    guessed_hub: str = ""
    """The hub, if the spec does not say which device it is."""
    clients_stalled_s: float = 0.0
    devices_hit: tuple[str, ...] = ()
    possible_victims: tuple[str, ...] = ()
    """All devices, or under `--kill` those that it may crash."""
    election_timeout_s: float | None = None
    stalls_awaited_routes: bool = False
    stalls_were_partial: bool = False
    bad_sensors: tuple[str, ...] = ()
    """Each sensor that reported wrong values, with its mode."""
    plain: bool = False
    """Whether the network has only the user's own hosts and programs."""
    failed_programs: tuple[str, ...] = ()
    """Each as `ping on h1`."""
    ended_programs: tuple[str, ...] = ()
    """Those that ended with status 0, but lack `expected_to_end`."""
    interruption: Interruption | None = None
    """The run's worst."""


class RunRow(NamedTuple):
    """One run: its row of `summary.csv`, and its place in a comparison or campaign."""

    name: str
    """The architecture."""
    settings: Mapping[str, Any]
    """The swept values, by dotted key."""
    seed: int
    weight: float
    row: Row
    """Keys may be missing, as in the journals of earlier releases."""
    killed: Sequence[str] | None = None
    """The victims of `--kill`. None without that option."""
    exact: bool = False
    """Whether the runs with this many victims cover every possible set."""
    facts: Facts = Facts()

    @property
    def invalid(self) -> bool:
        """Whether the run is INVALID and does not count."""
        return figures.is_unreliable(self.row)

    @property
    def tolerated_lateness_s(self) -> float | None:
        """How late the machine was at worst, if the run counts in spite of that."""
        return self.row.get("tolerated_lateness_s")

    @property
    def storage_reason(self) -> str:
        return self.row.get("storage_reason") or self.row.get("client_reason") or ""

    @property
    def stall_reason(self) -> str:
        """Why storage stalled. A campaign's journal lacks this, so `storage_reason` is the fallback."""
        return self.storage_reason if self.facts.stall_reason is None else self.facts.stall_reason

    @property
    def k(self) -> int:
        """The number of victims."""
        return len(self.killed or ())


class Criterion(NamedTuple):
    """A number by which contenders are ranked. `compared` makes one from a column's definition."""

    noun: str
    value: Callable[[Row], float | None]
    format: Callable[[float], str]
    share: bool = False
    more_is_better: bool = False
    floor: float = 0.0
    """A difference up to this is a tie, however small the means are."""
    noise: float = COST_NOISE
    """With one seed, a lead up to this counts as noise. It is absolute for a share, otherwise relative."""
    kind: str = ""
    """The kind of data, if the number covers only one."""
    column: str = ""
    """The column of `summary.csv`, if the number is simply read from one."""
    kinds: tuple[Criterion, ...] = ()
    """If there are any, each contender is measured by the one in which its mean is worst."""
    pooled: Criterion | None = None
    """With `kinds`: the same number for all kinds of data together."""

    @property
    def key(self) -> str:
        """Equal for criteria that measure the same number."""
        return self.column or self.noun

    def negligible(self, *means: float) -> float:
        """The largest difference between these means that still counts as a tie."""
        if self.share:
            return SHARE_TIE
        # A part of an infinite mean is infinite too, and would make every difference a tie.
        largest_finite = max(filter(isfinite, means), default=0.0)
        return max(self.floor, RELATIVE_TIE * largest_finite)

    def differs(self, means: Sequence[float]) -> bool:
        """Whether the means are too far apart for a tie. An infinite mean ties only with another."""
        if len(means) < 2 or min(means) == max(means):
            return False
        excess = max(means) - min(means) - self.negligible(*means)
        # Rounding keeps floating-point error from turning an exact tie into a difference.
        return round(excess, 9) > 0


class Contender(NamedTuple):
    """The runs that differ only in their seeds and victims."""

    name: str
    runs: Sequence[RunRow]

    @property
    def seeds(self) -> int:
        return len({run.seed for run in self.runs})

    @property
    def is_over_budget(self) -> bool:
        """Whether it exceeds a duty cycle's budget, so that its figures cannot last."""
        return any(run.row.get("over_budget") for run in self.runs)

    @property
    def is_overloaded(self) -> bool:
        """Whether it has a growing backlog, so that a longer run may have worse figures."""
        return any(run.row.get("overload") for run in self.runs)

    def with_victims(self, k: int) -> Contender:
        return Contender(self.name, [run for run in self.runs if run.k == k])

    def without_invalid(self) -> Contender:
        return Contender(self.name, [run for run in self.runs if not run.invalid])

    def worst_of(self, figure: Criterion) -> Criterion:
        """The one of `figure.kinds` with the worst mean. Without kinds, `figure` itself."""
        means = {kind: mean for kind in figure.kinds if (mean := self.mean(kind)) is not None}
        worst = min if figure.more_is_better else max
        return worst(means, key=means.__getitem__, default=figure)

    def having(self, figure: Criterion) -> list[tuple[RunRow, float]]:
        """The runs that have the figure, with its value."""
        figure = self.worst_of(figure)
        values = [(run, figure.value(run.row)) for run in self.runs]
        return [(run, value) for run, value in values if value is not None]

    def mean(self, figure: Criterion) -> float | None:
        """The weighted mean over the runs that have the figure."""
        known = self.having(figure)
        if not known:
            return None
        values = [value for _, value in known]
        mean = fmean(values, [run.weight for run, _ in known])
        # Clamp the mean, because rounding can put it just outside the range of the values.
        return min(max(mean, min(values)), max(values))

    def estimate(self, figure: Criterion) -> Estimate | None:
        """The mean with its interval. None if no run has the figure, or if it is infinite."""
        known = self.having(figure)
        if not known or any(isinf(value) for _, value in known):
            return None
        runs = [run for run, _ in known]
        values = [value for _, value in known]
        return mean_of(values, [run.weight for run in runs], share=figure.share, **sampling_of(runs))


class Rank(NamedTuple):
    contender: Contender
    mean: float

    @property
    def name(self) -> str:
        return self.contender.name


def compared(column: figures.Figure, noun: str = "", kind: str = "") -> Criterion:
    """Make a criterion from a column of `summary.csv`.

    Sentences call it `noun`. For a column that exists once for each kind of data, give the `kind`.
    """
    key = column.name + kind

    def value(row: Row) -> float | None:
        # An empty latency is infinite, unless there was nothing to measure.
        is_empty = key in row and row[key] is None
        if column.unit is figures.LATENCY and is_empty and row.get("expected"):
            return inf
        return row.get(key)

    share = column.unit is figures.RATIO
    if share:
        noise = KIND_NOISE if kind else SHARE_NOISE
    elif column.unit in (figures.LATENCY, figures.SECONDS):
        noise = TIME_NOISE
    else:
        noise = COST_NOISE
    return Criterion(
        noun,
        value,
        column.unit.format,
        share=share,
        more_is_better=column.better == "more",
        noise=noise,
        kind=kind,
        column=key,
    )


def _lost_ratio(row: Row) -> float | None:
    """The share of the scheduled pairs that will never arrive, or that storage lost after they did."""
    if not row.get("scheduled") or row.get("lost_on_the_way") is None:
        return None
    lost = row["lost_on_the_way"] + (row.get("no_path") or 0) + (figures.lost_in_storage(row) or 0)
    return float(lost / row["scheduled"])


def _never_made_ratio(row: Row) -> float | None:
    if not row.get("scheduled"):
        return None
    return float(row.get("never_made", 0) / row["scheduled"])


def _ongoing_ratio(row: Row) -> float | None:
    """Without a permanent or repeating fault, the overall rate is the one that lasts."""
    return row.get("ongoing_ratio" if row.get("ongoing_scheduled") else "scheduled_ratio")


ONGOING = compared(figures.Delivery.ongoing_ratio, "ongoing rate")._replace(value=_ongoing_ratio)
SURVIVORS = compared(figures.Delivery.survivors_delivery_ratio, "delivery among survivors")
REACHABLE = compared(figures.Delivery.survivors_reachable_ratio, "reachable")
MADE = compared(figures.Delivery.delivery_ratio, "delivery")
SCHEDULED = compared(figures.Delivery.scheduled_ratio, "delivery")
NEVER_MADE = Criterion("not generated", _never_made_ratio, percent, share=True)
STORAGE_AVAILABLE = compared(figures.Storage.storage_availability, "storage availability")
DATA_LOST = Criterion("data loss", _lost_ratio, percent, share=True, noise=SHARE_TIE)
OVERLOADED = Criterion("overloaded (runs)", lambda row: float(bool(row.get("overload"))), percent, share=True)
STORAGE_LOST = Criterion("loss of stored observations", figures.lost_in_storage, count)
HANDOVER = compared(figures.Roaming.link_silence_max_s, "handover gap")
STORAGE_DOWN = compared(figures.Storage.tier_unavailable_s, "storage unavailability")
STORAGE_LATENCY = compared(figures.Storage.tier_latency_p50_s, "median storage latency")
LATENCY = compared(figures.Delivery.latency_p50_s, "median latency")
TAIL_LATENCY = compared(figures.Delivery.latency_p99_s, "p99 latency")
BYTES = Criterion(  # The rows of older campaigns have only the bytes on all links.
    "traffic", lambda row: row.get("air_bytes_per_delivered", row.get("bytes_per_delivered")), size
)
ENERGY = compared(figures.Cost.battery_energy_mean_j, "energy")
BATTERY_LIFE = compared(figures.Cost.lifetime_s, "shortest battery life")


def delivery_figure(runs: Sequence[RunRow]) -> Criterion:
    """Choose the on-time rate that ranks these runs: among survivors, or of all scheduled observations.

    Rows of earlier releases lack the schedule, so they are ranked by the rate of generated observations. A
    run in which nothing was due does not affect the choice.
    """
    if any(run.killed for run in runs):
        return SURVIVORS
    relevant_rows = [run.row for run in runs if run.row.get("scheduled") or run.row.get("expected", 1)]
    if relevant_rows and all(row.get("scheduled") for row in relevant_rows):
        return SCHEDULED
    return MADE


def is_diluted(field: Sequence[Contender], rate: Criterion) -> bool:
    """Whether the time before a permanent or repeating fault clearly raises any contender's `rate`."""
    if rate is not SCHEDULED:
        return False
    for contender, overall in ranked(field, rate):
        pairs = sum(run.row.get("ongoing_scheduled") or 0 for run in contender.runs)
        if pairs:
            standard_error = sqrt(overall * (1 - overall) / pairs)
            if overall - (contender.mean(ONGOING) or 0.0) > max(DILUTION_MIN, 2 * standard_error):
                return True
    return False


def can_rank_traffic(contenders: Sequence[Contender]) -> bool:
    return not any(run.facts.too_short_for_traffic for contender in contenders for run in contender.runs)


def kinds_of(contenders: Sequence[Contender], pooled: Criterion) -> list[Criterion]:
    """A figure's criterion for each kind of data, by name. Empty if the figure has no columns by kind."""
    column = figures.COLUMNS.get(f"{pooled.column}_of_")
    if column is None:
        return []
    keys = {key for run in runs_of(contenders) for key in run.row}
    names = sorted(key.removeprefix(column.name) for key in keys if key.startswith(column.name))
    noun = "delivery" if pooled.share else pooled.noun
    return [compared(column, f"{kind} {noun}", kind)._replace(floor=pooled.floor) for kind in names]


def differing_kinds(contenders: Sequence[Contender], overall: Criterion) -> dict[str, Criterion]:
    """A criterion for each kind of data, the largest `departure` first. Empty if all kinds did equally."""
    kinds = kinds_of(contenders, overall)
    if not any(overall.differs(_known_means(contender, kinds)) for contender in contenders):
        return {}
    kinds.sort(key=lambda kind: departure(contenders, kind, overall), reverse=True)
    return {kind.kind: kind for kind in kinds}


def worst_kind(contenders: Sequence[Contender], pooled: Criterion) -> Criterion:
    """Measure each contender by its worst kind of data. Returns `pooled` if all kinds did equally.

    A pooled figure is that of the most numerous kind: 92 % may be on time, but only 6 % of the pictures.
    A kind that failed entirely in every contender cannot rank them, so it is left out.
    """
    failed = 0.0 if pooled.share else inf
    differing = differing_kinds(contenders, pooled).values()
    kinds = tuple(kind for kind in differing if any(rank.mean != failed for rank in ranked(contenders, kind)))
    if not kinds:
        return pooled

    def value(row: Row) -> float | None:
        values = [known for kind in kinds if (known := kind.value(row)) is not None]
        return (min if pooled.more_is_better else max)(values, default=None)

    noun = "worst kind's " + kinds[0].noun.removeprefix(f"{kinds[0].kind} ")
    worst = kinds[0]._replace(noun=noun, value=value, kind="", column="", kinds=kinds, pooled=pooled)
    for kind in kinds:
        if all(contender.mean(kind) == contender.mean(worst) for contender in contenders):
            return worst._replace(noun=kind.noun, kind=kind.kind, column=kind.column)
    return worst


def _known_means(contender: Contender, criteria: Iterable[Criterion]) -> list[float]:
    means = [contender.mean(criterion) for criterion in criteria]
    return [mean for mean in means if mean is not None]


def departure(contenders: Sequence[Contender], kind: Criterion, overall: Criterion) -> float:
    """How far the share of one kind lies from the overall share, for the contender where it is farthest."""
    ranks = ranked(contenders, kind)
    return max((abs(rank.mean - (rank.contender.mean(overall) or 0.0)) for rank in ranks), default=0.0)


def grouped(runs: Iterable[RunRow], name: Callable[[RunRow], str]) -> list[Contender]:
    """Contenders in order of first appearance."""
    groups: dict[str, list[RunRow]] = {}
    for run in runs:
        groups.setdefault(name(run), []).append(run)
    return [Contender(*group) for group in groups.items()]


def contenders_of(runs: Sequence[RunRow]) -> list[Contender]:
    return grouped(runs, naming(runs))


def runs_of(field: Sequence[Contender]) -> list[RunRow]:
    return [run for contender in field for run in contender.runs]


def late_runs_of(field: Sequence[Contender]) -> list[RunRow]:
    """The runs that count although the machine was late."""
    return [run for run in runs_of(field) if run.tolerated_lateness_s is not None]


def naming(runs: Sequence[RunRow]) -> Callable[[RunRow], str]:
    """Names a run's contender by what sets it apart among `runs`: its architecture, its settings, or both."""
    keys = swept_keys(runs)
    if not keys:
        return lambda run: run.name
    architectures = {run.name for run in runs}
    if len(architectures) > 1:
        return lambda run: f"{run.name}/{label(run, keys, architectures)}"
    return lambda run: label(run, keys)


def swept_keys(runs: Sequence[RunRow]) -> list[str]:
    """The keys of the settings whose values differ between the runs."""

    def varies(key: str) -> bool:
        return len({repr(run.settings.get(key)) for run in runs}) > 1

    keys = dict.fromkeys(key for run in runs for key in run.settings)
    return [key for key in keys if varies(key)]


def label(run: RunRow, keys: Sequence[str], taken: Collection[str] = ()) -> str:
    """Label a run by its values of `keys`. Where unambiguous, a key is shortened, or omitted before text.

    Text in `taken` keeps its key, so that the shape `star` is not read as the architecture.

    >>> label(RunRow("star", {"storage.kind": "paxos", "storage.hosts": 3}, 1, 1.0, {}), ["storage.hosts"])
    'hosts=3'
    """
    endings = Counter(short_key(key) for key in run.settings)
    parts = []
    for key in keys:
        value = run.settings.get(key)
        ending = short_key(key)
        if endings[ending] > 1:
            parts.append(f"{key}={value}")
        elif isinstance(value, str) and value not in taken:
            parts.append(value)
        elif ending == "fault" and value and isinstance(value, list):
            parts.append(" + ".join(map(_table_text, value)))
        else:
            parts.append(f"{ending}={value}")
    return "/".join(parts)


def _table_text(table: Any) -> str:
    """The kind and all other keys, because runs with the same label are taken together.

    >>> _table_text({"when": {"event": "attempt-began", "nth": 2}, "kind": "crash"})
    'crash when=(event=attempt-began nth=2)'
    """
    if not isinstance(table, Mapping):
        return str(table)
    words = [str(table["kind"])] if "kind" in table else []
    for key, value in table.items():
        if key != "kind":
            words.append(f"{key}=({_table_text(value)})" if isinstance(value, Mapping) else f"{key}={value}")
    return " ".join(words)


def ranked(contenders: Iterable[Contender], figure: Criterion) -> list[Rank]:
    """The contenders that have the figure, the best first."""
    ranks: list[Rank] = []
    for contender in contenders:
        mean = contender.mean(figure)
        if mean is not None:
            ranks.append(Rank(contender, mean))
    return sorted(ranks, key=lambda rank: rank.mean, reverse=figure.more_is_better)


def sampling_of(runs: Sequence[RunRow]) -> dict[str, Any]:
    """How the victims of these runs were sampled, as keyword arguments of `mean_of` and `difference`."""
    return {
        "exact": all(run.exact for run in runs),
        "victims": [tuple(run.killed or ()) for run in runs],
    }
