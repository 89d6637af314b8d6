"""The rules of the duty cycle, and of the sleepers of the star and of users' protocols."""

from unittest.mock import Mock

import pytest

from edge.events import Discarded
from edge.mqtt.messages import (
    QUOTA_EXCEEDED,
    Connect,
    Connected,
    Disconnect,
    Disconnected,
    Flush,
    Flushed,
    Forget,
    Ping,
    Publish,
    Published,
    Release,
    Released,
)
from edge.observation import Observation, Observed
from edge.queues.device_queue import DeviceQueue, Lane
from edge.sleeping.cycle import Backlog, ConfirmedParts, DutyCycle, SleepConfig, SleepingNode
from edge.sleeping.dissemination import SleepingDissemination
from edge.sleeping.star import SleepingStar
from edge.star.config import PublishConfig, StarConfig
from tests.edge.sleepers import held_ids, reading
from tests.scripted import ScriptedContext
from underlay.messages import Protocol
from underlay.power.sleep import Slept, Woke

# -- the duty cycle


class Queue(SleepingNode):
    """Counts observations. Any other message is its new backlog."""

    protocol = Protocol("queue")

    def __init__(self, restored):
        self._restored = restored
        self.calls = []

    def on_start(self, ctx):
        self._backlog = Backlog(self._restored)

    def on_timer(self, ctx, timer):
        self._backlog = Backlog(0)

    def on_message(self, ctx, sender, message):
        if isinstance(message, Observed):
            message = self._backlog._replace(observations=self._backlog.observations + 1)
        self._backlog = message

    def on_peer_down(self, ctx, peer):
        self._backlog = Backlog(0)

    def on_wake(self, ctx):
        assert ctx.awake
        self.calls.append(("wake", ctx.now))

    def on_sleep(self, ctx):
        assert ctx.awake
        self.calls.append(("sleep", ctx.now))

    def backlog(self):
        return self._backlog


def duty_cycle(restored=0, **settings):
    queue = Queue(restored)
    device = ScriptedContext(DutyCycle(lambda: queue, SleepConfig(**settings)))
    device.rng = Mock(random=lambda: 0.5, uniform=max)
    device.wait(0)
    return device, queue.calls


def test_the_network_is_up_from_connecting_until_the_queue_is_empty_and_the_linger_is_over():
    device, calls = duty_cycle(spread_s=4, connect_s=3, linger_s=2)
    device.tell(reading(1))
    device.wait(4)
    assert not device.awake
    device.wait(2)
    device.tell(Backlog(0, progress=1))
    device.wait(1)
    assert device.awake
    device.wait(1)
    assert (device.awake, device.timers, calls) == (False, {}, [("wake", 5), ("sleep", 6)])
    assert device.events(Woke | Slept) == [Woke("observation"), Slept()]


def test_a_queue_that_survived_a_restart_is_sent_without_a_new_observation():
    assert duty_cycle(restored=1, batch=5)[1] == [("wake", 0)]


def test_only_a_full_batch_wakes_the_device_and_what_it_sends_counts_towards_no_other():
    device, _ = duty_cycle(batch=3, connect_s=1)
    for _ in range(2):
        for number in range(3):
            device.wait(5)
            assert not device.awake
            device.tell(reading(number), Backlog(number + 1))
        device.wait(1)
        assert device.awake
        device.tell(reading(3), Backlog(0))


def test_an_urgent_kind_does_not_wait_for_its_batch():
    device, _ = duty_cycle(batch=3, wake_on=("motion",))
    device.tell(reading(1))
    device.wait(0)
    assert device.awake


def test_the_schedule_begins_within_its_first_interval():
    device, _ = duty_cycle(batch=3, interval_s=5)
    device.tell(reading(1))
    device.wait(5)
    assert device.events(Woke) == [Woke("schedule")]


