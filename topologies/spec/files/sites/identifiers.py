"""Chooses the column that names the points of a file.

A wrong name is worse than none, because "box 12 is out of range" sends somebody to the wrong tree. So the
user must choose if several columns could hold the names, and a point without a name is `unnamed 12`, never
`12`. A column is a candidate even if a few of its values repeat. Otherwise one repeated box number would
leave a row counter as the only candidate.

`free` lists the columns that hold neither a position nor a device's setting (see `points`).
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from gateway.tables.parsing.times import is_date
from topologies.spec.files.graph import listed
from topologies.spec.files.sites.columns import letters, named_column, question, setting
from topologies.spec.files.sites.records import PositionOptions, Record

_NAMES = ("name", "device", "label", "title")
"""Headings that clearly hold names, in order of preference. Such a column is used without asking."""
_THING = (
    "(box|nest|trap|cam|camera|sensor|logger|recorder|device|node|mote|station|site|place|location"
    "|deployment|point|waypoint|plot)"
)
_CODE = "(id|ident|identifier|name|label|code|number|num|no|nr|nummer|numero|ref)"
_IDENTIFIER = re.compile(rf"{_THING}+{_CODE}?|{_CODE}")
_OTHER_CODE = re.compile(rf"(?i:.*[\W_]{_CODE})|.*[a-z]I[Dd]")
_ROW_COUNTER = re.compile(r"(ogc)?fid|objectid|featureid|index|row|unnamed0|column1|1|")
_PROSE = re.compile(r"desc(ription)?|notes?|comments?|cmt|remarks?|sym|type|wkt|geometry|marker.*")


def name_columns(
    points: Sequence[Record], columns: Sequence[str], free: Sequence[str], options: PositionOptions
) -> list[str]:
    """The columns that make up the names. `free` are those without another role. Raises InputError."""
    if "device" in options.columns:
        stated = options.columns["device"]
        parts = [stated] if stated in columns else stated.split("+")
        return [named_column(part, columns) for part in parts if part]
    values = _filled_columns(points, free)
    for heading in _NAMES:
        for column, names in values.items():
            is_mostly_filled = 2 * names.count("") < len(names)
            if letters(column) == heading and is_mostly_filled:
                return [column]

    return _guessed_column(points, values, options)


def _guessed_column(
    points: Sequence[Record], values: dict[str, list[str]], options: PositionOptions
) -> list[str]:
    """The only column that could name the points, if any. Raises InputError if the choice is unclear."""
    by_heading = [column for column in values if _has_identifying_heading(column)]
    by_content = [column for column in values if _could_identify(column, values[column])]
    candidates = [column for column in by_heading if _is_mostly_distinct(values[column])]
    # There is no candidate, or each merely counts the rows under a general heading such as "id".
    if all(_counts_rows(values[column]) and not re.match(_THING, letters(column)) for column in candidates):
        # The names may be under a heading that we do not know, or repeat once for each year.
        candidates = list(dict.fromkeys([*candidates, *by_content, *by_heading]))
    if not candidates:
        return []
    if len(candidates) > 1:
        problem = "several columns could name the points"
    elif candidates[0] not in by_heading and "".join(values[candidates[0]]).isdecimal():
        problem = f"the numbers in {candidates[0]!r} may or may not name the points"
    else:
        return candidates
    choices = [_choice(points, [column], options) for column in candidates]
    choices.append(setting(f"{options.key}.columns.device", "", "no names"))
    raise question(problem, choices)


def names_of(
    points: Sequence[Record], chosen: Sequence[str], free: Sequence[str], options: PositionOptions
) -> dict[int, str]:
    """A distinct name for each point that is used, by its index. Raises InputError."""
    names = _joined(points, chosen)
    namesakes: dict[str, list[int]] = {}
    for index, name in enumerate(names):
        namesakes.setdefault(name.casefold(), []).append(index)
    repeated = [indices for indices in namesakes.values() if len(indices) > 1]
    if repeated and options.duplicates is None:
        examples: list[str] = []
        for indices in repeated:
            places = listed((points[index].where for index in indices), most=3)
            examples.append(f"{names[indices[0]]!r} ({places})")
        problem = f"several points have the same name: {listed(examples, 3)}"
        raise question(problem, _ways_to_tell_apart(points, chosen, free, options))
    kept = dict(enumerate(names))
    for indices in repeated:
        if options.duplicates == "keep":
            for count, index in enumerate(indices, 1):
                kept[index] = f"{names[index]} ({count} of {len(indices)})"
        else:
            dropped = indices[1:] if options.duplicates == "first" else indices[:-1]
            for index in dropped:
                del kept[index]
    return kept


def usual_name(properties: Mapping[str, str]) -> str:
    """The name of a single feature, such as a line, or ""."""
    for key in (*_NAMES, "id"):
        if properties.get(key):
            return properties[key]
    return ""


def _filled_columns(points: Sequence[Record], columns: Sequence[str]) -> dict[str, list[str]]:
    """The values by column, without empty columns and mere copies."""
    values: dict[str, list[str]] = {}
    # Columns with the best headings come first, so they are kept and their copies are dropped.
    for column in sorted(
        columns, key=lambda name: (letters(name) not in _NAMES, not _has_identifying_heading(name))
    ):
        cells = [_cell(point, column) for point in points]
        if any(cells) and cells not in values.values():
            values[column] = cells
    return values


def _cell(point: Record, column: str) -> str:
    """A cell's text without a final `.0`: GIS layers and data frames often write 12 as 12.0."""
    return re.sub(r"^(\d+)\.0$", r"\1", point.value(column))


