"""The `[expect]` table: conditions on the columns of `summary.csv` (docs/reference/results.md)."""

import operator
import re
from collections.abc import Callable, Collection, Mapping
from math import isfinite
from typing import Any, NamedTuple

from topologies import figures
from underlay.durations import with_numbers
from underlay.errors import InputError, suggestion

_OPERATORS: dict[str, Callable[[Any, Any], bool]] = {
    "==": operator.eq,
    "!=": operator.ne,
    "<=": operator.le,
    ">=": operator.ge,
    "<": operator.lt,
    ">": operator.gt,
}
_OPERATOR = re.compile("|".join(_OPERATORS))


class Condition(NamedTuple):
    """A comparison with a constant."""

    operator: str
    value: float | str

    def holds(self, actual: float | str | None) -> bool:
        """Whether the figure meets the condition. A figure that could not be computed meets no condition."""
        return actual is not None and _OPERATORS[self.operator](actual, self.value)

    def __str__(self) -> str:
        return f"{self.operator} {self.value}".removesuffix(".0")


def parse_expectations(
    table: Mapping[str, float | str], own: Collection[str] = ()
) -> dict[str, tuple[Condition, ...]]:
    """The conditions on each figure. `own` names those of the user's programs. Raises InputError.

    >>> [str(each) for each in parse_expectations({"latency_p50_s": "> 0, <= 0.5"})["latency_p50_s"]]
    ['> 0', '<= 0.5']
    """
    conditions: dict[str, tuple[Condition, ...]] = {}
    for figure, written in table.items():
        # Split only at a comma before an operator, so that "0,5" is not read as two conditions.
        parts = re.split(r",(?=\s*[<>=!])", str(written))
        conditions[figure] = tuple(_condition(figure, _unit(figure, own), part.strip()) for part in parts)
    return conditions


def _unit(name: str, own: Collection[str]) -> figures.Unit:
    figure = figures.named(name, own)
    if figure is None or figure.unit is figures.NOTE:
        columns = figures.own_columns(own) | figures.COLUMNS
        known = [key for key, column in columns.items() if column.unit is not figures.NOTE]
        hint = suggestion(name, known, f"one of {', '.join(known)}")
        raise InputError("unknown figure", key=f"expect.{name}", hint=hint)
    return figure.unit


def _condition(figure: str, unit: figures.Unit, text: str) -> Condition:
    def invalid(hint: str) -> InputError:
        return InputError(f"{text!r} is not a valid condition", key=f"expect.{figure}", hint=hint)

    comparison = _OPERATOR.match(text)
    if comparison:
        sign = comparison.group()
        value = text.removeprefix(sign).strip()
    else:
        sign = "=="
        value = text
    if unit.words:
        if sign not in ("==", "!=") or value not in unit.words:
            raise invalid(f"one of {', '.join(unit.words)}, optionally after !=")
        return Condition(sign, value)
    try:
        number = float(with_numbers(value, figure))
    except ValueError:
        raise invalid('use a number or a comparison such as ">= 0.9", with a decimal point') from None
    if not isfinite(number):
        raise invalid("the number must be finite")
    if unit is figures.RATIO and not 0 <= number <= 1:
        raise invalid("a ratio must be between 0 and 1")
    return Condition(sign, number)
