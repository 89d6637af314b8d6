"""Turns a `[question]` table into runs: each choice, in each case, with each seed.

A *choice* is one of the alternatives that the question compares, such as star or gossip. A *case* is a set of
changes to the spec under which all choices are compared. The base case, "as written", changes nothing. The
others are the *further* cases. A *cell* holds the runs of one choice in one case.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from copy import deepcopy
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

import tomli_w
from msgspec.structs import replace

from topologies.arguments import plain
from topologies.formats import run_span
from topologies.network.topology import build_topology
from topologies.running.comparison import Case
from topologies.running.grid import RUNS_MAX, Point
from topologies.spec.model import Spec
from topologies.spec.options import PLAIN_LORAWAN
from topologies.spec.reader import Override, dotted, errors_in_file, parse_spec, parse_toml, put
from topologies.spec.tables.question import QuestionSettings
from topologies.spec.validation.plain import refuse_plain
from topologies.spec.validation.timing import TIMING_KEYS
from topologies.spec.variants import options_of
from topologies.spec_source import AnySpec, SpecSource, source_of
from topologies.studies.questions.changed_keys import changed_keys
from topologies.studies.questions.own_network import Raw, Stretch, brought_keys, transplanted
from topologies.studies.questions.victims import Victims, with_victims
from topologies.studies.robustness.assumptions import open_assumptions
from underlay.errors import InputError, unknown

AS_WRITTEN = "as written"
"""The name of the case that changes nothing."""
_LENGTH_KEYS = (*TIMING_KEYS, "network", "link", "device", "sensor", "sun", "storage", "traffic")
"""The keys of a user's spec that decide its default length, if the question replaces its faults."""
_SEEDS_MAX = RUNS_MAX // 1000


@dataclass
class QuestionPlan:
    """The runs that answer a question."""

    settings: QuestionSettings
    about: str
    """The network and its circumstances, in words."""
    runs: list[Case] = field(default_factory=list)
    cells: dict[str, dict[str, list[int]]] = field(default_factory=dict)
    """The indexes into `runs`, by case and choice. Choices with equal specs share their runs."""
    changes: dict[str, str] = field(default_factory=dict)
    """For each further case, a description of the keys in which it differs from the base case."""
    remarks: list[str] = field(default_factory=list)
    is_changed: bool = False
    """Whether the spec differs from the one for which the question's words were written."""
    victims: list[Victims] = field(default_factory=list)
    """The devices that fail in each of `runs`."""
    assumed: list[str] | None = None
    """The cases that `robust` added. None without that option."""
    not_run: list[str] = field(default_factory=list)
    """The named cases that were not selected."""


def plan_question(
    file: Path,
    own: AnySpec | None = None,
    overrides: Sequence[Override] = (),
    *,
    seeds: int | None = None,
    cases: Sequence[str] | None = None,
    robust: bool = False,
    fabric: str = "simulation",
    seeds_needed: int | None = None,
) -> QuestionPlan:
    """Plan and validate all runs. Raises InputError.

    `own` is the user's spec from `--spec`, if any. `cases` selects among the further cases.
    `seeds_needed` replaces the question's own number of seeds.
    """
    source = source_of(file)
    if own is None:
        written = source.read(overrides)
    else:  # The other overrides apply to the user's spec.
        written = source.read([(key, value) for key, value in overrides if key.startswith("question.")])
    question = written.question
    if question is None:
        raise InputError(
            "has no [question] table", file=file, hint="`birdhouse question NAME --copy` writes one"
        )
    seeds_needed = seeds_needed or question.seeds
    seeds = seeds_needed if seeds is None else seeds
    user_source = None if own is None else source_of(own)
    specs = _Specs(source, written, user_source, overrides, fabric)
    plan = QuestionPlan(question, specs.about, is_changed=own is not None or bool(overrides))
    if seeds < seeds_needed:
        fewer = f"With only {seeds} of the question's {seeds_needed} seeds, the answer is less reliable"
        plan.about = ". ".join(filter(None, (plan.about, fewer)))
    stretch = specs.stretch()
    if stretch:
        length = f"{stretch.factor:.3g} times the question's"
        plan.remarks.append(
            f"The question's faults replace yours, scaled to your measurement window ({length})."
        )
    chosen = _cases(question, cases)
    if not 1 <= seeds <= _SEEDS_MAX:
        raise InputError(f"cannot run {seeds} seeds", key="--seeds", hint=f"use 1 to {_SEEDS_MAX}")
    plan.remarks += _overruled(question, chosen, overrides)
    base = _add_base_case(plan, specs, seeds, own_network=own is not None)
    counted_s = plan.runs[0].spec.counted_s
    if counted_s != source.read().counted_s:
        plan.about += f". Measured from {run_span(*counted_s)}"
    if question.yes_if_best and question.yes_if_best not in base:
        with errors_in_file(file):
            raise unknown("choice", question.yes_if_best, base, "question.yes_if_best")
    _add_chosen_cases(plan, specs, chosen, base, seeds, file=file)
    if robust:
        _add_assumptions(plan, specs, base, seeds)
    plan.not_run = [case for case in question.case if case not in (*chosen, *plan.cells)]
    return plan


