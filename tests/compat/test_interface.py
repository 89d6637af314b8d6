"""Everything that the last release offered is still offered, and nothing more is required."""

import ast
from pathlib import Path

import pytest

from tests.compat.corrected import changed
from tests.compat.interface import LAB_NAMES, PACKAGES, PARTS, broken, keys, released, signature


@pytest.mark.integration
@pytest.mark.timeout(180)
@pytest.mark.parametrize("part", PARTS)
def test_the_interface_of_the_last_release_holds(part):
    assert released(part)
    assert broken(released(part), PARTS[part]()) == []


def test_the_kits_import_only_stable_names_and_the_manual_lists_them():
    root = Path(__file__).parents[2]
    imported = {
        (node.module, alias.name)
        for file in root.glob("examples/lab*/*.py")
        for node in ast.walk(ast.parse(file.read_text(encoding="utf-8")))
        if isinstance(node, ast.ImportFrom) and node.module.partition(".")[0] in PACKAGES
        for alias in node.names
        if node.module != "birdhouse"
    }
    assert imported
    assert imported <= {(path, name) for path, names in LAB_NAMES.items() for name in names}
    page = (root / "docs/formats.md").read_text(encoding="utf-8")
    for path, names in LAB_NAMES.items():
        assert f"`{path}` ({', '.join(f'`{name}`' for name in names)})" in page


@pytest.mark.parametrize(
    ("function", "problems"),
    [
        (lambda a, b=1, c=2: None, []),
        (lambda a=0, b=1: None, []),
        (lambda a, b=2: None, ["gone: f defaults b to 1"]),
        (lambda a, c=0, b=1: None, ["gone: f takes b at 1"]),
        (lambda a, b=1, *, c: None, ["new: f requires c"]),
    ],
    ids=["new option", "new default", "changed default", "changed order", "new required parameter"],
)
def test_only_changes_that_break_a_caller_are_reported(function, problems):
    assert broken(signature("f", lambda a, b=1: None), signature("f", function)) == problems


@pytest.mark.parametrize(
    ("bound", "breaks"),
    [("minimum 1", False), ("minimum 3", True), ("maximum 9", False), ("maximum 7", True)],
)
def test_only_a_tighter_bound_is_reported(bound, breaks):
    before = ["key", "key requires minimum 2", "key requires maximum 8"]
    assert bool(broken(before, ["key", f"key requires {bound}"])) == breaks


@pytest.mark.parametrize(("pattern", "breaks"), [("(y|d|w)", False), ("(y|w)", True), ("y(d|w)", True)])
def test_a_pattern_may_only_gain_alternatives(pattern, breaks):
    key = ["key", "key accepts string"]
    assert (
        bool(broken([*key, "key requires pattern (d|w)"], [*key, f"key requires pattern {pattern}"]))
        == breaks
    )


def test_a_json_value_may_not_change_its_kind():
    assert broken(keys("", [{"a": 1}]), keys("", [{"a": "1", "b": 2}])) == ["gone: [].a is number"]


@pytest.mark.parametrize(
    ("now", "problems"),
    [
        ({"expected": 4, "age": {"mean_s": 9.0}, "new": 1}, []),
        ({"expected": 5, "age": {"mean_s": 1.5}}, [".expected was 4 and is 5"]),
        ({"expected": 4}, ["gone: .age"]),
        ({"expected": 4, "age": {}}, ["gone: .age.mean_s"]),
        ({"expected": 4, "age": {"mean_s": "1.5"}}, [".age.mean_s was 1.5 and is '1.5'"]),
    ],
    ids=["corrected value", "other value", "corrected key gone", "key below it gone", "other kind"],
)
def test_a_corrected_figure_may_change_only_its_value(now, problems):
    assert changed({"expected": 4, "age": {"mean_s": 1.5}}, now) == problems