def test_a_restart_does_not_postpone_the_last_batch():
    device, calls = duty_cycle(batch=2, period_s=10, stop_s=105)
    device.wait(100)
    device.node.on_start(device)
    device.tell(reading(1))
    device.wait(10)
    assert calls == [("wake", 110)]


def test_the_schedule_sends_an_incomplete_batch_and_skips_an_empty_one():
    device, calls = duty_cycle(batch=3, interval_s=5)
    device.wait(20)
    device.tell(reading(1))
    device.wait(0)
    assert calls == []
    device.wait(5)
    assert device.events(Woke) == [Woke("schedule")]


@pytest.mark.parametrize(("batch", "sent_s"), [(2, 15), (3, 25)])
def test_the_last_batch_is_sent_when_it_would_have_been_full(batch, sent_s):
    device, calls = duty_cycle(batch=batch, period_s=10, stop_s=14.5)
    device.wait(5)
    device.tell(reading(1))
    device.wait(30)
    assert calls[0] == ("wake", sent_s)


def test_a_discarded_batch_wakes_nothing_and_the_next_is_a_full_one():
    device, calls = duty_cycle(batch=2, period_s=1, stop_s=1)
    for number in (1, 2):
        device.tell(reading(number), Backlog(0))
        device.wait(5)
    assert calls == []


@pytest.mark.parametrize("handler", [DutyCycle.on_peer_down, DutyCycle.on_timer])
def test_any_handler_that_empties_the_backlog_ends_the_connection(handler):
    device, calls = duty_cycle(restored=1)
    handler(device.node, device, "hub/node")
    assert calls[-1] == ("sleep", 0)


def test_jitter_only_shortens_a_backoff():
    device, _ = duty_cycle(restored=1, backoff_max_s=20)
    device.rng.uniform = min
    device.wait(10)
    assert device.events(Slept) == [Slept(15, 1)]


def test_an_observation_during_the_linger_is_sent_in_the_same_connection():
    device, calls = duty_cycle(restored=1, linger_s=2, connect_s=0)
    device.tell(Backlog(0), reading(1))
    device.wait(2)
    assert (calls, device.events(Slept)) == ([("wake", 0), ("sleep", 0), ("wake", 2)], [])


@pytest.mark.parametrize("observes", [False, True])
def test_retries_back_off_up_to_a_limit_whether_or_not_observations_arrive(observes):
    device, calls = duty_cycle(restored=1, backoff_max_s=50, linger_s=1)
    for number in range(145):
        if observes:
            device.tell(reading(number))
        device.wait(1)
        assert device.awake == (calls[-1][0] == "wake" or calls[-1][1] == device.now)
    assert [time_s for _, time_s in calls] == [0, 10, 31, 41, 82, 92, 143]
    assert device.events(Woke) == [Woke("retry")] * 4


@pytest.mark.parametrize(
    ("changes", "gives_up_s"),
    [
        pytest.param([Backlog(2, progress=1)], 14, id="progress restarts it"),
        pytest.param([Backlog(1)], 10, id="a discard does not"),
        pytest.param([Backlog(2, 0, 100)], 60, id="bytes in flight extend it"),
        pytest.param([Backlog(2, 0, 100), Backlog(2, 0, 10)], 60, id="a smaller retry does not shorten it"),
        pytest.param([Backlog(2, 1, 100), Backlog(2, 1), Backlog(2, 1)], 18, id="a broken transfer does"),
        pytest.param([Backlog(2, 0, 2), Backlog(2)], 11, id="but never extends it"),
    ],
)
def test_the_timeout_follows_the_transfer(changes, gives_up_s):
    device, calls = duty_cycle(restored=2, byte_s=0.5)
    for backlog in changes:
        device.wait(4)
        device.tell(backlog)
    device.wait(100)
    assert calls[1] == ("sleep", gives_up_s)


