"""A mirror and the endpoint features that sleepers need, in the model and on aiocoap."""

import asyncio
from functools import partial

import pytest

from edge.caching.node import NAME, POSTED, Caching, CachingConfig
from edge.caching.origin import OriginConfig
from edge.caching.proxy import ProxyConfig
from edge.caching.pushes import PUSH
from edge.caching.sleeper import Sleeper, SleeperConfig
from edge.caching.timing import Timing, Uniform
from edge.coap.messages import BAD_REQUEST, CREATED, ENDPOINT, NOT_FOUND, Abandon, Get, Post, Tuning
from edge.coap.model import ModelEndpoint
from edge.coap.uploads import Bounds
from edge.events import Copied
from edge.observation import Observation, ObservationId, Observed
from tests.edge.caching.asking import AnswerSeen, Ask, Client, FailedAt, birdhouse, observed
from tests.edge.coap.loopback import PATIENCE_S, PATIENT, CoapLoopback
from tests.edge.mqtt.wire import Wire
from tests.ports import free_port

REPLACING = Bounds(replaces_observations=True)


def photograph(size_bytes, device="cam"):
    return Observation(
        ObservationId(device, 0), "photograph", 0.0, 0.0, bytes(range(250)) * (size_bytes // 250)
    )


def mirror():
    logs = {"cam@hub": OriginConfig({"photograph": 10}, durable_log=True)}
    return Caching(CachingConfig(ProxyConfig({}), mirrors=logs, aliases={"cam": "cam@hub"}))


class AlwaysAwake(Sleeper):
    def on_start(self, ctx):
        self.on_wake(ctx)


def modelled(**nodes):
    wire = Wire()
    for device, make in nodes.items():
        wire.add(f"{device}/{ENDPOINT}", partial(ModelEndpoint, NAME, POSTED, REPLACING))
        wire.add(f"{device}/{NAME}", make)
    return wire


def post(wire, requests, device="cam"):
    for token, (path, payload) in enumerate(requests, 1):
        wire.tell(f"{device}/{NAME}", "test", Ask(Post(token, "hub", path, payload)))
        wire.run(1)
    return [answer.code for answer in wire.events_of(AnswerSeen)]


@pytest.mark.parametrize(
    ("device", "path", "payload", "code"),
    [
        ("phone", (), photograph(250).encode(), NOT_FOUND),
        ("cam", (), photograph(250, "other").encode(), BAD_REQUEST),
        ("cam", (), b"\xc1", BAD_REQUEST),
        ("cam", ("tag",), b"x", BAD_REQUEST),
        ("cam", ("tag", "two", "0"), b"x", BAD_REQUEST),
        ("cam", ("tag", "99999", "0"), b"x", BAD_REQUEST),
        ("cam", ("tag", "1", "0"), photograph(250).encode(), BAD_REQUEST),
    ],
    ids=["stranger", "wrong source", "garbage", "short path", "no number", "too large", "wrong tag"],
)
def test_invalid_pushes_are_refused(device, path, payload, code):
    wire = modelled(hub=mirror, **{device: Client})
    assert post(wire, [((PUSH, *path), payload)], device) == [code]
    assert not wire.events_of(Copied)


def test_abandoning_a_peer_frees_its_window():
    wire = modelled(cam=Client)
    post(wire, [((PUSH,), b"x")])
    wire.tell(f"cam/{ENDPOINT}", f"cam/{NAME}", Abandon("hub"))
    wire.add(f"hub/{ENDPOINT}", partial(ModelEndpoint, NAME, POSTED))
    wire.add(f"hub/{NAME}", mirror)
    assert post(wire, [((PUSH,), photograph(250).encode())]) == [CREATED]
    assert wire.events_of(FailedAt) == [FailedAt(1, "timeout")]


def test_aiocoap_pushes_a_photograph_past_a_refusal_and_the_mirror_serves_it(tmp_path):
    timing = Timing(Tuning(PATIENCE_S, nstart=8), patience_s=2 * PATIENCE_S)
    sleeper = partial(AlwaysAwake, SleeperConfig(("other", "hub"), Uniform(timing), 10**6))
    nodes = {"cam": sleeper, "other": birdhouse, "hub": mirror, "phone": Client}
    picture = photograph(200_000)

    async def scenario():
        devices = {device: {NAME: make} for device, make in nodes.items()}
        async with CoapLoopback(tmp_path, devices, free_port(), POSTED) as loopback:
            loopback.tell("cam", NAME, Observed(picture))
            await loopback.until(lambda: loopback.records("copied"))
            loopback.tell("phone", NAME, Ask(Get(1, "hub", ("cam", "photograph"), tuning=PATIENT)))
            await loopback.until(lambda: loopback.records("test-saw"))
            return loopback.records("test-saw")

    assert [answer["payload"] for answer in asyncio.run(scenario())] == [picture.payload.hex()]


def registration(token):
    return Ask(Get(token, "cam", ("log",), observe=True, tuning=PATIENT))


def test_a_registration_replaces_the_earlier_one_in_the_model():
    wire = modelled(cam=birdhouse, phone=Client)
    for device, message in ("phone", registration(1)), ("phone", registration(2)), ("cam", observed(0)):
        wire.tell(f"{device}/{NAME}", "test", message)
        wire.run(1)
    assert [answer.token for answer in wire.events_of(AnswerSeen)] == [1, 2, 2]


def test_a_registration_replaces_the_earlier_one_on_aiocoap(tmp_path):
    async def scenario():
        devices = {"cam": {NAME: birdhouse}, "phone": {NAME: Client}}
        steps = ("phone", registration(1)), ("phone", registration(2)), ("cam", observed(0))
        async with CoapLoopback(tmp_path, devices, free_port(), bounds=REPLACING) as loopback:
            for count, (device, message) in enumerate(steps, 1):
                loopback.tell(device, NAME, message)
                await loopback.until(lambda count=count: len(loopback.records("test-saw")) >= count)
            return loopback.records("test-saw")

    assert [answer["token"] for answer in asyncio.run(scenario())] == [1, 2, 2]
