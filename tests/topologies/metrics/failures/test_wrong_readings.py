"""Each `bad-sensor` table is charged with the readings that it changed, and with no others."""

import pytest

from tests.topologies.simulating import simulate

pytestmark = pytest.mark.smoke

SITE = {
    "duration_s": 30,
    "warmup_s": 2,
    "deadline_s": 2,
    "architectures": ["unconfirmed"],
    "network": {"shape": "star", "birdhouses": 2, "relays": 0},
    "sensor": [{"kind": "temperature", "period_s": 1}, {"kind": "humidity", "period_s": 2}],
}
OFFSET = {"kind": "bad-sensor", "device": "cam1", "mode": "offset", "amount": 5, "at_s": 4, "for_s": 10}


@pytest.mark.parametrize(
    ("second", "wrong"),
    [
        pytest.param({"sensor": "humidity"}, 5, id="another sensor"),
        pytest.param({"sensor": "temperature", "device": "cam2", "for_s": 6}, 6, id="another device"),
        pytest.param({"sensor": "temperature", "at_s": 16, "for_s": 4}, 4, id="another time"),
        pytest.param({"mode": "noise", "at_s": 10, "for_s": 8}, 8 + 4, id="both sensors, in another mode"),
    ],
)
def test_a_table_has_the_readings_of_its_own_sensors_while_it_lasts(second, wrong, tmp_path):
    faults = [OFFSET | {"sensor": "temperature"}, OFFSET | second]
    run = simulate(SITE | {"fault": faults}, tmp_path / "site")
    assert [cost.wrong_readings for cost in run.summary.fault_costs] == [10, wrong]
