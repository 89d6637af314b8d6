"""Explains a lack of progress by the messages that keep repeating.

A node that waits usually asks again and again. So each kind of message that a node still sends at the end is
a question, unless it answers one. What its receivers do with it shows who waits for whom.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from birdhouse.labs.explanation import shortened
from birdhouse.labs.trial import Trial
from underlay.node import device_of
from underlay.races.schedule import Sent

WINDOW_S = 5.0
_SHOWN = 8
_IN_FLIGHT_S = 0.05
_MESSAGE_WIDTH = 90


class _Question(NamedTuple):
    text: str
    """The latest message. If that differs between the receivers, only its type."""
    outcomes: tuple[str, ...]
    is_answered: bool


def repeating(trial: Trial) -> Iterator[str]:
    """For each question, the latest message to each receiver, and what came of it."""
    recent = [
        sent
        for sent in trial.world.messages
        if sent.time_s > trial.now - WINDOW_S and not isinstance(sent.message, trial.hidden)
    ]
    effects = defaultdict[Sent | None, list[Sent]](list)
    questions = defaultdict[tuple[str, type], list[Sent]](list)
    for sent in recent:
        effects[sent.cause].append(sent)
    for sent in recent:
        # An answer may go to others too, as a decision does.
        copies = (each for each in effects[sent.cause] if type(each.message) is type(sent.message))
        is_answer = sent.cause is not None and sent.cause.sender in (each.receiver for each in copies)
        if sent.time_s < trial.now - _IN_FLIGHT_S and not (is_answer and _is_prompted(sent)):
            is_client = device_of(sent.sender) not in trial.servers
            questions["" if is_client else sent.sender, type(sent.message)].append(sent)
    # Senders with the same messages and the same outcomes are listed together.
    senders = defaultdict[_Question, list[str]](list)
    counts = Counter[_Question]()
    for sents in questions.values():
        if len(sents) > 1:
            question = _describe(sents, effects)
            senders[question] += sorted({device_of(sent.sender) for sent in sents})
            counts[question] += len(sents)
    if not senders:
        yield f"No message was repeated in the last {WINDOW_S:g} s, so everybody waits. Is a timer missing?"
        return
    yield f"Who waits for whom, by the messages that kept repeating in the last {WINDOW_S:g} s:"
    # What gets no answer comes first.
    for question in sorted(senders, key=lambda question: question.is_answered)[:_SHOWN]:
        yield shortened(
            f"  {', '.join(sorted(senders[question]))} sent {counts[question]} of {question.text}"
        )
        yield from (f"      {outcome}" for outcome in question.outcomes)
    if len(senders) > _SHOWN:
        yield f"  ({len(senders) - _SHOWN} more are listed with --messages all)"


def states(trial: Trial) -> Iterator[str]:
    """The variables of the nodes that the trial chooses, for a wait that sends no messages."""
    for name, variables in trial.variables().items():
        yield f"The variables of {name} at the end:"
        yield from (shortened(f"      {key} = {value!r}") for key, value in list(variables.items())[:_SHOWN])


def _is_prompted(answer: Sent) -> bool:
    """Whether it answers a question. If each message of two nodes causes the next, both are questions."""
    question = answer.cause
    assert question is not None
    return question.cause is None or type(question.cause.message) is not type(answer.message)


def _describe(sents: Sequence[Sent], effects: dict[Sent | None, list[Sent]]) -> _Question:
    """What each receiver did with the latest of these messages that went to it."""
    receivers = defaultdict[tuple[str, str], list[str]](list)
    latest = {device_of(sent.receiver): sent for sent in sents}
    for receiver, sent in sorted(latest.items()):
        receivers[repr(sent.message), _outcome(sent, effects.get(sent, []))].append(receiver)
    is_same = len({message for message, _ in receivers}) == 1
    lines = []
    for (message, outcome), names in receivers.items():
        line = f"to {', '.join(names)}: {shortened(outcome, _MESSAGE_WIDTH)}"
        lines.append(line if is_same else f"{shortened(message, _MESSAGE_WIDTH)} {line}")
    example = sents[-1].message
    return _Question(
        text=repr(example) if is_same else type(example).__name__,
        outcomes=tuple(lines),
        is_answered=any(outcome.startswith("answers") for _, outcome in receivers),
    )


def _outcome(sent: Sent, caused: Sequence[Sent]) -> str:
    if not sent.arrivals_s:
        return "down"
    answers = [effect for effect in caused if effect.receiver == sent.sender]
    if answers:
        return f"answers {answers[-1].message!r}"
    if caused:
        kinds = dict.fromkeys(type(effect.message).__name__ for effect in caused)
        return f"no answer, but sends {', '.join(kinds)}"
    return "no answer"