def _add_base_case(plan: QuestionPlan, specs: _Specs, seeds: int, *, own_network: bool) -> dict[str, Spec]:
    question = plan.settings
    try:
        base = specs.of_choices([])
        _add(plan, AS_WRITTEN, base, seeds, specs.file)
    except InputError as error:
        chosen_keys = (_top(key) for changes in question.choice.values() for key in changes)
        # Reword the error only if it concerns a key that the question put into the user's spec.
        faulty_key = _top(error.key or "")
        if not own_network or faulty_key not in (*brought_keys(question.brings), *chosen_keys):
            raise
        problem = f"does not fit the question's own {faulty_key} ({error.key}: {error.problem})"
        needs = f"it needs {question.needs}; " if question.needs else ""
        hint = f"{needs}change the network, or adapt the file that --copy writes"
        raise InputError(problem, file=specs.file, hint=hint) from error
    return base


def _add_chosen_cases(
    plan: QuestionPlan,
    specs: _Specs,
    chosen: dict[str, list[Override]],
    base: dict[str, Spec],
    seeds: int,
    *,
    file: Path,
) -> None:
    """Add the further cases.

    An invalid case raises InputError, or is skipped if the user changed the spec.
    """
    for name, changes in chosen.items():
        try:
            _add_further_case(plan, name, specs.of_choices(changes), base, seeds, specs.file)
        except InputError as error:
            if not plan.is_changed:
                problem = f"in the case {name!r}: {error.problem}"
                raise InputError(problem, file=file, key=error.key, hint=error.hint) from error
            problem = ": ".join(filter(None, (error.key, error.problem)))
            plan.remarks.append(f"The case {name!r} does not fit this spec and is skipped ({problem}).")


def _add_assumptions(plan: QuestionPlan, specs: _Specs, base: dict[str, Spec], seeds: int) -> None:
    """Add a case for each other plausible value of an assumed setting."""
    alternatives = specs.alternatives()
    plan.assumed = list(alternatives)
    for name, changed in alternatives.items():
        if name not in plan.cells:
            _add_further_case(plan, name, base | changed, base, seeds, specs.file)


def _add_further_case(
    plan: QuestionPlan, name: str, specs: dict[str, Spec], base: dict[str, Spec], seeds: int, file: Path
) -> None:
    if list(specs) != list(base):
        raise InputError("it changes the choices", hint="list them under [question.choice]")
    if all(_alike(specs[choice], base[choice], file.parent) for choice in base):
        plan.remarks.append(f"The case {name!r} is skipped, because it changes nothing.")
        return
    _add(plan, name, specs, min(seeds, plan.settings.case_seeds.get(name, seeds)), file)
    plan.changes[name] = changed_keys(base, specs)
    if _distinct(plan.cells[name]) < _distinct(plan.cells[AS_WRITTEN]):
        plan.remarks.append(f"The case {name!r} replaces the keys in which choices differ.")


