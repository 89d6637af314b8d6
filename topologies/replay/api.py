"""`replay` reads a stored run into a `Replay`, which writes itself as a page or an export."""

from __future__ import annotations

import html
from collections.abc import Callable, Iterator, Sequence
from math import inf, isfinite
from pathlib import Path
from tempfile import TemporaryDirectory

from msgspec.structs import replace

from topologies.formats import run_span, run_time
from topologies.manifest import Manifest
from topologies.metrics.records.roles import roles_of
from topologies.replay import excerpt as bounds
from topologies.replay import exports
from topologies.replay.elections import elections_of, is_of_a_round, with_votes
from topologies.replay.episodes import episodes_of
from topologies.replay.excerpt import Excerpt
from topologies.replay.history import History
from topologies.replay.messages import read_messages
from topologies.replay.model import Election, Episode, Selection, Step, Story, Transmission
from topologies.replay.page import page
from topologies.replay.progress import Progress
from topologies.replay.recording import recording
from topologies.replay.stages import StageStory, find_stage, read_stage
from topologies.replay.terminal import brief_text
from topologies.replay.window import WINDOW_S, windowed
from topologies.results import Comparison, Run, load
from topologies.rules import runs as rules
from topologies.running.export_targets import check_target
from topologies.running.runner import quiet, warnings_to
from underlay.diagnostics import Diagnostic, report, visible
from underlay.errors import InputError, unknown
from underlay.support.files import write_whole, writing
from underlay.wording import abridged_list

FORMATS: dict[str, Callable[[Story | StageStory], str]] = {
    "html": lambda story: page(story) if isinstance(story, Story) else story.page(),
    "text": exports.text,
    "mermaid": exports.mermaid,
    "perfetto": exports.perfetto,
}
_Due = dict[str, list[tuple[float, str]]]
"""Each device's scheduled observations, in the order of their numbers. Each begins with its due time."""
_NUMBER_DIGITS_MAX = 19
_LEAD_S = 0.1
"""If a replay is abridged, each period that it keeps begins this long before a fault or a new leader."""


class Replay:
    """A run with its messages. `str` gives the text export, and a notebook shows the page."""

    def __init__(self, folder: Path, story: Story | StageStory) -> None:
        self.folder = folder
        self._story = story

    def __repr__(self) -> str:
        return f"<Replay of {self.folder}: {len(self.messages):,} messages>"

    def __str__(self) -> str:
        return self.export("text")

    def _repr_html_(self) -> str:
        style = "width: 100%; height: 860px; border: 0"
        return (
            f'<iframe sandbox="allow-scripts" style="{style}" srcdoc="{html.escape(self.export())}"></iframe>'
        )

    @property
    def messages(self) -> list[Transmission]:
        """In order of time."""
        return self._story.messages

    @property
    def elections(self) -> tuple[Election, ...]:
        return self._story.elections

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """What the replay lacks, and why. Empty if it has all that was asked for."""
        return self._story.diagnostics

    @property
    def notes(self) -> tuple[str, ...]:
        """The texts of `diagnostics`."""
        return tuple(map(str, self.diagnostics))

    def export(self, format: str = "html") -> str:  # noqa: A002 - the name of the flag
        """The replay as `html`, `text`, `mermaid` or `perfetto`."""
        if format not in FORMATS:
            raise unknown("format", format, list(FORMATS), "format")
        return FORMATS[format](self._story)

    def brief(self, width: int = 100) -> str:
        """The text that the command prints: no heartbeats, the main fields, and at most `width` columns."""
        return brief_text(self._story, width)

    def write(self, path: Path | str | None = None, format: str = "html") -> Path:  # noqa: A002
        """Write an export, by default to `default_path`. Raises InputError."""
        target = default_path(self.folder, format) if path is None else Path(path)
        check_target(target, also=("report.html",))
        content = self.export(format)
        with writing(target, "choose another file with --out"):
            write_whole(target, content)
        return target


def default_path(folder: Path, format: str) -> Path:  # noqa: A002
    suffixes = {"text": "txt", "mermaid": "mmd", "perfetto": "json"}
    return folder / f"replay.{suffixes.get(format, format)}"


