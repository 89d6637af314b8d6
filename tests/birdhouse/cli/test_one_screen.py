"""The screen of a campaign or a lifetime study."""

import pytest

from birdhouse.cli.experiments.one_screen import one_screen


@pytest.mark.parametrize("name", ["star", "star, " + "key=value, " * 9])
@pytest.mark.parametrize("size", [1, 20, 300])
def test_it_fits_keeps_the_answer_and_counts_the_rows_it_hides(name, size):
    rows = [{"architecture": name, **{f"figure {n}": "90.4 % (88.1–92.0)" for n in range(5)}}] * size
    texts = ["Words and words. " * 6] * size
    lines = one_screen(rows, texts, ["Star wins.", *texts], "report: x").splitlines()
    assert len(lines) < 40
    assert max(map(len, lines)) <= 80
    assert lines[0] == "Star wins."
    assert lines[-1] == "report: x"
    hidden = sum(int(line.split()[1]) for line in lines if line.endswith("more rows"))
    assert hidden + sum(line.startswith("star") for line in lines) == size


def test_long_labels_keep_the_architecture_and_the_values():
    rows = [
        {"architecture": "star, links.radio.loss_ratio=0, links.backhaul.loss_ratio=0.3", "on time": "90 %"}
    ]
    _, _, legend, _, row, *_ = one_screen(rows, [], ["Star wins."], "report: x").splitlines()
    assert legend.endswith("links.radio.loss_ratio, links.backhaul.loss_ratio.")
    assert row.split() == ["star,", "0,", "0.3", "90", "%"]
