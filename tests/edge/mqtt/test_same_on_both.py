"""One scenario gives the same local messages on the models and on paho with mosquitto."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Literal

import pytest
from msgspec.structs import replace

from edge.events import SessionChanged, Stored, TimedOut
from edge.mqtt.messages import Subscribed
from edge.mqtt.model_broker import BrokerConfig, ModelBroker
from edge.mqtt.model_client import ModelClient
from edge.mqtt.packets import MQTT_3_1_1, MQTT_5
from edge.observation import Observation, ObservationId, Observed
from edge.sink import Sink
from edge.sleeping.star import SleepingStar
from edge.star.config import PublishConfig, StarConfig, SubscribeConfig
from edge.star.node import Star
from tests.edge.mqtt.loopback import PATIENT, Loopback, brokers, needs_mosquitto, until
from tests.edge.mqtt.wire import Wire
from tests.ports import free_port
from underlay.messages import Message
from underlay.node import Node

Qos = Literal[0, 1, 2]


@needs_mosquitto
@pytest.mark.parametrize("version", [MQTT_3_1_1, MQTT_5], ids=["MQTT 3.1.1", "MQTT 5"])
@pytest.mark.parametrize("qos", [0, 1, 2])
def test_the_same_scenario_gives_the_same_local_messages(tmp_path: Path, qos: Qos, version: int) -> None:
    """Observe, lose the broker to a kill -9, come back to a broker that forgot everybody, observe again."""
    modelled = modelled_scenario(qos, version)
    real = asyncio.run(real_scenario(tmp_path, qos, version))
    assert real == modelled


class WakingStar(SleepingStar):
    """Is awake while it has a backlog. Like the real cycle, it is never woken while it is awake."""

    is_awake = False

    def on_message(self, ctx, sender, message):
        super().on_message(ctx, sender, message)
        was_awake, self.is_awake = self.is_awake, bool(self.backlog().observations)
        if self.is_awake and not was_awake:
            self.on_wake(ctx)
        elif was_awake and not self.is_awake:
            self.on_sleep(ctx)


@needs_mosquitto
@pytest.mark.parametrize("qos", [0, 1, 2])
def test_a_sleeper_resumes_its_session_at_mosquitto(tmp_path: Path, qos: Qos) -> None:
    async def scenario():
        port = free_port()
        async with brokers(tmp_path, port, "127.0.0.1"):
            world = Loopback({"hub": "127.0.0.1"}, port)
            config = StarConfig(("hub",), PublishConfig(qos=qos), session=PATIENT)
            await world.add("sink", devices(qos)["sink"])
            await world.add("cam", {"star": partial(WakingStar, config)})
            await until(lambda: any(isinstance(event, Subscribed) for event in world.local.get("sink", ())))
            for count in (1, 2, 3):
                world.tell("cam/star", "cam/sensors", observed(count))
                await until(lambda count=count: len(world.events_of(SessionChanged)) == 1 + 2 * count)
            await until(lambda: len(world.events_of(Stored)) == 3)
            await world.close()
        return [change.resumed for change in world.events_of(SessionChanged)[1::2]]

    assert asyncio.run(scenario()) == [False, True, True]


@needs_mosquitto
def test_paho_gives_up_a_silent_broker_after_the_reply_timeout(tmp_path: Path) -> None:
    async def scenario():
        port = free_port()
        async with brokers(tmp_path, port, "127.0.0.1") as [hub]:
            world = Loopback({"hub": "127.0.0.1"}, port)
            config = StarConfig(("hub",), PublishConfig(), session=replace(PATIENT, reply_timeout_s=0.1))
            await world.add("cam", {"star": partial(Star, config)})
            await until(lambda: world.events_of(SessionChanged))
            hub.signal(signal.SIGSTOP)
            world.tell("cam/star", "cam/sensors", observed(0))
            await until(lambda: world.events_of(TimedOut))
            await world.close()
        return world.events_of(TimedOut)[0]

    assert asyncio.run(scenario()) == TimedOut("hub", "keepalive")


def devices(qos: Qos) -> dict[str, dict[str, Callable[[], Node]]]:
    cam = StarConfig(brokers=("hub",), publish=PublishConfig(qos=qos), session=PATIENT)
    sink = StarConfig(
        brokers=("hub",), subscribe=SubscribeConfig(qos=qos, deliver_to="sink"), session=PATIENT
    )
    return {"cam": {"star": partial(Star, cam)}, "sink": {"star": partial(Star, sink), "sink": Sink}}


def observed(sequence: int) -> Observed:
    return Observed(Observation(ObservationId("cam", sequence), "motion", 0.0, 0.0, bytes(40)))


def modelled_scenario(qos: Qos, version: int) -> dict[str, list[Message]]:
    wire = Wire()
    wire.add("hub/mosquitto", partial(ModelBroker, BrokerConfig()))
    for device, nodes in devices(qos).items():
        wire.add(f"{device}/@mqtt", partial(ModelClient, version))
        for name, make in nodes.items():
            wire.add(f"{device}/{name}", make)
    wire.run(1.0)
    for sequence in range(3):
        wire.tell("cam/star", "cam/sensors", observed(sequence))
        wire.run(1.0)
    wire.crash("hub")
    wire.reset("hub")
    wire.restart("hub")
    wire.run(3.0)
    for sequence in range(3, 6):
        wire.tell("cam/star", "cam/sensors", observed(sequence))
        wire.run(1.0)
    assert len(wire.events_of(Stored)) == 6
    return wire.local


async def real_scenario(folder: Path, qos: Qos, version: int) -> dict[str, list[Message]]:
    port = free_port()
    async with brokers(folder, port, "127.0.0.1") as [hub]:
        world = Loopback({"hub": "127.0.0.1"}, port, version)
        for device, nodes in devices(qos).items():
            await world.add(device, nodes)
        await until(lambda: ready(world, times=1))
        for sequence in range(6):
            if sequence == 3:
                hub.kill()
                await hub.start()
                await until(lambda: ready(world, times=2))
            world.tell("cam/star", "cam/sensors", observed(sequence))
            await until(lambda count=sequence + 1: settled(world, qos, count))  # type: ignore[misc]
        transcript = {device: list(messages) for device, messages in world.local.items()}
        await world.close()
    return transcript


def ready(world: Loopback, times: int) -> bool:
    """Both devices were connected so often, and the sink subscribed."""
    connected = [e for e in world.events_of(SessionChanged) if e.state == "connected"]
    subscribed = [m for m in world.local.get("sink", ()) if isinstance(m, Subscribed)]
    return len(connected) == 2 * times and len(subscribed) == times


def settled(world: Loopback, qos: Qos, count: int) -> bool:
    """So many are stored, and every acknowledgement has been said."""
    names = [type(message).__name__ for messages in world.local.values() for message in messages]
    acknowledged = names.count("Acknowledge") == count if qos else True
    return len(world.events_of(Stored)) == count and names.count("Published") == count and acknowledged
