"""The catalogue lists each diagnostic once, and none that is never reported."""

import re
from collections import Counter
from pathlib import Path

from topologies.rules import BY_TOPIC

ROOT = Path(__file__).parents[2]
CODES = [rule.code for rules in BY_TOPIC.values() for rule in rules]


def test_codes_are_unique_and_in_kebab_case():
    assert [code for code, count in Counter(CODES).items() if count > 1] == []
    assert [code for code in CODES if not re.fullmatch(r"[a-z0-9]+(-[a-z0-9]+)*", code)] == []


def test_every_rule_is_listed_and_used():
    packages = ("birdhouse", "topologies", "gateway", "underlay")
    source = "".join(path.read_text("utf-8") for name in packages for path in (ROOT / name).rglob("*.py"))
    declared = dict(re.findall(r'^(\w+) = Rule\(\s*"([^"]+)"', source, re.MULTILINE))
    assert sorted(declared.values()) == sorted(CODES)
    mentions = Counter(re.findall(r"\b[A-Z][A-Z0-9_]+\b", source))
    assert [name for name in declared if mentions[name] < 2] == []
