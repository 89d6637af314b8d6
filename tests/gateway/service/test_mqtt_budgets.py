"""Large messages and slow readers do not hold up the other clients."""

import asyncio
from unittest.mock import AsyncMock, Mock

from edge.mqtt.client_packets import Publication
from gateway.ingest.mqtt.budgets import NodeClient, SlowReaders
from gateway.ingest.mqtt.intake import Origin
from gateway.ingest.mqtt.local import Decided
from underlay.hosting.uploads import MEMORY_BYTES_MAX


def test_a_reading_does_not_wait_for_photographs():
    reading = Publication("t", b"7", qos=1, packet_id=1, duplicate=False)
    photograph = reading._replace(payload=bytes(MEMORY_BYTES_MAX))

    async def scenario():
        node = NodeClient(Mock())
        node.submit(b"camera", photograph, Mock(), Origin.LIVE).cancel()  # The camera leaves.
        waiting = [
            asyncio.create_task(node.wait_for_room(publication)) for publication in (photograph, reading)
        ]
        await asyncio.sleep(0)
        assert [task.done() for task in waiting] == [False, True]
        node.on_decided(Decided(0))
        await waiting[0]

    asyncio.run(scenario())


def test_only_a_reader_that_falls_far_behind_is_disconnected():
    async def scenario():
        readers, room = SlowReaders(bytes_max=100), asyncio.Event()
        clients = [Mock(is_closing=lambda: False, drain=drain) for drain in (room.wait, AsyncMock())]
        sending = asyncio.gather(*(readers.sender(client, print)(b"x") for client in clients))
        await asyncio.sleep(0)
        for expected in ([False, False], [True, False]):
            readers.on_published(60)
            assert [client.transport.abort.called for client in clients] == expected
        room.set()
        await sending

    asyncio.run(scenario())
