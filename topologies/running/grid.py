"""The runs of a study: swept settings × architectures × numbers of failures × seeds.

`compare`, `campaign` and `lifetime` all take their runs from here. Architectures get the same seeds and the
same victims, so their results are paired. The order of the runs, and what is kept of them, is the caller's.

Victims are the machines that `--kill` crashes, and `k` is their number.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import combinations, pairwise, product
from math import comb, prod
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from topologies.arguments import single
from topologies.faults.victims import FailureSet, candidates, check_kill, failure_sets
from topologies.formats import short_key
from topologies.network.topology import Topology, build_topology
from topologies.planning.building import build_experiment
from topologies.planning.experiment import Experiment
from topologies.spec.model import Spec
from topologies.spec.options import PLAIN
from topologies.spec.reader import Override, dotted, with_durations_read
from topologies.spec.shapes import Geometric
from topologies.spec.validation.plain import refuse_plain
from topologies.spec_source import all_errors_of, title_of
from underlay.errors import InputError

RUNS_MAX = 1_000_000
COMBINATIONS_MAX = 2_500

Settings = Mapping[str, Sequence[Any]]
"""Values by dotted key. A key with several values is swept."""


class Condition(msgspec.Struct, frozen=True):
    """One cell of a study's table: an architecture, the swept values and a number of failures.

    The runs of a condition are its repetitions. They differ only in the seed and in which devices crash.
    """

    architecture: str
    settings: dict[str, Any]
    """The values of the swept keys."""
    k: int | None
    """The number of devices that `--kill` crashes."""

    def label(self, *without: str) -> str:
        """A name such as `star, mtbf_s=60, k=2`, leaving out some keys."""
        return ", ".join(self._label_parts(*without)) or "all"

    def run_label(self, seed: int, *without: str) -> str:
        """A name such as `star, mtbf_s=60, seed 3`."""
        return ", ".join([*self._label_parts(*without), f"seed {seed}"])

    def _label_parts(self, *without: str) -> list[str]:
        parts = self.circumstances(*without)
        return parts if self.architecture == PLAIN else [self.architecture, *parts]

    def circumstances(self, *without: str) -> list[str]:
        """The parts of the label after the architecture."""
        values = dict(self.settings)
        if self.k is not None:
            values["k"] = self.k
        # A key is shortened to its last part, unless another key ends in the same way.
        endings = [short_key(key) for key in values]
        parts: list[str] = []
        for key, ending in zip(values, endings, strict=True):
            if key not in without:
                shown_key = ending if endings.count(ending) == 1 else key
                parts.append(f"{shown_key}={values[key]}")
        return parts


@dataclass
class Point:
    """One combination of the swept values. Its network is built when it is first needed."""

    settings: dict[str, Any]
    spec: Spec
    """With the first seed, and the architectures to run."""
    file: Path
    seeds: range
    kill: int | None
    _sets: dict[int, list[FailureSet]] = field(default_factory=dict)

    @property
    def title(self) -> str:
        return title_of(self.spec, self.file)

    @cached_property
    def topology(self) -> Topology:
        """The network of the first seed. Raises InputError."""
        with all_errors_of(self.spec, self.file):
            shape = self.spec.network
            if isinstance(shape, Geometric):
                signal_decides_range = self.spec.links.radio.signal and not shape.range_m
                if not signal_decides_range:
                    shape.check_range(self.seeds)
            if self.kill is not None:
                refuse_plain(self.spec, "--kill")
            topology = build_topology(self.spec, self.file.parent)
            check_kill(self.kill, topology)
        return topology

    def experiments(self, seed: int) -> list[Experiment]:
        """Build an experiment for each architecture, without the crashes of `--kill`. Raises InputError.

        Seeds that give the same network as the first seed share its object.
        """
        spec = replace(self.spec, seed=seed)
        with all_errors_of(self.spec, self.file):
            topology = self._topology_of(seed)
            folder = self.file.parent
            return [build_experiment(spec, name, folder, topology, self.title) for name in spec.architectures]

    def failures(self, k: int, seed: int) -> FailureSet:
        """The victims and the weight of the runs with this seed."""
        if k not in self._sets:
            self._sets[k] = failure_sets(self.topology, k, len(self.seeds), self.spec.seed)
        return self._sets[k][seed - self.spec.seed]

    def sets(self, k: int) -> int:
        """The number of different sets of `k` victims."""
        return comb(len(candidates(self.topology)), k)

    def is_exact(self, k: int | None) -> bool:
        """Whether the seeds try every set of `k` victims, all in the same network."""
        if not k:
            return False
        return self.sets(k) <= len(self.seeds) and self._keeps_its_network

    @cached_property
    def _keeps_its_network(self) -> bool:
        return self._topology_of(self.seeds[-1]) is self.topology

    def _topology_of(self, seed: int) -> Topology:
        first = self.topology
        if seed == self.spec.seed:
            return first
        built = build_topology(replace(self.spec, seed=seed), self.file.parent)
        return first if built == first else built


class Grid:
    """The points of a sweep. Raises InputError for arguments that give no runs, or too many.

    `read` returns the spec in `file` with some keys overridden. Other arguments are as in `compare`.
    """

    def __init__(
        self,
        read: Callable[[list[Override]], Spec],
        file: Path,
        *,
        architectures: Sequence[str] = (),
        seed: int | None = None,
        seeds: int = 1,
        settings: Settings | None = None,
        kill: int | None = None,
    ) -> None:
        settings = settings or {}
        _check_arguments(seeds, settings)
        self.seeds = seeds
        self.kills: Sequence[int | None] = [None] if kill is None else range(max(kill, 0) + 1)
        self.points: list[Point] = []
        runs = 0
        for values in product(*settings.values()):
            combination = dict(zip(settings, values, strict=True))
            overrides: list[Override] = [*combination.items()]
            if seed is not None:
                overrides.append(("seed", seed))
            spec = read(overrides)
            spec = replace(spec, architectures=tuple(dict.fromkeys(architectures or spec.architectures)))
            varied = {key: value for key, value in combination.items() if len(settings[key]) > 1}
            self.points.append(Point(varied, spec, file, range(spec.seed, spec.seed + seeds), kill))
            runs += len(spec.architectures) * (1 + (kill or 0)) * seeds
            if runs > RUNS_MAX:
                raise InputError(f"a study has at most {RUNS_MAX:,} runs", key="--seeds", hint="use fewer")
        if not any(key.startswith("architectures") for key in settings):
            self._keep_common_architectures()

    def _keep_common_architectures(self) -> None:
        """The default architectures depend on the radio, but a sweep compares the same at every point."""
        common = set.intersection(*(set(point.spec.architectures) for point in self.points))
        for point in self.points:
            names = tuple(name for name in point.spec.architectures if name in common)
            point.spec = replace(point.spec, architectures=names)

    def walk(self) -> Iterator[tuple[Point, Condition]]:
        """Every condition with its point: by point, then by architecture, then by number of failures."""
        for point in self.points:
            for name, k in product(point.spec.architectures, self.kills):
                yield point, Condition(name, point.settings, k)


def swept(settings: Mapping[str, Any] | None) -> dict[str, list[Any]]:
    """Return the list of values for each key. A single value becomes a list of one.

    Durations become numbers, so that results can sort and plot them.
    Several names for `architectures` are one list, because every study compares its architectures anyway.

    >>> swept({"seed": range(2), "deadline_s": 5, "links.radio.profile": "lora-sf7"})
    {'seed': [0, 1], 'deadline_s': [5], 'links.radio.profile': ['lora-sf7']}
    """
    values = {key: with_durations_read(value, key) for key, value in single(settings)}
    lists = {key: value if isinstance(value, list) else [value] for key, value in values.items()}
    names = lists.get("architectures")
    if names and all(isinstance(name, str) for name in names):
        lists["architectures"] = [names]
    return lists


def check_sweep(settings: Settings, seed: int | None, seeds: int, architectures: object = ()) -> None:
    """Raise InputError if another option would override or duplicate the swept values."""
    if architectures and len(settings.get("architectures", ())) > 1:
        raise InputError("--architecture replaces the swept architectures", key="--set", hint="give only one")
    for key, later in combinations(settings, 2):
        if len(settings[key]) <= 1:
            continue
        # The later key replaces this one if it is the same key, or a table that contains it.
        is_replaced = f"{dotted(key)}.".startswith(f"{dotted(later)}.")
        if is_replaced:
            problem = f"{later} comes later and replaces the swept values of {key}"
            raise InputError(problem, key="--set", hint="set each key once, and a table before its keys")
    first_seeds = settings.get("seed", ())
    if len(first_seeds) <= 1:
        return
    ordered_seeds = sorted(first for first in first_seeds if isinstance(first, int))
    ranges_overlap = any(higher - lower < seeds for lower, higher in pairwise(ordered_seeds))
    is_overridden = seed is not None
    if is_overridden or ranges_overlap:
        raise InputError(
            "a sweep of seed would run the same seeds under different names",
            key="--set",
            hint="leave it out: give the first seed with --seed, and their number with --seeds",
        )


def _check_arguments(seeds: int, settings: Settings) -> None:
    if seeds < 1:
        raise InputError(f"cannot run {seeds} seeds", key="--seeds", hint="use 1 or more")
    if prod(map(len, settings.values())) > COMBINATIONS_MAX:
        problem = f"a sweep has at most {COMBINATIONS_MAX:,} combinations"
        raise InputError(problem, key="--set", hint="use fewer values")
    for key, values in settings.items():
        if not values:
            raise InputError(f"{key} has no value", key="--set", hint="give one or more")
        for n, value in enumerate(values):
            if value in values[:n]:
                problem = f"a value of {key} is given twice: {value!r}"
                raise InputError(problem, key="--set", hint="name each once")
