"""Names the options in which the compared architectures differ from their defaults.

Without them, a star with a standby broker would pass for a plain star. A question with choices of its own
needs none of this, because their names say what they are.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from msgspec.structs import asdict

from topologies.spec.model import Spec
from topologies.spec.variants import options_of
from topologies.studies.questions.plan import AS_WRITTEN, QuestionPlan, setting_text
from topologies.studies.questions.wording import Line
from topologies.studies.tuning.configurations import CONFIGURATIONS, Deadlines


def in_words(plan: QuestionPlan, case: str) -> list[str]:
    """A phrase such as `star: a standby broker, qos=2` for each architecture that has changed options."""
    phrases = []
    for choice, spec in _specs(plan, case).items():
        labels = _labels(spec)
        if labels:
            phrases.append(f"{choice}: {', '.join(labels)}")
    return phrases


def as_settings(plan: QuestionPlan, case: str) -> dict[str, Any]:
    """The changed options by dotted key."""
    settings: dict[str, Any] = {}
    for spec in _specs(plan, case).values():
        architecture, changed = _changed(spec)
        settings |= {f"{architecture}.{key}": value for key, value in changed.items()}
    return settings


def lines(plan: QuestionPlan) -> Iterator[Line]:
    """The options in words and as keys. The cases of `--robust` are left out: their names say enough."""
    words = {}
    keys = {}
    for case in plan.cells:
        if case not in (plan.assumed or ()):
            words[case] = "; ".join(in_words(plan, case))
            keys[case] = ", ".join(setting_text(*setting) for setting in as_settings(plan, case).items())
    if any(keys.values()):
        yield "Settings", _by_case(words)
        yield "Keys", _by_case(keys)


def _by_case(texts: dict[str, str]) -> str:
    """A sentence for each different text, which names its cases."""
    cases_by_text: dict[str, list[str]] = {}
    for case, text in texts.items():
        name = "this setup" if case == AS_WRITTEN else case
        cases_by_text.setdefault(text or "the defaults", []).append(name)
    return "\n".join(f"With {', or '.join(cases)}, {text}." for text, cases in cases_by_text.items())


def _specs(plan: QuestionPlan, case: str) -> dict[str, Spec]:
    if plan.settings.choice:
        return {}
    return {choice: plan.runs[runs[0]].spec for choice, runs in plan.cells[case].items()}


def _labels(spec: Spec) -> list[str]:
    """Options that form a configuration of `--tune` go by its label, and the others by their keys."""
    architecture, changed = _changed(spec)
    _, options = options_of(spec, spec.architectures[0])
    labels = []
    for configuration in CONFIGURATIONS.get(architecture, ()):
        values = dict(configuration.options)
        for key, value in values.items():
            if isinstance(value, Deadlines):
                values[key] = value.seconds(spec.deadlines.shortest_s)
        if values.keys() & changed.keys() and values.items() <= asdict(options).items():
            labels.append(configuration.label)
            changed = {key: value for key, value in changed.items() if key not in values}
    return labels + [setting_text(key, value) for key, value in changed.items()]


def _changed(spec: Spec) -> tuple[str, dict[str, Any]]:
    """The architecture, and the changed keys of its table. A variant's own options go by its name."""
    architecture, options = options_of(spec, spec.architectures[0])
    table = getattr(spec, architecture, None)
    if not isinstance(table, type(options)):  # A user's protocol or program has no such table.
        return architecture, {}
    defaults = type(options)()
    from_table = {key: value for key, value in asdict(options).items() if value == getattr(table, key)}
    changed = {key: value for key, value in from_table.items() if value != getattr(defaults, key)}
    return architecture, changed
