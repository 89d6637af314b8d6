"""Words the figures of a user's programs. There is no winner, because their better direction is unknown."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from topologies import figures
from topologies.formats import seconds
from topologies.ranking.contenders import Contender, Criterion, RunRow, compared, grouped, runs_of, swept_keys
from topologies.reporting.answer.phrases import mean_of_each, naming_in_words, sentence
from topologies.reporting.answer.sweep import values_of
from topologies.reporting.swept_keys import key_words, value_words
from topologies.reporting.swept_values import are_numbers
from underlay.wording import counted, listed

_HEADLINE_FIGURES = 3


def are_plain(rows: Sequence[RunRow]) -> bool:
    return bool(rows) and all(run.facts.plain for run in rows)


def own_figures(rows: Sequence[RunRow]) -> dict[str, list[str]]:
    """The devices of each figure that the runs' programs have."""
    devices: dict[str, list[str]] = {}
    for column in dict.fromkeys(column for run in rows for column in run.row):
        stem, _, device = column.partition("_of_")
        if device and stem.endswith("_gap_max_s"):
            devices.setdefault(stem.removesuffix("_gap_max_s"), []).append(device)
    return devices


def is_own(figure: Criterion, rows: Sequence[RunRow]) -> bool:
    return figures.named(figure.key, own_figures(rows)) is not figures.named(figure.key)


def criterion(figure: str, statistic: str, device: str = "") -> Criterion:
    """One of `figures.STATISTICS`, of one device or of all."""
    column = figures.own_columns([figure])[f"{figure}_{statistic}{'_of_' if device else ''}"]
    return compared(column, column.label.format(kind=device), device)


def own_criteria(own: Mapping[str, Sequence[str]]) -> dict[str, Criterion]:
    """The columns of these figures on these devices, by name."""
    return {
        column.key: column
        for figure, devices in own.items()
        for device in ("", *devices)
        for column in (criterion(figure, statistic, device) for statistic in figures.STATISTICS)
    }


def main_criteria(rows: Sequence[RunRow], figure: str) -> list[Criterion]:
    """The median and p99 of samples with values, else their count and longest gap. Empty without samples."""
    if any(run.row.get(f"{figure}_median") is not None for run in rows):
        return [criterion(figure, "median"), criterion(figure, "p99")]
    if any(run.row.get(f"{figure}_count") for run in rows):
        return [criterion(figure, "count"), criterion(figure, "gap_max_s")]
    return []


def points(rows: Sequence[RunRow]) -> list[Contender]:
    """The runs by swept values, in ascending order. INVALID runs count only if a point has no others.

    Under `--kill`, only the runs with most victims count.
    """
    most_victims = max(run.k for run in rows)
    rows = [run for run in rows if run.k == most_victims]
    orders = {key: values_of(rows, key) for key in swept_keys(rows)}
    ordered = sorted(rows, key=lambda run: [order.index(run.settings[key]) for key, order in orders.items()])
    everything = grouped(ordered, naming_in_words(rows))
    return [point.without_invalid() if point.without_invalid().runs else point for point in everything]


def plain_answer(rows: Sequence[RunRow], chosen: str | None = None) -> list[str]:
    """The headline, which begins with whatever makes the figures doubtful, and further sentences.

    `chosen` is the value of `--figure`.
    """
    field = points(rows)
    own = own_figures(rows)
    results = [text for figure in own for text in _result(field, figure)]
    opening = [*_invalid(rows, field), *doubts(rows)]
    on_chosen = chosen_result(rows, chosen)
    shown = 0 if on_chosen else _HEADLINE_FIGURES
    if results[:shown]:
        opening.append(f"{_range(field)}{'; '.join(results[:shown])}.")
    opening += [*on_chosen, *interruption(rows)]
    if not own:
        opening.append("No program has figures, so only traffic was measured.")
    further = [f"{_range(field)}{text}." for text in results[shown:]]
    return [" ".join(opening), *(text for text in further if text not in on_chosen)]


def chosen_result(rows: Sequence[RunRow], chosen: str | None) -> list[str]:
    """A sentence on a program's figure, or on any column."""
    own = own_figures(rows)
    column = figures.named(chosen or "", own)
    if not chosen:
        return []
    field = points(rows)
    if chosen in own:
        return [f"{_range(field)}{text}." for text in _result(field, chosen)]
    figure = own_criteria(own).get(chosen)
    if figure is None and column:
        figure = compared(column, chosen, chosen.removeprefix(column.name))
    if figure is None:
        return []
    if len(field) > 1 and not swept_keys(rows):
        return [f"{chosen} is {', '.join(mean_of_each(field, figure)) or 'not measured'}."]
    course = _change(field, figure) if len(field) > 1 else f"is {_text(field[0], figure)}"
    return [f"{_range(field)}{chosen} {course}."]


