"""Colours and line styles, the same for an architecture in every chart and table of a page.

Charts are drawn with placeholder colours; in the page these become CSS variables, whose values the style
sheet chooses by `prefers-color-scheme`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

INK = "#0a0b0c"
MUTED = "#7a7b7c"
GRID = "#dadbdc"
PAPER = "#fafbfc"
ALERT = "#e0e1e2"
RED = "#c0262d"
"""The light value of `--alert`, for charts that are also saved as images."""

SERIES_COLOURS = ("#e75d00", "#1f4fff", "#004e43", "#966480", "#2299be", "#840600", "#56006e", "#8d8975")
"""The light values of `--series-1` and so on, for charts that are also saved as images."""
COLOURS = len(SERIES_COLOURS)
"""Colour-blind readers could hardly tell more apart."""

_VARIABLES = {
    INK: "--ink",
    MUTED: "--muted",
    GRID: "--rule",
    PAPER: "--paper",
    ALERT: "--alert",
    RED: "--alert",
}
_VARIABLES |= {colour: f"--series-{n}" for n, colour in enumerate(SERIES_COLOURS, 1)}


class Pattern(NamedTuple):
    """What tells two series apart, besides their colours."""

    marker: str
    linestyle: str
    """These two are matplotlib's names."""
    symbol: str
    """The marker as a character."""


_PATTERNS = (
    Pattern("o", "solid", "●"),
    Pattern("s", "dashed", "■"),
    Pattern("^", "dotted", "▲"),
    Pattern("D", "dashdot", "◆"),
)
MARKERS = (("o", "●"), ("s", "■"), ("^", "▲"), ("D", "◆"), ("v", "▼"), ("P", "✚"), ("X", "✖"), ("*", "★"))
"""A marker for each colour, and the marker as a character."""


class Palette:
    """Gives the series their colours in order. When the colours are used up, the pattern changes."""

    def __init__(self, architectures: Iterable[str]) -> None:
        self._numbers = {name: number for number, name in enumerate(dict.fromkeys(architectures))}

    def css(self, architecture: str) -> str:
        """Return the colour as a CSS variable."""
        return f"var(--series-{self._numbers[architecture] % COLOURS + 1})"

    def pattern(self, architecture: str) -> Pattern:
        return _PATTERNS[self._numbers[architecture] // COLOURS % len(_PATTERNS)]

    def __getitem__(self, architecture: str) -> str:
        """Return the placeholder colour for charts."""
        return f"#c0{self._numbers[architecture]:04x}"

    def resolve(self, drawing: str) -> str:
        """A chart's text with every placeholder replaced by its variable."""
        for name in self._numbers:
            drawing = drawing.replace(self[name], self.css(name))
        for placeholder, variable in _VARIABLES.items():
            drawing = drawing.replace(placeholder, f"var({variable})")
        return drawing


class ImagePalette(Palette):
    """Real colours instead of placeholders, and a pattern for each series, for an image that may be grey."""

    def pattern(self, architecture: str) -> Pattern:
        rounds, number = divmod(self._numbers[architecture], COLOURS)
        marker, symbol = MARKERS[number]
        return Pattern(marker, _PATTERNS[(number + rounds) % len(_PATTERNS)].linestyle, symbol)

    def __getitem__(self, architecture: str) -> str:
        return SERIES_COLOURS[self._numbers[architecture] % COLOURS]
