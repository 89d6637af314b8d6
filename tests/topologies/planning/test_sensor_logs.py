"""Sensors with `trigger = "file"` send each row of a log once, at its own time and with its size."""

import pytest

import birdhouse
from edge.sensors.sensor import Sensors
from topologies.checks.diagnose import diagnose
from topologies.planning.building import build_experiment
from topologies.planning.run_schedule import schedule_of
from topologies.spec.reader import parse_spec, to_toml
from underlay.errors import InputError

ORIGIN_S = 1_900_000_000
PICTURES = '{ kind = "photograph", trigger = "file", file = "log.csv" }'
ALARMS = '{ kind = "alarm", trigger = "file", file = "alarms.csv" }'


def write(folder, rows, name="log.csv", header="time,device,bytes"):
    lines = [",".join(map(str, (ORIGIN_S + t_s, *cells))) for t_s, *cells in rows]
    (folder / name).write_text("\n".join([header, *lines]) + "\n")


def spec_file(folder, *lines, sensors=PICTURES, cameras=1):
    network = f'network = {{ shape = "star", birdhouses = {cameras}, relays = 0 }}'
    path = folder / "site.toml"
    path.write_text("\n".join([network, f"sensor = [{sensors}]", *lines]))
    return path


def plan(folder, *lines, fabric=None, **keys):
    path = spec_file(folder, *lines, **keys)
    return build_experiment(parse_spec(path.read_text(), file=path, fabric=fabric), "star", folder)


def sent(experiment, device="cam1"):
    observations = Sensors(experiment.sources[device]).observations(device)
    return [(observation.t_event - ORIGIN_S, len(observation.payload)) for observation in observations]


def messages(experiment):
    found = {one.code: one.message for one in diagnose(experiment) if one.severity != "assumption"}
    del found["single-point-of-failure"]
    return found


def test_sends_every_row_once_in_the_window_of_a_default_run(tmp_path):
    write(tmp_path, [(9000, "a", 1), (0, "a", 2000), (0, "a", 2000), (1.5, "a", 30)])
    experiment = plan(tmp_path)
    assert sent(experiment) == [(0, 2000), (0, 2000), (1.5, 30), (9000, 1)]
    assert [t_s for t_s, _ in schedule_of(experiment).due["cam1"]] == [5, 5, 6.5, 9005]
    assert experiment.spec.counted_s == (5, 9006)
    assert messages(experiment) == {}


def test_the_default_length_covers_the_deadline_of_a_log(tmp_path):
    write(tmp_path, [(0, "a", 1), (500, "a", 1)])
    assert sent(plan(tmp_path, sensors=PICTURES.replace(" }", ", deadline_s = 900 }"))) == [(0, 1), (500, 1)]


@pytest.mark.parametrize("drift_ppm", [-200, 200])
def test_a_wrong_clock_moves_no_row(tmp_path, drift_ppm):
    write(tmp_path, [(0, "a", 9), (1e6, "a", 9)])
    experiment = plan(
        tmp_path, f'device = [{{ devices = "cam1", drift_ppm = {drift_ppm}, clock_offset_s = 70 }}]'
    )
    assert [t_s for t_s, _ in schedule_of(experiment).due["cam1"]] == [5, 1e6 + 5]


def test_logs_share_their_origin_and_their_cameras(tmp_path):
    write(tmp_path, [(10, "north", 500), (20, "south", 600)])
    write(tmp_path, [(0, "south", 7)], "alarms.csv")
    due = schedule_of(plan(tmp_path, sensors=f"{PICTURES}, {ALARMS}", cameras=2)).due
    assert due == {"cam1": [(15, "photograph")], "cam2": [(5, "alarm"), (25, "photograph")]}


def test_assigns_cameras_by_name_and_reports_spare_and_shared_ones(tmp_path):
    write(tmp_path, [(0, "cam2", 2), (1, "oak", 1)])
    three = plan(tmp_path, cameras=3)
    assert [sent(three, f"cam{n}") for n in (1, 2, 3)] == [[(1, 1)], [(0, 2)], [(1, 1)]]
    assert list(messages(three)) == ["log-repeated"]
    assert list(messages(plan(tmp_path))) == ["series-unused"]


def test_a_column_of_kinds_selects_the_rows(tmp_path):
    write(tmp_path, [(0, "a", "alarm", 7), (1, "a", "photograph", 900)], header="time,device,kind,bytes")
    experiment = plan(tmp_path)
    assert sent(experiment) == [(1, 900)]
    assert list(messages(experiment).values()) == ["no sensor replays the rows of alarm"]


def test_reads_the_media_table_of_camtrap_dp(tmp_path):
    header = (
        "mediaID,deploymentID,captureMethod,timestamp,filePath,filePublic,fileName,fileMediatype,favorite"
    )
    rows = [
        f"m{n},d1,activityDetection,2030-03-17T18:46:4{second}+01:00,media/{n}.jpg,true,{n}.jpg,image/jpeg,"
        for n, second in enumerate((0, 3, 3))
    ]
    (tmp_path / "log.csv").write_text("\n".join([header, *rows]) + "\n")
    experiment = plan(tmp_path, sensors=PICTURES.replace(" }", ", payload_bytes = 800 }"))
    assert sent(experiment) == [(0, 800), (3, 800), (3, 800)]
    assert messages(experiment) == {}


