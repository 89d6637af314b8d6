"""The colours of the architectures can be told apart, whatever their names and whoever reads them."""

import re
from itertools import combinations
from pathlib import Path

import pytest

from tests.topologies.reporting.colour_vision import VISIONS, contrast, difference, lab
from topologies import reporting
from topologies.reporting.charts.palette import COLOURS, SERIES_COLOURS, Palette

STYLE = (Path(reporting.__file__).parent / "html/report.css").read_text(encoding="utf-8")
THEMES = dict(zip(("light", "dark"), re.findall(r":root \{(.*?)\}", STYLE, flags=re.DOTALL), strict=True))


def colours(theme):
    values = dict(re.findall(r"(--[\w-]+): (#\w{6})", THEMES[theme]))
    names = [f"setting {n}" for n in range(COLOURS)]
    return values["--paper"], [values[Palette(names).css(name)[4:-1]] for name in names]


def test_the_measure_gives_known_answers():
    """The first two pairs are from the table of Sharma, Wu and Dalal."""
    assert difference((50, 2.6772, -79.7751), (50, 0, -82.7485)) == pytest.approx(2.0425, abs=1e-4)
    assert difference((50, 2.5, 0), (73, 25, -18)) == pytest.approx(27.1492, abs=1e-4)
    red, green = "#d62728", "#2ca02c"
    assert difference(lab(red), lab(green)) > 60
    assert difference(lab(red, "deuteranopia"), lab(green, "deuteranopia")) < 8
    assert contrast("#000000", "#ffffff") == pytest.approx(21)


@pytest.mark.parametrize("theme", THEMES)
@pytest.mark.parametrize("vision", VISIONS)
def test_any_two_colours_differ_clearly(theme, vision):
    seen = [lab(colour, vision) for colour in colours(theme)[1]]
    assert min(difference(*pair) for pair in combinations(seen, 2)) > (25 if vision == "normal" else 15)


@pytest.mark.parametrize("theme", THEMES)
def test_every_colour_stands_out_from_the_page(theme):
    paper, series = colours(theme)
    assert min(contrast(colour, paper) for colour in series) >= 3


def test_images_have_the_colours_of_the_light_page():
    assert list(SERIES_COLOURS) == colours("light")[1]


def test_no_two_of_many_series_look_alike_and_names_do_not_matter():
    def looks(names):
        palette = Palette(names)
        return [(palette.css(name), palette.pattern(name)) for name in names]

    stars = looks([f"star-{n}" for n in range(32)])
    assert len(set(stars)) == 32
    assert looks([f"mine{n}.py" for n in range(32)]) == stars
