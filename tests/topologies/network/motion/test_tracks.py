"""Tracks from the spec and from files, as tools save them."""

import gzip

import pytest

from topologies.network.topology import build_topology
from topologies.spec.reader import parse_spec, to_toml
from underlay.errors import InputError

# 0.001 degrees are 111.2 m to the north, and half of that to the east at 60 degrees.
GPX = """<?xml version="1.0"?><gpx xmlns="http://www.topografix.com/GPX/1/1"><wpt lat="1" lon="1"/><trk>
<trkseg><trkpt lat="60" lon="179.9995"><time>2024-06-01T10:00:00Z</time></trkpt></trkseg>
<trkseg><trkpt lat="60.001" lon="-179.9995"><time>2024-06-01T12:00:20.000+02:00</time></trkpt></trkseg>
</trk></gpx>"""
SETDEST = """# made by setdest
$node_(0) set X_ 0.0
$node_(0) set Y_ 0.0
$god_ set-dist 0 1 2
$ns_ at 1.0 "$node_(0) setdest 500.0 0.0 13.9"
$ns_ at 3.0 "$node_(0) setdest 27.8 55.6 20"
"""
SAME_WALK = {
    "plain": "time,device,x,y\n0,cam2,9,9\n0,cam1,0,0\n20,cam1,55.6,111.2\n",
    "spreadsheet": "\ufeffWalk\r\n\r\nt (s);X [m];Y [m]\r\n20;55,6;111,2\r\n0;0;0\r\n;;\r\n",
    "units": "time_ms,x (cm),y (km)\n0,0,0\n20000,5560,0.1112\n",
    "SUMO": "timestep_time;vehicle_id;vehicle_x;vehicle_y\n0.00;v;0;0\n5.00;;;\n20.00;v;55.6;111.2\n",
    "logger without a fix": "Date,Time,Latitude,Longitude,x,y\n2024-06-01,09:59:00,0,0,1,1\n"
    "2024-06-01,10:00:00,60,5,1,1\n2024-06-01,10:00:09,,,1,1\n2024-06-01,10:00:20,60.001,5.001,1,1\n",
    "times of day": "time,x,y\n23:59:50,0,0\n00:00:10,55.6,111.2\n",
    "JSON": '[{"ts":1717236000000,"lat":60,"lng":5}, {"ts": 1717236020000, "lat": 60.001, "lng": 5.001}]',
    "row of units": "time,x,y\n[ms],[cm],km\n0,0,0\n20000,5560,0.1112\n",
    "units and dates": "time,lat,lon\nUTC,°,°\n2024-06-01T10:00:00,60,5\n2024-06-01T10:00:20,60.001,5.001",
    "one empty lat": "time,lat,lon\n0,60,5\n5,,5.3\n20,60.001,5.001\n",
    "GPX across the date line": GPX,
    "GPX with a break": GPX.replace("</trkseg>\n<trkseg>", "</trkseg></trk><trk><trkseg>"),
    "GPX in UTF-16": GPX.encode("utf-16"),
    "compressed GPX": gzip.compress(GPX.encode()),
    "setdest with an interrupted leg": SETDEST,
    "setdest with other variables": SETDEST.replace("$node_(0)", "$n0").replace("$ns_", "$ns"),
}


@pytest.fixture
def tracks(tmp_path):
    def build(track, content="", devices='"cam1"', more=""):
        (tmp_path / "walk").write_bytes(content if isinstance(content, bytes) else content.encode())
        spec = parse_spec(f"{more}\n[[device]]\ndevices = {devices}\ntrack = {track}")
        network = build_topology(parse_spec(to_toml(spec)), tmp_path).network
        return {device.name: device.track for device in network.devices}

    return build


@pytest.mark.parametrize("form", SAME_WALK)
def test_every_form_of_a_file_gives_the_same_walk(tracks, form):
    assert tracks('"walk"', SAME_WALK[form])["cam1"].position_m(10) == pytest.approx((27.8, 55.6), abs=0.01)


@pytest.mark.parametrize(
    ("track", "content", "after_10_s"),
    [
        ("[[0, 0, 0], [20, 8, 4]]", "", (4, 2)),
        ("{ path_m = [[0, 0], [6, 0], [6, 0], [6, 90]], speed_mps = 2, start_s = 1 }", "", (6, 12)),
        ("{ points = [[0, 0, 0], [3, 3, 0]], repeat = true }", "", (2, 0)),
        ('"walk"', '<gpx><rte><rtept lat="0" lon="0"/><rtept lat="1" lon="0"/></rte></gpx>', (0, 13.4)),
        ('{ file = "walk", name = 7, start_s = -5 }', "t,node,x,y\n0,1,5,5\n0,7,0,0\n20,7,20,0", (15, 0)),
        ('{ file = "walk", columns = { time = "1", x = "3", y = "2" } }', "0 0 0\n20 2 4\n", (2, 1)),
    ],
)
def test_the_options_of_a_track(tracks, track, content, after_10_s):
    assert tracks(track, content)["cam1"].position_m(10) == pytest.approx(after_10_s)


def test_numbered_tracks_go_to_the_devices_in_order(tracks):
    by_device = tracks('"walk"', "t,node,x,y\n0,10,1,1\n0,9,2,2", '["cam1", "cam2"]')
    assert (by_device["cam1"].position_m(0), by_device["cam2"].position_m(0)) == ((2, 2), (1, 1))