class _Specs:
    """Builds the spec of each choice under some changes. The order is: `--set`, the choice, the case."""

    def __init__(
        self,
        source: SpecSource,
        written: Spec,
        user_source: SpecSource | None,
        overrides: Sequence[Override],
        fabric: str,
    ) -> None:
        assert written.question is not None
        self._question = written.question
        self._written = written
        # `auto` may turn out to be Mininet, where a default length must be short.
        self._fabric = "simulation" if fabric == "simulation" else "mininet"
        self._overrides = [(key, value) for key, value in overrides if not key.startswith("question.")]
        self._raw = parse_toml(source.text)
        self._brings = brought_keys(self._question.brings)
        self.file = (user_source or source).file
        self._user_raw: Raw | None = None
        """The spec that the user gave with `--spec`, if any."""
        self._relays: list[str] = []
        if user_source is not None:
            with errors_in_file(self.file):
                user_spec = user_source.read()
                refuse_plain(user_spec, "a question")
                roles = build_topology(user_spec, self.file.parent).roles
            self._relays = [name for name, role in roles.items() if role == "relay"]
            self._user_raw = parse_toml(user_source.text)
            self._user_raw.setdefault("sensor", plain(Spec().sensor, "sensor"))  # cases may change it too
        self.about = self._description()

    def _description(self) -> str:
        changes = ", ".join(setting_text(key, value) for key, value in self._overrides)
        if self._user_raw is not None:
            text = f"Applied to {self.file.name}"
            if self._question.brings:
                text += f", with the question's {', '.join(self._question.brings)}"
            if changes:
                text += f"; changed by {changes}"
            return text
        original = self._written.description
        if not changes:
            return original
        if not original:
            return f"Changed by {changes}"
        return f"Changed by {changes}. Originally: {original}"

    def of_choices(self, changes: Sequence[Override]) -> dict[str, Spec]:
        """Build the spec of each choice, with `changes` applied and one architecture. Raises InputError."""
        if self._question.choice:
            spec_by_choice = {}
            for name, choice_keys in self._question.choice.items():
                with _in_choice(name):
                    spec_by_choice[name] = self._spec([*_flat(choice_keys), *changes])
            return {
                name: replace(spec, architectures=spec.architectures[:1])
                for name, spec in spec_by_choice.items()
            }
        spec = self._spec(changes)
        return {name: replace(spec, architectures=(name,)) for name in spec.architectures}

    def alternatives(self) -> dict[str, dict[str, Spec]]:
        """For each other value of an assumed setting, the specs of the choices that it affects."""
        specs_by_case: dict[str, dict[str, Spec]] = {}
        for choice, spec in self.of_choices([]).items():
            choice_keys = self._question.choice.get(choice, {})
            source = SpecSource(self._text(list(_flat(choice_keys))), self.file)
            architecture, _ = options_of(spec, spec.architectures[0])
            assumptions = open_assumptions(source, architectures=[architecture])
            for assumption in assumptions:
                for case in assumption.cases:
                    changed = source.read(case.overrides.items(), fabric=self._fabric)
                    spec_by_choice = specs_by_case.setdefault(case.label, {})
                    spec_by_choice[choice] = replace(changed, architectures=spec.architectures)
        return specs_by_case

    def stretch(self, changes: Sequence[Override] = ()) -> Stretch | None:
        """How to scale the question's faults to the user's run. None if the faults keep their times."""
        if self._user_raw is None or "fault" not in self._brings or "duration_s" in self._brings:
            return None
        own = self._own(changes)
        timing: Raw = {key: own[key] for key in TIMING_KEYS if key in own}
        return Stretch(self._written, parse_spec(tomli_w.dumps(timing), file=self.file))

    def _own(self, changes: Sequence[Override]) -> Raw:
        """The user's spec with the overrides and changes, except for the keys that the question brings."""
        own = deepcopy(self._user_raw or {})
        with errors_in_file(self.file, self._overrides):
            for key, value in (*self._overrides, *changes):
                if _top(key) not in self._brings:
                    put(own, key, deepcopy(value))
            if "duration_s" not in own and "fault" in self._brings:
                # The question's faults are scaled to the run, so they must not lengthen it in turn.
                workload = {key: own[key] for key in _LENGTH_KEYS if key in own}
                own["duration_s"] = parse_spec(
                    tomli_w.dumps(workload), file=self.file, fabric=self._fabric
                ).duration_s
        return own

    def _spec(self, changes: Sequence[Override]) -> Spec:
        text = self._text(changes)
        with errors_in_file(self.file, self._overrides):
            return parse_spec(text, fabric=self._fabric, folder=self.file.parent)

    def _text(self, changes: Sequence[Override]) -> str:
        """Build the spec's TOML text with `changes` applied."""
        raw = self._tables(changes)
        if "architectures" not in raw and self._shared_architectures:
            raw["architectures"] = list(self._shared_architectures)
        return tomli_w.dumps(raw)

    @cached_property
    def _shared_architectures(self) -> tuple[str, ...]:
        """The default of all choices and cases. Empty if each choice runs what `run` would on its network."""
        question = self._question
        changes = (*question.choice.values(), *question.case.values(), question.vary)
        if any(_top(key) in ("star", "viewer") for keys in changes for key in keys):
            return Spec().architectures  # Otherwise, only the choices with such a key would run `star`.
        if question.choice:
            return ()
        # The default depends on the radio, which a case may change. All cases need the same choices.
        with suppress(InputError):  # reported when the spec is built
            spec = parse_spec(tomli_w.dumps(self._tables([])), file=self.file, unending=True)
            if spec.architectures[0] == PLAIN_LORAWAN:
                return spec.architectures
        return Spec().architectures

    def _tables(self, changes: Sequence[Override]) -> Raw:
        """The spec's tables with `changes` applied.

        Only the question's whole lists of faults are scaled. A time that is set by its own key is not.
        """
        stretch = self.stretch(changes)
        raw = {key: value for key, value in deepcopy(self._raw).items() if key != "question"}
        stretched = list(changes)
        if stretch:
            raw = {key: stretch.of(key, value) for key, value in raw.items()}
            stretched = [(key, stretch.of(key, value)) for key, value in changes]
        with errors_in_file(self.file, self._overrides):
            for key, value in (*self._overrides, *stretched):
                # With a user's spec, only the keys that the question brings are set here. `_own` sets the
                # rest.
                if self._user_raw is None or _top(key) in self._brings:
                    # A choice or a case may append a table to a list, but `--set` may not.
                    if (key, value) in stretched:
                        _add_next_table(raw, key)
                    put(raw, key, deepcopy(value))
        if self._user_raw is not None:
            raw = transplanted(raw, self._own(changes), self._brings, self._relays)
            raw["name"] = self._written.name
        return raw


