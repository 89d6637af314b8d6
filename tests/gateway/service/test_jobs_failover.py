"""Three real services run jobs while the first of them is down."""

import json
import shutil
from contextlib import ExitStack, suppress

import pytest

from gateway.api_client import ApiError
from gateway.cluster.client import client_of
from gateway.cluster.config import load
from tests.gateway.service.administration import birdhouse, init_cluster
from tests.gateway.service.served import Served
from tests.waiting import until
from underlay.security.credentials import Role


@pytest.mark.integration
@pytest.mark.slow
def test_jobs_run_while_the_first_machine_is_down(tmp_path):
    admin = init_cluster(tmp_path / "admin")
    last = client_of(admin, Role.ADMIN, at=load(admin).urls[-1])
    readings = [
        {"device": "pond", "kind": "level", "sequence": n, "t_event": n, "payload": n} for n in (3, 4)
    ]

    def send():
        with suppress(ApiError):
            return last.request(
                "POST",
                "/api/v1/observations",
                json.dumps(readings).encode(),
                {"Content-Type": "application/json"},
            )

    def list_jobs():
        listed = json.loads(last.request("GET", "/api/v1/jobs"))
        return listed if listed["jobs"] else None

    with ExitStack() as stack:
        machines = [
            stack.enter_context(Served(shutil.copytree(admin / host, tmp_path / host), "--host", host))
            for host in "abc"
        ]
        for machine in machines:
            machine.until("ready; ")
        until(send, 0.1)
        machines[0].kill()
        query = "select sum(value)::int as total from readings"
        assert birdhouse("job", "sql", query, "--dir", admin, "--format", "csv").split()[:2] == ["total", "7"]
        listed = until(list_jobs)
        assert [job["state"] for job in listed["jobs"]] == ["done"]
        assert "coordinator on a-gateway does not answer" in listed["problem"]
