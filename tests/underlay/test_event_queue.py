"""Events run by time, and those of one time in the order in which they were scheduled."""

from heapq import heappush
from math import inf
from random import Random

from underlay.event_queue import EventQueue


def test_events_that_are_due_at_once_keep_their_place_among_the_others():
    events, rng, scheduled, fired = EventQueue(), Random(1), [], []

    def schedule():
        delay_s = rng.choice((None, 0.0, 1.0))
        scheduled.append((events.now + (delay_s or 0.0), len(scheduled)))
        if delay_s is None:
            events.soon(run, scheduled[-1])
        elif rng.random() < 0.5:
            entry = (events.now + delay_s, next(events.sequence), run, scheduled[-1], None, None)
            heappush(events.imminent, entry)
        else:
            events.at(events.now + delay_s, run, scheduled[-1])

    def run(event, _):
        assert events.now == event[0]
        fired.append(event)
        if len(scheduled) < 500:
            schedule()

    for _ in range(20):
        schedule()
    while len(fired) < len(scheduled):
        next_s, _ = sorted(scheduled)[len(fired)]
        assert events.next_s == next_s
        events.run_until(next_s)
    assert fired == sorted(scheduled)


def test_an_event_that_is_due_at_once_waits_for_the_present():
    events, fired = EventQueue(), []
    events.run_until(2.0)
    events.soon(lambda a, _: fired.append(a), "now")
    events.run_until(1.0)
    assert (fired, events.next_s) == ([], 2.0)
    events.run_until(2.0)
    assert (fired, events.next_s) == (["now"], inf)
