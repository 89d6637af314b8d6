"""Posts to a service's CoAP port, and returns the code of its answer."""

import socket
from itertools import count

import aiocoap

from tests.underlay.security.ports import IP, PATIENCE_S

MESSAGE_IDS = count()


def coap(service, token, path, body, content_format=None):
    request = aiocoap.Message(
        code=aiocoap.POST, uri_path=path.split("/"), uri_query=[f"token={token}"], payload=body
    )
    request.mtype, request.mid, request.opt.content_format = aiocoap.NON, next(MESSAGE_IDS), content_format
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(PATIENCE_S)
        client.sendto(request.encode(), (IP, service.port("coap")))
        return aiocoap.Message.decode(client.recv(1024)).code.dotted
