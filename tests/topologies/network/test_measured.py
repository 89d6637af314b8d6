"""Site surveys and K7 traces as the links of a network."""

import gzip
from collections import Counter

import pytest

import birdhouse
from bench.validation_grenoble import replayed
from topologies.network.topology import build_topology
from topologies.spec.reader import load_spec
from underlay.access.air import Transmission
from underlay.access.measured_air import MeasuredAir
from underlay.errors import InputError
from underlay.links.measured import Series
from underlay.radio.access_rules import Access

PDR = "sender,receiver,pdr\ncam1,hub,0.2\nhub,cam1,1\n"
LOSS = "source,target,packetloss\nhub,cam1,0.0\ncam1,hub,0.8\n"
K7 = """{"location": "lab", "channels": [11, 12], "node_count": 3}
datetime,src,dst,channel,mean_rssi,pdr,tx_count
2020-01-01T00:00:00.0,0,1,11,-70,0.9,100
2020-01-01T00:00:07.0,0,2,11,-80,0.6,100
2020-01-01T00:00:11.0,1,0,11,-71,0.8,100
2020-01-01T00:05:00.0,1,2,12,-60,1.0,100
2020-01-01T05:00:00.0,0,1,11,-75,0.3,100
"""


def spec_file(folder, table, radio="shared = true", survey="", more="", duration_s=200):
    (folder / "links.csv").write_text(table)
    (folder / "spec.toml").write_text(f"""
duration_s = {duration_s}
warmup_s = 0
deadline_s = 1
architectures = ["unconfirmed"]
network = {{ shape = "file", file = "links.csv", survey = {{ {survey} }}, sink_at = ["hub"] }}
links.radio = {{ profile = "802.15.4-6lowpan", {radio} }}
sensor = [{{ kind = "temperature", period_s = 0.2, devices = "*1" }}]
{more}
""")
    return folder / "spec.toml"


def topology(folder, table, **keys):
    return build_topology(load_spec(spec_file(folder, table, **keys)), folder)


def ratios(folder, table, **keys):
    return {(a, b): link.delivery_ratios for a, b, link in topology(folder, table, **keys).network.measured}


def run(folder, table, fabric="simulation", **keys):
    return birdhouse.run(spec_file(folder, table, **keys), fabric=fabric, out=folder / "run", report=False)


@pytest.mark.experiment
@pytest.mark.parametrize(
    ("table", "radio", "expected"),
    [
        (LOSS, "shared = true, retries = 0", 0.2),
        (LOSS, "shared = true", 1 - 0.8**4),
        (LOSS, "shared = false", 0.2),
        (PDR, "shared = true, access = 'queue'", 0.2),
        (PDR, "shared = true, access = 'aloha'", 0.2),
        (PDR, "shared = false", 1 - 0.8**4),
        (PDR, "retries = 1", 1 - 0.8**2),
        (PDR, "shared = true, loss_ratio = 0", 1.0),
        (PDR, "loss_ratio = 0", 1.0),
        ("src,dst,rssi\ncam1,hub,-95\n", "shared = true, retries = 0", 0.9),
    ],
)
def test_delivery_follows_the_survey_and_the_retries(tmp_path, table, radio, expected):
    result = run(tmp_path, table, radio=radio)
    error = (expected * (1 - expected) / 990) ** 0.5
    assert result.summary.delivery.ratio == pytest.approx(expected, abs=3 * error)
    assert "file-value-ignored" not in [diagnostic.code for diagnostic in result.diagnostics]


@pytest.mark.experiment
def test_a_one_way_link_delivers_but_uses_all_retries(tmp_path):
    result = run(tmp_path, "src,dst,pdr\ncam1,hub,1\n", survey="one_way = true", duration_s=10)
    counts = Counter()
    for record in result.trace():
        if record["event"] == "access-usage":
            counts.update({key: record.get(key, 0) for key in ("packets", "retries")})
    assert result.summary.delivery.ratio == 1
    assert counts["retries"] == 3 * counts["packets"] > 0


def detour(fails_s):
    return f"time_s,src,dst,pdr\n0,cam1,hub,1\n0,cam1,cam2,1\n0,cam2,hub,1\n{fails_s},cam1,hub,0\n"


@pytest.mark.experiment
@pytest.mark.parametrize("radio", ["shared = true", "shared = true, access = 'queue'", "shared = false"])
@pytest.mark.parametrize(("metric", "lost_s"), [("signal", 4), ("nominal", 10)])
def test_routes_leave_a_failing_link_after_the_repair_time(tmp_path, radio, metric, lost_s):
    more = f"route_metric = '{metric}'\nroute_convergence_s = 4"
    result = run(tmp_path, detour(10), radio=radio, more=more, duration_s=21)
    assert result.summary.delivery.ratio == pytest.approx(1 - lost_s / 20, abs=0.011)


@pytest.mark.experiment
def test_routes_avoid_a_link_without_acknowledgements(tmp_path):
    table = "src,dst,pdr\ncam1,hub,0.6\nhub,cam1,0\ncam1,cam2,1\ncam2,hub,1\n"
    assert run(tmp_path, table).summary.delivery.ratio == 1


