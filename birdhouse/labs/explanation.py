"""Turns a failed trial into text."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator

from birdhouse.labs.trial import Event, Failure, Trial
from underlay.node import device_of
from underlay.races.schedule import Sent as Sent  # noqa: PLC0414 - for the labs' annotations

FAULTS_SHOWN = 10
_CAUSES_SHOWN = 4
_REPEATS_MAX = 10
_WIDTH = 120
_LATE_S = 0.025


def explanation(trial: Trial, failure: Failure, *, stopped_early: bool) -> Iterator[str]:
    """The proof, and the faults and events that led to it."""
    yield failure.headline
    yield from failure.proof
    faults = [fault for fault in _faults(trial) if fault[0] <= failure.until_s]
    yield f"Servers: {', '.join(trial.servers)}. The faults (--), and what led to this:"
    if len(faults) > FAULTS_SHOWN:
        yield f"  ({len(faults) - FAULTS_SHOWN} earlier faults are listed with --messages)"
    events = [*failure.events, *faults[-FAULTS_SHOWN:]]
    yield from (f"{time_s:8.3f}  {shortened(text)}" for time_s, text in _in_order(events))
    if not faults:
        yield "  It needs no fault."
    if stopped_early:
        yield f"Shrinking stopped early, so the failure may not need all of its {len(faults)} faults."


def chain_to(sent: Sent | None) -> list[Event]:
    """A message, and the last few that caused it."""
    chain: list[Event] = []
    while sent and len(chain) < _CAUSES_SHOWN:
        chain.insert(0, (sent.arrivals_s[0] if sent.arrivals_s else sent.time_s, _line(sent)))
        sent = sent.cause
    return chain


def messages(trial: Trial, topic: str, failure: Failure) -> Iterator[str]:
    """The faults, and the messages about a topic, in the order of their arrival.

    A stall repeats the same messages until the end, so only their first few times are listed.
    """
    events: list[Event] = []
    repeats = Counter[str]()
    for sent in trial.world.messages:
        if isinstance(sent.message, trial.hidden) or not (topic == "all" or trial.is_about(sent, topic)):
            continue
        text = _line(sent)
        repeats[text] += failure.is_stall
        if repeats[text] > _REPEATS_MAX:
            continue
        if repeats[text] == _REPEATS_MAX:
            text += "  (not listed again)"
        for time_s in sent.arrivals_s:
            is_late = time_s - sent.time_s > _LATE_S
            events.append((time_s, f"{text}  (sent at {sent.time_s:.3f})" if is_late else text))
        if not sent.arrivals_s:
            events.append((sent.time_s, f"{text}  (never arrived)"))
    for time_s, text in _in_order([*events, *_faults(trial)]):
        if time_s <= min(failure.until_s, trial.now):
            yield f"{time_s:7.3f}  {text}"


def shortened(text: str, width: int = _WIDTH) -> str:
    """Cut the middle out, because the ends of a message say most."""
    if len(text) <= width:
        return text
    return f"{text[: width - 33]}...{text[-30:]}"


def _faults(trial: Trial) -> list[Event]:
    strikes = []
    for strike in trial.schedule.strikes.values():
        text = str(strike)
        if isinstance(strike.target, Sent):
            message = strike.target.message
            text = text.replace(type(message).__name__, trial.name_of(message), 1)
        strikes.append((strike.time_s, text))
    return [(time_s, f"-- {text}") for time_s, text in _in_order([*strikes, *trial.incidents.values()])]


def _in_order(events: Iterable[Event]) -> list[Event]:
    return sorted(events, key=lambda event: event[0])


def _line(sent: Sent) -> str:
    sender, receiver = device_of(sent.sender), device_of(sent.receiver)
    if sender == receiver and sent.sender != sent.receiver:  # One end is a local service, such as `@files`.
        sender, receiver = (
            end[end.index("@") :] if "@" in end else sender for end in (sent.sender, sent.receiver)
        )
    return f"{sender:>2} > {receiver:<2}  {sent.message!r}"
