"""Writes a replay for a reader at a terminal: the `essentials` of `exports.text`, within a width."""

from __future__ import annotations

import textwrap

from topologies.replay import exports
from topologies.replay.essentials import main_fields, without_heartbeats
from topologies.replay.model import Step, Transcript, Transmission
from underlay.wording import counted, escaped

LABEL_MAX = 100
"""A message's text is cut at this many characters, because a batch of writes would fill the screen."""
SLOW_S = 1.0
"""The arrival of a message for one receiver is mentioned only if it took this long."""


def brief_text(story: Transcript, width: int) -> str:
    """A row that is longer than `width` continues on an indented line."""
    entries = list(without_heartbeats(story.entries))
    pairs = [exports.pair_of(entry) for entry in entries if isinstance(entry, Transmission)]
    pair_width = max(map(len, pairs), default=0)

    lines = []
    for comment in exports.preface(story):
        lines += _wrapped(f"# {comment}", width, "#   ")
    for entry in entries:
        start = f"{entry.t_s:11.6f}  "
        if isinstance(entry, Step):
            text = exports.step_text(entry)
        else:
            start += f"{exports.pair_of(entry):<{pair_width}}  "
            text = _message_text(entry)
        lines += _wrapped(start + text, width, " " * (len(start) + 2))

    omitted = "all fields and arrival times"
    heartbeats = len(story.entries) - len(entries)
    if heartbeats:
        omitted = f"{counted(heartbeats, 'heartbeat')}, {omitted}"
    if story.messages:
        lines += _wrapped(f"# --details adds {omitted}.", width, "#   ")
    return "".join(f"{line}\n" for line in lines)


def _message_text(message: Transmission) -> str:
    text = exports.label_of(message, main_fields(message))
    if len(text) > LABEL_MAX:
        text = f"{text[: LABEL_MAX - 1]}…"
    if _arrived_as_usual(message):
        return text
    return f"{text}  ({exports.fate_of(message)})"


def _arrived_as_usual(message: Transmission) -> bool:
    arrivals = message.arrivals or []
    if message.target == "*" or len(arrivals) != 1:
        return False
    _, arrived_s = arrivals[0]
    return arrived_s - message.t_s < SLOW_S


def _wrapped(line: str, width: int, indent: str) -> list[str]:
    # Long device names must leave room for the text in a narrow terminal.
    indent = indent[: width // 2]
    return textwrap.wrap(escaped(line), width, subsequent_indent=indent, break_on_hyphens=False)
