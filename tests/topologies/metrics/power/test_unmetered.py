"""A radio without power figures gives no battery life and no mean power, and one line says what to set."""

import pytest
import tomli_w

import birdhouse
from tests.topologies.greenhouse import screen_text
from tests.topologies.simulating import simulate
from topologies import reporting
from topologies.reporting.power import main_parts, shortest_life
from topologies.studies.lifetime.study import lifetime
from underlay.errors import InputError

SLEEPER = {"devices": "buoy", "profile": "sensor-node", "sleep": True, "battery_j": 50_000}
AWAKE = SLEEPER | {"sleep": False}
CHANNEL = {"link": [], "channel": [{"name": "sonar", "members": ["buoy", "shore"], "rate_kbps": 100}]}


def site(device=SLEEPER, profile="leo"):
    return {
        "duration_s": "6h",
        "deadline_s": "10m",
        "architectures": ["unconfirmed"],
        "network": {"shape": "custom", "hub": "shore"},
        "link": [{"between": ["buoy", "shore"], "profile": profile, "loss_ratio": 0}],
        "device": [device],
        "sensor": [{"kind": "temperature", "period_s": "1h"}],
    }


def warnings_of(result):
    return [str(warning) for warning in result.summary.diagnostics if warning.code == "unmetered-radio"]


@pytest.mark.parametrize(
    ("spec", "radio", "key"),
    [
        (site(), "leo", "power.wakeup_mc"),
        (site(SLEEPER | {"power": {"awake_ma": 30}}), "leo", "power.wakeup_mc"),
        (site(AWAKE, "geo"), "geo", "power.awake_ma"),
        (site() | CHANNEL, "the channel sonar", "power.wakeup_mc"),
    ],
    ids=["a sleeper", "a sleeper with only its board's current", "always awake", "no profile"],
)
def test_there_is_no_figure_that_would_omit_the_radio(tmp_path, spec, radio, key):
    result = simulate(spec, tmp_path / "a")
    buoy = result.summary.energy.by_device["buoy"]
    assert (buoy.lifetime_s, buoy.life_low_s, buoy.mean_w, buoy.mean_ma) == (None, None, None, None)
    for column in ("lifetime_s", "battery_mean_ma", "battery_energy_mean_j", "energy_mean_j"):
        assert result.summary.row[column] is None
    assert buoy.awake_ratio > 0
    (warning,) = warnings_of(result)
    assert f"no power figures for {radio} (buoy)" in warning
    assert f"set {key} " in warning


@pytest.mark.parametrize(
    ("device", "mean_ma"),
    [(SLEEPER | {"power": {"wakeup_mc": 3600, "sleep_ma": 0}}, 1), (AWAKE | {"power": {"awake_ma": 20}}, 20)],
    ids=["a wake-up", "a mean current"],
)
def test_the_measurement_that_the_warning_asks_for_gives_a_battery_life(tmp_path, device, mean_ma):
    result = simulate(site(device), tmp_path / "a")
    assert result.summary.row["lifetime_s"] == pytest.approx(50_000 / (3.6e-3 * mean_ma), rel=0.01)
    assert not warnings_of(result)


@pytest.mark.parametrize("profile", ["wifi-good", "lte-m", "ethernet-100m", "ideal"])
def test_known_radios_and_cables_keep_their_battery_life(tmp_path, profile):
    result = simulate(site(profile=profile), tmp_path / "a")
    assert result.summary.row["lifetime_s"] > 0
    assert not warnings_of(result)


def test_another_devices_figures_do_not_stand_for_the_site(tmp_path):
    spec = site(SLEEPER | {"devices": ["buoy", "pier"]})
    spec["link"].append({"between": ["pier", "shore"], "profile": "wifi-good"})
    result = simulate(spec, tmp_path / "a")
    summary = result.summary
    assert summary.energy.by_device["pier"].lifetime_s > 0
    assert (summary.row["lifetime_s"], summary.row["battery_mean_ma"]) == (None, None)
    assert (shortest_life([summary]), main_parts([summary])) == (None, "")
    reporting.write([result.folder], tmp_path / "report.html")
    page = (tmp_path / "report.html").read_text(encoding="utf-8")
    assert "shortest battery life" not in page
    assert "<td>pier</td>" in page.partition("Where the energy goes")[2]


def test_a_satellite_uplink_on_mains_power_changes_nothing(tmp_path):
    spec = site(profile="wifi-good")
    spec["link"].append({"between": ["shore", "sink"], "profile": "geo"})
    result = simulate(spec, tmp_path / "a")
    assert result.summary.row["lifetime_s"] > 0
    assert not warnings_of(result)