@contextmanager
def _in_choice(name: str) -> Iterator[None]:
    try:
        yield
    except InputError as error:
        problem = f"{error.problem}, in the choice {name!r}"
        raise type(error)(problem, file=error.file, key=error.key, hint=error.hint) from error


def _add_next_table(raw: Raw, key: str) -> None:
    """Append an empty table to a list if the key names its next index, as `device.2.devices` may."""
    name, *below = key.split(".")
    tables = raw.get(name)
    if not isinstance(tables, list) or not below:
        return
    if below[0] == str(len(tables)):
        tables.append({})


def _alike(a: Spec, b: Spec, folder: Path) -> bool:
    """Whether two specs are equal, or differ only in how they describe the same network."""
    if a == b:
        return True
    if replace(a, network=b.network) != b:
        return False
    one = build_topology(a, folder)
    other = build_topology(b, folder)
    return (one.network, one.roles) == (other.network, other.roles)


def _distinct(cells: Mapping[str, Sequence[int]]) -> int:
    """The number of different specs among the choices of a case."""
    return len({indexes[0] for indexes in cells.values()})


def _top(key: str) -> str:
    """The first part of a key, such as `fault` in `fault[0].at_s`."""
    return re.split(r"[.\[]", key)[0]


def _overruled(
    question: QuestionSettings, cases: Mapping[str, Sequence[Override]], overrides: Sequence[Override]
) -> Iterator[str]:
    """Say where a choice or a case undoes a `--set`. Raises InputError if every choice does."""
    choices = {name: list(_flat(changes)) for name, changes in question.choice.items()}
    for key, _ in overrides:
        by_choices = _variants_setting(key, choices)
        by_cases = _variants_setting(key, cases)
        if choices and len(by_choices) == len(choices):
            hint = "change the choices in the file that --copy writes"
            raise InputError("has no effect, because every choice sets it", key=key, hint=hint)
        names = by_choices + by_cases
        if names:
            yield f"Your {key} is replaced in {', '.join(map(repr, names))}."


