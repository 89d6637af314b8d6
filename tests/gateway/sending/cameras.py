"""A small service, and what it has stored of a camera."""

import json
from urllib.parse import quote

from gateway.cluster.folder import ensure_local
from gateway.service.ports import chosen_ports
from tests.gateway.service.served import served
from tests.ports import free_port


def small_service(folder, settings=""):
    ensure_local(folder, replicas=1, **chosen_ports(free_port(), {}))
    with (folder / "cluster.toml").open("a") as file:
        file.write(settings)
    return served(folder)


def token_of(service, device):
    return json.loads(service.request(f"/api/v1/device-tokens/{device}", b""))["token"]


def gallery(service, device):
    """The list that the dashboard shows."""
    return json.loads(service.request(f"/api/v1/devices/{device}/pictures"))["pictures"]


def stored(service, device):
    """The time and content of each picture, sorted."""
    return sorted(
        (picture["t_event"], service.request(f"/api/v1/objects/{quote(picture['key'])}"))
        for picture in gallery(service, device)
    )
