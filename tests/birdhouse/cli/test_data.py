"""A user's table on the command line."""

import json
import shlex
from pathlib import Path

import pytest

from gateway.mapreduce.api import job_runs
from gateway.tables.options import TableOptions
from tests.gateway.tables.diagnosed import text_of
from tests.launcher import invoke
from topologies.planning.sensing.replays import load_replay
from topologies.spec.model import SensorSettings
from underlay.errors import InputError

pytestmark = pytest.mark.integration

EXPORT = (
    "Garten\r\n\r\nZeit;Außen (°C)\r\n15.06.2024 12:00;12,5\r\n15.06.2024 12:10;13,5\r\n"
    "15.06.2024 12:20;-999\r\n15.06.2024 15:00;20\r\nSumme;46\r\n"
)


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("garden.csv").write_bytes(EXPORT.encode("cp1252"))


def birdhouse(command):
    result = invoke(shlex.split(command), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.stdout


def test_look_says_what_was_understood():
    report = json.loads(birdhouse("data look garden.csv --json"))
    assert report["columns"][1] == {"name": "Außen (°C)", "meaning": "kind außen", "type": "number, °C"}
    assert [(series["step_s"], series["gaps"], series["longest_gap_s"]) for series in report["series"]] == [
        (600, 1, 10200)
    ]
    assert report["examples"][0].startswith("garden.csv line 8: the time 'Summe'")
    assert [diagnostic["code"] for diagnostic in report["diagnostics"]] == [
        "encoding-guessed",
        "utc-assumed",
        "error-code",
    ]
    for option in ("--encoding", "--timezone", "--not-missing=-999"):
        assert option in " ".join(report["warnings"])


def test_the_command_that_look_suggests_gives_hourly_means_and_a_plot():
    command = birdhouse("data look garden.csv --missing -999 --timezone +02:00").split("birdhouse ")[-1]
    first = json.loads(birdhouse(f"{command} --format jsonl").splitlines()[0])
    assert (first["window"], first["n"], first["mean"]) == ("2024-06-15T12:00:00+02:00", 2, 13)
    assert Path("hourly.png").read_bytes().startswith(b"\x89PNG")


def test_look_decodes_the_payloads_of_a_gateway_export():
    row = {
        "device": "a",
        "sequence": 0,
        "kind": "temperature",
        "t_event": 1,
        "payload": {"h": 390, "u": "Cel"},
    }
    Path("a.ndjson").write_text(json.dumps(row))
    assert json.loads(birdhouse("data look a.ndjson --timezone UTC --json"))["series"][0]["most"] == 3.9


def test_flags_override_the_options_of_a_job_file():
    Path("low.py").write_text(
        "from gateway.tables.options import TableOptions\nfrom gateway.mapreduce import Job\n"
        "table = TableOptions(columns={'air': 'Außen'}, missing=[-999], device='a')\n"
        "job = Job(lambda r: [(r.device + r.kind, r.value)], lambda _, values: min(values), table=table)\n"
    )
    assert "bair,12.5" in birdhouse("job run low.py --input garden.csv --device b --format csv")


def test_a_file_that_fails_in_a_task_is_invalid_input():
    Path("a.csv").write_text("time,temperature\n" + "1,1\n" * 200 + "x,1\n" * 101)
    with pytest.raises(InputError, match=r"a\.csv line 202"):
        job_runs.run(job_runs.source_of("hourly"), "local", [Path("a.csv")])


def test_a_job_warns_of_doubtful_cells_far_into_a_file():
    rows = f"{'a' * 200},temperature,45000,1\n" * 10_000 + "a,Temperature,45001,1\na,temperature,45001,-999\n"
    Path("a.csv").write_text("device,kind,t_event,value\n" + rows)
    outcome = job_runs.run(job_runs.source_of("hourly"), "local", [Path("a.csv")])
    assert "--not-missing=-999" in text_of(outcome, "error-code")
    assert "'Temperature' and 'temperature'" in text_of(outcome, "similar-names")
    assert "--time-format excel" in text_of(outcome, "ambiguous-time")


def test_a_saved_schema_serves_commands_job_files_and_sensors():
    Path("own").mkdir()
    options = "--missing -999 --timezone +02:00 --columns temperature=2"
    birdhouse(f"data look garden.csv {options} --save-schema own/s.toml")
    hourly = "job run hourly --input garden.csv --format csv"
    assert birdhouse(f"{hourly} --schema own/s.toml") == birdhouse(f"{hourly} {options}")
    assert "exists already" in invoke("data look garden.csv --save-schema own/s.toml").output

    Path("own/low.py").write_text(
        "from gateway.mapreduce import Job, TableOptions\n"
        "job = Job(lambda r: [(r.kind, r.value)], lambda _, v: min(v), table=TableOptions(schema='s.toml'))\n"
    )
    source = job_runs.source_of("own/low.py")
    sensor = SensorSettings(period_s=1, file="../garden.csv", table=TableOptions(schema="s.toml"))
    (series,) = load_replay(sensor, "sensor[0]", Path("own")).series["temperature"]
    Path("own/s.toml").unlink()  # its content has travelled
    assert "temperature,12.5" in job_runs.run(source, "local", [Path("garden.csv")]).result.table().csv()
    assert [value for _, value in series.recording.points("temperature", "garden")] == [12.5, 13.5, 20]


def test_look_counts_the_events_of_a_folder():
    Path("logs").mkdir()
    for name, rows in ("a", 2), ("b", 1), ("c", 0):
        Path(f"logs/{name}.csv").write_text("time,species\n" + "2025-04-01T05:00Z,wren\n" * rows)
    report = json.loads(birdhouse("data look logs --json"))
    assert [(len(group["files"]), group["schema"]["shape"]) for group in report["schemas"]] == [(3, "events")]
    assert (report["events"]["fields"][0]["frequent"], report["warnings"]) == ([["wren", 3]], [])
    assert "events: 3 from 2 devices" in birdhouse("data look 'logs/*.csv'")
