"""Chooses a chart's vertical scale from the units and states of its readings."""

from __future__ import annotations

from collections.abc import Mapping

from gateway.ingest.http.answers import ChartState
from gateway.ingest.http.views.chart_values import BREAK, Label
from gateway.meaning import STATES, base_unit, common_unit, convert

OTHER_WORDS_MAX = 8
"""With more words that are not in `STATES`, they are taken for free text, and none is drawn."""


def is_other_word(label: Label) -> bool:
    """Whether a label is a state that jobs have no number for."""
    return bool(label.state) and label.state not in STATES


class Scale:
    """Says which readings are drawn, and at which value.

    Numbers are drawn if their unit converts to the latest one. As in a job, a number without a unit stays as
    it is, and the words in `STATES` are 1 and 0. Other words get their own levels, unless there are numbers.
    """

    def __init__(self, last_s: Mapping[Label, float]) -> None:
        """`last_s` has the time of each label's latest reading."""
        labels = sorted(last_s.keys() - {BREAK})
        self._units = [label.unit for label in labels if label.unit]
        self.unit = ""
        if self._units:
            latest_unit = max(self._units, key=lambda unit: last_s[Label(unit)])
            self._units = [unit for unit in self._units if base_unit(unit) == base_unit(latest_unit)]
            self.unit = common_unit(self._units)

        self._levels = {label.state: STATES[label.state] for label in labels if label.state in STATES}
        self.states: list[ChartState] = []
        """Empty if there are numbers."""
        if all(label.state for label in labels):
            other_words = [label.state for label in labels if is_other_word(label)]
            if len(other_words) <= OTHER_WORDS_MAX:
                self._levels |= {word: level for level, word in enumerate(other_words, start=2)}
            self.states = sorted(ChartState(level, word) for word, level in self._levels.items())

    def has(self, label: Label) -> bool:
        if label.is_break:
            return False
        if label.state:
            return label.state in self._levels
        return not label.unit or label.unit in self._units

    def changes(self, label: Label) -> bool:
        """Whether `convert` changes the values of a label that is drawn."""
        return label not in (Label(), Label(self.unit))

    def convert(self, label: Label, value: float) -> float:
        if label.state:
            return float(self._levels[label.state])
        return convert(value, label.unit, self.unit) if self.changes(label) else value
