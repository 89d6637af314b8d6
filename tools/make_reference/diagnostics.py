"""The page of diagnostics, from `topologies.rules`."""

from collections.abc import Iterator

from tools.make_reference.markdown import text
from tools.make_reference.source import required
from topologies.rules import BY_TOPIC

_INTRODUCTION = """\
Every warning, assumption and note has one of these codes. Codes are stable, but the wording of a message may
change. [Warnings](../compare/experiments.md#warnings) shows how to ignore a code and how to fail on
warnings."""


def page() -> Iterator[str]:
    yield from ("# Diagnostics", _INTRODUCTION)
    for topic, rules in BY_TOPIC.items():
        yield f"## {topic}"
        for rule in sorted(rules):
            explanation = required(rule.explanation, f"the diagnostic {rule.code}")
            yield from (f"### `{rule.code}`", f"**{rule.severity.capitalize()}.** {text(explanation)}")