def replay(
    run: Run | Path | str,
    *,
    observation: str | None = None,
    key: str | None = None,
    election: int | None = None,
    device: str | None = None,
    from_s: float | None = None,
    to_s: float | None = None,
    trust: bool = False,
    say: Callable[[str], None] = quiet,
) -> Replay:
    """Read a run with its messages. A simulated run is repeated for that. Raises InputError.

    Args:
        run: a run or its folder, or the folder of `birdhouse kv test` or of one of its stages.
        observation: keep only the messages that concern it, such as `cam3:17`.
        key: keep only the storage commands on this key, and their replies. `*` matches any text.
        election: keep only the messages of a group during this election. They count from 1.
        device: keep only what it sent, what was addressed to it, and its neighbours' broadcasts.
        from_s, to_s: keep only what was sent in this time. In a longer run, the default is one hour.
        trust: repeat the run even if that executes its protocol or other Python files that it names.
        say: receives progress messages and warnings.
    """
    selection = Selection(observation, key, election, device, from_s, to_s)
    stage = find_stage(Path(run)) if isinstance(run, Path | str) else None
    if stage:
        _check_range(selection, inf)
        recorded = read_stage(stage, selection)
        with warnings_to(say):
            report(recorded.diagnostics)
        return Replay(stage, recorded)
    loaded = run if isinstance(run, Run) else load(run)
    if isinstance(loaded, Comparison):
        inside = abridged_list([str(member.folder) for member in loaded.runs], 3)
        raise InputError("is a comparison, not a run", file=loaded.folder, hint=f"name one of {inside}")
    folder, manifest = loaded.folder, loaded.manifest
    if not (folder / "trace.jsonl").is_file():
        raise InputError("has no trace.jsonl, which a replay needs", file=folder)
    selection = _checked(selection, manifest)
    with warnings_to(say):
        story = _story(loaded, selection, say, trust=trust)
        report(story.diagnostics)
    return Replay(folder, story)


def _story(run: Run, selection: Selection, say: Callable[[str], None], *, trust: bool) -> Story:
    """Read the trace and the message log, and keep what `selection` asks for."""
    manifest = run.manifest
    history = History(run.folder, manifest, run.summary.outages)
    schedule = history.store.schedule
    elections = elections_of(history, run.folder)
    chosen_election = _election(elections, selection.election)
    due_s = None
    if selection.observation and selection.observation not in history.made:
        due_s = _due_s(schedule.due, selection.observation)

    is_long = manifest.duration_s > WINDOW_S
    shortened = False
    if is_long:
        selection, shortened = windowed(selection, history, chosen_election, due_s)
    episodes = tuple(episodes_of(history, run.summary))
    excerpt = _excerpt_of_steps(selection, chosen_election, episodes, history, manifest)
    window = (excerpt.from_s, excerpt.to_s) if is_long else (0.0, manifest.duration_s)

    rounds: list[Transmission] = []
    progress = Progress({device.name for device in manifest.devices if device.role == "storage"})

    def offer(message: Transmission) -> bool:
        """Return whether the message is kept. Elections need their votes even if they are not selected."""
        progress.offer(message)
        is_about_votes = is_of_a_round(message)
        if is_about_votes:
            rounds.append(message)
        return excerpt.offer(message) or is_about_votes

    with TemporaryDirectory(prefix="birdhouse-") as scratch:
        log, source, warnings = recording(run, history, window, Path(scratch), say, trust=trust)
        is_log_complete = log is None or read_messages(log, history.made, offer)
    entries = excerpt.entries()
    stored = any(isinstance(entry, Step) and entry.kind == "stored" for entry in entries)
    landmarks = excerpt.landmarks(history.landmarks, unfinished=bool(selection.observation) and not stored)

    diagnostics = list(warnings)
    if shortened:
        covered = f"the replay covers {run_span(*window)} of a run of {run_time(manifest.duration_s)}"
        diagnostics.append(rules.PARTIAL_REPLAY(covered, "To see another time, use --since and --until."))
    diagnostics += _truncated_files(run, history, is_log_complete=is_log_complete)
    diagnostics += _gaps(excerpt, landmarks, selection, manifest)
    return Story(
        manifest=manifest,
        summary=run.summary,
        selection=selection,
        source=source,
        diagnostics=visible(diagnostics, manifest.ignore),
        entries=tuple(sorted([*landmarks[: bounds.ENTRIES_MAX], *entries], key=lambda entry: entry.t_s)),
        periods=excerpt.periods(),
        abridged=len(entries) < excerpt.offered,
        terms=tuple(history.terms),
        elections=tuple(with_votes(election, rounds) for election in elections),
        episodes=episodes,
        load=history.load,
        window=window,
        roles=roles_of(history.store),
        progress=progress.series,
        awake={device: history.awake(device, window) for device in schedule.sleepers},
    )


def _excerpt_of_steps(
    selection: Selection,
    election: Election | None,
    episodes: Sequence[Episode],
    history: History,
    manifest: Manifest,
) -> Excerpt:
    """An excerpt that has the trace's steps, but no messages yet."""
    anchors_s = [manifest.warmup_s, *(episode.start_s for episode in episodes)]
    anchors_s += [step.t_s - _LEAD_S for step in history.landmarks if step.kind != "repair"]
    excerpt = Excerpt(selection, election, manifest.duration_s, anchors_s, manifest.links)
    for step in _never_made(history.store.schedule.due, history):
        excerpt.offer(step)
    history.offer_steps(excerpt.offer)
    return excerpt


