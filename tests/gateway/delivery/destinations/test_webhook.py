"""The order in which a webhook's messages leave under a rate limit."""

import msgspec

from edge.observation import Observation, ObservationId
from gateway.delivery.destinations.webhook import ENDPOINT, PAUSE_S, Post, Posted, Webhooks
from gateway.delivery.device_queue import Entry
from tests.scripted import ScriptedContext


def test_a_late_answer_from_before_a_pause_releases_no_second_message():
    driver, ctx = Webhooks(), ScriptedContext()
    ctx.node = driver
    write = driver.write_to("phone", lambda *_: None)
    for device in ("one", "two", "three"):
        reading = Observation(ObservationId(device, 1), "temperature", 0.0, 0.0, msgspec.msgpack.encode(45))
        entry = Entry(b"", device, b"", b"", str(reading.id), size_bytes=1, since_s=0.0, route="phone")
        write(ctx, (entry,), [reading.encode()], lambda *_: None)
    first, second, slow = ctx.take(Post)
    ctx.tell(*(Posted(post.token, "again", is_limited=True) for post in (first, second)), sender=ENDPOINT)
    ctx.wait(PAUSE_S)
    assert ctx.take(Post) == [first]

    ctx.tell(Posted(slow.token, "written"), sender=ENDPOINT)
    assert ctx.take(Post) == []
    ctx.tell(Posted(first.token, "written"), sender=ENDPOINT)
    assert ctx.take(Post) == [second]