@pytest.mark.parametrize(
    ("backlog", "backoff_s"), [(Backlog(0), 20), (Backlog(1, 1), 20), (Backlog(2, 1), 40)]
)
def test_only_a_delivered_observation_resets_the_backoff(backlog, backoff_s):
    device, _ = duty_cycle(restored=2)
    device.wait(30)
    device.tell(backlog, reading(1))
    device.wait(10)
    assert [slept.backoff_s for slept in device.events(Slept)] == [20, backoff_s]


def test_each_peer_may_confirm_the_parts_of_each_observation_twice():
    counts = ConfirmedParts()
    for peer, number in (("a", 1), ("a", 2), ("b", 1)):
        assert [counts.add(peer, number, confirmed=n, parts=3) for n in (3, 3, 1)] == [True, True, False]


# -- the star

CONNECTED = Connected("hub", session_present=False, receive_maximum=20)
LOST = Disconnected("hub", "closed")


def star(*observations, brokers=("hub",), store=None, **publish):
    """A sleeper that has queued these observations, woken and connected."""
    device = ScriptedContext(SleepingStar(StarConfig(brokers, publish=PublishConfig(**publish))), store=store)
    device.tell(*observations)
    assert (device.sent, device.timers) == ([], {})
    device.node.on_wake(device)
    device.tell(CONNECTED)
    return device


def published(device):
    return [Observation.decode(message.payload).id.sequence for message in device.take(Publish)]


@pytest.mark.parametrize("qos", [1, 2])
def test_the_star_keeps_a_message_until_the_broker_acknowledges_it(qos):
    device = star(reading(1), qos=qos)
    assert device.node.backlog() == Backlog(1, 0, len(device.take(Publish)[0].payload))
    device.tell(Published("hub", 9, 0), LOST)
    assert device.node.backlog() == Backlog(1)
    device.tell(CONNECTED, Published("hub", 1, 0))
    assert device.node.backlog() == Backlog(0, progress=1)
    device.node.on_sleep(device)
    assert device.take(Disconnect | Publish | Ping) == [Disconnect("hub", abort=False)]


def test_qos_0_disconnects_behind_its_messages_and_stays_awake_until_tcp_has_delivered_them():
    device = star(reading(1), reading(2), qos=0)
    size_bytes = sum(len(message.payload) for message in device.take(Publish))
    device.tell(Published("hub", 1, 0), Published("hub", 1, 0))
    assert device.take(Flush | Disconnect) == []
    device.tell(Published("hub", 2, 0), reading(3))
    assert device.take(Flush | Disconnect | Ping | Publish) == [Flush("hub"), Disconnect("hub")]
    assert device.node.backlog() == Backlog(3, 0, size_bytes)
    device.tell(Flushed("hub"), CONNECTED)
    assert (published(device), device.node.backlog()[:2]) == ([3], (1, 1))


def test_qos_0_resets_the_connection_that_it_has_closed_if_it_gives_up():
    device = star(reading(1), qos=0)
    device.tell(Published("hub", 1, 0))
    device.node.on_sleep(device)
    assert device.take(Disconnect) == [Disconnect("hub"), Disconnect("hub", abort=True)]
    assert device.node.backlog().observations == 0


def test_unwritten_qos_0_messages_are_published_again_on_the_next_connection():
    device = star(reading(1), reading(2), qos=0)
    device.tell(Published("hub", 1, 0), LOST, CONNECTED)
    assert published(device) == [1, 2, 2]


def test_readings_go_first_and_photographs_singly():
    device = star(reading(1, 2000), reading(2, 2000), reading(3))
    assert published(device) == [3]
    device.tell(Published("hub", 3, 0), reading(4))
    assert published(device) == [1]


def test_a_photograph_that_timed_out_is_kept_but_blocks_no_reading():
    device = star(reading(1, 2000), qos=2)
    device.node.on_sleep(device)
    assert device.take(Disconnect | Forget) == [Disconnect("hub", abort=True), Forget("hub")]
    device.tell(reading(2))
    device.node.on_wake(device)
    device.tell(Connected("hub", session_present=True, receive_maximum=20))
    assert (published(device), len(device.take(Release))) == ([1], 1)
    device.tell(Released("hub"), Published("hub", 2, 0))
    assert published(device) == [2, 1]


