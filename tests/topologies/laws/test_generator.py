"""The generator knows every table, shape and fault kind, and covers every pair. Nothing is simulated here."""

import re
from itertools import combinations

import pytest
from msgspec import inspect

import topologies
from tests.topologies.laws.features import FEATURES, INCOMPATIBLE
from tests.topologies.laws.generator import (
    BLOCK,
    Case,
    can_add,
    compatible_pairs,
    completions,
    random_case,
    round_from,
)
from tests.topologies.laws.sample import SAMPLE
from topologies.spec.model import Spec
from topologies.spec.shapes import SHAPES
from underlay.errors import InputError

NOT_GENERATED = {
    "program": "runs only on Mininet",
    "expect": "only compares the figures afterwards",
    "question": "a run ignores it",
}
SHAPES_NOT_GENERATED = {
    "geometric": "needs a range that connects its random positions",
    "graphml": "another name for `file`",
    "custom": "has no links of its own",
    "plain": "has no sensors",
}


def specs():
    return [case.spec() for case in round_from(0)]


def keys_of(table):
    return {field.encode_name: field.type for field in table.fields}


def is_table(kind):
    match kind:
        case inspect.Metadata():
            return is_table(kind.type)
        case inspect.UnionType():
            return any(map(is_table, kind.types))
        case inspect.CollectionType():
            return is_table(kind.item_type)
    return isinstance(kind, inspect.StructType | inspect.DictType)


def test_the_sample_has_every_feature():
    sampled = {name for line in SAMPLE for name in line.split()}
    missing = [name for name in FEATURES if name not in sampled]
    lines = [" ".join(next(completions((name,)))) for name in missing]
    assert not missing, f"CI never tries {', '.join(missing)}. Append {lines} to SAMPLE in sample.py."


def test_each_case_of_the_sample_is_complete_and_compatible():
    for case in map(random_case, range(len(SAMPLE))):
        assert list(completions(case.names)) == [case.names]
        assert all(can_add(case.names[:index], name) for index, name in enumerate(case.names)), case


def test_each_seed_has_its_own_case():
    end_of_round = len(SAMPLE) + len(round_from(len(SAMPLE)))
    seeds = [0, len(SAMPLE) - 1, len(SAMPLE), end_of_round - 1, end_of_round, 10**9]
    assert [random_case(seed).seed for seed in seeds] == seeds


def test_own_names_leave_no_name_of_the_examples():
    for case in round_from(0):
        if case.has("own-names"):
            assert not re.search(r"'(cam.|relay[1*]|hub)'", str(case.spec())), case


@pytest.mark.sweep(2)
def test_a_round_covers_every_compatible_pair(seed):
    cases = round_from(seed * BLOCK)
    assert {pair for case in cases for pair in combinations(case.names, 2)} == set(compatible_pairs())


def test_only_alternatives_and_refused_pairs_never_meet():
    """Alternatives are on one axis, or need different features of one axis."""

    def axes(name):
        return {FEATURES[name].axis}.union(*map(axes, FEATURES[name].needs)) - {None}

    apart = set(combinations(FEATURES, 2)).difference(compatible_pairs())
    unexplained = {frozenset((first, second)) for first, second in apart if not axes(first) & axes(second)}
    assert unexplained <= set(map(frozenset, INCOMPATIBLE))


def test_every_table_of_a_spec_is_generated():
    tables = {key for key, kind in keys_of(inspect.type_info(Spec)).items() if is_table(kind)}
    assert tables.difference(*specs()) == set(NOT_GENERATED)


def test_every_shape_is_generated():
    assert set(SHAPES) - {spec["network"]["shape"] for spec in specs()} == set(SHAPES_NOT_GENERATED)


@pytest.mark.parametrize("table", ["fault", "change"])
def test_every_kind_is_generated(table):
    kinds = keys_of(keys_of(inspect.type_info(Spec))[table].item_type)["kind"].values
    assert {entry["kind"] for spec in specs() for entry in spec.get(table, ())} == set(kinds)


@pytest.mark.parametrize("pair", INCOMPATIBLE, ids=" with ".join)
def test_an_incompatible_pair_is_refused_with_its_reason(pair):
    with pytest.raises(InputError, match=INCOMPATIBLE[pair]) as refusal:
        topologies.check(Case(next(completions(pair))).spec())
    assert refusal.value.key
    assert refusal.value.hint


def test_removing_a_feature_keeps_the_random_choices_of_the_others():
    case = Case(("seconds", "star", "spokes", "wifi", "crash", "degrade"))
    assert case.without("crash").spec()["fault"] == case.spec()["fault"][-1:]
