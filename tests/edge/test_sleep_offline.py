"""What a protocol does on a sleeper that has no connection: its work, its held messages and its timers."""

from functools import partial

from edge.dissemination import Dissemination, DisseminationNode, Placement
from edge.events import Discarded, Worked
from edge.observation import Observation
from edge.sleeping.cycle import DutyCycle, SleepConfig
from edge.sleeping.dissemination import SleepingDissemination
from tests.edge.sleepers import held_ids, reading
from tests.scripted import ScriptedContext
from underlay.messages import Message, Protocol
from underlay.power.sleep import Woke


class Data(Message, frozen=True, tag=1):
    observation: Observation


class Node(DisseminationNode):
    protocol = Protocol("own", Data)


def sleeper(protocol, queue_bytes=1000, **settings):
    placement = Placement("own", {}, (), ("sink",), ("sink",), subscribes=False, deliver_to=None, sleeps=True)
    make = partial(SleepingDissemination, partial(Node, protocol, placement), queue_bytes)
    return ScriptedContext(DutyCycle(make, SleepConfig(connect_s=2, **settings)))


def sent(device):
    return [message.observation.id.sequence for message in device.take()]


class Repeating(Dissemination):
    def on_observation(self, ctx, observation):
        self.on_timer(ctx, observation)

    def on_timer(self, ctx, observation):
        ctx.set_timer(observation, 1)
        ctx.send("sink", Data(observation))


def test_a_retransmission_timer_starts_when_its_message_leaves():
    device = sleeper(Repeating, batch=2)
    device.tell(reading(1))
    device.wait(100)
    device.tell(reading(2))
    device.wait(2.9)
    assert (sent(device), device.events(Worked)) == ([1, 2], [])
    device.wait(0.2)
    assert sent(device) == [1, 2]


def test_held_messages_are_bounded_and_an_observation_counts_once():
    class Twice(Dissemination):
        def on_observation(self, ctx, observation):
            ctx.send("hub", Data(observation))
            ctx.send("sink", Data(observation))

    device = sleeper(Twice, queue_bytes=20, batch=3)
    device.tell(*map(reading, (1, 2, 3)))
    assert set(held_ids(device)) == {"cam:2", "cam:3"}
    assert device.events(Discarded) == [Discarded("cam:1", "queue-full")]
    device.wait(2)
    assert sent(device) == [2, 2, 3, 3]


def test_finished_observations_and_those_behind_a_held_message_fill_the_batch():
    class OneAtATime(Dissemination):
        def on_observation(self, ctx, observation):
            if observation.id.sequence == 1:
                ctx.send("sink", Data(observation))
            elif observation.id.sequence == 2:
                ctx.finish(observation.id)

    device = sleeper(OneAtATime, batch=3)
    for number, expected in ((1, []), (2, []), (3, [1])):
        device.tell(reading(number))
        device.wait(10)
        assert sent(device) == expected


def test_a_full_batch_connects_only_once_there_is_a_message():
    class Alarm(Dissemination):
        def on_observation(self, ctx, observation):
            if observation.id.sequence in (5, 6):
                ctx.send("sink", Data(observation))
            else:
                ctx.finish(observation.id)

    device = sleeper(Alarm, batch=3)
    departures = {}
    for number in range(1, 13):
        device.tell(reading(number))
        device.wait(10)
        departures |= dict.fromkeys(sent(device), number)
    assert departures == {5: 5, 6: 8}


def test_work_that_overlaps_is_paid_once():
    class Working(Dissemination):
        def on_observation(self, ctx, observation):
            ctx.set_timer(observation.id, 3)

        def on_timer(self, ctx, key):
            ctx.finish(key)

    device = sleeper(Working)
    for number, pause_s in ((1, 1), (2, 50), (3, 50)):
        device.tell(reading(number))
        device.wait(pause_s)
    assert sum(event.work_s for event in device.events(Worked)) == 4 + 3
    assert device.events(Woke) == []


def test_a_periodic_timer_wakes_nothing_and_fires_after_the_next_observation():
    class Flushing(Dissemination):
        def on_start(self, ctx):
            ctx.set_timer("flush", 10)

        def on_observation(self, ctx, observation):
            self.latest = observation

        def on_timer(self, ctx, key):
            ctx.send("sink", Data(self.latest))
            ctx.set_timer("flush", 10)

    device = sleeper(Flushing)
    device.tell(reading(1))
    device.wait(100)
    assert device.events(Woke) == []
    device.tell(reading(2))
    device.wait(100)
    assert (sent(device), len(device.events(Woke))) == ([2], 1)


def test_a_protocol_with_on_wake_gets_its_observations_after_it():
    class Collecting(Dissemination):
        def on_wake(self, ctx):
            self.collected = []

        def on_observation(self, ctx, observation):
            self.collected.append(observation)

        def on_sleep(self, ctx):
            for observation in self.collected:
                ctx.send("sink", Data(observation))

    device = sleeper(Collecting, batch=2)
    device.tell(reading(1), reading(2))
    device.wait(2)
    assert sent(device) == [1, 2]


def test_an_answer_leaves_at_once_during_the_linger_and_later_asks_for_a_connection():
    class Echo(Dissemination):
        def on_observation(self, ctx, observation):
            ctx.send("sink", Data(observation))

        def on_message(self, ctx, sender, message):
            ctx.send(sender, message)

    device = sleeper(Echo, linger_s=1)
    device.tell(reading(1))
    device.wait(2.5)
    device.tell(Data(reading(2).observation))
    assert sent(device) == [1, 2]
    device.wait(10)
    device.tell(Data(reading(3).observation))
    assert sent(device) == []
    device.wait(2)
    assert (sent(device), len(device.events(Woke))) == ([3], 2)
