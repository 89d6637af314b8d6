"""Decides whether an alert's condition holds for a reading, or why the reading cannot tell.

An alert that cannot tell says so. But a route without a `kind` selects every series, and leaves it to its
condition to pick some: `celsius above 30` is not meant for a door. Such an alert passes over the others.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from edge.observation import Observation
from gateway.delivery.reading_values import MainValue, condition_fields, one_line, value_names
from gateway.delivery.routing.routes import Condition, Route
from gateway.observations.readings import value_candidates


class Verdict(NamedTuple):
    holds: bool = False
    doubt: str = ""
    """Why the reading cannot tell. Empty if it can."""


class ReadingJudge:
    """Judges one reading for each alert that selects it.

    Args:
        has_failed: the reading is that of a failed sensor.
        previous: the payload of the series' latest reading before this one, if it is known.
        was_unjudged: an alert could not judge that one.
    """

    def __init__(
        self, reading: Observation, previous: bytes, *, has_failed: bool, was_unjudged: bool
    ) -> None:
        self._kind = reading.kind
        self._fields: dict[str, Any] = condition_fields(reading.kind, reading.payload)
        self._candidates = value_candidates(reading.payload)
        self._previous = previous
        self._has_failed = has_failed
        self._was_unjudged = was_unjudged

    def verdict(self, route: Route) -> Verdict | None:
        """Judge the reading. None if the alert's condition is not about such readings."""
        open_fields = []
        for field, condition in route.where.items():
            value = self._fields.get(field)
            if not condition.can_judge(value):
                open_fields.append(field)
            elif condition.problem(value):  # One condition that fails is enough to tell.
                return Verdict(holds=False)
        if not open_fields:
            return Verdict(holds=True)
        if route.names_kinds or all(self._should_have(field, route.where[field]) for field in open_fields):
            return Verdict(doubt=one_line(self._doubt(open_fields[0])))
        return None

    def _should_have(self, field: str, condition: Condition) -> bool:
        """Whether this series is one that has a usable `field` when all is well."""
        value = self._fields.get(field)
        if field == "value":  # Every series has one, and that of a door is a word.
            is_new_and_failed = self._has_failed and not self._previous
            return (
                bool(self._candidates)
                or is_new_and_failed
                or self._was_unjudged
                or self._had(field, condition)
            )
        if field in self._fields:  # A null for a word, as in `"error": null`, is usual.
            return value is not None or self._has_failed or condition.compares_numbers
        if field in value_names(self._kind):  # A number in another unit is another quantity.
            return not isinstance(self._fields.get("value"), int | float)
        return self._has_failed and self._had(field, condition)

    def _had(self, field: str, condition: Condition) -> bool:
        return condition.can_judge(condition_fields(self._kind, self._previous).get(field))

    def _doubt(self, field: str) -> str:
        value = self._fields.get(field)
        if self._candidates and field in value_names(self._kind):
            return f"the reading has several numbers and no value; name one of {', '.join(self._candidates)}"
        if value is not None:
            return f"its {field}, {MainValue(value).text}, is not a number"
        if self._has_failed:
            return "the reading has failed"
        if field in self._fields:
            return f"its {field} is null"
        main = self._fields.get("value")
        if isinstance(main, str) and field in value_names(self._kind):
            return f"its value, {main}, is not a number"
        return f"the reading has no field {field}"
