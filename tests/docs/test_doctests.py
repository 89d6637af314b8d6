"""The examples in the source's docstrings give the output that they show."""

import doctest
from importlib import import_module
from pathlib import Path

import pytest

pytestmark = pytest.mark.smoke

ROOT = Path(__file__).parents[2]
MODULES = [
    ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")
    for package in ("birdhouse", "topologies", "gateway", "edge", "kv", "underlay")
    for path in sorted((ROOT / package).rglob("*.py"))
    if ">>> " in path.read_text(encoding="utf-8")
]


def with_marks(module):
    return pytest.param(module, marks=[pytest.mark.linux] if module.startswith("underlay.emulation") else [])


@pytest.mark.parametrize("name", [with_marks(module) for module in MODULES])
def test_docstring_examples(name):
    assert doctest.testmod(import_module(name), verbose=False, optionflags=doctest.ELLIPSIS).failed == 0
