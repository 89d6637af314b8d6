"""Sensors replay a user's table."""

import msgspec
import pytest

import birdhouse
from topologies.planning.building import build_experiment
from topologies.planning.sensing.replays import unit_diagnostics
from topologies.spec.reader import parse_spec, to_toml
from underlay.errors import InputError

GARDEN = "Ort;Time;Wärme (°C);Soil\nshed;1717200600;2,5;-999\nshed;1717200000;1,5;30\ncam2;1717200000;7;40\n"


def built(folder, keys="", text=GARDEN):
    (folder / "garden.csv").write_text(text)
    spec = parse_spec(
        f'[[sensor]]\nfile = "garden.csv"\nperiod_s = 1\ndevices = "cam[12]"\ncolumns.device = "Ort"\n{keys}'
    )
    assert parse_spec(to_toml(spec)).sensor == spec.sensor
    return build_experiment(spec, "star", folder)


def replayed(sensor):
    samples = [sensor.track("").sample(k, 1) for k in range(3)]
    return [(sample.t_event - 1717200000, msgspec.msgpack.decode(sample.payload)) for sample in samples]


def test_every_kind_is_replayed_in_the_order_of_time_and_repeats(tmp_path):
    experiment = built(tmp_path)
    replays = {
        (device, source.kind): replayed(source)
        for device, own in experiment.sources.items()
        for source in own
    }
    assert len(replays) == 4
    values = {0: 1.5, 600: 2.5, 1200: 1.5}
    assert replays["cam1", "warme"] == [
        (t_s, {"value": value, "unit": "°C"}) for t_s, value in values.items()
    ]
    assert replays["cam2", "soil"][0] == (0, 40)
    assert [value for _, value in replays["cam1", "soil"]] == [30, 30, 30]
    (note,) = (note for note in experiment.replays[0].diagnostics if note.code == "error-code")
    assert note.file == "garden.csv"
    assert "table.not_missing = [-999]" in note.hint


def test_a_doubtful_number_stops_the_replay_of_its_kind(tmp_path):
    text = GARDEN.replace("-999", "999")
    with pytest.raises(InputError, match=r'table.missing = \["soil=999"\] or table.not_missing'):
        built(tmp_path, text=text)
    assert built(tmp_path, 'kind = "wärme"', text).sources["cam1"]
    (sensor,) = built(tmp_path, 'kind = "soil"\ntable.not_missing = ["soil=999"]', text).sources["cam1"]
    assert [value for _, value in replayed(sensor)] == [30, 999, 30]


def test_a_kind_is_chosen_and_missing_values_are_skipped(tmp_path):
    (sensor,) = built(tmp_path, 'kind = "soil"\ntable.missing = [-1]', GARDEN.replace("-999", "-1")).sources[
        "cam1"
    ]
    assert [value for _, value in replayed(sensor)] == [30, 30, 30]


@pytest.mark.parametrize(
    ("keys", "cause"),
    [
        ('kind = "soyl"', "did you mean 'soil'"),
        ('columns.value = "Soyl"', "did you mean 'Soil'"),
        ('table.time_format = "x"', "`table.time_format`: must be"),
    ],
)
def test_errors_name_the_key(tmp_path, keys, cause):
    with pytest.raises(InputError, match=rf"sensor\[0\].file: garden.csv.*{cause}"):
        built(tmp_path, keys)


@pytest.mark.experiment
@pytest.mark.parametrize(
    ("heading", "label"), [("temperature [°F]", "mean (°F) -->"), ("temperature", "mean -->")]
)
def test_a_chart_has_the_unit_of_the_replayed_file(tmp_path, heading, label):
    (tmp_path / "f.csv").write_text(f"time,{heading}\n1717200000,32\n1717203600,50\n", encoding="utf-8")
    spec = {"duration_s": 14, "warmup_s": 3, "deadline_s": 5, "storage": {"kind": "paxos", "hosts": 3}}
    spec |= {"sensor": [{"file": str(tmp_path / "f.csv"), "period_s": 1}], "job": [{"job": "hourly"}]}
    birdhouse.run(spec, fabric="simulation", out=tmp_path / "run")
    assert label in (tmp_path / "run/job-hourly.svg").read_text(encoding="utf-8")


@pytest.mark.parametrize(
    ("text", "unit"),
    [
        ("time,power (W)\n9,1\n", ""),
        ("time,power (kW)\n9,1\n", ""),
        ("time,kind,value,unit\n9,power,1,VA\n", "VA"),
        ("time,power\n9,1\n", "an unstated unit"),
    ],
)
def test_sensors_that_send_one_kind_in_different_units_are_named(tmp_path, text, unit):
    (tmp_path / "a.csv").write_text("time,power (W)\n9,1\n")
    (tmp_path / "b.csv").write_text(text)
    spec = parse_spec('sensor = [{file = "a.csv", period_s = 1}, {file = "b.csv", period_s = 1}]')
    diagnostics = unit_diagnostics(spec.sensor, build_experiment(spec, "star", tmp_path).replays)
    expected = [("sensor-units-differ", f"power is sent in W by sensor[0] and in {unit} by sensor[1]")]
    assert [(diagnostic.code, diagnostic.message) for diagnostic in diagnostics] == (expected if unit else [])


@pytest.mark.experiment
@pytest.mark.parametrize(("unit", "means"), [("kW", {1000}), ("VA", set())])
def test_a_job_converts_the_units_of_sensors_or_fails(tmp_path, unit, means):
    (tmp_path / "a.csv").write_text("time,power (W)\n9,1000\n")
    (tmp_path / "b.csv").write_text(f"time,power ({unit})\n99,1\n")
    spec = {"duration_s": 14, "warmup_s": 3, "deadline_s": 5, "storage": {"kind": "paxos", "hosts": 3}}
    spec["sensor"] = [{"file": str(tmp_path / name), "period_s": 2} for name in ("a.csv", "b.csv")]
    spec["job"] = [{"job": "hourly", "parameters": {"kind": "power", "by": "kind"}, "on_the_way": True}]
    (job,) = birdhouse.run(spec, fabric="simulation", out=tmp_path / "run", report=False).jobs
    assert {row[job.table.columns.index("mean")] for row in job.table.rows} == means
    assert means or "cannot convert" in job.problem
    assert not means or job.on_the_way.digest == job.rows_digest


def test_a_rate_in_bytes_is_converted_to_bits(tmp_path):
    (tmp_path / "n.csv").write_text("from,to,rate_kBps\nhub,cam1,10\nhub,pond,10\n")
    spec = parse_spec(
        'network = {shape = "file", file = "n.csv"}\nsensor = [{kind = "motion", period_s = 1}]'
    )
    experiment = build_experiment(spec, "star", tmp_path)
    assert min(link.forward.rate_kbps for link in experiment.topology.network.links) == 80
