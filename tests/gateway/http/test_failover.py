"""Which requests go to another gateway."""

import msgspec
import pytest

from gateway.http.client import ApiClient, ApiError
from gateway.mapreduce.engine.messages import JobState
from gateway.mapreduce.executors.deployed import JobApiClient
from gateway.mapreduce.model.errors import JobFailed


@pytest.fixture
def gateways(monkeypatch):
    """Makes a client whose gateways give these answers, without any socket."""

    def make(**answers):
        def send(_, request):
            if isinstance(answer := answers[request.host], Exception):
                raise answer
            return msgspec.json.encode(answer)

        monkeypatch.setattr(ApiClient, "_send", send)
        return ApiClient([f"http://{name}" for name in answers])

    return make


@pytest.mark.parametrize("failure", [ConnectionResetError(), ApiError("busy", 503)])
def test_a_received_request_is_repeated_only_if_that_is_safe(gateways, failure):
    client = gateways(a=failure, b=1)
    with pytest.raises(ApiError):
        client.request("POST", "/")
    assert client.request("POST", "/", repeatable=True) == b"1"
    assert client.request("POST", "/") == b"1"


def test_a_job_is_found_on_any_gateway(gateways):
    unknown, state = ApiError("no such job", 404), JobState("j1", "hourly", "done")
    assert JobApiClient(gateways(a=unknown, b=TimeoutError(), c=state)).job("j1") == state
    with pytest.raises(JobFailed, match="no gateway answers at http://b"):
        JobApiClient(gateways(a=unknown, b=TimeoutError())).job("j1")


def test_the_list_has_the_jobs_of_all_gateways(gateways):
    client = gateways(a={"jobs": ["j1"]}, b=TimeoutError(), c={"jobs": ["j2"]})
    assert JobApiClient(client).jobs() == {"jobs": ["j1", "j2"]}
