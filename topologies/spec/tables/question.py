"""The keys of `[question]` (docs/reference/questions.md#your-own-question)."""

from typing import Annotated, Any, Literal

import msgspec

from topologies import figures
from topologies.spec.tables.expectations import parse_expectations
from topologies.spec.values import Table
from underlay.errors import ErrorList, InputError, unknown

CHOICES_MAX = 8
CASES_MAX = 24
Kind = Literal["choice", "effect", "yes-no", "bottleneck"]


class QuestionSettings(Table, frozen=True, kw_only=True):
    """What `birdhouse question` compares, by which figures, and under which other conditions."""

    asks: Annotated[str, msgspec.Meta(min_length=1)]
    """The question in words."""
    figures: dict[str, str] = msgspec.field(default_factory=dict)
    """The deciding metrics, each with its label. Later ones break ties."""
    yes_if: dict[str, dict[str, float | str]] = msgspec.field(default_factory=dict)
    """Yes/no questions, each with conditions as in `[expect]`. Yes means that they hold in every run."""
    shown: dict[str, str] = msgspec.field(default_factory=dict)
    """Additional metrics to show, each with its label. They do not affect the answer."""
    choice: dict[str, dict[str, Any]] = msgspec.field(default_factory=dict)
    """What is compared: names, each with the keys that it changes. Default: the spec's architectures."""
    case: dict[str, dict[str, Any]] = msgspec.field(default_factory=dict)
    """Other conditions under which the question is asked again: names, each with the keys that it changes."""
    vary: dict[str, tuple[Any, ...]] = msgspec.field(default_factory=dict)
    """A further case for each value of these dotted keys. One key changes at a time."""
    instead: dict[str, dict[str, str]] = msgspec.field(default_factory=dict)
    """For each choice, metrics to substitute for others. Use it when one run measures several choices."""
    seeds: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 5
    """The number of runs of each choice in each case."""
    brings: tuple[str, ...] = ()
    """The top-level keys that the question keeps when `--spec` gives it another network."""
    needs: str = ""
    """A description of what another network needs. It is shown if that network is unsuitable."""
    note: str = ""
    """What the figures leave out or assume. It is printed below the answer."""
    over_time: bool = False
    """Whether the chart shows the clients' throughput over time."""
    kind: Kind | None = None
    """The kind of answer. Default: `yes-no` with `yes_if` or `yes_if_best`, otherwise `choice`."""
    yes_if_best: str = ""
    """For a yes/no question with `figures`: the answer is yes if this choice beats all others."""
    baseline: str = ""
    """For an effect: the case without the cause, such as one without the fault. It always runs."""
    background: str = ""
    """A paragraph of theory. It is printed under its own heading, apart from the computed results."""
    average_victims: bool = False
    """Whether the seeds cover the devices that faults with `count` can hit evenly, as with `--kill`."""
    case_seeds: dict[str, Annotated[int, msgspec.Meta(ge=1)]] = msgspec.field(default_factory=dict)
    """By case, an upper limit on its seeds. Use it for cases whose runs hardly differ."""
    optional_cases: tuple[str, ...] = ()
    """The cases that run only if `--case` names them."""
    case_figures: dict[str, Annotated[dict[str, str], msgspec.Meta(min_length=1)]] = msgspec.field(
        default_factory=dict
    )
    """By case, the metrics that rank the choices instead of `figures`, such as battery life for sleepers."""

    @property
    def answer_kind(self) -> Kind:
        if self.kind:
            return self.kind
        if self.yes_if or self.yes_if_best:
            return "yes-no"
        return "choice"

    @property
    def nouns(self) -> dict[str, str]:
        """The label of each figure that the question uses, by the figure's name."""
        tested = {name: name for conditions in self.yes_if.values() for name in conditions}
        # `figures` comes first to set the order, and again last so that its labels win.
        return self.figures | tested | self.shown | self.figures

    def in_case(self, case: str) -> "QuestionSettings":
        """The question with the figures that decide this case. The others are still measured."""
        if case not in self.case_figures:
            return self
        return msgspec.structs.replace(self, figures=self.case_figures[case], shown=self.nouns)

    def check(self, top_level_keys: tuple[str, ...]) -> None:
        """Raise InputError if the keys do not fit together."""
        if bool(self.figures) == bool(self.yes_if):
            hint = 'such as figures = { scheduled_ratio = "on-time rate" }'
            raise InputError("needs either `figures` or `yes_if`", key="question", hint=hint)
        errors = ErrorList()
        errors.check(self._check_kind)
        errors.check(self._check_case_names)
        errors.check(self._check_conditions)
        errors.check(self._check_figures)
        errors.check(self._check_substitutes)
        errors.check(self._check_brought_keys, top_level_keys)
        errors.check(self._check_size)
        errors.raise_if_any()

    def _check_conditions(self) -> None:
        for asked, conditions in self.yes_if.items():
            if not conditions:
                raise InputError("has no condition", key=f"question.yes_if.{asked}")
            try:
                parse_expectations(conditions)
            except InputError as error:
                figure_key = (error.key or "").removeprefix("expect")
                key = f"question.yes_if.{asked}{figure_key}"
                raise InputError(error.problem, key=key, hint=error.hint) from error

    def _check_figures(self) -> None:
        for name in self.figures:
            _check_figure(name, "question.figures", decides=self.kind != "effect")
        for case, names in self.case_figures.items():
            for name in names:
                _check_figure(name, f"question.case_figures.{case}", decides=True)
        for name in self.shown:
            _check_figure(name, "question.shown", decides=False)
        for substitutes in self.instead.values():
            for name in substitutes.values():
                if name:
                    _check_figure(name, "question.instead", decides=False)

    def _check_substitutes(self) -> None:
        for name, substitutes in self.instead.items():
            if name not in self.choice:
                raise unknown("choice", name, self.choice, "question.instead")
            for figure in sorted(substitutes):
                if figure not in self.nouns:
                    raise unknown("figure of this question", figure, self.nouns, f"question.instead.{name}")

    def _check_brought_keys(self, top_level_keys: tuple[str, ...]) -> None:
        for key in self.brings:
            if key not in top_level_keys:
                raise unknown("key", key, top_level_keys, "question.brings")

    def _check_size(self) -> None:
        case_count = len(self.case) + sum(len(values) for values in self.vary.values())
        if len(self.choice) > CHOICES_MAX or case_count > CASES_MAX:
            problem = f"a question has at most {CHOICES_MAX} choices and {CASES_MAX} cases"
            raise InputError(problem, key="question", hint="`birdhouse campaign` runs larger sweeps")

    def _check_kind(self) -> None:
        criteria = [criterion for criterion in (self.yes_if, self.yes_if_best) if criterion]
        criteria_needed = 1 if self.answer_kind == "yes-no" else 0
        if len(criteria) != criteria_needed:
            hint = "yes-no needs either `yes_if` or `yes_if_best`, and other kinds take neither"
            raise InputError(
                f"{self.answer_kind} does not fit the other keys", key="question.kind", hint=hint
            )
        if self.baseline and self.kind != "effect":
            raise InputError(
                "only an effect has a baseline", key="question.baseline", hint='set kind = "effect"'
            )
        if self.case_figures and self.answer_kind != "choice":
            raise InputError(
                "only a choice has figures by case", key="question.case_figures", hint='set kind = "choice"'
            )

    def _check_case_names(self) -> None:
        baseline = [self.baseline] if self.baseline else []
        cases_by_key = {
            "baseline": baseline,
            "case_seeds": [*self.case_seeds],
            "case_figures": [*self.case_figures],
            "optional_cases": [*self.optional_cases],
        }
        for key, names in cases_by_key.items():
            for name in sorted(names):
                if name not in self.case:
                    raise unknown("case", name, self.case, f"question.{key}")


def _check_figure(name: str, key: str, *, decides: bool) -> None:
    def is_number(figure: figures.Figure) -> bool:
        return figure.unit is not figures.NOTE and not figure.unit.words

    figure = figures.named(name)
    if figure is None or not is_number(figure):
        numeric_figures = [known for known, column in figures.COLUMNS.items() if is_number(column)]
        raise unknown("figure", name, numeric_figures, key)
    if decides and figure.better is None:
        raise InputError(
            f"{name} cannot rank choices: neither higher nor lower is better",
            key=key,
            hint="move it to `shown`",
        )
