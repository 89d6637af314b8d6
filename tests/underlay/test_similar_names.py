"""Only close spellings and usual words are offered."""

import pytest

from underlay.similar_names import similar_names


@pytest.mark.parametrize(
    ("word", "known", "expected"),
    [
        pytest.param("hbu", "hub sink", "hub", id="swapped letters"),
        pytest.param("tempratur", "temperature", "temperature", id="two errors in a long word"),
        pytest.param("sleep", "serve sheet", "", id="two errors in a short word"),
        pytest.param("Link_Down", "link-up link-down", "link-down", id="case and separators"),
        pytest.param("rate_mbps", "ratio rate_kbps", "rate_kbps", id="another unit"),
        pytest.param("wait_s", "at_s to_s", "", id="only the unit is shared"),
        pytest.param("sim", "auto simulation", "simulation", id="an abbreviation"),
        pytest.param("clock-skew", "skew-clock", "skew-clock", id="another order"),
        pytest.param("linear", "line ring", "line", id="a longer form"),
        pytest.param("coverage", "age", "", id="only the ending is shared"),
        pytest.param("cam9", "cam1 cam2 hub", "cam1 cam2", id="a tie"),
        pytest.param("cam9", "cam1 cam2 cam3 cam4", "", id="a tie of many"),
        pytest.param("time", "times at_s", "at_s", id="a usual word before a plural"),
        pytest.param("start", "star", "", id="a usual word is no typo"),
        pytest.param("node_count", "device birdhouses", "birdhouses", id="a count"),
        pytest.param("sampling_rate", "period_s", "period_s", id="a part without meaning"),
        pytest.param("", "a * hub", "", id="nothing"),
    ],
)
def test_similar_names(word, known, expected):
    assert similar_names(word, known.split()) == expected.split()