def test_a_sleeping_star_ignores_its_last_connection_and_publishes_a_refused_message_on_the_next():
    device = star(reading(1))
    device.tell(Published("hub", 1, QUOTA_EXCEEDED))
    device.node.on_sleep(device)
    device.take()
    device.tell(LOST, CONNECTED)
    assert (device.sent, device.timers) == ([], {})
    device.node.on_wake(device)
    device.tell(CONNECTED)
    assert published(device) == [1]


def test_failures_count_across_wake_ups_and_the_next_broker_gets_what_was_in_flight():
    device = star(reading(1), reading(2), brokers=("hub", "second", "third"), failover_after=2)
    device.tell(LOST, CONNECTED, Published("hub", 1, 0))
    device.node.on_sleep(device)
    device.node.on_wake(device)
    device.tell(LOST, Connected("second", session_present=False, receive_maximum=20))
    assert (published(device), device.timers) == ([1, 2, 2], {})
    device.tell(Disconnected("second", "closed"))
    assert [message.broker for message in device.take(Connect)] == ["hub", "hub", "second"]


@pytest.mark.parametrize(("acknowledged", "broker"), [(True, "hub"), (False, "second")])
def test_only_a_wake_up_that_leaves_messages_is_a_failure(acknowledged, broker):
    device = star(reading(1), brokers=("hub", "second"), failover_after=1)
    if acknowledged:
        device.tell(Published("hub", 1, 0))
    device.node.on_sleep(device)
    device.node.on_wake(device)
    assert device.take(Connect)[-1].broker == broker


def test_the_only_broker_is_retried_after_a_backoff():
    device = star(reading(1), failover_after=1)
    device.take()
    device.tell(LOST)
    assert (device.sent, len(device.timers)) == ([], 1)


def test_a_durable_queue_restores_exactly_what_is_unacknowledged():
    crashed = star(reading(1), reading(2), durable_queue=True)
    crashed.tell(Published("hub", 1, 0))
    assert published(star(reading(3), store=crashed.store, durable_queue=True)) == [2, 3]


def test_discarding_from_a_full_queue_is_no_progress():
    device = star(reading(1), reading(2), reading(3), queue_bytes=30, in_flight_max=1)
    device.tell(reading(4, 20))
    assert device.node.backlog()[:2] == (2, 0)


# -- a user's protocol


def own_protocol():
    """The protocol retries each observation with a timer. Any other message is a function that it runs."""

    def on_message(ctx, sender, message):
        if isinstance(message, Observed):
            ctx.send("sink", message)
            ctx.set_timer(message.receipt, 1)
        else:
            message(ctx)

    def on_timer(ctx, timer):
        ctx.send("sink", timer)
        if timer != "once":
            ctx.set_timer(timer, 1)

    node = Mock(on_message=on_message, on_timer=on_timer, in_memory=list)
    return ScriptedContext(SleepingDissemination(lambda: node, queue_bytes=20)), node


def test_observations_wait_for_the_connection_in_order_and_a_discard_is_reported():
    device, _ = own_protocol()
    device.tell(*map(reading, (1, 2, 3)))
    assert (device.sent, device.node.backlog(), held_ids(device)) == ([], Backlog(2), ["cam:2", "cam:3"])
    device.node.on_wake(device)
    device.tell(reading(4))
    assert (device.take(), device.node.backlog()) == ([*map(reading, (2, 3, 4))], Backlog(3))
    assert device.events(Discarded) == [Discarded("cam:1", "queue-full")]


def test_a_timer_that_expires_asleep_fires_once_at_the_next_connection():
    device, _ = own_protocol()
    device.tell(*(lambda ctx, key=key: ctx.set_timer(key, 1) for key in ("once", "moved", "cancelled")))
    device.wait(5)
    device.tell(lambda ctx: ctx.set_timer("moved", 100), lambda ctx: ctx.cancel_timer("cancelled"))
    for expected in (["once"], []):
        assert device.sent == []
        device.node.on_wake(device)
        assert device.take() == expected
        device.node.on_sleep(device)
    device.wait(200)
    assert device.sent == []


