"""Writes a replay as text, as a Mermaid sequence diagram, and as the JSON trace that Perfetto opens.

A `Transcript` is the selected part of a run. Its entries are messages and steps, and a step is a fault or an
event on a device (see `model`).
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

import msgspec

from topologies.formats import seconds
from topologies.replay.model import Step, Transcript, Transmission
from underlay.wording import abridged_list, escaped, printable

MERMAID_CHARACTERS_MAX = 40_000
"""By default, Mermaid refuses a diagram of more than 50,000 characters."""
MERMAID_ARROWS_MAX = 200
_MERMAID_LABEL_MAX = 70
_RECEIVERS_MAX = 6


def text(story: Transcript) -> str:
    """One line for each message or step, after comments that begin with `#`."""
    lines = [f"# {line}" for line in preface(story)]
    width = max((len(pair_of(entry)) for entry in story.messages), default=0)
    for entry in story.entries:
        if isinstance(entry, Step):
            lines.append(f"{entry.t_s:11.6f}  {step_text(entry)}")
        else:
            label = label_of(entry, entry.fields.items())
            lines.append(f"{entry.t_s:11.6f}  {pair_of(entry):<{width}}  {label}  ({fate_of(entry)})")
    return "".join(escaped(line) + "\n" for line in lines)


def mermaid(story: Transcript) -> str:
    """The first entries that Mermaid can draw, with a note on the rest."""
    lanes: dict[str, str] = {}

    def lane(device: str) -> str:
        """The device's id in the diagram. It gets one when it first appears."""
        return lanes.setdefault(device, f"d{len(lanes)}")

    body: list[str] = []
    characters = 0
    notes = list(map(str, story.diagnostics))
    for shown, entry in enumerate(story.entries):
        if len(body) >= MERMAID_ARROWS_MAX or characters > MERMAID_CHARACTERS_MAX:
            rest = len(story.entries) - shown
            left_out = f"{rest:,} more entries from {entry.t_s:.6f} s on are left out."
            notes.append(f"{left_out} Use --since and --until.")
            break
        lines = _mermaid_lines(entry, lane)
        body += lines
        characters += sum(map(len, lines))

    if not lanes:
        lane(story.noted_device)  # a note needs a participant
    all_lanes = f"d0,d{len(lanes) - 1}" if len(lanes) > 1 else "d0"
    lines = [f"participant {lane_id} as {_mermaid_text(device)}" for device, lane_id in lanes.items()]
    lines += body
    lines += [f"Note over {all_lanes}: {_mermaid_text(note)}" for note in notes]
    return "sequenceDiagram\n" + "".join(f"  {line}\n" for line in lines)


def _mermaid_lines(entry: Transmission | Step, lane: Callable[[str], str]) -> list[str]:
    """A note for a step, an arrow for each arrival of a message, or a dashed arrow if it has none."""
    label = label_of(entry, entry.fields.items()) if isinstance(entry, Transmission) else entry.text
    if len(label) > _MERMAID_LABEL_MAX:
        label = f"{label[: _MERMAID_LABEL_MAX - 1]}…"
    label = _mermaid_text(f"{entry.t_s:.6f} s {label}")
    if isinstance(entry, Step):
        return [f"Note over {lane(entry.devices[0])}: {label}"]
    source = lane(entry.source)
    if entry.arrivals:
        return [
            f"{source}->>{lane(device)}: {label} ({_mermaid_text(seconds(t_s - entry.t_s))})"
            for device, t_s in entry.arrivals
        ]
    target = source if entry.target == "*" else lane(entry.target)
    # An open arrow means that arrivals were not recorded, and a cross that the message never arrived.
    arrow = "--)" if entry.arrivals is None else "--x"
    return [f"{source}{arrow}{target}: {label} ({fate_of(entry)})"]


def perfetto(story: Transcript) -> str:
    """A process for each device. A message is a slice of 1 µs at each end, joined by a flow."""
    trace = _PerfettoTrace(story.devices)
    for note in story.diagnostics:
        start_s, _ = story.periods[0]
        trace.add_event("i", story.noted_device, "notes", start_s, str(note), s="g")
    for term in story.terms:
        trace.add_slice(term.device, f"leads {term.group}", term.start_s, term.end_s, f"ballot {term.ballot}")
    for entry in story.entries:
        if isinstance(entry, Transmission):
            trace.add_message(entry)
        else:
            trace.add_step(entry)
    document = {"traceEvents": [*trace.events, *trace.names()], "otherData": {"about": preface(story)}}
    return msgspec.json.encode(document).decode() + "\n"