def _variants_setting(key: str, variants: Mapping[str, Sequence[Override]]) -> list[str]:
    """The names of the choices or cases that set this key, or something that contains it."""
    path = dotted(key) + "."
    names: list[str] = []
    for name, changes in variants.items():
        if any(path.startswith(f"{changed_key}.") for changed_key, _ in changes):
            names.append(name)
    return names


def _add(plan: QuestionPlan, case: str, specs: Mapping[str, Spec], seeds: int, file: Path) -> None:
    """Add all runs of a case, or none. Raises InputError."""
    runs: list[tuple[Case, Victims]] = []
    cells: dict[str, list[int]] = {}
    for number, (choice, spec) in enumerate(specs.items(), 1):
        equal_choice = next((name for name in cells if specs[name] == spec), None)
        if equal_choice:
            cells[choice] = cells[equal_choice]
            continue
        # The numbers keep folder names unique when two names differ only in punctuation.
        labels = {"case": f"{len(plan.cells)}-{_slug(case)}"}
        if plan.settings.choice:
            labels["choice"] = f"{number}-{_slug(choice)}"
        point = Point({}, spec, file, range(spec.seed, spec.seed + seeds), None)
        first = len(plan.runs) + len(runs)
        with _in_choice(choice) if plan.settings.choice else nullcontext():
            runs += _runs(point, labels, average=plan.settings.average_victims)
        cells[choice] = list(range(first, first + seeds))
    plan.runs += [run for run, _ in runs]
    plan.victims += [victims for _, victims in runs]
    plan.cells[case] = cells


def _runs(point: Point, labels: dict[str, str], *, average: bool) -> Iterator[tuple[Case, Victims]]:
    versions = [(point.spec, Victims())] * len(point.seeds)
    if average:
        topology = point.topology
        with errors_in_file(point.file):
            versions = list(with_victims(point.spec, topology, point.seeds))
    for seed, (spec, victims) in zip(point.seeds, versions, strict=True):
        run_point = point
        if victims.devices:
            run_point = Point({}, spec, point.file, point.seeds, None)
        (experiment,) = run_point.experiments(seed)
        yield Case(experiment, labels), victims


def _cases(question: QuestionSettings, selected: Sequence[str] | None) -> dict[str, list[Override]]:
    named = {name: list(_flat(changes)) for name, changes in question.case.items()}
    varied = {
        setting_text(key, value): [(key, value)] for key, values in question.vary.items() for value in values
    }
    if AS_WRITTEN in named:
        raise InputError("this name is reserved for the unchanged spec", key=f"question.case.{AS_WRITTEN}")
    named |= varied
    for name in selected or ():
        if name not in named:
            raise unknown("case", name, named, "--case")
    if selected is None:
        selected = [name for name in named if name not in question.optional_cases]
    return {name: changes for name, changes in named.items() if name in (*selected, question.baseline)}


def _flat(changes: Mapping[str, Any], above: str = "") -> Iterator[Override]:
    """Flatten nested tables into dotted overrides.

    A table therefore changes only the keys that it names, whereas a list replaces the spec's whole list.
    """
    for key, value in changes.items():
        if isinstance(value, dict) and value:
            yield from _flat(value, f"{above}{key}.")
        else:
            yield above + key, value


def setting_text(key: str, value: Any) -> str:
    if isinstance(value, bool):
        value = str(value).lower()
    return f"{key}={value}"


def _slug(name: str) -> str:
    return re.sub(r"[^a-z0-9]+", "-", name.lower()).strip("-")[:40]