@pytest.mark.parametrize(
    ("track", "content"),
    [
        ('"walk"', "mote x y\n10 -20.5 5\n9 0 0\n"),
        ('"walk"', "x,y\n-,-\n0,0\n-20.5,5\n"),
        ('"walk"', "Plan\n\nGerät;X;Y\n;km;m\ncam2;-0,0205;5\nhub;1;1\ncam1;0;0\n"),
        ('{ file = "walk", columns = { device = "1", x = "2", y = "3" } }', "2 -20.5 5\n1 0 0\n"),
    ],
)
def test_a_table_without_times_gives_fixed_positions(tracks, track, content):
    by_device = tracks(track, content, '["cam1", "cam2"]')
    assert [by_device[name].points_m for name in ("cam1", "cam2")] == [((0, 0),), ((-20.5, 5),)]


def test_fixed_positions_under_other_names_are_refused(tracks):
    with pytest.raises(InputError, match="'cam02' is not a device"):
        tracks('"walk"', "name,x,y\ncam02,5,0\ncam01,0,0", '["cam1", "cam2"]')


def test_a_tables_first_point_is_the_origin_even_if_no_device_takes_it(tracks):
    by_device = tracks('"walk"', "name,lat,lon\nhub,52,13\ncam1,52.001,13")
    assert by_device["cam1"].position_m(0) == pytest.approx((0, 111.2), abs=0.1)


def test_a_timed_set_is_a_jump_that_ends_the_current_leg(tracks):
    commands = [(0, "set X_ 0"), (0, "set Y_ 0"), (0, "setdest 0 100 1"), (5, "set X_ 400"), (5, "set Z_ 9")]
    commands += [(8, "set X_ 100"), (8, "set Y_ 200"), (8, "setdest 100 300 2")]
    track = tracks('"walk"', "".join(f'$ns_ at {at} "$node_(0) {what}"\n' for at, what in commands))["cam1"]
    for time_s, expected in {4.99: (0, 4.99), 5.01: (400, 5), 7.99: (400, 5), 10: (100, 204)}.items():
        assert track.position_m(time_s) == pytest.approx(expected, abs=1e-3)


def test_geographic_positions_and_files_share_one_origin(tracks):
    by_device = tracks('"walk"', GPX, more='[[device]]\ndevices = "hub"\nposition_deg = [60.001, 179.9995]')
    assert by_device["cam1"].position_m(0) == pytest.approx((0, -111.2), abs=0.01)


def test_random_waypoints_depend_on_seed_and_device_and_never_end(tracks):
    one, again, other = (tracks("{ area_m = [30, 9] }", "", '"cam*"', f"seed = {seed}") for seed in (1, 1, 2))
    assert one["cam2"] != one["cam1"] == again["cam1"] != other["cam1"]
    assert one["cam1"].length_m(1000) == pytest.approx(1340)
    assert all(0 <= x <= 30 and 0 <= y <= 9 for x, y in one["cam1"].points_m)


@pytest.mark.parametrize(
    ("track", "content", "problem"),
    [
        ("{}", "", "exactly one of"),
        ("{ aera_m = [1, 1] }", "", "did you mean 'area_m'"),
        ("{ area_m = [9, 9], speed_mps = [0, 1] }", "", "speed_mps"),
        ("{ points = [[0, 0, 0]], pause_s = 1 }", "", "pause_s does not apply"),
        ("[[5, 0, 0], [5, 1, 0]]", "", "times must ascend"),
        ("[[0, nan, 0]]", "", "expected a number"),
        ("{ points = [[0, 0, 0], [1e-6, 1, 0]], repeat = true }", "", "more than 1,000,000"),
        ('"absent"', "", "absent: cannot be read"),
        ('"walk"', "", "walk: is empty"),
        ('"walk"', "time,x,y\n", "no positions"),
        ('"walk"', "time,a,b\n0,1,2", "neither x and y"),
        ('"walk"', "time,x,y\n0,1,2\n1,left,2", "line 3: x is 'left'"),
        ('"walk"', "time,lat,lon\n0,5231.2,1324.3", "line 2: .* not a latitude"),
        ('"walk"', "time,who,x,y\n0,a,0,0\n0,b,99,0", "two places"),
        ('"walk"', "time,device,x,y\n0,cam2,0,0\n0,cam3,0,0", "no track for cam1"),
        ('"walk"', "time,device,x,y\n0,a,0,0\n0,b,0,0", 'name = "a"'),
        ('"walk"', "Zeit,device,x,y\n0,a,0,0\n9,a,5,0", "same name(?s:.*)time = "),
        ('"walk"', "Zeit,x,y\n0,0,0\n9,5,0", "Zeit(?s:.*)time = "),
        ('"walk"', "x,y\n0,0\n5,0", "has no times"),
        ('"walk"', "name,x,y\ncam1,,0", "line 2: x is missing"),
        ('"walk"', "time,x,y\nmin,m,m\n0,0,0\n1,5,5", "cannot use the unit"),
        ('"walk"', GPX[:-9], "cannot be read as GPX"),
        ('"walk"', "<svg/>", "not GPX"),
        ('"walk"', SETDEST + '$ns_ at $t "$node_(0) setdest 1 2 3"', "line 7"),
        ('"walk"', SETDEST.replace("Y_", "Z_"), "node 0 has no initial position"),
    ],
    ids=lambda text: text[:20],
)
def test_a_bad_track_is_refused_with_its_key(tracks, track, content, problem):
    with pytest.raises(InputError, match=rf"device\[0\]\.track.*{problem}"):
        tracks(track, content)
