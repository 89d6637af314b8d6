"""Which role an HTTP request gets. `test_access` checks which role each route needs."""

import asyncio
from unittest.mock import Mock

import httpx
import pytest
from fastapi import FastAPI

from gateway.ingest.http.auth import Peer, add_auth
from underlay.kernel.users import GUEST_IP
from underlay.security.credentials import Credentials, Role

SERVICE = Credentials({Role.READ: "r", Role.ADMIN: "secret"})
OWN_DEVICE, FAR = "10.0.0.1", "10.0.0.9"


def role_or_status(ip, headers=None, *, path="/api/v1/access", token="secret", credentials=None, peer=None):
    """The application is called directly, and only told where its client is."""
    app = FastAPI(openapi_url=None)
    add_auth(app, token, frozenset({OWN_DEVICE, GUEST_IP}), credentials)

    async def behind_listener(scope, receive, send):
        await app(scope | {"state": {"peer": peer} if peer else {}}, receive, send)

    async def ask():
        transport = httpx.ASGITransport(behind_listener, client=(ip, 1) if ip else None)
        async with httpx.AsyncClient(transport=transport, base_url="http://127.0.0.1") as client:
            response = await client.get(path, headers=headers)
        return response.json().get("role", response.status_code)

    return asyncio.run(ask())


@pytest.mark.parametrize(
    ("ip", "expected"),
    [("127.0.0.1", "admin"), (OWN_DEVICE, "admin"), (FAR, 401), (GUEST_IP, 401), (None, 401)],
)
@pytest.mark.parametrize("token", ["secret", ""])
def test_only_the_owner_of_a_network_needs_no_token(ip, token, expected):
    assert role_or_status(ip, token=token) == expected


@pytest.mark.parametrize(
    ("header", "token", "expected"),
    [
        ("Bearer secret", "secret", "admin"),
        ("bearer secret", "secret", "admin"),
        ("Basic secret", "secret", 401),
        ("Bearer secre", "secret", 401),
        ("Bearer secrets", "secret", 401),
        ("Bearer SECRET", "secret", 401),
        ("Bearer secret", "", 401),
        ("Bearer ", "", 401),
    ],
)
def test_only_the_exact_bearer_token_proves_a_role(header, token, expected):
    assert role_or_status(FAR, {"Authorization": header}, token=token) == expected


@pytest.mark.parametrize(
    ("is_owner", "token", "expected"),
    [(True, "", 401), (True, "r", "read"), (True, "wrong", 401), (False, "", 401), (False, "r", "read")],
)
def test_a_service_trusts_only_tokens(is_owner, token, expected):
    peer, headers = Peer(Mock(), is_owner=is_owner), {"Authorization": f"Bearer {token}"}
    assert role_or_status("127.0.0.1", headers, credentials=SERVICE, peer=peer) == expected
    assert peer.on_authenticated.called == (expected != 401)


def test_a_service_trusts_no_address():
    assert role_or_status("127.0.0.1", credentials=SERVICE) == 401


@pytest.mark.parametrize(
    ("headers", "expected"),
    [
        ({"Host": "localhost:8080"}, "admin"),
        ({"Host": "sink.birdhouse.test"}, "admin"),
        ({"Host": "127.0.0.1:8080", "Origin": "http://127.0.0.1:8080"}, "admin"),
        ({"Host": "127.0.0.1:8080", "Origin": "http://127.0.0.1:9"}, 403),
        ({"Origin": "https://site.example"}, 403),
        ({"Origin": "null"}, 403),
        ({"Origin": "http://["}, 403),
        ({"Host": ""}, "admin"),
        ({"Host": "[::1"}, 403),
        ({"Host": "localhost.test.example"}, 403),
        ({"Host": "site.contest"}, 403),
        ({"Host": "site.example:8080", "Origin": "http://site.example:8080"}, 403),
        ({"Host": "site.example:8080", "Authorization": "Bearer secret"}, "admin"),
        ({"Host": "site.example:8080", "Authorization": "Bearer guess"}, 401),
    ],
    ids=str,
)
def test_foreign_hosts_and_origins_need_the_token(headers, expected):
    assert role_or_status("127.0.0.1", headers) == expected


OWNERS = {
    "of a live network": {},
    "of a simulated network": {"peer": Peer(is_owner=True, on_authenticated=Mock())},
}
PROXY_HEADERS = [
    "Forwarded",
    "X-Forwarded-For",
    "X-Forwarded-Host",
    "X-Forwarded-Proto",
    "X-Forwarded",
    "X-Original-Forwarded-For",
    "X_Forwarded_For",
    "Via",
    "X-Real-IP",
    "Client-IP",
    "True-Client-IP",
    "X-Cluster-Client-IP",
    "CF-Connecting-IP",
    "X-Azure-ClientIP",
]


