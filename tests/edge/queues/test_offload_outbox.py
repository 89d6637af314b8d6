"""The window of offloading: no more is sent while 1 MB is unacknowledged on the current connection."""

import pytest

from edge.observation import Observation, ObservationId
from edge.offload.protocol import Task
from edge.offload.queues import Outbox
from tests.scripted import ScriptedContext


def sent(ctx):
    return [task.observation.id.sequence for task in ctx.take(Task)]


@pytest.mark.parametrize("breaks", [0, 1, 3])
def test_each_connection_has_the_whole_window(breaks):
    """The fourth picture of 300 kB fills it."""
    ctx, outbox = ScriptedContext(), Outbox("worker", capacity_bytes=4_000_000, wrap=Task)
    for n in range(6):
        outbox.add(ctx, Observation(ObservationId("cam1", n), "photograph", n, n, bytes(300_000)))
    assert sent(ctx) == [0, 1, 2, 3]
    for _ in range(breaks):
        outbox.on_broken()
        outbox.resume(ctx)
        assert sent(ctx) == [0, 1, 2, 3]
    for n, following in enumerate([[4], [5], [], [], [], []]):
        outbox.on_acknowledged(ctx, ObservationId("cam1", n))
        assert sent(ctx) == following
    assert not outbox.queue
