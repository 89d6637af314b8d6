"""The driver for MQTT destinations. It publishes with QoS 1.

An observation is delivered when its PUBACK arrives, even one that reports no subscribers. Unacknowledged
observations are published again after a reconnect or crash, so subscribers may see an id twice. Each device
has one publish in flight, which preserves its order.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

import msgspec

from edge.mqtt.messages import REFUSED, Connected, Disconnected, Forget, Publish, Published
from edge.mqtt.model_client import ModelClient
from edge.mqtt.packets import PORT
from edge.mqtt.session import Session, SessionConfig
from edge.observation import Observation
from gateway.delivery.device_queue import Entry
from gateway.delivery.routing.targets import Topic
from gateway.delivery.writer import RETRY_S, Driver, Failed, Finish, Write
from gateway.observations.readings import document
from underlay.messages import Message
from underlay.node import Address, Context, Timer
from underlay.plan import Binding, BindingPlan

ENDPOINT = "@mqtt-routes"
"""A separate client, so that its connections are independent of the dissemination's."""
QOS = 1


class _Batch(msgspec.Struct):
    """One device's unfinished batch."""

    topic: Topic
    device: str
    left: deque[Observation]
    finish: Finish
    failed: Failed


class _Broker:
    """A broker's session and batches."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self.batches: dict[int, _Batch] = {}
        """Unfinished batches by token."""
        self.waiting: deque[int] = deque()
        """Tokens of the batches that are ready to publish."""
        self.in_flight: dict[int, None] = {}


class Topics(Driver):
    """Serves all MQTT destinations, with one session per broker."""

    def __init__(self) -> None:
        self._names: dict[str, None] = {}
        self._brokers: dict[str, _Broker] = {}
        self._number = 0

    def write_to(self, topic: Topic, failed: Failed) -> Write:
        """Return the write function for a topic."""
        self._names[topic.broker] = None

        def write(ctx: Context, batch: tuple[Entry, ...], data: list[bytes], finish: Finish) -> None:
            broker = self._brokers[topic.broker]
            self._number += 1
            observations = deque(Observation.decode(value) for value in data)
            broker.batches[self._number] = _Batch(topic, batch[0].device, observations, finish, failed)
            broker.waiting.append(self._number)
            self._publish(ctx, broker)

        return write

    def on_start(self, ctx: Context) -> None:
        config = SessionConfig(clean_start=True, session_expiry_s=0, client_id=f"{ctx.device}-routes")
        for name in self._names:
            self._brokers[name] = _Broker(Session(name, config, ENDPOINT))
            self._brokers[name].session.open(ctx)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> bool:
        match message:
            case Connected(name):
                broker = self._brokers[name]
                broker.session.on_connected(ctx, message)
                self._publish(ctx, broker)
            case Disconnected(name, reason):
                self._on_disconnected(ctx, self._brokers[name], message, reason)
            case Published(name, token, reason_code):
                self._on_published(ctx, self._brokers[name], token, reason_code)
            case _:
                return False
        return True

    def on_timer(self, ctx: Context, timer: Timer) -> bool:
        if isinstance(timer, tuple) and timer[0] == ENDPOINT:
            _, name, token = timer
            broker = self._brokers[name]
            broker.waiting.append(token)
            self._publish(ctx, broker)
            return True
        for broker in self._brokers.values():
            if timer == broker.session.retry:
                broker.session.on_retry(ctx)
                return True
        return False

    def _publish(self, ctx: Context, broker: _Broker) -> None:
        """Publish up to the broker's Receive Maximum."""
        session = broker.session
        if session.state != "connected":
            return
        while broker.waiting and len(broker.in_flight) < session.receive_maximum:
            token = broker.waiting.popleft()
            batch = broker.batches[token]
            observation = batch.left[0]
            broker.in_flight[token] = None
            ctx.send(
                ENDPOINT,
                Publish(
                    broker=session.broker,
                    token=token,
                    topic=batch.topic.topic_of(observation.id.device, observation.kind),
                    payload=msgspec.json.encode(document(observation)),
                    qos=QOS,
                    retain=batch.topic.retain,
                ),
            )

    def _on_published(self, ctx: Context, broker: _Broker, token: int, reason_code: int) -> None:
        if token not in broker.in_flight:
            return
        del broker.in_flight[token]
        batch = broker.batches[token]
        if reason_code >= REFUSED:
            error = f"the broker on {broker.session.broker} refused a publish (reason code {reason_code:#x})"
            batch.failed(batch.device, error)
            ctx.set_timer((ENDPOINT, broker.session.broker, token), RETRY_S)
        else:
            batch.left.popleft()
            if batch.left:
                broker.waiting.append(token)
            else:
                del broker.batches[token]
                batch.finish(ctx, "written", "")
        self._publish(ctx, broker)

    def _on_disconnected(self, ctx: Context, broker: _Broker, message: Disconnected, reason: str) -> None:
        ctx.send(ENDPOINT, Forget(message.broker))  # this driver republishes, so the client must not
        # Put the unacknowledged batches back at the front, in their original order.
        broker.waiting.extendleft(reversed(broker.in_flight))
        broker.in_flight.clear()
        broker.session.on_disconnected(ctx, message)
        for batch in broker.batches.values():
            batch.failed(batch.device, f"no connection to the broker on {message.broker}: {reason}")


def topics_binding(engine: Callable[[], Binding] | None = None, port: int = PORT) -> BindingPlan:
    """Return the MQTT client binding. `engine` defaults to paho; `port` is used for traffic accounting."""
    return BindingPlan(ENDPOINT, ModelClient, engine or paho_client, port)


def paho_client() -> Binding:
    """The real MQTT client."""
    from edge.mqtt.paho_binding import PahoBinding  # only the emulation needs paho

    return PahoBinding()
