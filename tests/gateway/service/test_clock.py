"""A real service tells a clock that is set from a machine that was suspended."""

import json
import sys

import pytest

from tests.gateway.service.served import served

pytestmark = pytest.mark.integration

DAY_S = 86_400
WITH_SHIFTED_CLOCKS = """
import os, sys, time
folder, real_time, real_gettime = sys.argv.pop(1), time.time, time.clock_gettime
shift = lambda name: 86_400 * os.path.exists(f"{folder}/{name}")
time.time = lambda: real_time() + shift("set") + shift("slept")
time.clock_gettime = lambda clock: real_gettime(clock) + shift("slept") * (clock == time.CLOCK_BOOTTIME)
from birdhouse.cli import main
main()
"""


def test_a_reading_ages_during_a_suspension_but_not_by_a_clock_step(tmp_path):
    with served(tmp_path / "data", command=(sys.executable, "-c", WITH_SHIFTED_CLOCKS, tmp_path)) as service:
        service.patiently("/api/v1/topics/birdhouse/pond/level", b"1")
        for event, days in (("set", 0), ("slept", 1)):
            (tmp_path / event).touch()
            age_s = json.loads(service.patiently("/api/v1/devices/pond"))["age_s"]
            assert round(age_s / DAY_S) == days
        service.patiently("/api/v1/topics/birdhouse/pond/level", b"2")
        pond = json.loads(service.patiently("/api/v1/devices/pond"))
        assert (round(pond["age_s"] / DAY_S), pond["latest"][0]["value"]) == (0, 2)
