"""Which requests go to another gateway."""

import msgspec
import pytest

from gateway.api_client import ApiClient, ApiError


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
