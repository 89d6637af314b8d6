"""A DuckDB that crashes on this processor costs only SQL and Parquet. `make vm` tries the real crash."""

import json
import os
import platform
import subprocess
import sys
from pathlib import Path

import pytest

from tests.launcher import MAIN
from underlay import duckdb_guard

pytestmark = [pytest.mark.integration, pytest.mark.linux]

OLD_PROCESSOR = "import underlay.duckdb_guard as guard; guard._is_known_to_suffice = lambda: False; "


@pytest.fixture
def python(tmp_path):
    def run(code, *arguments, **variables):
        command = [sys.executable, "-c", code, *arguments]
        environment = os.environ | variables
        return subprocess.run(
            command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
        )

    return run


@pytest.fixture
def crashing(tmp_path):
    (tmp_path / "duckdb.py").write_text("import signal; signal.raise_signal(signal.SIGILL)")


@pytest.mark.usefixtures("crashing")
def test_doctor_gives_the_reason_whatever_the_processor_claims(python):
    features = json.loads(python(MAIN, "doctor", "--json").stdout)["features"]
    (failed,) = [feature for feature in features if not feature["works"]]
    assert failed["name"] == "SQL and Parquet"
    assert "AVX2" in failed["problem"]


@pytest.mark.usefixtures("crashing")
def test_sql_is_refused_with_the_reason(python, tmp_path):
    (tmp_path / "r.csv").write_text("time,level\n1714521600,1\n")
    done = python(OLD_PROCESSOR + MAIN, "job", "sql", "--input", "r.csv", "SELECT 1")
    assert done.returncode == 2
    assert "AVX2" in done.stderr


@pytest.mark.usefixtures("crashing")
def test_a_parquet_result_is_refused_before_the_job_runs(python, tmp_path):
    (tmp_path / "r.csv").write_text("time,level\n1714521600,1\n")
    job = "Observations().where(lambda record: 1 / 0).key('kind').aggregate(n=Count())"
    (tmp_path / "fails.py").write_text(f"from birdhouse import Count, Observations\njob = {job}")
    done = python(OLD_PROCESSOR + MAIN, "job", "run", "fails.py", "--input=r.csv", "--out=r.parquet")
    assert done.returncode == 2
    assert "AVX2" in done.stderr


@pytest.mark.usefixtures("crashing")
def test_jobs_and_the_service_do_without_it(python):
    code = "from underlay.hosting.preload import preload; preload(['duckdb']); "
    code += "from gateway.tables.database import has_duckdb; print(has_duckdb())"
    assert python(OLD_PROCESSOR + code).stdout == "False\n"


def test_a_duckdb_that_runs_on_an_old_processor_is_used(python):
    assert (
        python(OLD_PROCESSOR + "import duckdb; print(duckdb.sql('SELECT 7').fetchall())").stdout == "[(7,)]\n"
    )


def test_the_processors_features_agree_with_the_kernels_list():
    flags = set(Path("/proc/cpuinfo").read_text().split())
    suffices = platform.machine() != "x86_64" or {"avx2", "bmi2"} <= flags
    assert duckdb_guard._is_known_to_suffice() == suffices


@pytest.mark.parametrize("feature", ["AVX2", "BMI2"])
def test_each_missing_feature_calls_for_a_trial(python, feature):
    code = "import underlay.duckdb_guard as guard; print(guard._is_known_to_suffice())"
    done = python(code, GLIBC_TUNABLES=f"glibc.cpu.hwcaps=-{feature}")
    assert done.stdout.strip() == str(platform.machine() != "x86_64")
