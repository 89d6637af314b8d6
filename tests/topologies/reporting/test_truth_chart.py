"""The colours and the labels of a job's lines, over several panels."""

import pytest

from gateway.mapreduce.output.results import Table
from topologies.reporting.charts.job_chart import job_figure


def plot(keys, rows):
    """A row has the keys, an hour, a mean and its true value."""
    cells = tuple((*key, f"2026-05-01T{hour:02}:00:00Z", mean, true) for *key, hour, mean, true in rows)
    table = Table((*keys, "window", "mean", "true_mean"), cells, keys=len(keys) + 1)
    return job_figure("hourly", table, 3600, with_truth=True)


def name_of(label):
    _symbol, name = label.get_text().split(" ", 1)
    return name


def label_positions(axes):
    """In the coordinates of the data."""
    to_data = axes.transAxes + axes.transData.inverted()
    return {name_of(label): to_data.transform(label.xy) for label in axes.texts}


def test_a_device_has_one_colour_and_the_wrong_ones_are_not_grey():
    errors = {("mote11", "light"): 500, ("mote12", "voltage"): 0.01}
    rows = [
        (f"mote{number}", kind, hour, number + errors.get((f"mote{number}", kind), 0), number)
        for number in range(1, 13)
        for kind in ("light", "voltage")
        for hour in (0, 1)
    ]
    light, voltage = (
        {name_of(label): label.get_color() for label in axes.texts}
        for axes in plot(("device", "kind"), rows).axes
    )
    assert light == voltage
    assert len(set(light.values())) == len(light)
    assert {"mote11", "mote12"} <= set(light)


def test_labels_follow_the_scale_that_the_runs_share():
    levels = {("low", "a"): 10, ("low", "b"): 30, ("high", "a"): 70, ("high", "b"): 90}
    rows = [(*key, hour, level, level) for key, level in levels.items() for hour in (0, 1)]
    for axes in plot(("run", "device"), rows).axes:
        for device, (_, y) in label_positions(axes).items():
            assert y == pytest.approx(levels[axes.get_title("left"), device])


def test_a_line_that_ends_early_has_its_label_there():
    rows = [("long", hour, 5, 5) for hour in range(20)] + [("short", hour, 9, 9) for hour in range(4)]
    (axes,) = plot(("device",), rows).axes
    x, _ = label_positions(axes)["short"]
    assert x % 1 * 24 == pytest.approx(3, abs=0.5)
