"""Commands find a service by its folder."""

import pytest

from birdhouse.cli.tokens import DEFAULT_URL, api_client
from gateway.cluster.config import DEFAULT_FOLDER
from gateway.cluster.folder import ensure_local, open_machine
from gateway.ingest.http.server import HttpBinding, HttpConfig
from tests.ports import free_port
from tests.underlay.security.ports import IP, running
from underlay.errors import InputError
from underlay.security.access import Access
from underlay.security.credentials import Credentials, Role


def test_a_local_service_is_found_and_verified(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert api_client("", None, "", None, None, Role.READ).urls == (DEFAULT_URL,)
    with pytest.raises(InputError):
        api_client("", DEFAULT_FOLDER, "", None, None, Role.READ)
    port = free_port()
    ensure_local(DEFAULT_FOLDER, lambda cluster: None, http=port)
    machine = open_machine(DEFAULT_FOLDER)
    client = api_client("", None, "", None, None, Role.READ)
    assert client.urls == (f"https://{IP}:{port}",)
    with running(
        HttpBinding(HttpConfig(port, access=Access(Credentials.load(machine.tokens), machine.identity)))
    ):
        assert client.request("GET", "/api/v1/access") == b'{"role":"read"}'