def _joined(points: Sequence[Record], columns: Sequence[str]) -> list[str]:
    names = (" ".join(_cell(point, column) for column in columns).strip() for point in points)
    return [name or f"unnamed {n}" for n, name in enumerate(names, 1)]


def _has_identifying_heading(column: str) -> bool:
    heading = letters(column)
    if _ROW_COUNTER.fullmatch(heading):
        return False
    return heading in _NAMES or bool(_IDENTIFIER.fullmatch(heading) or _OTHER_CODE.fullmatch(column))


def _could_identify(column: str, cells: Sequence[str]) -> bool:
    """Whether a column with any heading holds mostly distinct words or whole numbers."""
    heading = letters(column)
    if _PROSE.fullmatch(heading):
        return False
    if _ROW_COUNTER.fullmatch(heading) and _counts_rows(cells):
        return False
    for cell in filter(None, cells):
        # Dates, times and decimal fractions are not names.
        if not cell.isdecimal() and (is_date(cell) or re.fullmatch(r"[-+]?\d*[.,:][-\d.,: ]+", cell)):
            return False
    return _is_mostly_distinct(cells)


def _is_mostly_distinct(cells: Sequence[str]) -> bool:
    return 2 * len(set(cells) - {""}) > len(cells)


def _counts_rows(cells: Sequence[str]) -> bool:
    """Whether the cells are ascending numbers from 0 or 1. Deleted rows leave gaps."""
    if cells[0] not in ("0", "1") or not all(map(str.isdecimal, cells)):
        return False
    return list(cells) == sorted(cells, key=int)


def _are_distinct(names: Sequence[str]) -> bool:
    return max(Counter(map(str.casefold, names)).values()) == 1


def _choice(points: Sequence[Record], columns: Sequence[str], options: PositionOptions) -> str:
    names = _joined(points, columns)
    effect = ", ".join(name[:30] for name in names[:3])
    if options.duplicates is None and not _are_distinct(names):
        effect += f"; some repeat, so add {setting(f'{options.key}.duplicates', 'keep')}"
    return setting(f"{options.key}.columns.device", "+".join(columns), effect)


def _ways_to_tell_apart(
    points: Sequence[Record], chosen: Sequence[str], free: Sequence[str], options: PositionOptions
) -> Iterator[str]:
    yield setting(f"{options.key}.duplicates", "keep", "each point is a device")
    yield setting(f"{options.key}.duplicates", "first", "only the first point of a name")
    yield setting(f"{options.key}.duplicates", "last", "only the last")
    for column, cells in _filled_columns(points, free).items():
        if not all(cells):
            continue
        if _are_distinct(cells):
            if _could_identify(column, cells):
                yield _choice(points, [column], options)
            continue
        # Offer to join this column with the chosen ones.
        # The setting uses "+" for that, so no heading may have one.
        combination = [column, *chosen]
        can_join = all("+" not in heading for heading in combination)
        if can_join and _are_distinct(_joined(points, combination)):
            yield _choice(points, combination, options)
