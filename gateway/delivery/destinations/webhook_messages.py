"""What a webhook receives: one JSON object that suits programs, Discord, Slack and ntfy alike.

A URL does not reveal its service, because ntfy and others can be self-hosted. So each message has the same
line in three fields, and each service reads its own and ignores the rest:

- Slack shows `text`, in which `<!channel>` would notify everybody unless it is escaped.
- Discord requires `content`. It is Markdown of at most 2,000 characters, and `allowed_mentions` disarms it.
- ntfy would show the whole JSON. The `NTFY_HEADERS` make it show `message`, which is plain text.

A spool holds only observations, so news that is not a reading is wrapped in one. Its kind starts with `$`,
which no device can send.
"""

from __future__ import annotations

import html
import re
from typing import Any

import msgspec

from edge.observation import Observation, ObservationId
from gateway.delivery.reading_values import candidates_text, main_value, one_line
from gateway.observations.readings import document

PAYLOAD_BYTES_MAX = 4096
"""A larger payload, such as a photograph, is announced without its content."""
NTFY_HEADERS = {"X-Template": "yes", "X-Message": "{{.message}}"}
_NOTICES = {"$silent": "has gone silent", "$back": "is back"}
_CHANGE = "$change"
_UNJUDGED = "$unjudged"
_MARKDOWN = re.compile(r"[\\*_~`|<\[\]]")


class _Change(msgspec.Struct, array_like=True):
    """The payload of a wrapped change: the reading's own kind and payload, and what it has changed."""

    kind: str
    payload: bytes
    condition: str
    holds: bool


class _Unjudged(msgspec.Struct, frozen=True):
    """An alert that cannot judge a series' readings, and why."""

    kind: str
    condition: str
    reason: str


def notice(device: str, change: str, unix_s: float) -> Observation:
    """Wrap the news that a device is `silent` or `back`."""
    return Observation(ObservationId(device, 0), f"${change}", t_event=unix_s, t_gen=unix_s, payload=b"")


def is_notice(observation: Observation) -> bool:
    """Whether a message is about a device or an alert. Such messages are rare, and go before readings."""
    return observation.kind in (*_NOTICES, _UNJUDGED)


def condition_change(reading: Observation, condition: str, *, holds: bool) -> Observation:
    """Wrap the news that a condition has begun or ceased to hold with this reading."""
    change = _Change(reading.kind, _abridged(reading).payload, condition, holds)
    return msgspec.structs.replace(reading, kind=_CHANGE, payload=msgspec.msgpack.encode(change))


def unjudged_notice(reading: Observation, condition: str, reason: str) -> Observation:
    """Wrap the news that this reading does not show whether a condition holds."""
    payload = msgspec.msgpack.encode(_Unjudged(reading.kind, condition, reason))
    return msgspec.structs.replace(reading, kind=_UNJUDGED, payload=payload)


def unjudged_text(condition: str, reason: str) -> str:
    return f"cannot judge {one_line(condition)}: {reason}"


def message_of(observation: Observation) -> dict[str, Any]:
    """Return the JSON object for a reading, or for what a function above has wrapped."""
    fields: dict[str, Any] = {"device": observation.id.device, "t_event": observation.t_event}
    if observation.kind in _NOTICES:
        event = observation.kind.removeprefix("$")
        line = f"{observation.id.device} {_NOTICES[observation.kind]}"
    elif observation.kind == _UNJUDGED:
        alert = msgspec.msgpack.decode(observation.payload, type=_Unjudged)
        event = "unjudged"
        line = f"{observation.id.device}: {alert.kind} ({unjudged_text(alert.condition, alert.reason)})"
        # Receivers may take a message with `kind` for a reading, and one with `condition` for a change.
        fields["alert"] = msgspec.structs.asdict(alert)
    elif observation.kind == _CHANGE:
        change = msgspec.msgpack.decode(observation.payload, type=_Change)
        event = "reading" if change.holds else "resolved"
        line, fields = _described(
            msgspec.structs.replace(observation, kind=change.kind, payload=change.payload)
        )
        word = "alert" if change.holds else "resolved"
        line += f" ({word}: {one_line(change.condition)})"
        fields["condition"] = change.condition
    else:
        event = "reading"
        line, fields = _described(_abridged(observation))
    return {
        "id": observation.exact_fingerprint().hex(),
        "event": event,
        "text": html.escape(line, quote=False),
        **fields,
        "message": line,
        "mrkdwn": False,
        "content": _MARKDOWN.sub(r"\\\g<0>", line),
        "allowed_mentions": {"parse": []},
    }


def _described(reading: Observation) -> tuple[str, dict[str, Any]]:
    text = main_value(reading.kind, reading.payload).text or candidates_text(reading.payload)
    line = f"{reading.id.device}: {reading.kind} {text}".rstrip()
    return line, document(reading)


def _abridged(reading: Observation) -> Observation:
    if len(reading.payload) <= PAYLOAD_BYTES_MAX:
        return reading
    return msgspec.structs.replace(reading, payload=msgspec.msgpack.encode(None))
