"""A source's local times in the hour that Berlin repeats on 25 October 2026."""

import pytest

from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.source import Source

MIDNIGHT_UTC_S = 1_792_886_400


@pytest.mark.parametrize(
    ("clocks", "minutes", "late_s"),
    [
        (["02:30", "02:30"], [30, 90], 5),
        (["02:10", "02:50"], [70, 110], 5),
        (["02:30", "02:45", "02:15", "02:30", "02:30", "03:00"], [30, 45, 75, 90, 90, 120], 86_400),
    ],
)
def test_the_arrival_or_the_order_tells_the_passes_apart(clocks, minutes, late_s):
    decoder = Decoder([Source("g/+", time="ts", timezone="Europe/Berlin")])
    for clock, minute in zip(clocks, minutes, strict=True):
        body, time_s = f'{{"ts":"2026-10-25 {clock}","t":1}}'.encode(), MIDNIGHT_UTC_S + 60 * minute
        assert [reading.t_event for reading in decoder.by_topic("g/a", body, 0, time_s + late_s)] == [time_s]
