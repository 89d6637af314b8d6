"""Reads the recording of one stage of `birdhouse kv test`. docs/formats.md describes its folder.

A run is simulated again for its replay. Real processes would then behave differently, so a stage is recorded.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from math import inf
from pathlib import Path
from typing import TypeVar

import msgspec

from topologies.replay.excerpt import Excerpt
from topologies.replay.messages import read_messages
from topologies.replay.model import Selection, Step, Transcript, Transmission
from topologies.rules import runs as rules
from underlay.errors import InputError
from underlay.tracing import message_log

CALLS = "calls.jsonl"
RESULT = "result.json"
PAGE = "replay.html"

T = TypeVar("T")


class StageStory(Transcript, frozen=True, kw_only=True):
    folder: Path

    @property
    def title(self) -> str:
        return f"kv test · stage {self.folder.name}"

    @property
    def devices(self) -> list[str]:
        return sorted({device for entry in self.entries for device in entry.devices}) or ["n1"]

    def page(self) -> str:
        """The page that the test has written. Raises InputError."""
        if str(self.selection):
            hint = "use --format text, or open the whole page and follow a key there"
            raise InputError("the page of a stage always has all messages", file=self.folder, hint=hint)
        return _parsed(self.folder / PAGE, bytes.decode)


class Call(msgspec.Struct):
    client: str
    number: int
    key: int


class Fault(msgspec.Struct):
    nodes: tuple[str, ...]
    description: str
    from_s: float
    to_s: float


class _Stage(msgspec.Struct):
    name: str
    duration_s: float = inf
    faults: list[Fault] = []


class _Result(msgspec.Struct):
    stages: list[_Stage]


def find_stage(folder: Path) -> Path | None:
    """The folder itself if it is a stage, or a test's last stage, or None. Raises InputError."""
    if (folder / CALLS).is_file():
        return folder
    if any(folder.glob(f"*/{CALLS}")):
        stages = _stages(folder)
        if stages:
            return folder / stages[-1].name
    return None


def read_stage(folder: Path, selection: Selection) -> StageStory:
    """Raises InputError."""
    if selection.observation is not None or selection.election is not None:
        hint = "select with --key, --device, --since or --until"
        raise InputError("a stage of kv test has no observations or elections", file=folder, hint=hint)
    folder = folder.resolve() if folder.name in ("", "..") else folder
    # An interrupted test has no result, and so no list of faults.
    stage = next((each for each in _stages(folder.parent) if each.name == folder.name), _Stage(folder.name))
    calls = _parsed(folder / CALLS, msgspec.json.Decoder(Call).decode_lines)
    excerpt = Excerpt(selection, None, stage.duration_s, [fault.from_s for fault in stage.faults])
    read_recording(folder / message_log.FILE, calls, excerpt.offer)
    messages = excerpt.entries()
    omitted = excerpt.offered - len(messages)
    notes = []
    if omitted:
        hint = "To see others, use --since, --until, --key or --device."
        notes.append(rules.PARTIAL_REPLAY(f"{omitted:,} of {excerpt.offered:,} messages are left out", hint))
    if not messages:
        notes.append(rules.PARTIAL_REPLAY(f"no message matches: {selection}"))
    steps = excerpt.landmarks(fault_steps(stage.faults, stage.duration_s), unfinished=False)
    return StageStory(
        folder=folder,
        selection=selection,
        source="The messages were recorded during the test.",
        diagnostics=tuple(notes),
        entries=tuple(sorted([*steps, *messages], key=lambda entry: entry.t_s)),
        periods=excerpt.periods(),
    )


def read_recording(log: Path, calls: Iterable[Call], offer: Callable[[Transmission], bool]) -> None:
    """Offer each message, named by its field `type`. A call's request and reply both get its key."""
    keys = {(call.client, str(call.number)): (str(call.key),) for call in calls}

    def offer_named(message: Transmission) -> bool:
        message.message = message.fields.pop("type", "") or "(no type)"
        request = (message.source, message.fields.get("msg_id", ""))
        reply = (message.target, message.fields.get("in_reply_to", ""))
        message.keys = keys.get(request) or keys.get(reply) or message.keys
        return offer(message)

    try:
        read_messages(log, (), offer_named)
    except OSError as error:
        raise InputError(f"cannot be read: {error.strerror}", file=log) from error


def fault_steps(faults: Iterable[Fault], duration_s: float) -> list[Step]:
    steps = []
    for fault in faults:
        steps.append(Step(fault.from_s, "fault", fault.nodes, fault.description, until_s=fault.to_s))
        if fault.to_s < duration_s:
            steps.append(Step(fault.to_s, "repair", fault.nodes, f"ended: {fault.description}"))
    return steps


def _stages(test: Path) -> list[_Stage]:
    if not (test / RESULT).is_file():
        return []
    return _parsed(test / RESULT, msgspec.json.Decoder(_Result).decode).stages


def _parsed(path: Path, decode: Callable[[bytes], T]) -> T:
    try:
        return decode(path.read_bytes())
    except (OSError, ValueError, msgspec.DecodeError) as error:
        raise InputError(f"cannot be read: {error}", file=path, hint="run the test again") from error