def test_only_the_timers_of_sending_keep_a_device_awake():
    device, node = own_protocol()
    node.on_wake = lambda ctx: ctx.set_timer("once", 1)
    device.tell(reading(1), lambda ctx: ctx.set_timer("periodic", 1))
    device.node.on_wake(device)
    assert device.node.backlog() == Backlog(2)
    device.wait(3)
    assert device.node.backlog() == Backlog(1)
    device.tell(lambda ctx: (ctx.cancel_timer("cam:1"), ctx.set_timer("next item", 1)))
    assert device.node.backlog() == Backlog(1, progress=1)
    device.tell(lambda ctx: ctx.cancel_timer("next item"))
    assert (device.node.backlog(), list(device.timers)) == (Backlog(0, progress=2), ["periodic"])


def test_a_declared_backlog_replaces_the_timers_and_progresses_only_when_it_shrinks():
    device, _ = own_protocol()
    device.node.on_wake(device)
    device.tell(reading(1), reading(2))
    for count, progress in ((0, 0), (3, 0), (3, 0), (2, 1), (0, 2)):
        device.tell(lambda ctx, count=count: ctx.set_backlog(count), lambda ctx: ctx.cancel_timer("cam:1"))
        assert device.node.backlog() == Backlog(count, progress)


def test_a_timer_that_an_earlier_one_cancels_at_the_wake_up_does_not_fire():
    device, node = own_protocol()
    node.on_timer = Mock(side_effect=lambda ctx, timer: ctx.cancel_timer("second"))
    device.tell(lambda ctx: ctx.set_timer("first", 1), lambda ctx: ctx.set_timer("second", 2))
    device.wait(2)
    device.node.on_wake(device)
    node.on_timer.assert_called_once()


def test_a_timer_that_the_protocol_restarts_while_it_retries_is_no_progress():
    device, node = own_protocol()
    node.on_wake = lambda ctx: (ctx.set_timer("retry", 1), ctx.cancel_timer("retry"))
    device.node.on_wake(device)
    assert device.node.backlog().progress == 0


@pytest.mark.parametrize(
    ("handler", "arguments"), [("on_start", ()), ("on_sleep", ()), ("on_peer_down", ("hub",))]
)
def test_other_handlers_run_at_once_and_keep_no_device_awake(handler, arguments):
    device, node = own_protocol()
    setattr(node, handler, lambda ctx, *_: ctx.set_timer("periodic", 1))
    getattr(device.node, handler)(device, *arguments)
    assert (list(device.timers), device.node.backlog()) == (["periodic"], Backlog(0))


# -- the queue


@pytest.mark.parametrize(
    ("sizes", "prefer_readings", "discarded"),
    [
        pytest.param((1000, 2000), True, [], id="exactly full"),
        pytest.param((4000,), True, [], id="one is always kept"),
        pytest.param((1001, 2000), True, ["cam:1"], id="photographs first"),
        pytest.param((1001, 2000), False, ["cam:0"], id="or the oldest"),
    ],
)
def test_a_queue_discards_only_its_excess(sizes, prefer_readings, discarded):
    queue = DeviceQueue(3000, prefer_readings=prefer_readings)
    for number, size_bytes in enumerate(sizes):
        queue.add(reading(number, size_bytes).observation, None)
    assert [entry.id for entry in queue.trim()] == discarded


def test_a_photograph_in_flight_displaces_no_reading():
    queue = DeviceQueue(2000)
    for number, size_bytes in enumerate((2000, 1000, 1000)):
        queue.add(reading(number, size_bytes).observation, None)
    queue.take(Lane.PHOTOGRAPHS)
    queue.put_back([2, 99])
    assert queue.trim() == []
