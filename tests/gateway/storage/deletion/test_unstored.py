"""A deletion names the gateways that may still store selected readings."""

from types import SimpleNamespace

import msgspec

from gateway.api_client import ApiError
from gateway.node import GatewayConfig
from gateway.service.admin.deletion import Unstored, visit_gateways
from gateway.storage.deletion.messages import DeletionRequest, PreviewPage, Selection
from tests.gateway.interleaving import reading
from tests.gateway.scene import HOSTS, Scene, ToGateway


def test_a_gateway_counts_the_selected_readings_in_its_spool():
    scene = Scene(config=GatewayConfig(peers=("barn",)))
    for host in HOSTS:
        scene.world.hosts[host].disk.size_bytes = 900_000
    scene.run(5.0)
    scene.offer(reading(1, 10.0), reading(2, 20.0), reading(3, 10.0, device="ab"))
    scene.world.inject("sink/endpoint", ToGateway(DeletionRequest(1, Selection("a", until_s=20.0))))
    scene.run(1.0)
    page = scene.world.node("sink/endpoint").answers.pop().body
    assert (page.part, page.gateway, page.peers, page.spooled) == (None, "sink", ("barn",), 1)


def test_absent_gateways_and_those_with_spooled_readings_are_named():
    spooled = {"barn": 0, "shed": 2}
    names = ("barn", "loft", "shed")

    def only(name):
        def request(*_):
            if name not in spooled:
                raise ApiError("no gateway answers")
            peers = tuple(other for other in names if other != name)
            return msgspec.json.encode(PreviewPage(None, b"", 0.0, name, peers, spooled[name]))

        return SimpleNamespace(request=request)

    client = SimpleNamespace(urls=names, only=only)
    assert visit_gateways(client, [Selection("a")], deleted=()) == Unstored({"shed": 2}, absent=["loft"])
