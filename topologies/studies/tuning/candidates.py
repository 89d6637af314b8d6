"""Turns configurations into settings of one spec, and plans their runs."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import chain, zip_longest
from typing import Any, NamedTuple

from topologies.planning.experiment import Experiment
from topologies.running.comparison import Case, plan_comparison
from topologies.spec.contenders import relies_on_broker
from topologies.spec.model import Spec
from topologies.spec.options import VARIANTS
from topologies.spec.reader import lists_every_key, parse_toml, put
from topologies.spec_source import SpecSource
from topologies.studies.fixes.candidates import option_values, options_table
from topologies.studies.fixes.changes import written
from topologies.studies.tuning.configurations import (
    CONFIGURATIONS,
    CONFIGURATIONS_MAX,
    SPEC_KEYS,
    Configuration,
    Deadlines,
)


class Planner(NamedTuple):
    """The user's comparison. The fields are as in `topologies.compare`, with one value for each key."""

    source: SpecSource
    settings: Mapping[str, Any]
    seed: int | None
    seeds: int
    kill: int | None = None

    def cases(self, changes: Mapping[str, Any]) -> list[Case]:
        """The runs of all architectures, with further settings. Raises InputError."""
        settings = {key: [value] for key, value in {**self.settings, **changes}.items()}
        return plan_comparison(
            self.source, seed=self.seed, seeds=self.seeds, settings=settings, kill=self.kill
        )

    def cases_of(self, name: str, changes: Mapping[str, Any]) -> list[Case]:
        """The runs of one architecture. All are planned, because the default length depends on all."""
        return [case for case in self.cases(changes) if case.experiment.name == name]


def candidates(planner: Planner, experiment: Experiment) -> list[Configuration]:
    """The configurations to try, with dotted keys and plain values, and without the user's own keys."""
    fixed = _options_set(planner, experiment)
    if experiment.architecture == "star" and relies_on_broker(experiment.spec):
        fixed.add("broker")
    table = options_table(experiment)
    configurations = []
    known = CONFIGURATIONS.get(experiment.architecture)
    for configuration in _from_types(experiment) if known is None else known:
        # The first option is the one that the label describes. The others only support it.
        if next(iter(configuration.options)) in fixed:
            continue
        if configuration.need and not configuration.need(experiment):
            continue
        settings = {}
        for name, value in configuration.options.items():
            if isinstance(value, Deadlines):
                value = value.seconds(experiment.spec.deadlines.shortest_s)
            if name in SPEC_KEYS and not experiment.protocol:
                settings[name] = value
            elif name not in fixed:
                settings[f"{table}.{name}"] = value
        works = configuration.works
        if works and not works(planner._replace(seeds=1).cases_of(experiment.name, settings)[0].experiment):
            continue
        configurations.append(configuration._replace(options=settings))
    return configurations[:CONFIGURATIONS_MAX]


def _from_types(experiment: Experiment) -> list[Configuration]:
    """One other value for each option, then a second for each, and so on."""
    by_option = [
        [Configuration(f"{name} = {value}", {name: value}) for value in values]
        for name, values in option_values(experiment).items()
    ]
    return [configuration for configuration in chain(*zip_longest(*by_option)) if configuration]


def _options_set(planner: Planner, experiment: Experiment) -> set[str]:
    """The options that the spec, the settings or the definition of the variant decide."""
    spec = experiment.spec
    variant = spec.variant.get(experiment.name) or VARIANTS.get(experiment.name)
    names = set(variant.options) if variant else set()
    if experiment.protocol:
        return names | spec.protocol[experiment.protocol.name].options.keys()
    table = experiment.architecture
    tables = parse_toml(planner.source.text)
    if lists_every_key(tables, Spec()):  # Only another value than the default shows a choice.
        tables[table] = written(getattr(spec, table))
    for key, value in planner.settings.items():
        if key.partition(".")[0] == table:
            put(tables, key, value)
    return names | set(tables.get(table, ()))