@pytest.mark.parametrize("owner", OWNERS.values(), ids=OWNERS)
@pytest.mark.parametrize("name", PROXY_HEADERS)
def test_a_request_through_a_proxy_is_never_the_owners(name, owner):
    for value in ("203.0.113.9", "127.0.0.1", ""):
        assert role_or_status("127.0.0.1", {name: value}, **owner) == 401
    assert role_or_status("127.0.0.1", {name: "x", "Host": "farm.example"}, **owner) == 401
    assert role_or_status("127.0.0.1", {name: "x", "Authorization": "Bearer secret"}, **owner) == "admin"


@pytest.mark.parametrize("owner", OWNERS.values(), ids=OWNERS)
@pytest.mark.parametrize(
    "name", ["X-Request-Id", "X-Trivia", "Sec-Fetch-Site", "Max-Forwards", "X-Client-Id"]
)
def test_other_headers_leave_the_owner_alone(name, owner):
    assert role_or_status("127.0.0.1", {name: "via"}, **owner) == "admin"


@pytest.mark.parametrize(
    ("path", "is_open"),
    [
        ("/", True),
        ("/dashboard", True),
        ("/dashboard/a", True),
        ("/dashboards", False),
        ("/a/dashboard/", False),
    ],
)
def test_only_the_dashboards_pages_are_open_to_all(path, is_open):
    assert role_or_status(FAR, path=path) == (404 if is_open else 401)


def ask_with_password(method, path, password, headers=None, *, is_exposed=False):
    """Send a Basic password to a service. The routes do nothing."""
    app = FastAPI(openapi_url=None)
    add_auth(app, "", frozenset(), Credentials({Role.READ: "r", Role.INGEST: "i:1", Role.ADMIN: "secret"}))
    for route in ("observations", "topics/{topic:path}", "jobs", "devices/{device}/offers"):
        app.post(f"/api/v1/{route}")(lambda: None)

    async def behind_listener(scope, receive, send):
        await app(scope | {"state": {"peer": Peer(is_exposed=is_exposed)}}, receive, send)

    async def ask():
        transport = httpx.ASGITransport(behind_listener)
        async with httpx.AsyncClient(transport=transport, base_url="http://farm.example") as client:
            return await client.request(method, f"/api/v1/{path}", auth=("yard", password), headers=headers)

    return asyncio.run(ask())


@pytest.mark.parametrize(
    ("method", "path", "password", "status"),
    [
        ("POST", "topics/birdhouse/yard/pm10", "i:1", 200),
        ("POST", "observations", "i:1", 200),
        ("POST", "observations", "secret", 200),
        ("POST", "observations", "wrong", 401),
        ("POST", "observations", "r", 403),
        ("POST", "jobs", "secret", 401),
        ("POST", "devices/yard/offers", "secret", 401),
        ("GET", "access", "secret", 401),
    ],
)
def test_a_basic_password_only_posts_readings(method, path, password, status):
    assert ask_with_password(method, path, password).status_code == status


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Origin": "http://farm.example"}, 200),
        ({"Origin": "http://other.example"}, 401),
        ({"Origin": "null"}, 401),
        ({"Referer": "http://other.example/form.html"}, 401),
    ],
    ids=str,
)
def test_another_site_cannot_post_with_a_remembered_password(headers, status):
    response = ask_with_password("POST", "observations", "secret", headers)
    assert response.status_code == status
    assert "Basic" not in response.headers.get("www-authenticate", "")


@pytest.mark.parametrize("password", ["", "wrong"])
@pytest.mark.parametrize(
    ("path", "role"), [("observations", "ingest"), ("jobs", "admin"), ("nothing", "read")]
)
def test_a_refusal_names_the_file_of_the_token_that_the_route_needs(path, role, password):
    assert f" tokens/{role}.token " in ask_with_password("POST", path, password).json()["problem"]


def test_only_the_routes_for_readings_ask_for_a_password():
    """Some firmware reads only the start of one header. Elsewhere, browsers would ask for a password."""
    challenges = ask_with_password("POST", "observations", "").headers.get_list("www-authenticate")
    assert challenges == ['Basic realm="Birdhouse", Bearer']
    assert ask_with_password("POST", "jobs", "").headers["www-authenticate"] == "Bearer"
    assert ask_with_password("GET", "access", "").headers["www-authenticate"] == "Bearer"


def test_plain_text_accepts_no_shared_token_as_a_password():
    assert ask_with_password("POST", "observations", "i:1", is_exposed=True).status_code == 401
