"""`birdhouse up --dir` goes on in a folder of a release."""

import json
import time

import pytest
from redis.cluster import RedisCluster

from tests.compat.corrected import changed
from tests.compat.interface import INPUTS
from tests.compat.record import YEAR_2100_S, observations
from tests.topologies.running.live_system import await_, up

pytestmark = [pytest.mark.emulation, pytest.mark.patient]


@pytest.mark.parametrize(
    ("release", "spec"),
    [
        ("ba9c77e", "live.toml"),
        ("f252d00", "live-sharded.toml"),
        pytest.param("9b1b428f", "live-sharded.toml", marks=pytest.mark.slow),
        pytest.param("ff4af002", "live-sharded.toml", marks=pytest.mark.slow),
        pytest.param("655defdc", "live-sharded.toml", marks=pytest.mark.slow),
        pytest.param("bbeac72e", "live-sharded.toml", marks=pytest.mark.slow),
        pytest.param("dbc936d1", "live-sharded.toml", marks=pytest.mark.slow),
        pytest.param("3a1bec65", "live-sharded.toml", marks=pytest.mark.slow),
        pytest.param("31dee8a8", "live-sharded.toml", marks=pytest.mark.slow),
        pytest.param("e00c6254", "live-sharded.toml", marks=pytest.mark.slow),
        pytest.param("2460824e", "live-sharded.toml", marks=pytest.mark.slow),
    ],
)
def test_observations_keys_numbers_and_the_clock_go_on(stored, release, spec, tmp_path):
    folder = stored(f"{release}/kept")
    then = json.loads((folder / "observations.json").read_text())
    stopped = json.loads((folder / "data/network.json").read_text())["checkpoint"]
    clock_s = stopped["clock_s"] + max(0, time.time() - stopped["unix_s"])
    with up(tmp_path, "--dir", str(folder / "data"), spec=(INPUTS / spec).read_text()) as system:
        now = []

        def has_new_observations():
            now[:] = observations(system)
            return any(each["t_gen"] >= clock_s for each in now)

        await_(has_new_observations)
        with RedisCluster("127.0.0.1", system.port("redis-store1")) as kv:
            assert (kv.get("expiring"), kv.expiretime("expiring")) == (b"later", YEAR_2100_S)
    assert changed(then, now[: len(then)]) == []
    assert len({each["sequence"] for each in now}) == len(now) > len(then)