def interruption(rows: Sequence[RunRow]) -> list[str]:
    """A sentence on the worst gap that a fault left in the samples, if there is any."""
    if not any(run.facts.interruption for run in rows):
        return []
    field = points(rows)
    found = [(run.facts.interruption, at.name) for at in field for run in at.runs if run.facts.interruption]
    if not found:
        return []
    worst, name = max(found)
    fault = f"{worst.fault}, with {name}" if len(field) > 1 else worst.fault
    if worst.is_final:
        gap = f"a gap of at least {seconds(worst.gap_s)}"
        return [f"The samples of {worst.subject} did not resume after {fault}: {gap}."]
    return [f"The longest interruption of {worst.subject} was {seconds(worst.gap_s)}, after {fault}."]


def doubts(rows: Sequence[RunRow]) -> Iterator[str]:
    """Sentences on the programs that failed or ended, and on each figure that matched nothing somewhere."""

    def among(affected: Sequence[RunRow]) -> str:
        return f" in {len(affected)} of {len(rows)} runs" if len(affected) < len(rows) else ""

    for verb, by_run in (
        ("FAILED", [run.facts.failed_programs for run in rows]),
        ("ended before the run did", [run.facts.ended_programs for run in rows]),
    ):
        if names := list(dict.fromkeys(name for own in by_run for name in own)):
            affected = [run for run, own in zip(rows, by_run, strict=True) if own]
            noun = "program" if len(names) == 1 else "programs"
            yield f"The {noun} {listed(names)} {verb}{among(affected)}."
    for figure, devices in own_figures(rows).items():
        columns = {device: f"{figure}_count_of_{device}" for device in devices}
        silent = [device for device in devices if any(run.row.get(columns[device]) == 0 for run in rows)]
        if silent:
            affected = [run for run in rows if any(run.row.get(columns[device]) == 0 for device in silent)]
            yield f"No line matched {figure} on {listed(silent)}{among(affected)}."


def _invalid(rows: Sequence[RunRow], field: Sequence[Contender]) -> Iterator[str]:
    invalid = sum(run.invalid for run in rows)
    shown = [point.name for point in field if point.runs[0].invalid]
    if invalid == len(rows):
        yield f"{'The run is' if invalid == 1 else 'All runs are'} INVALID, so the figures are unreliable."
    elif shown:
        yield f"The figures of {listed(shown)} are unreliable, because they have only INVALID runs."
    elif invalid:
        yield sentence(f"the figures leave out {counted(invalid, 'INVALID run')}")


def _trend_key(field: Sequence[Contender]) -> str | None:
    """The swept key, if nothing else varies and its values are numbers. Other points have no order."""
    runs = runs_of(field)
    keys = swept_keys(runs) if len({run.name for run in runs}) == 1 else []
    return keys[0] if len(keys) == 1 and are_numbers(values_of(runs, keys[0])) else None


def _range(field: Sequence[Contender]) -> str:
    """The start of a sentence on how the points differ. Empty for a single point."""
    if len(field) == 1:
        return ""
    key = _trend_key(field)
    if key is None:
        return f"Among {len(field)} settings, "
    first, last = (value_words(key, point.runs[0].settings[key]) for point in (field[0], field[-1]))
    return f"As {key_words(key)} goes from {first} to {last}, "


def _result(field: Sequence[Contender], figure: str) -> Iterator[str]:
    """A clause on the figure's values, or on how they change. None if it has no samples."""
    criteria = main_criteria(runs_of(field), figure)
    if not criteria:
        return
    main, second = criteria
    has_values = main.key.endswith("_median")
    first, *others = field
    if others:
        subject = f"the median of {figure}" if has_values else f"the number of {figure} samples"
        text = f"{subject} {_change(field, main)}"
        yield text if has_values else f"{text}, and their longest gap {_change(field, second)}"
    elif has_values:
        yield f"{figure} has a median of {_text(first, main)} and a p99 of {_text(first, second)}"
    else:
        amount = _text(first, main)
        noun = "sample" if amount == "1" else "samples"
        yield f"{figure} has {amount} {noun}, with a longest gap of {_text(first, second)}"


def _change(field: Sequence[Contender], figure: Criterion) -> str:
    """The first and the last value of a trend, and any that lies clearly outside them. Else the extremes."""
    means = {point.name: mean for point in field if (mean := point.mean(figure)) is not None}
    if _trend_key(field) is None:
        if not means:
            return "has no value"
        low, high = (extreme(means, key=lambda name: means[name]) for extreme in (min, max))
        text = f"ranges from {figure.format(means[low])} ({low}) to {figure.format(means[high])} ({high})"
        return text + _without_value(field, figure)
    text = f"goes from {_text(field[0], figure)} to {_text(field[-1], figure)}"
    ends = [means[point.name] for point in (field[0], field[-1]) if point.name in means]
    for extreme in (max, min) if ends else ():
        name = extreme(means, key=lambda name: means[name])
        if figure.differs([abs(means[name]), abs(extreme(ends))]):
            text += f" (but {figure.format(means[name])} with {name})"
    return text + _without_value(field[1:-1], figure)


def _without_value(field: Sequence[Contender], figure: Criterion) -> str:
    """A point without a value, such as that of an unfinished job, may be the worst."""
    missing = [f"({point.name})" for point in field if point.mean(figure) is None]
    return f", and has no value for {listed(missing)}" if missing else ""


def _text(point: Contender, figure: Criterion) -> str:
    mean = point.mean(figure)
    return "none" if mean is None else figure.format(mean)