def test_a_spec_without_batteries_gets_no_warning(tmp_path):
    assert not warnings_of(simulate(site() | {"device": []}, tmp_path / "a"))


@pytest.mark.parametrize("devices", [[], [AWAKE]], ids=["a default battery", "a stated one"])
def test_a_question_about_battery_life_says_once_what_to_set(tmp_path, devices):
    question = {
        "asks": "Which link?",
        "kind": "choice",
        "seeds": 1,
        "figures": {"lifetime_s": "battery life"},
        "choice": {"satellite": {}, "cellular": {"link": site(profile="lte-m")["link"]}},
    }
    path = tmp_path / "spec.toml"
    path.write_text(tomli_w.dumps(site() | {"device": devices, "question": question}), encoding="utf-8")
    birdhouse.question(path, out=tmp_path / "a", workers=1)
    answer = (tmp_path / "a" / "answer.txt").read_text(encoding="utf-8")
    assert answer.count("set power.awake_ma") == 1


def test_a_stated_battery_runs_out_only_if_its_consumption_is_known(tmp_path):
    small = AWAKE | {"battery_j": 10}
    assert not simulate(site(small), tmp_path / "a").summary.outages
    (outage,) = simulate(site(small | {"power": {"awake_ma": 1}}), tmp_path / "b").summary.outages
    assert outage.start_s == pytest.approx(10 / 3.6e-3, rel=0.01)


def test_a_cascade_cannot_watch_the_charge(tmp_path):
    cascade = {"kind": "empty-battery", "devices": "buoy", "charge_ratio": 0.5}
    with pytest.raises(InputError, match=r"charge of buoy is unknown.*power\.wakeup_mc"):
        simulate(site() | {"cascade": [cascade]}, tmp_path / "a")


def test_a_lifetime_study_says_what_to_set(tmp_path):
    with pytest.raises(InputError, match=r"battery life of buoy is unknown.*power\.wakeup_mc"):
        lifetime(site(), out=tmp_path / "a")


def monthly_mb(spec, folder):
    return simulate(spec, folder).summary.row["mb_per_month"]


@pytest.mark.parametrize(
    "device",
    [SLEEPER, AWAKE, {"devices": "buoy", "profile": "laptop"}],
    ids=["a sleeper", "always awake", "on mains power"],
)
@pytest.mark.parametrize("trigger", [{}, {"trigger": "motion"}], ids=["regular", "at random"])
def test_monthly_data_needs_no_power_figures(tmp_path, device, trigger):
    sensors = {"sensor": [{"kind": "depth", "period_s": "10m", "payload_bytes": 24} | trigger]}
    # The packet has 24 bytes of payload, 28 of UDP and IP, and 36 that describe the observation.
    expected_mb = 30 * 144 * 88e-6
    assert monthly_mb(site(device, "leo") | sensors, tmp_path / "leo") == pytest.approx(expected_mb)
    assert monthly_mb(site(device) | CHANNEL | sensors, tmp_path / "sonar") == pytest.approx(expected_mb)


def test_a_device_with_a_satellite_link_counts_only_that_one(tmp_path):
    alone = simulate(site(AWAKE), tmp_path / "a").summary.energy.by_device["buoy"]
    spec = site(AWAKE)
    spec["link"].append({"between": ["float", "buoy"], "profile": "wifi-good", "loss_ratio": 0})
    spec["sensor"][0]["devices"] = "float"
    forwarding = simulate(spec, tmp_path / "b").summary.energy.by_device["buoy"]
    # The name "float" is one byte longer than "buoy".
    assert forwarding.mb_per_month == pytest.approx(alone.mb_per_month + 30 * 24e-6)


def test_the_table_shows_the_monthly_data_of_a_site_on_mains_power(tmp_path):
    result = simulate(site({"devices": "buoy", "profile": "laptop"}), tmp_path / "a")
    assert "monthly data per SIM" in screen_text(result)
    assert "mean monthly data" not in screen_text(result)


def test_the_monthly_data_of_unequal_sims_is_called_a_mean(tmp_path):
    spec = site({"devices": "buoy", "profile": "laptop"})
    spec["link"].append({"between": ["float", "shore"], "profile": "leo", "loss_ratio": 0})
    spec["sensor"].append({"kind": "level", "period_s": "10m", "devices": "float"})
    assert "mean monthly data per SIM" in screen_text(simulate(spec, tmp_path / "a"))
