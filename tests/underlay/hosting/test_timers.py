"""A device's timers fire in order, and cancelled ones do not accumulate."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from random import Random

import pytest

from underlay.hosting.device_loop import SERVICE_SLACK_S
from underlay.hosting.timers import Timers

NEVER_S = 3600.0


def test_timers_that_are_cancelled_and_moved_do_not_heap_up() -> None:
    """A server sets one for each request, and cancels it when the answer is there."""

    async def scenario() -> None:
        timers = Timers(asyncio.get_running_loop())
        for n in range(50):
            timers.set(("lasting", n), NEVER_S, print)
        for n in range(20_000):
            timers.set(n, NEVER_S, print)
            timers.cancel(n)
            timers.set("moved", NEVER_S, print)
        assert len(timers) <= 256
        for n in range(20_000):
            timers.set(n, NEVER_S, print)
        assert 20_000 < len(timers) <= 20_000 + 256

    asyncio.run(scenario())


@pytest.mark.parametrize("seed", range(5))
def test_active_timers_are_announced_in_order(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng = Random(seed)
    now_s = [0.0]
    monkeypatch.setattr("underlay.hosting.timers.monotonic", lambda: now_s[0])

    async def scenario() -> None:
        timers = Timers(asyncio.get_running_loop())
        announced: list[tuple[int, int]] = []
        wanted: dict[int, float] = {}

        def take(key: int, delay: int) -> Callable[[int], None]:
            def due(token: int) -> None:
                if timers.take(key, token):
                    announced.append((key, delay))

            return due

        for _ in range(5000):
            key = rng.randrange(800)
            if rng.random() < 0.45:
                timers.cancel(key)
                wanted.pop(key, None)
            else:
                delay = rng.randrange(1, 1000)
                wanted[key] = delay
                timers.set(key, delay, take(key, delay))
        now_s[0] = NEVER_S
        timers._announce()
        assert dict(announced) == wanted
        assert len(announced) == len(wanted)
        assert [delay for _, delay in announced] == sorted(delay for _, delay in announced)
        assert len(timers) == 0

    asyncio.run(scenario())


class VirtualTimers:
    """`Timers` whose alarm rings exactly on time."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, slack_s: float) -> None:
        self.now_s = self._alarm_s = 0.0
        self.wake_ups = 0
        monkeypatch.setattr("underlay.hosting.timers.monotonic", lambda: self.now_s)
        monkeypatch.setattr("underlay.hosting.timers._alarm", lambda *_: partial(setattr, self, "_alarm_s"))
        self.timers = Timers(None, slack_s)

    def run(self, duration_s: float) -> None:
        end_s = self.now_s + duration_s
        while self._alarm_s <= end_s:
            self.now_s = self._alarm_s
            self.wake_ups += 1
            self.timers._announce()
        self.now_s = end_s


@pytest.mark.parametrize(("slack_s", "wake_ups"), [(0.0, 40), (SERVICE_SLACK_S, 10)])
def test_periodic_timers_with_slack_share_their_wake_ups(monkeypatch, slack_s, wake_ups):
    virtual = VirtualTimers(monkeypatch, slack_s)

    def repeat(key, _token=0):
        virtual.timers.set(key, 0.5, repeat, key)

    for key in range(4):
        repeat(key)
        virtual.run(0.001)
    virtual.run(5.25)
    assert virtual.wake_ups == wake_ups


@pytest.mark.parametrize("slack_s", [0.0, SERVICE_SLACK_S])
def test_a_timer_is_never_early_and_at_most_its_slack_late(monkeypatch, slack_s):
    virtual, rng = VirtualTimers(monkeypatch, slack_s), Random(0)
    fired = []

    def check(due_s, delay_s, _token):
        assert due_s <= virtual.now_s <= due_s + min(slack_s, 0.02 * delay_s)
        fired.append(due_s)

    for _ in range(200):
        for key in range(5):
            delay_s = rng.choice([0.0, 0.004, 0.1, 0.5])
            virtual.timers.set(key, delay_s, check, virtual.now_s + delay_s, delay_s)
            virtual.run(rng.choice([0.001, 0.097, 0.497]))
        virtual.run(1.0)
    assert len(fired) == 1000
    assert fired == sorted(fired)
