"""A camera, brokers and a sink on the fake network of `mqtt.wire`."""

from __future__ import annotations

from functools import partial

from edge.events import Discarded, Stored
from edge.mqtt.messages import (
    Publish,
)
from edge.mqtt.model_broker import BrokerConfig, ModelBroker
from edge.mqtt.model_client import ModelClient
from edge.mqtt.packets import BROKER, MQTT_5
from edge.mqtt.session import SessionConfig
from edge.observation import Observation, ObservationId, Observed
from edge.sink import Sink
from edge.star.config import PublishConfig, StarConfig, SubscribeConfig
from edge.star.node import Star
from tests.edge.mqtt.wire import Wire

SESSION = SessionConfig(keepalive_s=4, connect_timeout_s=2.0, backoff_base_s=0.5, backoff_max_s=4.0)


class Network:
    """Brokers on `hub` and perhaps `standby`, a sink, and one camera."""

    def __init__(
        self,
        *,
        brokers: tuple[str, ...] = ("hub",),
        publish: PublishConfig = PublishConfig(),  # noqa: B008 - frozen
        broker: BrokerConfig = BrokerConfig(),  # noqa: B008 - frozen
        cam_subscribes: bool = False,
        version: int = MQTT_5,
        seed: int = 0,
    ) -> None:
        self.wire = Wire(seed)
        self._sequence = 0
        for device in brokers:
            self.wire.add(f"{device}/{BROKER}", partial(ModelBroker, broker))
        sink = StarConfig(brokers, subscribe=SubscribeConfig(deliver_to="sink"), session=SESSION)
        also = SubscribeConfig() if cam_subscribes else None
        cam = StarConfig(brokers, publish=publish, subscribe=also, session=SESSION)
        for device, config in {"sink": sink, "cam": cam}.items():
            self.wire.add(f"{device}/@mqtt", partial(ModelClient, version))
            self.wire.add(f"{device}/sink", Sink)
            self.wire.add(f"{device}/star", partial(Star, config))
        self.wire.run(1.0)

    def observe(self, count: int = 1, every_s: float = 0.1, size_bytes: int = 20) -> None:
        for _ in range(count):
            observation = Observation(
                ObservationId("cam", self._sequence), "motion", 0.0, 0.0, bytes(size_bytes)
            )
            self._sequence += 1
            self.wire.tell("cam/star", "cam/sensors", Observed(observation))
            self.wire.run(every_s)

    def power_cut(self, device: str) -> None:
        """Silence, as the emulation's crash is."""
        self.wire.cut[device] = True
        self.wire.crash(device)

    def power_on(self, device: str) -> None:
        self.wire.cut[device] = False
        self.wire.restart(device)

    @property
    def stored(self) -> list[str]:
        return [event.id for event in self.wire.events_of(Stored)]

    @property
    def discarded(self) -> list[tuple[str, str]]:
        return [(event.id, event.reason) for event in self.wire.events_of(Discarded)]

    def broker_used(self) -> str:
        """Where the camera's last observation went."""
        published = [message for message in self.wire.local["cam"] if isinstance(message, Publish)]
        return published[-1].broker


def ids(*numbers: int) -> list[str]:
    return [f"cam:{n}" for n in numbers]