@pytest.mark.emulation
@pytest.mark.slow
@pytest.mark.patient
def test_mininet_replays_a_link_and_a_channel_and_follows_them_with_its_routes(tmp_path):
    table = detour(2) + "4,cam2,hub,0\n"
    more = "route_convergence_s = 1\nlink = [{ between = ['cam2', 'hub'], delay_ms = 1 }]"
    # On a busy machine, automatic dilation may repeat the run for ten minutes. No time is measured here.
    more += "\nfabric.dilation = 1"
    result = run(tmp_path, table, "mininet", more=more, duration_s=7)
    losing = {r["link"] for r in result.trace() if r["event"] == "link-usage" and r.get("lost")}
    assert losing == {"radio", "cam2-hub"}


@pytest.mark.parametrize(
    ("survey", "to_1", "to_2"),
    [("", (0.9, 0.3), (0.6, 0)), (", round_s = 0", (0.9, 0.3), (0.6,)), (", start_s = 18000", (0.3,), (0,))],
)
def test_k7_gives_one_channel_in_rounds(tmp_path, survey, to_1, to_2):
    by_pair = ratios(tmp_path, K7, survey=f"channel = 11{survey}", duration_s=20_000)
    assert by_pair == {("0", "1"): to_1, ("0", "2"): to_2, ("1", "0"): (0.8,), ("2", "0"): (0,)}


def test_a_device_that_only_receives_is_reported(tmp_path):
    diagnostics = topology(tmp_path, K7, survey="channel = 11").diagnostics
    assert [note.subjects for note in diagnostics if note.code == "never-in-range"] == [("2",)]


@pytest.mark.experiment
def test_the_benchmark_replays_a_trace_within_sampling_error(tmp_path):
    (tmp_path / "lab.k7.gz").write_bytes(gzip.compress(K7.encode()))
    links = replayed(tmp_path / "lab.k7.gz")
    assert [link.measured_ratio for link in links] == pytest.approx([0.6, 0.3, 0.8, 0])
    assert all(link.within(3) for link in links)


@pytest.mark.parametrize("column", ["pdr", "packetloss"])
@pytest.mark.parametrize(("survey", "back"), [("", 0), ("one_way = false", 0.5)])
def test_a_missing_direction_of_a_two_way_survey(tmp_path, column, survey, back):
    hops = ["cam1,hub", "hub,cam1", "cam2,hub", "hub,cam2", "cam3,hub"]
    table = f"src,dst,{column}\n" + "".join(f"{hop},0.5\n" for hop in hops)
    assert ratios(tmp_path, table, survey=survey)["hub", "cam3"] == (back,)


def test_repeated_rows_of_a_spreadsheet_are_averaged(tmp_path):
    table = "From;To;PDR (%)\ncam1;hub;12,5\ncam1;hub;37,5\n"
    assert ratios(tmp_path, table) == {("cam1", "hub"): (0.25,), ("hub", "cam1"): (0.25,)}


@pytest.mark.parametrize(
    ("column", "first", "second"),
    [("time_ms", 0, 135_000), ("Time (min)", 1, 3.25), ("date", 45000, 45000.0015625)],
)
def test_times_in_other_units(tmp_path, column, first, second):
    table = f"{column},src,dst,pdr\n{second},cam1,hub,0\n{first},cam1,hub,1\n"
    assert topology(tmp_path, table).network.measured[0][2].times_s == (0, 135)


def test_an_explicit_channel_has_only_the_surveyed_pairs(tmp_path):
    more = "channel = [{ name = 'air', profile = '802.15.4', members = ['hub', 'cam*'] }]"
    (channel,) = topology(tmp_path, PDR + "cam2,hub,1\n", more=more).network.channels
    assert (len(channel.pairs), len(channel.measured)) == (2, 4)


@pytest.mark.parametrize(
    ("ratio", "signal_dbm", "collides"), [(1, -70, True), (1, -80, False), (1, None, True), (0, None, False)]
)
def test_only_an_audible_and_strong_interferer_destroys_a_frame(ratio, signal_dbm, collides):
    hops = ("a", "b", Series((0,), (1,), (-70,))), ("c", "b", Series((0,), (ratio,), (signal_dbm,)))
    air = MeasuredAir(Access(capture_db=3), hops)
    frame, other = (Transmission(sender, frozenset("b"), 0, 1) for sender in "ac")
    air.begin(frame)
    air.begin(other)
    assert (air.collides(frame, "b"), air.senses("b", other)) == (collides, bool(ratio))


@pytest.mark.parametrize(
    ("table", "survey", "message"),
    [
        (K7, "", "has 2 channels"),
        (K7, "channel = 13", "no channel 13"),
        (K7, "channel = 11, start_s = 1e6", "last measurement is at 18,000 s"),
        ("src,dst\ncam1,hub\n", "channel = 11", "no measurements"),
        ("src,dst,pdr\ncam1,hub,85\n", "", "line 2: pdr.*pdr_percent"),
        ("src,dst,rssi\ncam1,hub,70\n", "", "line 2: rssi.*dBm"),
        ("time,src,dst,pdr\n01/02/2024,cam1,hub,1\n", "", "line 2: time.*ISO 8601"),
        ("time,src,dst,pdr\n,cam1,hub,1\n", "", "line 2 has no time"),
        ("src,dst,pdr,prr\ncam1,hub,1,1\n", "", "both give"),
    ],
)
def test_bad_input_is_refused(tmp_path, table, survey, message):
    with pytest.raises(InputError, match=message):
        topology(tmp_path, table, survey=survey)
