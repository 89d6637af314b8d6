"""A long run is replayed in windows."""

import shutil

import pytest

import birdhouse

pytestmark = pytest.mark.smoke


@pytest.fixture(scope="module")
def day(tmp_path_factory):
    spec = {
        "duration_s": 86_400,
        "architectures": ["unconfirmed"],
        "network": {"shape": "star", "birdhouses": 2},
        "sensor": [{"kind": "temperature", "period_s": 1800}],
        "device": [{"devices": "cam1", "sleep": True}],
    }
    return birdhouse.run(spec, out=tmp_path_factory.mktemp("day") / "run", fabric="simulation", report=False)


def test_a_window_has_the_messages_that_the_whole_run_has_then(day):
    whole, hour = birdhouse.replay(day, to_s=86_400), birdhouse.replay(day, from_s=40_000)
    assert hour.messages == [message for message in whole.messages if 40_000 <= message.t_s <= 43_600] != []
    assert [diagnostic.code for diagnostic in hour.diagnostics] == ["partial-replay"]
    assert "cam1: wakes" in str(hour)
    assert "cam2: wakes" not in str(hour)


def test_an_observation_is_found_at_any_time(day):
    replay = birdhouse.replay(day, observation="cam1:40")
    assert replay.messages[0].t_s > 72_000
    assert not replay.diagnostics


def test_a_window_is_verified_against_the_trace(day, tmp_path):
    trace = shutil.copytree(day.folder, tmp_path / "run") / "trace.jsonl"
    trace.write_bytes(trace.read_bytes().replace(b'"frames":1', b'"frames":2', 1))
    assert "does not repeat exactly" in birdhouse.replay(trace.parent, from_s=40_000).notes[0]
