"""A table of `bad-sensor` faults needs a sensor to hit, on at least one of its devices."""

import pytest

import birdhouse
from tests.topologies.greenhouse import CO2, SOIL, SPEC, bad, simulated

ON_ALL = bad("offset", amount=5, devices="cam*", sensor="co2", at_s=0)


@pytest.fixture(params=["invented", "replayed"])
def soil(request, tmp_path):
    """Another sensor on every device. The kinds of a file are known only once it has been read."""
    if request.param == "invented":
        return SOIL
    (tmp_path / "soil.csv").write_text("soil_moisture\n30\n31\n32\n")
    return {"file": str(tmp_path / "soil.csv"), "devices": "cam*", "period_s": 300}


@pytest.mark.smoke
@pytest.mark.parametrize("devices", [["cam1"], ["cam2"], ["cam1", "cam2"]], ids=str)
def test_a_table_hits_those_of_its_devices_that_have_the_sensor(devices, soil, tmp_path):
    sensors = [soil, *(CO2 | {"devices": device} for device in devices)]
    run = simulated(tmp_path / "run", duration_s=900, sensor=sensors, fault=[ON_ALL])
    wrong = {(row["device"], row["kind"]) for row in run.readings() if row["fault"]}
    assert wrong == {(device, "co2") for device in devices}


def test_a_table_is_refused_if_none_of_its_devices_has_the_sensor(soil):
    with pytest.raises(birdhouse.InputError, match="bad-sensor has nothing to hit"):
        birdhouse.check(SPEC | {"sensor": [soil], "fault": [ON_ALL]})
