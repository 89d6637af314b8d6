"""A run stores its diagnostics, and a command reports each of them once."""

import json
import re
import tomllib

import pytest

import topologies
from tests.topologies.faults.batteries import only_cascades_drain
from tests.topologies.running.small_spec import SPEC
from underlay.diagnostics import collecting

pytestmark = pytest.mark.integration

SMALL = tomllib.loads(SPEC) | {
    "architectures": ["unconfirmed", "gossip"],
    "link": [{"between": ["cam1", "cam2"], "delay_ms": delay_ms} for delay_ms in (7, 8)],
    "storage": {"kind": "paxos"},
    "fault": [{"kind": "crash", "devices": "store*", "at_s": 0}],
}
BEFORE, AFTER = "unused-key", "group-not-started"
QUICK = {"fabric": "simulation", "report": False}


def codes(diagnostics):
    return [diagnostic.code for diagnostic in diagnostics if diagnostic.code in (BEFORE, AFTER)]


@pytest.mark.parametrize("workers", [1, 2])
def test_seeds_sweeps_and_workers_repeat_no_warning(tmp_path, workers):
    lines, sweep = [], {"links.radio.delay_ms": [1, 2]}
    topologies.compare(
        SMALL, seeds=2, settings=sweep, workers=workers, say=lines.append, out=tmp_path, **QUICK
    )
    expected = [f"warning[{BEFORE}]:", "[1/8]", "[8/8]", f"warning[{AFTER}]:"]
    assert [word for line in lines if (word := line.split()[0]) in expected] == expected


def test_a_spec_ignores_a_code_permanently_and_a_command_only_once(tmp_path):
    shown = []
    with collecting(shown.append, [BEFORE]):
        topologies.run(SMALL | {"ignore": [AFTER]}, out=tmp_path, **QUICK)
    assert codes(shown) == []
    assert codes(topologies.load(tmp_path).diagnostics) == [BEFORE]


def test_the_texts_of_an_earlier_release_become_diagnostics(tmp_path, monkeypatch):
    only_cascades_drain(monkeypatch)
    spec = tomllib.loads(SPEC) | {"device": [{"devices": "cam*", "battery_j": 0.1}]}
    topologies.run(spec, out=tmp_path, **QUICK)
    paths = tmp_path / "manifest.json", tmp_path / "summary.json"
    manifest, summary = (json.loads(path.read_text()) for path in paths)
    manifest["notes"], summary["health"]["warnings"] = ["old note"], ["old warning"]
    for path, stored in zip(paths, (manifest, summary), strict=True):
        del stored["diagnostics"]
        path.write_text(re.sub(r'"battery_is_stated": \w+', '"battery_is_stated": null', json.dumps(stored)))
    messages = {diagnostic.code: diagnostic.message for diagnostic in topologies.load(tmp_path).diagnostics}
    assert (messages["legacy-note"], messages["legacy-warning"]) == ("old note", "old warning")
    assert "battery-exceeded" in messages


def test_a_device_that_crashed_did_not_outlive_its_battery(tmp_path):
    spec = {
        "duration_s": 120,
        "network": {"shape": "line", "birdhouses": 1, "relays": 0},
        "sensor": [{"kind": "temperature", "period_s": 1}],
        "device": [{"devices": "cam1", "battery_mah": 1}],
        "fault": [{"kind": "crash", "device": "cam1", "at_s": 12}],
    }
    summary = topologies.run(spec, "unconfirmed", out=tmp_path, **QUICK).summary
    assert 12 < summary.energy.lifetime_s < 120
    assert "battery-exceeded" not in [diagnostic.code for diagnostic in summary.diagnostics]
