"""A service's HTTP port: roles, TLS, bounds on strangers, and the commands' client."""

import asyncio
import re
import socket
from contextlib import ExitStack, contextmanager
from unittest.mock import MagicMock

import httpx
import pytest
from fastapi import Response

from gateway.api_client import ApiClient, ApiError
from gateway.ingest.http.app import make_app
from gateway.ingest.http.server import HttpBinding, HttpConfig
from tests.underlay.security.ports import IP, access_in, connect, read_to_end, running
from underlay.errors import InputError
from underlay.security.access import check_own_certificate
from underlay.security.credentials import Credentials, Role, hash_token

ACCESS = "/api/v1/access"


@contextmanager
def serving(access, **settings):
    binding = HttpBinding(HttpConfig(port=0, access=access, **settings))
    with running(binding):
        yield binding.address[1]


def status(connection, token="", host=IP):
    connection.sendall(
        f"HEAD {ACCESS} HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {token}\r\n\r\n".encode()
    )
    return int(connection.recv(4096).split()[1])


def expected_clients(method, path):
    if path in ("/", "/healthz", "/readyz") or path.startswith("/dashboard/"):
        return {*Role, "device", "missing", "wrong"}
    if path in ("/openapi.json", ACCESS):
        return {*Role, "device"}
    if re.match(r"/api/v1/(jobs|splits|faults|imports|retention|deletions|device-tokens|unlisted)", path):
        return {Role.ADMIN}
    if path in ("/api/v1/refresh", "/api/v1/speed"):
        return {Role.ADMIN}
    if method in ("GET", "HEAD"):
        return {Role.ADMIN, Role.READ}
    return {Role.ADMIN, Role.INGEST, "device"}


def test_every_route_admits_exactly_its_roles(tmp_path):
    credentials = Credentials.create(tmp_path)
    app = make_app(MagicMock(), MagicMock(), MagicMock(), credentials=credentials)
    app.get("/api/v1/unlisted")(lambda: None)
    credentials.devices.update({hash_token(b"own"): "cam1"})
    tokens = {**credentials.tokens, "device": "own", "missing": "", "wrong": "x" * 58}

    async def check(route, method):
        route.app = Response(status_code=204)
        allowed, path = expected_clients(method, route.path), re.sub(r"{.*?}", "1", route.path)
        async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url=f"http://{IP}") as client:
            for who, token in tokens.items():
                response = await client.request(method, path, headers={"Authorization": f"Bearer {token}"})
                refusal = 401 if who in ("missing", "wrong") else 403
                assert response.status_code == (204 if who in allowed else refusal), (method, route.path, who)

    assert len(app.routes) > 30
    for route in app.routes:
        for method in route.methods | ({"HEAD"} if "GET" in route.methods else set()):
            asyncio.run(check(route, method))


def test_the_owner_needs_a_token_and_only_loopback_no_tls(tmp_path, monkeypatch):
    access = access_in(tmp_path)
    token = access.credentials.tokens[Role.READ]
    with serving(access) as port:
        with connect(port) as owner:
            assert (status(owner, token), status(owner), status(owner, "wrong")) == (200, 401, 401)
            assert status(owner, host="a/dashboard/") == 401
        monkeypatch.setattr("underlay.hosting.secure_listener.is_loopback", lambda ip: False)
        with connect(port) as plain, connect(port, access) as secure:
            assert (status(plain, token), status(secure), status(secure, token)) == (400, 401, 200)


def test_strangers_displace_only_strangers_of_the_busiest_address(tmp_path):
    access = access_in(tmp_path, strangers_max=4, stranger_s=600)
    token = access.credentials.tokens[Role.READ]
    with serving(access, connections_max=2) as port, ExitStack() as stack:
        client, slow = (stack.enter_context(connect(port, access, "127.0.0.2")) for _ in range(2))
        assert status(client, token) == 200
        crowd = []
        for beginning in (b"", b"\x16\x03", b"GET /") * 4:
            crowd.append(stack.enter_context(connect(port)))
            crowd[-1].sendall(beginning)
        assert not any(map(read_to_end, crowd[:-3]))
        assert (status(client, token), status(slow, token)) == (200, 200)


def test_strangers_run_out_of_time(tmp_path):
    with serving(access_in(tmp_path, stranger_s=0.05), request_s=600) as port:
        for beginning in (b"", b"\x16\x03", b"GET /"):
            with connect(port) as stranger:
                stranger.sendall(beginning)
                assert read_to_end(stranger) == b""


@pytest.mark.linux
def test_the_users_certificate_is_served_by_name(tmp_path):
    own = access_in(tmp_path / "own", "birds.test")
    access = access_in(tmp_path, own_certificate=(own.identity.certificate, own.identity.key))
    check_own_certificate(*access.own_certificate)
    with (
        serving(access) as port,
        connect(port, own, name="birds.test") as named,
        connect(port, access) as by_ip,
    ):
        token = access.credentials.tokens[Role.READ]
        assert (status(named, token), status(by_ip, token)) == (200, 200)
    access_in(tmp_path / "own", days=-1)
    with pytest.raises(InputError, match="expired"):
        check_own_certificate(*access.own_certificate)


def test_the_client_skips_dead_and_unverified_gateways(tmp_path):
    access = access_in(tmp_path)
    token, ca = access.credentials.tokens[Role.READ], access.identity.ca
    with socket.socket() as dead, serving(access_in(tmp_path / "other")) as foreign, serving(access) as port:
        dead.bind((IP, 0))
        urls = [f"https://{IP}:{number}" for number in (dead.getsockname()[1], foreign, port)]
        assert ApiClient(urls, token, ca, members={"a"}).request("GET", ACCESS) == b'{"role":"read"}'
        with pytest.raises(ApiError, match="needs the admin token"):
            ApiClient(urls, token, ca).request("POST", "/api/v1/jobs", b"{}")
        with pytest.raises(ApiError, match=r"refused.*not trusted.*not that of a host"):
            ApiClient(urls, token, ca, members={"a#2"}).request("GET", ACCESS)
        with pytest.raises(ApiError, match="307"):
            ApiClient(urls, token, ca).request("GET", "/")
    with pytest.raises(InputError, match="neither encrypted"):
        ApiClient(["http://birds.test"], token)


@pytest.mark.parametrize("plain_text", [False, True])
def test_plain_text_beyond_loopback_needs_the_setting_and_a_device(tmp_path, monkeypatch, plain_text):
    access = access_in(tmp_path, plain_text=plain_text)
    access.credentials.devices.update({hash_token(b"own"): "cam1"})
    monkeypatch.setattr("underlay.hosting.secure_listener.is_loopback", lambda ip: False)
    with serving(access) as port, connect(port) as plain, connect(port, access) as secure:
        assert status(secure, access.credentials.tokens[Role.ADMIN]) == 200
        assert status(plain, "own") == (200 if plain_text else 400)
        if plain_text:
            assert {status(plain, token) for token in ("", *access.credentials.tokens.values())} == {401}
            plain.sendall(b"HEAD /dashboard/ HTTP/1.1\r\nHost: x\r\n\r\n")
            assert plain.recv(4096).startswith(b"HTTP/1.1 401")
