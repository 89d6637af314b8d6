"""Battery life is shown only if the spec says something about boards, power, batteries or sleep."""

import re

import pytest

from birdhouse.cli.experiments.outcome import print_run
from tests.topologies.simulating import simulate
from topologies import reporting, run
from topologies.reporting.shown_runs import shown_runs
from topologies.reporting.terminal.screen import screen

KITCHEN = {
    "duration_s": "40m",
    "architectures": ["unconfirmed"],
    "network": {"shape": "custom", "hub": "router"},
    "channel": [{"name": "wifi", "profile": "wifi-good", "members": ["router", "fridge"]}],
    "sensor": [{"kind": "temperature", "period_s": "1m"}],
}


def screen_of(result):
    return " ".join(line.plain for line in screen(shown_runs([result.folder]), result.folder))


def mentions_batteries(result):
    return bool(re.search(r"battery life|empty battery|mean power", screen_of(result)))


def test_a_fridge_has_no_battery_on_the_screen_or_in_the_headline_but_in_the_files(tmp_path):
    result = simulate(KITCHEN, tmp_path / "a")
    assert not mentions_batteries(result)
    assert "monthly data" not in screen_of(result)  # It has no SIM.
    reporting.write([result.folder], tmp_path / "report.html")
    page = (tmp_path / "report.html").read_text(encoding="utf-8")
    assert "battery" not in re.findall(r"<h1>.*?</h1>", page, re.DOTALL)[0]
    assert result.summary.row["lifetime_s"] == pytest.approx(15.8 * 3600, rel=0.01)


def test_a_stored_spec_with_all_defaults_written_out_states_no_more(tmp_path):
    stored = simulate(KITCHEN | {"device": [{"devices": "fridge", "forwards": False}]}, tmp_path / "a")
    again = run(stored.folder / "spec.toml", fabric="simulation", out=tmp_path / "b", report=False)
    assert not mentions_batteries(again)


@pytest.mark.parametrize(
    "keys",
    [
        {"device": [{"devices": "fridge", "profile": "esp32-cam"}]},
        {"device": [{"devices": "fridge", "battery_mah": 5000}]},
        {"device": [{"devices": "fridge", "battery_volts": 3.3}]},
        {"device": [{"devices": "fridge", "sleep": False}]},
        {"lifetime": {"panel_w": 0.1}},
        {"expect": {"lifetime_s": ">= 1"}},
    ],
    ids=["the default board by name", "a capacity", "a voltage", "no sleep", "a panel", "an expectation"],
)
def test_any_word_about_power_brings_battery_life_back(tmp_path, keys):
    assert "shortest battery life" in screen_of(simulate(KITCHEN | keys, tmp_path / "a"))


PLACED = {
    "channel": [KITCHEN["channel"][0] | {"signal": {"environment": "open"}}],
    "device": [{"devices": "router", "position_m": [0, 0]}, {"devices": "fridge", "position_m": [10, 0]}],
}
ONLY_TRAFFIC = {
    "duration_s": 20,
    "sensor": [],
    "traffic": [{"source": "fridge", "target": "router", "rate_kbps": 1}],
}


@pytest.mark.parametrize("keys", [{}, PLACED, ONLY_TRAFFIC], ids=["sensors", "a map", "only traffic"])
@pytest.mark.parametrize("has_battery", [False, True])
def test_the_full_table_and_the_report_mention_batteries_only_if_the_spec_has_one(
    tmp_path, capsys, keys, has_battery
):
    spec = KITCHEN | keys
    if has_battery:
        spec["device"] = [*spec.get("device", ()), {"devices": "fridge", "battery_mah": 5000}]
    result = simulate(spec, tmp_path / "a")
    print_run(result, show_all=True)
    reporting.write([result.folder], tmp_path / "report.html")
    page = (tmp_path / "report.html").read_text(encoding="utf-8")
    for text in (capsys.readouterr().out, page):
        assert bool(re.search("battery life|per battery device|empty battery", text)) == has_battery
