"""Turns a failed `Trial` into text."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from math import inf
from zlib import crc32

from harness import PATIENCE_S, Call, Trial
from interface import Reply

from birdhouse import device_of

_REASONS = {
    "lost-write": "a get lacks a write that was acknowledged before the get began",
    "value-never-written": "a get returned a value that these writes cannot produce",
}
_FAULTS_SHOWN = 8


def failure(trial: Trial) -> tuple[str, str, float] | None:
    """The explanation, the key concerned, and the time up to which it matters. None if the trial passed."""
    check = trial.check()
    if check.counterexample:
        calls = [trial.calls[int(operation.client)] for operation in check.counterexample.operations]
        culprit = trial.calls[int(check.counterexample.culprit.client)]
        reason = _REASONS.get(check.counterexample.reason, "no order of these calls explains their replies")
        twice = _written_twice(trial, culprit)
        if twice:
            calls, reason = [twice, culprit], f"the write of {twice.request.value!r} took effect twice"
        headline = f"Not linearizable: {reason}."
    elif trial.stuck:
        calls, culprit = trial.stuck, trial.stuck[0]
        headline = f"No progress: these calls got no reply during {PATIENCE_S:g} s on a good network."
    elif not check:
        return "Undecided: the checker gave up. That is not a pass.", "all", inf
    else:
        return None
    until_s = max(call.returned_s or trial.world.now for call in calls)
    lines = [headline]
    lines += [
        _call_line(call) + ("   <- impossible" if call is culprit and call.returned_s else "")
        for call in calls
    ]
    spans = sorted((span for span in trial.spans if span.from_s < until_s), key=lambda span: span.from_s)
    lines.append(f"Servers: {', '.join(trial.servers)}. Faults until then:{'' if spans else ' none'}")
    if len(spans) > _FAULTS_SHOWN:
        lines.append(f"  ({len(spans) - _FAULTS_SHOWN} earlier ones are listed with --messages)")
    lines += [f"  {_period(span.from_s, span.to_s)}  {span.text}" for span in spans[-_FAULTS_SHOWN:]]
    return "\n".join(lines), culprit.request.key if culprit.returned_s else "all", until_s


def digest(trial: Trial) -> int:
    """A checksum of all messages with their times."""
    return crc32(repr(list(trial.sent.values())).encode())


def digest_of_repeat(path: str, faults: tuple[str, ...], seed: int) -> int | None:
    """None if the store raises an exception this time."""
    with suppress(Exception):
        return digest(Trial(path, faults, seed).run())
    return None


def messages(trial: Trial, key: str, until_s: float) -> Iterator[str]:
    """The faults, and the messages that name a key in any field, in the order of their arrival."""
    keys = {(call.request.client, call.request.number): call.request.key for call in trial.calls}
    events = [(span.from_s, f"-- begins: {span.text}") for span in trial.spans]
    events += [(span.to_s, f"-- ends: {span.text}") for span in trial.spans]
    for sent in trial.sent.values():
        is_reply = isinstance(sent.message, Reply) and keys.get((sent.receiver, sent.message.number)) == key
        if key == "all" or is_reply or repr(key) in repr(sent.message):
            text = f"{device_of(sent.sender):>2} > {device_of(sent.receiver):<2}  {sent.message!r}"
            for time_s in sent.arrivals_s:
                is_late = time_s - sent.time_s > 0.025
                events.append((time_s, f"{text}  (sent at {sent.time_s:.3f})" if is_late else text))
            if not sent.arrivals_s:
                events.append((sent.time_s, f"{text}  (never arrived)"))
    for time_s, text in sorted(events, key=lambda event: event[0]):
        if time_s <= min(until_s, trial.world.now):
            yield f"{time_s:7.3f}  {text}"


def _written_twice(trial: Trial, get: Call) -> Call | None:
    """Each write has a text of its own, such as `A7,` for the seventh call of client A."""
    writes = (call for call in trial.calls if call.request.value)
    return next((call for call in writes if (get.result or "").count(call.request.value) > 1), None)


def _call_line(call: Call) -> str:
    request = call.request
    outcome = "ok" if request.kind != "get" else repr(call.result)
    asked = f"{request.kind} {request.key} {request.value!r}".removesuffix(" ''")
    name = f"{device_of(request.client)}{request.number}"
    period = _period(call.invoked_s, call.returned_s or inf)
    return f"  {period}  {name:<4} {asked} -> {outcome if call.returned_s else 'no reply'}"


def _period(from_s: float, to_s: float) -> str:
    return f"{from_s:6.3f} to {to_s:6.3f} s" if to_s < inf else f"{from_s:6.3f} s onwards "
