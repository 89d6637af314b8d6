"""The ledger's totals, as `summary.json` stores them.

A *pair* is one observation and one subscriber. Its *fate* is what became of it, such as on time, late or
lost.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal, get_args

import msgspec

from topologies.formats import percent
from underlay.wording import abridged_list

LIMIT_RATIO = 0.9
"""A resource that is busy for this share of the time is saturated."""
Fate = Literal["on_time", "late", "under_way", "lost", "no_path", "never_made"]
FATES: tuple[Fate, ...] = get_args(Fate)
FATE_WORDS = {
    "on_time": "on time",
    "late": "late",
    "under_way": "in flight at the end",
    "lost": "lost before arrival",
    "no_path": "with no route",
    "never_made": "not generated",
    "stored_late": "arrived but stored late",
    "not_stored": "arrived but not stored",
    "lost_in_storage": "arrived, then lost in storage",
}
"""The words for the fates, and for the ways in which storage can fail an observation that arrived."""


class Fates(msgspec.Struct, frozen=True):
    """The number of pairs with each fate. They add up to `scheduled`."""

    scheduled: int = 0
    on_time: int = 0
    late: int = 0
    under_way: int = 0
    lost: int = 0
    no_path: int = 0
    never_made: int = 0

    @staticmethod
    def sum(parts: Iterable[Fates]) -> Fates:
        rows = [msgspec.structs.astuple(part) for part in parts]
        columns = zip(*rows, strict=True)  # one for each field
        return Fates(*map(sum, columns))

    @property
    def ratio(self) -> float | None:
        """on_time / scheduled, or None if nothing was scheduled."""
        return self.on_time / self.scheduled if self.scheduled else None


class Reason(msgspec.Struct, frozen=True, kw_only=True):
    """One reason why pairs were not on time, or why storage failed them."""

    cause: str
    """A name from `causes.CAUSES`."""
    text: str
    """A clause without a full stop, such as `the duty cycle of cam3 was used up`."""
    count: int
    fates: dict[str, int]
    """`count` by the keys of `FATE_WORDS`."""
    kinds: dict[str, int]
    """`count` by kind of observation."""
    places: dict[str, int] = {}
    """The most frequent devices, links or channels that held the pairs back."""
    waiting_at: dict[str, int] = {}
    """The most frequent places of the pairs that were still under way at the end."""
    faults: tuple[str, ...] = ()
    """The faults behind it, the most harmful first."""
    more_faults: int = 0
    """How many more there are than `faults` lists."""
    after_repair: int = 0
    """How many of the pairs were due after their faults had ended."""
    keys: tuple[str, ...] = ()
    """Spec keys that are related to the cause. They are not tested."""
    start_s: float = 0.0
    end_s: float = 0.0
    """When the first and the last of these observations were due."""
    example: str = ""
    """The id of one of them."""
    group: str = ""
    """A key that identifies this reason across runs, even if it hit other sources or links."""
    brief: str = ""
    """A noun phrase for headlines, such as `hub outage`."""
    recorded: bool = False
    """True if the trace records this cause for each of the pairs. Otherwise it is inferred."""
    afterwards: str = ""
    """A clause for what lost some of the pairs, or cut them off, after their deadline."""


class Limit(msgspec.Struct, frozen=True, kw_only=True):
    """The busiest resource of one kind, and the share of the measurement window in which it was in use."""

    resource: Literal["link", "channel", "duty-cycle", "processor", "disk"]
    name: str
    text: str
    """A noun phrase, such as `the processor of the sink`."""
    utilisation: float
    peak_utilisation: float
    peak_at_s: float
    keys: tuple[str, ...] = ()
    """The spec keys that would relieve it."""
    tied: tuple[str, ...] = ()
    """If several of this kind are equally saturated, the names of all of them."""

    @property
    def subject(self) -> str:
        """`text`, or a noun phrase for all that are tied."""
        kinds = f"{self.resource.replace('-', ' ')}s"
        if self.tied:
            return f"{len(self.tied)} {kinds} ({abridged_list(self.tied, 4)})"
        return self.text

    @property
    def load(self) -> str:
        busy = f"{percent(self.utilisation)} busy"
        return f"each {busy}" if self.tied else busy


class Ledger(msgspec.Struct, frozen=True, kw_only=True):
    """The fates of all pairs whose observation was due in the measurement window, `[warmup_s, stop_s)`."""

    fates: Fates = Fates()
    by_kind: dict[str, Fates] = {}
    by_source: dict[str, Fates] = {}
    reasons: tuple[Reason, ...] = ()
    """Why pairs were not on time, the main reason first. The counts add up to `scheduled - on_time`."""
    storage_reasons: tuple[Reason, ...] = ()
    """Why observations that reached the sink were not stored within a deadline, or were lost there."""
    unknown: int = 0
    """Pairs whose reason the trace does not tell."""
    availability: float | None = None
    """The share of the measurement window in which a source's latest scheduled observation was on time."""
    limits: tuple[Limit, ...] = ()
    """The busiest first."""
    schedule_known: bool = True
    """False for an old run whose schedule cannot be rebuilt. Then only what was made is accounted for."""
    stored_in_time_ratio: float | None = None
    """The share of the observations at the sink that were neither lost nor stored late. None without any."""
    stall_reason: str = ""
    """A clause that says why storage was unavailable, even if it stored everything in time."""
    stalls_awaited_routes: bool = False
    """Whether route repair caused a part of that time."""
    stalls_were_partial: bool = False
    """Whether other groups of a sharded store kept serving in all of that time."""

    @property
    def unknown_ratio(self) -> float | None:
        if not self.fates.scheduled:
            return None
        return self.unknown / self.fates.scheduled

    @property
    def main_reason(self) -> str:
        return self.reasons[0].text if self.reasons else ""

    @property
    def main_reason_group(self) -> str:
        return self.reasons[0].group if self.reasons else ""

    @property
    def main_storage_reason(self) -> str:
        return self.storage_reasons[0].text if self.storage_reasons else ""

    @property
    def main_limit(self) -> str:
        """The busiest resource that is saturated, in words. Empty if there is none."""
        for limit in self.limits:
            if limit.utilisation >= LIMIT_RATIO:
                return f"{limit.subject}, {limit.load}"
        return ""