@pytest.mark.parametrize(
    ("heading", "cell", "size_bytes"),
    [
        ("size", 12, 12),
        ("Size (kB)", 1.5, 1500),
        ("Size K B", 1.5, 1500),
        ("fileSizeMB", 2, 2_000_000),
        ("KiB", 2, 2048),
        ("size", "3 kB", 3000),
    ],
)
def test_applies_a_stated_unit(tmp_path, heading, cell, size_bytes):
    write(tmp_path, [(0, "a", cell)], header=f"time,device,{heading}")
    assert sent(plan(tmp_path)) == [(0, size_bytes)]


@pytest.mark.parametrize(
    ("heading", "cell", "problem"),
    [
        ("bytes", 0, "line 3: 0 bytes is out of range"),
        ("MB", 9000, "line 3: 9,000,000,000 bytes is out of range"),
        ("bytes", "", "line 3: the size '' is not a number"),
        ("size", 1.5, "line 3: the size 1.5 is no whole number of bytes"),
        ("size_kbit", 8, "line 2: the size '1' is not a number of bytes"),
        ("group_size", 3, "cannot tell which"),
    ],
)
def test_refuses_a_bad_size(tmp_path, heading, cell, problem):
    write(tmp_path, [(0, "a", 1), (1, "a", cell)], header=f"time,device,{heading}")
    with pytest.raises(InputError, match=f"log.csv: {problem}"):
        plan(tmp_path)


@pytest.mark.parametrize("key", ["jitter_s = 1", "daylight_only = true", 'pictures = "large"', 'unit = "kB"'])
def test_refuses_keys_that_would_change_the_rows(tmp_path, key):
    write(tmp_path, [(0, "a", 1)])
    with pytest.raises(InputError, match="a log has its own times and sizes"):
        plan(tmp_path, sensors=PICTURES.replace(" }", f", {key} }}"))


def test_refuses_a_time_lapse(tmp_path):
    write(tmp_path, [(0, "a", 1)])
    with pytest.raises(InputError, match="at its own speed"):
        plan(tmp_path, "replay_speed = 60")


@pytest.mark.parametrize(("fabric", "span_s"), [("simulation", 2e8), ("mininet", 600)])
def test_a_log_beyond_the_limit_needs_a_stated_length(tmp_path, fabric, span_s):
    write(tmp_path, [(0, "a", 1), (span_s, "a", 1)])
    with pytest.raises(InputError, match="duration_s: the log needs"):
        plan(tmp_path, fabric=fabric)
    found = messages(plan(tmp_path, "duration_s = 100", fabric=fabric))
    assert found["log-truncated"].startswith("1 of 2 rows are due after")


def test_a_loaded_spec_opens_without_its_log(tmp_path):
    write(tmp_path, [(0, "a", 1), (500, "a", 1)])
    spec = plan(tmp_path).spec
    (tmp_path / "log.csv").unlink()
    assert parse_spec(to_toml(spec), folder=tmp_path) == spec


@pytest.mark.parametrize("architecture", ["star", "caching", "gossip"])
@pytest.mark.parametrize(("queue_bytes", "overflows"), [(100_000, True), (220_000, False)])
def test_warns_of_a_burst_exactly_if_the_run_loses_pictures(tmp_path, architecture, queue_bytes, overflows):
    """Twenty pictures of 10 kB come within two seconds, in which the link carries two or three."""
    write(tmp_path, [(n / 10, "a", 10_000) for n in range(20)])
    lines = (
        'links.radio = { profile = "ideal", rate_kbps = 100 }',
        f'device = [{{ devices = "cam1", queue_bytes = {queue_bytes} }}]',
    )
    assert ("burst-exceeds-queue" in messages(plan(tmp_path, *lines))) == overflows
    result = birdhouse.run(
        spec_file(tmp_path, *lines), architecture, fabric="simulation", out=tmp_path / "run"
    )
    assert (result.summary.delivery.ratio < 1) == overflows


def test_the_default_queue_holds_a_burst_that_leaves_at_the_rate_of_the_link(tmp_path):
    """Picture n of a burst waits for n + 1 transmissions of 0.2 s. Headers add about 4 %."""
    write(tmp_path, [(0, "a", 250_000)] * 19)
    path = spec_file(tmp_path, 'links.radio = { profile = "ideal", rate_kbps = 10_000, delay_ms = 0.1 }')
    delivery = birdhouse.run(path, "star", fabric="simulation", out=tmp_path / "run").summary.delivery
    assert delivery.ratio == 1
    assert delivery.p50_s == pytest.approx(10 * 0.2 * 1.04, rel=0.03)


@pytest.mark.parametrize(("deadline_s", "is_overloaded"), [(300, False), (20, True)])
def test_a_log_that_ends_in_a_burst_is_no_overload_if_that_drains(tmp_path, deadline_s, is_overloaded):
    """The pictures come within 29 s, and need 62 s."""
    write(tmp_path, [(t_s, "a", 100_000) for t_s in range(30)])
    path = spec_file(
        tmp_path,
        f"deadline_s = {deadline_s}\nduration_s = {35 + deadline_s}",
        'links.radio = { profile = "ideal", rate_kbps = 400 }',
    )
    verdict = birdhouse.run(path, "star", fabric="simulation", out=tmp_path / "run").summary.verdict
    assert bool(verdict.overload) == is_overloaded


def test_a_sleeper_whose_bursts_fill_its_batches_gets_no_warning(tmp_path):
    write(tmp_path, [(start_s + n, "a", 2000) for start_s in (0, 3000) for n in range(4)])
    assert "sleep-delay" not in messages(plan(tmp_path, 'device = [{ devices = "cam1", sleep.batch = 4 }]'))