class _PerfettoTrace:
    """Collects events in the Trace Event Format. A device is a process, and each of its tracks a thread.

    An event's phase is `X` for a slice, `i` for an instant, `s` and `f` for the start and the finish of a
    flow, and `M` for metadata. Times are in microseconds.
    """

    def __init__(self, devices: Sequence[str]) -> None:
        self.events: list[dict[str, Any]] = []
        self._pids = {device: pid for pid, device in enumerate(devices, 1)}
        self._tids: dict[tuple[str, str], int] = {}
        self._slices: Counter[tuple[str, str, int]] = Counter()
        self._flows = 0

    def add_event(self, phase: str, device: str, track: str, t_s: float, name: str, **more: Any) -> None:
        pid = self._pids.setdefault(device, len(self._pids) + 1)
        tid = self._tids.setdefault((device, track), len(self._tids) + 1)
        self.events.append(
            {"ph": phase, "pid": pid, "tid": tid, "ts": round(t_s * 1e6), "name": name, **more}
        )

    def add_slice(self, device: str, track: str, start_s: float, end_s: float, name: str) -> None:
        self.add_event("X", device, track, start_s, name, dur=round(end_s * 1e6) - round(start_s * 1e6))

    def add_message(self, message: Transmission) -> None:
        name = message.message
        if message.arrivals == []:
            name += " (never arrived)"
        about = {
            "to": message.to,
            "bytes": message.size_bytes,
            "observations": message.observations,
            "fields": message.fields,
        }
        sent = self._free_track(message.source, "sent", message.t_s)
        self.add_event("X", message.source, sent, message.t_s, name, dur=1, args=about)
        for device, t_s in message.arrivals or ():
            self._flows += 1
            received = self._free_track(device, "received", t_s)
            self.add_event("s", message.source, sent, message.t_s, name, cat="message", id=self._flows)
            self.add_event("X", device, received, t_s, name, dur=1, args={"from": message.sender})
            self.add_event("f", device, received, t_s, name, cat="message", id=self._flows, bp="e")

    def add_step(self, step: Step) -> None:
        if step.kind == "fault":
            # Slices of a track must nest, so different faults have different tracks.
            for device in step.devices:
                self.add_slice(device, step.text, step.t_s, step.until_s or step.t_s, step.text)
        elif step.kind != "repair":
            self.add_event("i", step.devices[0], "steps", step.t_s, step.text, s="t")

    def names(self) -> Iterator[dict[str, Any]]:
        """The events that name the processes and threads."""
        for device, pid in self._pids.items():
            yield {"ph": "M", "pid": pid, "name": "process_name", "args": {"name": device}}
        for (device, track), tid in self._tids.items():
            pid = self._pids[device]
            yield {"ph": "M", "pid": pid, "tid": tid, "name": "thread_name", "args": {"name": track}}

    def _free_track(self, device: str, direction: str, t_s: float) -> str:
        """Return a track that has no slice at `t_s`.

        Perfetto matches a flow with its slice by track and time, so simultaneous messages need different
        tracks.
        """
        key = device, direction, round(t_s * 1e6)
        self._slices[key] += 1
        return direction if self._slices[key] == 1 else f"{direction} ({self._slices[key]})"


def preface(story: Transcript) -> list[str]:
    only = f"Only {story.selection}." if str(story.selection) else ""
    lines = [story.title, story.source, only, *map(str, story.diagnostics)]
    # Only elections in the time of the entries are described. A fault may have begun before that time.
    times_s = [entry.t_s for entry in story.entries if not isinstance(entry, Step) or entry.kind != "fault"]
    for election in story.elections:
        wanted = story.selection.election in (None, election.number)
        if wanted and times_s and times_s[0] <= election.term.start_s <= times_s[-1]:
            lines.append(f"Election {election.number}: {' '.join(election.sentences)}")
    return [line for line in lines if line]


def step_text(step: Step) -> str:
    if step.kind in ("fault", "repair", "office"):
        return f"-- {step.text}"
    return f"-- {step.devices[0]}: {step.text}"


def pair_of(message: Transmission) -> str:
    return f"{message.source} > {message.target}"


def label_of(message: Transmission, fields: Iterable[tuple[str, str]]) -> str:
    """The class, its observations, and the given names and values."""
    ids = f"[{abridged_list(message.observations, 3)}]" if message.observations else ""
    values = (f"{name}={value}" for name, value in fields)
    return " ".join(filter(None, (message.message, ids, *values)))


def fate_of(message: Transmission) -> str:
    if message.arrivals is None:
        return "on the device" if message.size_bytes is None else "arrival not recorded"
    if not message.arrivals:
        return "never arrived"
    if message.target == "*":
        times = [f"{device} after {seconds(t_s - message.t_s)}" for device, t_s in message.arrivals]
        return f"arrived at {abridged_list(times, _RECEIVERS_MAX)}"
    times = [f"after {seconds(t_s - message.t_s)}" for _, t_s in message.arrivals]
    return f"arrived {abridged_list(times, _RECEIVERS_MAX)}"


def _mermaid_text(words: str) -> str:
    """Escape what Mermaid would read as syntax.

    >>> _mermaid_text("a; <b>")
    'a#59; #60;b#62;'
    """
    return re.sub(r"[^\w .,=()\[\]/-]", lambda match: f"#{ord(match[0])};", printable(words))
