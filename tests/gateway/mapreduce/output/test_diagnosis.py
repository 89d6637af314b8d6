"""Diagnostics are about what a job read, and their hints name the right columns."""

import pytest

from gateway.mapreduce.api import job_runs
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.output.diagnosis import diagnose
from tests.gateway.tables.forms import T
from underlay.errors import InputError

pytestmark = pytest.mark.integration


@pytest.fixture
def path(tmp_path):
    return tmp_path / "a.csv"


def hourly(path, header, rows, **parameters):
    path.write_text("\n".join([header, *rows, ""]))
    return job_runs.run(ready_made("hourly", parameters), "local", [path])


@pytest.mark.parametrize("parameter", ["value", "kind"])
@pytest.mark.parametrize(("column", "codes"), [("wind", ["error-code"]), ("co2", [])])
def test_a_job_reports_only_on_the_column_that_it_reads(path, parameter, column, codes):
    rows = [f"{T + n},{n or -999},{n % 2 * 400 + n},{500 + n},{n % 2}" for n in range(30)]
    outcome = hourly(path, "time,wind,light,co2,occupancy", rows, **{parameter: column})
    assert f"value from {column!r};" in outcome.columns
    reported = [
        entry for entry in outcome.diagnostics if entry.severity == "warning" or entry.code == "error-code"
    ]
    assert [entry.code for entry in reported] == codes


def test_names_that_separate_most_rows_are_proposed_without_measurements(path):
    rows = [f"{T + n // 2},{'ab'[n % 2 and n > 1]},{n % 3},{n}" for n in range(60)]
    with pytest.raises(InputError, match=r"one:\n.*'device=antenna'.*\n.*events"):
        hourly(path, "time,antenna,noise,level", rows, value="level")


def test_a_link_is_proposed_with_both_ends(path):
    rows = [f"{T + n // 2},{n // 10},{n % 2},0.{n}" for n in range(40)]
    with pytest.raises(InputError, match=r"device=src\+dst'"):
        hourly(path, "time,src,dst,pdr", rows, value="pdr")


def test_a_field_that_the_store_lacks_gives_one_warning_with_a_remedy(path):
    outcome = hourly(path, "time,temperature,depth", [f"{T},1,"], value="depth")
    (diagnostic,) = diagnose(outcome.source, (), outcome.result)
    assert "--set kind=" in diagnostic.hint
