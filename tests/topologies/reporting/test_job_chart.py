"""What the plot of a job's result shows."""

from math import isnan

import pytest

from gateway.mapreduce.output.results import Table
from topologies.reporting.charts.job_chart import job_figure, save_figure


def heights(line):
    return [None if isnan(y) else y for y in line.get_ydata()]


@pytest.mark.parametrize(("time", "window_s"), [("2024-06-01T{:02}:00:00Z", 3600), ("2024-06-{:02}", 0)])
def test_windows_and_dates_are_a_line_that_stops_where_data_are_missing(time, window_s):
    table = Table(("when", "mean"), tuple((time.format(n), n) for n in (1, 2, 3, 20, 21)), 1)
    (line,) = job_figure("mine", table, window_s).axes[0].lines
    assert heights(line) == [1, 2, 3, None, 20, 21]


@pytest.mark.parametrize(
    ("units", "label"), [({"temperature": "°C"}, "temperature, p50 (°C)"), ({}, "temperature, p50")]
)
def test_percentiles_show_the_median_in_plain_digits(units, label):
    table = Table(("kind", "n", "p50"), (("temperature", 7, 10_410.0),), 1)
    (axes,) = job_figure("percentiles", table, 0, units=units).axes
    assert (axes.get_xlabel(), axes.texts[0].get_text()) == (label, "10,410")


def test_each_kind_and_each_chosen_column_has_a_panel_with_its_unit():
    rows = tuple((kind, f"2024-06-0{n}", 1, n, 2 * n) for kind in ("humidity", "temperature") for n in (1, 2))
    figure = job_figure(
        "hourly", Table(("kind", "window", "n", "mean", "max"), rows, 2), 86_400, columns=["max", "n"]
    )
    assert [(axes.get_ylabel(), *map(heights, axes.lines)) for axes in figure.axes] == [
        ("humidity, max (%)", [2, 4]),
        ("humidity, n", [1, 1]),
        ("temperature, max (°C)", [2, 4]),
        ("temperature, n", [1, 1]),
    ]


def test_filled_windows_are_dotted_and_empty_ones_are_gaps():
    cells = [(1, 5), (0, 6), (1, 7), (0, None), (1, 9)]
    rows = tuple((f"2024-06-0{day}", *cell) for day, cell in enumerate(cells, 1))
    (axes,) = job_figure("resample", Table(("window", "n", "value"), rows, 1), 86_400).axes
    assert {line.get_linestyle(): heights(line) for line in axes.lines} == {
        ":": [5, 6, 7, None, 9],
        "-": [5, None, 7, None, 9],
    }


def test_rows_without_a_key_are_lines_by_their_text_in_local_time():
    rows = tuple((f"2024-06-01T0{n}:00:00+09:00", name, n) for n in (1, 2) for name in "ab")
    (axes,) = job_figure("sql", Table(("hour", "device", "v"), rows, 0), 0, timezone="Asia/Tokyo").axes
    assert [text.get_text() for text in axes.texts] == ["● a", "■ b"]
    assert axes.get_xticklabels()[0].get_text() == "01:00"


def test_names_in_any_script_and_with_dollar_signs_are_drawn(tmp_path):
    figure = job_figure("mine", Table(("device", "n"), (("屋顶", 1), ("$a_^$", 2)), 1), 0)
    lacks_font = bool(save_figure(figure, tmp_path / "a.png"))
    assert save_figure(figure, tmp_path / "a.svg") == ""
    assert (">屋顶</text>" in (tmp_path / "a.svg").read_text()) == lacks_font


def test_counts_of_many_keys_are_a_heat_map_that_names_each_key():
    rows = tuple((f"bird {n}" if n else None, f"2024-06-0{day}", n + 1) for n in range(60) for day in (1, 3))
    (axes,) = job_figure("count", Table(("species", "window", "n"), rows, 2), 86_400).axes
    names = [label.get_text() for label in axes.get_yticklabels()]
    assert (len(names), names[0], names[-1]) == (60, "bird 59 (120)", "(empty) (2)")
    assert list(axes.collections[0].get_array()[:3]) == [60, 60, 59]


def test_the_title_names_the_window_and_the_axis_names_the_column():
    table = Table(("kind", "window", "mean"), [("event", "2024-06-01T00:00:00Z", 18.5)], 2)
    (axes,) = job_figure("hourly", table, 86_400, heading="Mass", units={"value": "mm", "Mass": "g"}).axes
    assert axes.get_title("left").startswith("daily:")
    assert axes.get_ylabel() == "Mass, mean (g)"
