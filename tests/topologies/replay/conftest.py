"""Runs that the tests of the replay share."""

import pytest

import birdhouse

TIER = """
name = "tier"
duration_s = 10
warmup_s = 2
deadline_s = 2
architectures = ["star"]
network = { shape = "star", birdhouses = 3, relays = 1 }
links.radio.profile = "wifi-good"
sensor = [{ kind = "temperature", period_s = 0.25 }]
storage = { kind = "paxos", hosts = 3 }
fault = [{ kind = "crash", at_s = 4, when = { leader = "*" }, for_s = 3 }]
"""


@pytest.fixture(scope="package")
def spec(tmp_path_factory):
    path = tmp_path_factory.mktemp("replay") / "tier.toml"
    path.write_text(TIER)
    return path


@pytest.fixture(scope="package")
def tier(spec):
    """A simulated run in which the leader crashes."""
    return birdhouse.run(spec, fabric="simulation", report=False, out=spec.parent / "tier")


@pytest.fixture(scope="package")
def whole(tier):
    return birdhouse.replay(tier)


@pytest.fixture(scope="package")
def recorded(spec):
    """The same run with `--messages`."""
    return birdhouse.run(spec, fabric="simulation", report=False, messages=True, out=spec.parent / "recorded")