def _truncated_files(run: Run, history: History, *, is_log_complete: bool) -> Iterator[Diagnostic]:
    if not history.complete:
        message = f"the trace ends at {history.end_s:.3f} s, so later steps are missing"
        missing_s = run.manifest.duration_s - history.end_s
        yield rules.TRUNCATED_TRACE(message, file=run.folder, magnitude=missing_s)
    if not is_log_complete:
        yield rules.BAD_MESSAGE_LOG("the message log is truncated, so later messages are missing")


def _gaps(excerpt: Excerpt, steps: list[Step], selection: Selection, run: Manifest) -> Iterator[Diagnostic]:
    """Yield diagnostics for an inaccurate run, and for what the replay leaves out."""
    entries = excerpt.entries()
    yield from run.validity_diagnostics()
    if len(entries) < excerpt.offered:
        periods = ", ".join(f"{start_s:.3f} to {end_s:.3f} s" for start_s, end_s in excerpt.periods())
        yield rules.PARTIAL_REPLAY(
            f"{excerpt.offered - len(entries):,} of {excerpt.offered:,} messages and steps are left out; "
            f"the replay is complete from {periods}",
            "To see others, use --since, --until, --observation, --key, --election or --device.",
        )
    omitted = steps[bounds.ENTRIES_MAX :]
    if omitted:
        yield rules.PARTIAL_REPLAY(f"faults and leader changes are left out from {omitted[0].t_s:.3f} s on")
    if not excerpt.offered and str(selection):
        yield rules.PARTIAL_REPLAY(f"no message matches: {selection}")
    lacks_arrivals = any(isinstance(entry, Transmission) and entry.arrivals is None for entry in entries)
    if lacks_arrivals and run.chosen.fabric == "mininet":
        yield rules.MODEL_LIMIT(
            "on Mininet, MQTT and CoAP run in real libraries, so their packets have no fields or arrival "
            "times, and the broker's packets are missing"
        )


def _check_range(selection: Selection, duration_s: float) -> None:
    for flag, t_s in (("--since", selection.from_s), ("--until", selection.to_s)):
        if t_s is not None and not (isfinite(t_s) and t_s >= 0):
            raise InputError(f"{t_s:g} is not a time of the run", key=flag, hint="give seconds from 0 on")
    end_s = duration_s if selection.to_s is None else min(selection.to_s, duration_s)
    if (selection.from_s or 0.0) > end_s:
        raise InputError(f"{selection.from_s:g} s is after the end, which is at {end_s:g} s", key="--since")
    if selection.key == "":
        raise InputError("is empty", key="--key", hint="give a key, or a pattern such as 'obs:{cam3}:*'")


def _checked(selection: Selection, manifest: Manifest) -> Selection:
    """The selection with devices by their names in the trace."""
    _check_range(selection, manifest.duration_s)
    if selection.device is not None:
        selection = replace(selection, device=manifest.device_named(selection.device, "--device"))
    if selection.observation is not None:
        source, _, number = selection.observation.rpartition(":")
        is_number = number.isascii() and number.isdecimal() and len(number) <= _NUMBER_DIGITS_MAX
        if not source or not is_number:
            hint = "give a device and a number, such as cam3:17"
            raise InputError(f"{selection.observation!r} is not an id", key="--observation", hint=hint)
        device = manifest.device_named(source, "--observation")
        selection = replace(selection, observation=f"{device}:{int(number)}")
    return selection


def _election(elections: Sequence[Election], number: int | None) -> Election | None:
    if number is None:
        return None
    if not 1 <= number <= len(elections):
        hint = f"use 1 to {len(elections)}" if elections else "only a storage tier has elections"
        raise InputError(f"the run has no election {number}", key="--election", hint=hint)
    return elections[number - 1]


def _due_s(due: _Due, observation: str) -> float:
    source, _, number = observation.rpartition(":")
    count = len(due.get(source, ()))
    if int(number) >= count:
        hint = f"use {source}:0 to {source}:{count - 1}" if count else "name one that the trace has"
        raise InputError(f"there is no observation {observation!r}", key="--observation", hint=hint)
    due_s, _ = due[source][int(number)]
    return due_s


def _never_made(due: _Due, history: History) -> Iterator[Step]:
    for source, times in due.items():
        for number, (due_s, _) in enumerate(times):
            observation = f"{source}:{number}"
            if observation not in history.made and due_s < history.end_s:
                yield Step(
                    due_s,
                    "dropped",
                    (source,),
                    f"{observation} was due, but was not generated",
                    (observation,),
                )
