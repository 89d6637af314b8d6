"""Specs in which every compatible pair of features meets (pairwise testing).

The first seeds give the cases of `SAMPLE`, which CI runs. Each later seed prefers features that have not met
yet. When all pairs have met, a new round begins, and no two rounds are alike. A new feature changes what
these later seeds give. To keep such a case as a test, copy the `Case(...)` that its failure prints.
"""

from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import combinations
from random import Random

from tests.topologies.laws.features import (
    DISCONNECTED,
    FAULTS,
    FEATURES,
    INCOMPATIBLE,
    OWN_NAMES,
    PERIODS_S,
    REQUIRED_AXES,
    TOO_SLOW,
    Draw,
)
from tests.topologies.laws.sample import SAMPLE

BLOCK = 1000
"""A round also begins at each multiple of this, so a large seed does not depend on all smaller ones."""
OPTIONAL = 6
"""The features of a case besides its required axes, and besides those that they need."""
FAULTS_MAX = 3


@dataclass(frozen=True)
class Case:
    names: tuple[str, ...]
    seed: int = 0
    keys: dict = field(default_factory=dict)
    """Further keys of a case that is written by hand."""

    @property
    def period_s(self):
        return next(PERIODS_S[name] for name in self.names if name in PERIODS_S)

    def has(self, *names):
        return all(name in self.names for name in names)

    def spec(self):
        """A new dictionary with the keys of a spec file."""
        spec = {"seed": self.seed}
        for name in _in_order(self.names):
            keys = FEATURES[name].keys
            if callable(keys):
                keys = keys(Draw(self, name))
            spec = merged(spec, keys)
        return self.named(merged(spec, self.keys))

    def named(self, keys):
        """`keys` with this case's names in place of cam1, relay1 and so on."""
        if not self.has("own-names"):
            return keys
        if isinstance(keys, dict):
            return {self.named(key): self.named(value) for key, value in keys.items()}
        if isinstance(keys, list | tuple):
            return [self.named(value) for value in keys]
        return OWN_NAMES.get(keys, keys)

    def without(self, *names):
        """The same case without these features, and without those that need them."""
        kept = [name for name in self.names if name not in names]
        return replace(self, names=tuple(name for name in kept if _has_any(kept, FEATURES[name].needs)))


def random_case(seed):
    if seed < len(SAMPLE):
        return Case(_in_order(SAMPLE[seed].split()), seed)
    first_seed = max(len(SAMPLE), seed - seed % BLOCK)
    while seed >= first_seed + len(round_from(first_seed)):
        first_seed += len(round_from(first_seed))
    return round_from(first_seed)[seed - first_seed]


@cache
def round_from(first_seed):
    """As many cases as it takes for all pairs to meet, and at most `BLOCK`."""
    unmet = {name: set() for name in FEATURES}
    for first, second in compatible_pairs():
        unmet[first].add(second)
        unmet[second].add(first)
    cases = []
    while any(unmet.values()) and len(cases) < BLOCK:
        seed = first_seed + len(cases)
        names = _choose(seed, unmet)
        for name in names:
            unmet[name].difference_update(names)
        cases.append(Case(names, seed))
    return cases


def merged(spec, keys):
    """A copy of `spec` with `keys`. Tables are merged, and lists are joined."""
    if isinstance(spec, dict) and isinstance(keys, dict):
        return deepcopy(spec) | {key: merged(spec.get(key), value) for key, value in keys.items()}
    if isinstance(spec, list):
        return deepcopy(spec + keys)
    return deepcopy(keys)


def completions(names):
    """Each compatible way to add the features that `names` need, and one of each required axis."""
    if any(combination.issubset(names) for combination in (*TOO_SLOW, DISCONNECTED)):
        return
    choices = _missing(names)
    if not choices:
        yield names
    for choice in choices:
        if _rivals(choice).isdisjoint(names):
            yield from completions((*names, choice))


def can_add(names, name):
    return _rivals(name).isdisjoint(names) and any(completions((*names, name)))


@cache
def compatible_pairs():
    return [(first, second) for first, second in combinations(FEATURES, 2) if can_add((first,), second)]


def _choose(seed, unmet):
    """The seed's features. `unmet` has, for each feature, those that it has not met in this round."""
    shuffled = Random(seed).sample(list(FEATURES), len(FEATURES))
    names = []

    def gain(name):
        """The new pairs that it would make, and then whether it can make any later."""
        return len(unmet[name].intersection(names)), bool(unmet[name])

    def add_best(choices):
        candidates = [name for name in shuffled if name in choices]
        candidates.sort(key=gain, reverse=True)
        best = next(name for name in candidates if can_add(names, name))
        names.append(best)

    while sum(FEATURES[name].axis not in REQUIRED_AXES for name in names) < OPTIONAL:
        if sum(name in FAULTS for name in names) < FAULTS_MAX:
            add_best(FEATURES)
        else:
            add_best(FEATURES.keys() - FAULTS.keys())
    while _missing(names):
        add_best(_missing(names))
    return _in_order(names)


def _in_order(names):
    return tuple(sorted(names, key=list(FEATURES).index))


def _missing(names):
    """Features of which `names` must still get one, or nothing if they are complete."""
    for choices in (*(FEATURES[name].needs for name in names), *map(_on_axis, REQUIRED_AXES)):
        if not _has_any(names, choices):
            return choices
    return ()


def _has_any(names, choices):
    return not choices or any(choice in names for choice in choices)


@cache
def _on_axis(axis):
    return tuple(name for name, feature in FEATURES.items() if feature.axis == axis)


@cache
def _rivals(name):
    """The features beside which this one cannot be added, itself included."""
    rivals = {name}.union(*(pair for pair in INCOMPATIBLE if name in pair))
    if FEATURES[name].axis:
        rivals.update(_on_axis(FEATURES[name].axis))
    return rivals
