"""Channels with `signal`: their pairs, what `check` says, and what a run and its report show."""

from itertools import pairwise

import pytest

import topologies
from topologies.network.motion.signals import signal_model
from topologies.network.topology import build_topology
from topologies.spec.reader import parse_spec
from topologies.spec.tables.motion import SignalSettings
from underlay.errors import InputError

SPEC = """
duration_s = 100
deadline_s = 5
architectures = ["star"]
network = { shape = "star", birdhouses = 2, sink_at = ["hub", "cam2"] }
channel = [{ name = "air", profile = "wifi-good", members = ["hub", "cam*"], signal.tx_power_dbm = 12 }]
device = [
  { devices = "hub", position_m = [0, 0] },
  { devices = "cam2", position_m = [-90, 0] },
  { devices = "cam1", track = [[0, 20, 0], [20, 180, 0], [40, 20, 0]] },
]
"""
"""The range is 100 m, which cam1 exceeds from 10 to 30 s."""


def diagnostics_by_code(spec, settings):
    return {note.code: note for note in topologies.check(spec, settings=settings).diagnostics}


@pytest.fixture
def spec(tmp_path):
    (tmp_path / "walk.toml").write_text(SPEC)
    return tmp_path / "walk.toml"


@pytest.mark.parametrize("profile", ["wifi-good", "802.15.4", "ble", "lora-sf7", "lora-sf12"])
def test_further_is_never_faster_or_safer(profile):
    model = signal_model(SignalSettings(), profile, "signal")
    signals = [model.mean_dbm(model.range_m * n / 500) for n in range(1001)]
    for near, far in pairwise(signals):
        assert model.rate_ratio(near) >= model.rate_ratio(far) > 0
        assert model.loss_ratio(near) <= model.loss_ratio(far)
    assert [model.loss_ratio(signal, 2) for signal in signals[::500]] == pytest.approx([0, 0.19, 1])


def test_only_pairs_that_come_in_range_are_neighbours():
    assert build_topology(parse_spec(SPEC)).network.channels[0].pairs == (("hub", "cam1"), ("hub", "cam2"))


def test_check_tells_the_range_the_way_and_the_time_out_of_range(spec):
    checked = topologies.check(spec)
    assert checked.motion == (
        "air reaches 100 m, and is slower beyond 24 m",
        "cam1 moves 320 m, from [20, 0] to [20, 0]",
    )
    gap = diagnostics_by_code(spec, {})["out-of-range"]
    assert (gap.subjects, round(gap.magnitude * 100)) == (("cam1",), 20)
    private = {"channel": [], "links.radio.shared": False}
    assert diagnostics_by_code(spec, private)["unused-key"].key.endswith(".track")


def test_a_walker_who_meets_nobody_is_a_warning_and_delivers_nothing(spec, tmp_path):
    settings = {"device.2.track": {"area_m": [1e5, 1e5]}}
    assert diagnostics_by_code(spec, settings)["never-in-range"].subjects == ("cam1",)
    run = topologies.run(spec, fabric="simulation", settings=settings, out=tmp_path / "out", report=False)
    assert run.summary.row["delivery_ratio_ever"] == pytest.approx(0.5, abs=0.05)


def test_check_warns_of_a_walker_with_a_link(spec):
    assert diagnostics_by_code(spec, {"network.sink_at": ["hub", "cam1"]})["motion-ignored"].subjects == (
        "cam1-sink",
    )


@pytest.mark.parametrize(("factor", "warned"), [(7, True), (11, False)])
def test_check_knows_the_range_of_a_lower_spreading_factor(spec, factor, warned):
    settings = {
        "device.2.track": [[0, 300, 0]],
        "channel.0.profile": "lora-sf12",
        "channel.0.signal.exponent": 2.08,
        "channel.0.spreading_factors": {"cam1": factor},
    }
    gap = diagnostics_by_code(spec, settings).get("never-in-range")
    assert (gap is not None and gap.subjects == ("cam1",)) == warned


def test_a_run_is_silent_out_of_range_and_its_report_draws_the_way(spec, tmp_path):
    run = topologies.run(spec, fabric="simulation", out=tmp_path / "out")
    times_s = [r["t"] for r in run.trace() if r["event"] == "delivered" and "cam1:" in str(r)]
    assert min(times_s) < 10 < 30 < max(times_s)
    assert not [time_s for time_s in times_s if 16 < time_s < 24]
    hub, cam1, _ = run.manifest.ways
    assert (hub.range_m, cam1.points[1], min(cam1.margins_db)) == (100, (20, 180, 0), -7.7)
    section = (run.folder / "report.html").read_text().partition('id="motion"')[2].partition("</details>")[0]
    assert section.count(">cam1<") == 2


@pytest.mark.parametrize(
    ("key", "value", "problem"),
    [
        ("device.0.devices", "cam2", "needs the position of hub"),
        ("channel.0.profile", "geo", "give sensitivity_dbm, reference_loss_db, exponent"),
        ("channel.0.signal.rates", [[0, 1], [5, 0.5]], "rates must ascend"),
        ("links.radio.signal", {}, "shared = true"),
    ],
)
def test_an_impossible_channel_is_refused(key, value, problem):
    with pytest.raises(InputError, match=problem):
        build_topology(parse_spec(SPEC, [(key, value)]))


def test_check_warns_of_a_track_that_rests_until_after_the_run(spec):
    track = [[0, 20, 0], [9000, 20, 0], [9100, 50, 0]]
    warning = diagnostics_by_code(spec, {"device.2.track": track})["motion-ignored"]
    assert "does not move during the run" in warning.message
