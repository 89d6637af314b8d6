"""The runs of a campaign: every seed for every architecture, swept setting and number of failures."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from functools import cached_property
from itertools import product
from math import prod
from pathlib import Path
from typing import Any, Literal

import msgspec
from msgspec.structs import replace

from topologies.build.experiment import build_experiment
from topologies.build.failure_selection import FailureSet, check_kill, crashing, failure_sets
from topologies.build.feasibility import warnings_of
from topologies.build.plan import build_plan
from topologies.build.topology import build_topology
from topologies.campaigns.trial import Trial
from topologies.running.fabrics import choose_fabric
from topologies.spec.model import Spec
from topologies.spec.reader import errors_in_file, parse_spec
from topologies.spec.shapes import Geometric
from underlay.errors import InputError

RUNS_MAX = 1_000_000
COMBINATIONS_MAX = 2_500


class Design(msgspec.Struct, frozen=True, kw_only=True):
    """The contents of `campaign.json`. Equal designs make the same runs."""

    format: Literal[1] = 1
    file: str
    """The absolute name of the spec."""
    text: str
    """The spec as it was when the campaign began."""
    architectures: tuple[str, ...] = ()
    seed: int | None = None
    seeds: int
    settings: tuple[tuple[str, tuple[Any, ...]], ...] = ()
    kill: int | None = None
    fabric: str = "simulation"
    inputs: dict[str, str] = {}
    """The SHA-256 of each file that the spec names."""

    @property
    def swept(self) -> dict[str, tuple[Any, ...]]:
        return {key: values for key, values in self.settings if len(values) > 1}


class Condition(msgspec.Struct, frozen=True):
    """What runs have in common that differ only in their seeds and victims."""

    architecture: str
    settings: dict[str, Any]
    """The values of the swept keys."""
    k: int | None
    """The number of devices that `--kill` crashes."""

    def label(self, *without: str) -> str:
        """A name such as `star, mtbf_s=60, k=2`, leaving out some keys."""
        values = {**self.settings, **({} if self.k is None else {"k": self.k})}
        ends = [key.rpartition(".")[2] for key in values]
        parts = [
            f"{end if ends.count(end) == 1 else key}={value}"
            for end, (key, value) in zip(ends, values.items(), strict=True)
            if key not in without
        ]
        return ", ".join([self.architecture, *parts])


class Grid:
    """The numbered runs of a design. Each seed visits all conditions, so that any prefix is a fair sample."""

    def __init__(self, design: Design) -> None:
        _check_arguments(design)
        self.design = design
        self.conditions: list[Condition] = []
        self.specs: list[Spec] = []
        """The spec of each condition, with the first seed and absolute file names."""
        self._files: list[Path] = []
        self._sets: dict[tuple[str, int], list[FailureSet]] = {}
        settings = dict(design.settings)
        for values in product(*settings.values()):
            self._add(dict(zip(settings, values, strict=True)))

    def __len__(self) -> int:
        return len(self.conditions) * self.design.seeds

    def condition(self, number: int) -> Condition:
        return self.conditions[number % len(self.conditions)]

    def trial(self, number: int) -> Trial:
        offset, index = divmod(number, len(self.conditions))
        condition, first = self.conditions[index], self.specs[index]
        spec = replace(first, seed=first.seed + offset)
        if condition.k is None:
            return Trial(number, spec)
        key = repr(condition.settings), condition.k
        if key not in self._sets:
            self._sets[key] = failure_sets(build_topology(first), condition.k, self.design.seeds, first.seed)
        victims, weight = self._sets[key][offset]
        return Trial(number, crashing(spec, victims), victims, weight)

    def check(self) -> Iterator[str]:
        """Build the first run of each condition and yield its warnings. Raises InputError."""
        for condition, spec in zip(self.conditions, self.specs, strict=True):
            if condition.k:
                continue
            with errors_in_file(self.design.file):
                if isinstance(spec.network, Geometric):
                    spec.network.check_range(range(spec.seed, spec.seed + self.design.seeds))
                experiment = build_experiment(spec, condition.architecture)
                check_kill(self.design.kill, experiment.topology)
                build_plan(experiment)
            choose_fabric(spec, self.design.fabric, len(experiment.topology.roles))
            yield from (f"{condition.architecture}: {warning}" for warning in warnings_of(experiment))

    @cached_property
    def inputs(self) -> dict[str, str]:
        """Today's value of `Design.inputs`."""
        found = {}
        for path in dict.fromkeys(self._files):
            if path.is_file():
                with path.open("rb") as file:
                    found[str(path)] = hashlib.file_digest(file, "sha256").hexdigest()
        return found

    def _add(self, overrides: dict[str, Any]) -> None:
        design = self.design
        fixed: dict[str, Any] = {"fabric.default": design.fabric, "pcap": False}
        fixed |= {} if design.seed is None else {"seed": design.seed}
        spec = parse_spec(design.text, (overrides | fixed).items(), file=design.file)
        spec = self._anchored(spec)
        names = dict.fromkeys(design.architectures or spec.architectures)
        kills = 1 if design.kill is None else design.kill + 1
        if len(self) + len(names) * kills * design.seeds > RUNS_MAX:
            raise InputError(f"a campaign has at most {RUNS_MAX:,} runs", key="--seeds", hint="use fewer")
        swept = {key: overrides[key] for key in design.swept}
        for name in names:
            self.specs += [replace(spec, architectures=(name,))] * kills
            self.conditions += [
                Condition(name, swept, None if design.kill is None else k) for k in range(kills)
            ]

    def _anchored(self, value: Any, key: str = "") -> Any:
        """Make the file names in a part of a spec absolute, so that a copy of it runs from any folder."""
        if isinstance(value, msgspec.Struct):
            fields = msgspec.structs.asdict(value)
            changed = {name: new for name, old in fields.items() if (new := self._anchored(old, name)) != old}
            return replace(value, **changed) if changed else value
        if isinstance(value, tuple):
            return tuple(self._anchored(item) for item in value)
        if isinstance(value, str) and (
            key == "file" or key.endswith("_file") or (key == "job" and value.endswith(".py"))
        ):
            name, colon, topology = value.partition(".py:")
            self._files.append(Path(self.design.file).parent / Path(name + colon[:-1]).expanduser())
            return f"{self._files[-1]}{colon[-1:]}{topology}"
        return value


def _check_arguments(design: Design) -> None:
    if design.seeds < 1:
        raise InputError(f"cannot run {design.seeds} seeds", key="--seeds", hint="use 1 or more")
    if design.kill is not None and design.kill < 1:
        raise InputError(f"cannot kill {design.kill} devices", key="--kill", hint="use 1 or more")
    if prod(len(values) for _, values in design.settings) > COMBINATIONS_MAX:
        problem = f"a sweep has at most {COMBINATIONS_MAX:,} combinations"
        raise InputError(problem, key="--set", hint="use fewer values")
    for key, values in design.settings:
        if not values or any(value in values[:n] for n, value in enumerate(values)):
            raise InputError(f"{key} needs distinct values", key="--set", hint="name each once")
        if design.kill and key.startswith(("fault", "random_fault")):
            problem = f"{key} has no effect, because --kill replaces the spec's faults"
            raise InputError(problem, key="--set", hint="run two campaigns")
