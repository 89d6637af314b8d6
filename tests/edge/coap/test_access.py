"""Who may post to a service's CoAP port."""

import socket

import aiocoap
import pytest

from edge.coap.access import FORBIDDEN, UNAUTHORIZED, CoapAccess
from edge.coap.aiocoap_binding import AiocoapBinding
from edge.coap.messages import CHANGED, Representation, Respond, Tuning
from tests.ports import free_port
from tests.underlay.security.ports import IP, PATIENCE_S, running
from underlay.security.credentials import Credentials

pytestmark = pytest.mark.linux


@pytest.mark.parametrize(
    ("token", "public_ip", "code"),
    [
        ("", "", UNAUTHORIZED),
        ("wrong", "", UNAUTHORIZED),
        ("read", "", FORBIDDEN),
        ("ingest", "", CHANGED),
        ("admin", "", CHANGED),
        ("", IP, CHANGED),
        ("wrong", IP, UNAUTHORIZED),
    ],
)
def test_who_may_post(tmp_path, token, public_ip, code):
    credentials, port = Credentials.create(tmp_path), free_port()
    binding = AiocoapBinding("n", port, {"observations": "n"}, access=CoapAccess(credentials, public_ip))
    query = [f"token={credentials.tokens.get(token, token)}"] if token else []
    request = aiocoap.Message(code=aiocoap.POST, uri_path=["observations"], uri_query=query)
    request.mtype, request.mid = aiocoap.NON, 1

    def accept(node, asked):
        binding.send(node, Respond(asked.exchange, Representation(CHANGED), tuning=Tuning()))

    with running(binding, accept), socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(PATIENCE_S)
        client.sendto(request.encode(), (IP, port))
        response = client.recv(1024)
    assert response[1] == code
    assert (b"tokens/ingest.token" in response) == (code != CHANGED and not public_ip)
    assert [sender.name for sender in credentials.refused.recent()] == (
        [] if code == CHANGED else ["/observations"]
    )


def test_the_port_leaves_loopback_only_on_request():
    assert CoapAccess(Credentials({})).ip == IP
    assert CoapAccess(Credentials({}), "192.0.2.1").ip == "192.0.2.1"
