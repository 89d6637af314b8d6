"""An unfinished job in the log of an earlier release gives the result that it gives if submitted today."""

import json
import sys

import msgspec
import pytest

from gateway.mapreduce import JobSource
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from tests.compat.interface import RELEASED
from tests.compat.job_sources import FILE, source_of_object

pytestmark = pytest.mark.integration

STORED = msgspec.json.decode((RELEASED / "2460824e" / FILE).read_bytes(), type=dict[str, JobSource])
MAY_S = 1_714_521_600


@pytest.fixture
def export(tmp_path):
    path = tmp_path / "export.jsonl"
    with path.open("w") as file:
        for n in range(60):
            kind = ("temperature", "humidity", "motion", "wind_direction", "temperature")[n % 5]
            head = {"device": f"d{n % 2}", "sequence": n, "kind": kind, "t_event": MAY_S + 200 * n}
            print(json.dumps(head | {"payload": {"value": n, "site": f"s{n % 3}"}}), file=file)
    return path


@pytest.mark.parametrize("name", STORED)
def test_a_job_of_0_11_0_gives_the_result_of_a_new_one(export, name):
    stored = STORED[name]
    if name.startswith("object/"):
        if stored.parameters["python"] != "{}.{}".format(*sys.version_info):
            pytest.skip("a pickled function loads only in its own version of Python")
        new = source_of_object(name.removeprefix("object/"))
    else:
        new = ready_made(name)
    then, now = (run_local(source, [export]).table() for source in (stored, new))
    assert now.rows
    assert then == now
