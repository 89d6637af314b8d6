"""Splits headings into kinds and units, and finds columns by their headings.

A *kind* is what a column measures, such as `air_temperature`. A *role* is a column's meaning, such as the
device or the time (see `roles`). A column's *place*, or `at`, is its index from 0; -1 means no column.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Sequence
from functools import lru_cache

from msgspec.structs import replace

from gateway import meaning
from gateway.meaning import DEVICE_NAMES, TIME_NAMES, Platform
from gateway.tables.columns.unit_symbols import is_unit_of
from gateway.tables.layout import Field
from gateway.tables.parsing.cells import name_of

SPELLINGS = {
    "device": DEVICE_NAMES,
    "kind": "kind quantity metric parameter variable field measure_name measurement type",
    "t_event": TIME_NAMES,
    "value": "value state reading val",
    "sequence": "sequence seq",
    "t_gen": "t_gen",
    "payload": "payload",
}
"""The usual headings of each role, best first. Case, punctuation and units do not matter."""
_UNIT = re.compile(r"(?P<name>.+?)[\s,]*(?:[(\[](?P<bracketed>.*)[)\]]|(?P<symbol>°\w?|%\w*|℃))")
_UNIT_AND_PHASE = re.compile(
    r"(?P<name>.*[^\d\s,_])[\s,_]+[(\[]?(?P<unit>[kMm]?(?:Wh?|V|A|VAh?|(?i:varh?))|Hz)[)\]]?"
    r"\s*[(\[](?P<phase>[ABC]|L[123])[)\]]"
)
_QUANTITY_OF = {"w": "power", "va": "power", "var": "power", "v": "volt", "a": "current"}
"""These symbols are units only after their quantity: `Motor W (A)` is the current of the phase W."""
_TRAILING_NUMBER = re.compile(r"\s*[(\[](\d+)[)\]]$")
_SERIAL_NUMBER = re.compile(r"\s*\([^()]*S/N[^()]*\)")
_HEADING_LETTERS_MAX = 1000
ROW_COUNTER = re.compile(r"#|no\.?|nr\.?|row|index|record|entry_id|unnamed: 0", re.IGNORECASE)
ROW_ID = re.compile(r"(?<![a-z])row[ ._]?id$", re.IGNORECASE)


@lru_cache(maxsize=1024)
def kind_and_unit(heading: str) -> tuple[str, str]:
    """The kind and the unit of a column. Bracketed text that is not a unit belongs to the kind.

    >>> kind_and_unit("Temperature (inside)"), kind_and_unit("Soil (10 cm) [°C]")
    (('temperature_inside', ''), ('soil_10_cm', '°C'))
    """
    stem, suffix = heading_of(with_bracketed_unit(heading))
    parts = [part.strip() for part in re.split(r"[)\]]\s*[(\[]|, ", suffix)]
    unit = next((part for part in reversed(parts) if is_unit_of(stem, part)), "")
    labels = " ".join(part for part in parts if part != unit)
    return "_".join([stem, *labels.lower().split()]), unit


def with_bracketed_unit(heading: str) -> str:
    """Rewrite a heading that ends in an electrical unit and a phase. Any other stays as it is.

    >>> [with_bracketed_unit(heading) for heading in ("Energy Wh (C)", "Pump 3 kW (A)")]
    ['Energy (C) (Wh)', 'Pump 3 kW (A)']
    """
    match = _UNIT_AND_PHASE.fullmatch(heading)
    if not match or match["unit"] == match["phase"]:
        return heading
    symbol = match["unit"].lower().removeprefix("m")
    if _QUANTITY_OF.get(symbol, "") not in match["name"].lower():
        return heading
    return f"{match['name']} ({match['phase']}) ({match['unit']})"


def plain_letters(name: str) -> str:
    """A name as it is typed: `CO2` for `CO₂`."""
    return unicodedata.normalize("NFKC", name)


def heading_of(name: str) -> tuple[str, str]:
    """Split a column's name into its stem and the text in the place of a unit. See `kind_and_unit`.

    >>> heading_of("Air Temperature (°C)")
    ('air_temperature', '°C')
    """
    # Neither a serial number nor a number in brackets is a unit.
    name = _SERIAL_NUMBER.sub("", name)
    name = _TRAILING_NUMBER.sub(r"_\1", name)
    unit = ""
    match = _UNIT.fullmatch(name)
    if match:
        name = match["name"]
        unit = match["bracketed"] or match["symbol"] or ""
    return "_".join(name.lower().split()), unit


def plain_kind(heading: str) -> str:
    """The kind of a heading in a schema or an uncatalogued import: `rain` from `Rain, mm (LGR S/N: 1)`."""
    kind, _ = heading_of(heading)
    return kind.rsplit(",_", 1)[0] if "S/N" in heading else kind


def literal_kinds(names: Sequence[str]) -> list[str]:
    """The kinds that headings give without a known format, such as `rain,_mm`. Stored options name them."""
    fields = [Field(heading_of(name)[0], at) for at, name in enumerate(names)]
    return [field.name for field in distinct_fields(fields)]


def heading_key(name: str) -> str:
    """A heading without its unit, case and punctuation, for comparisons."""
    kind, _ = heading_of(name_of(name))
    return meaning.key_of(kind)


def is_known(name: str) -> bool:
    """Whether a cell is a usual heading."""
    if len(name) > _HEADING_LETTERS_MAX:  # it may be a whole photograph
        return False
    key = heading_key(name)
    return any(key in spellings.replace("_", "").split() for spellings in SPELLINGS.values())


def places_of(column: str, names: Sequence[str]) -> list[int]:
    """The columns with a heading. If none has it exactly, case and then punctuation and units are ignored."""
    for form in (name_of, str.casefold, heading_key, lambda name: plain_letters(heading_key(name))):
        places = [at for at, name in enumerate(names) if form(name) == form(column)]
        if places:
            return places
    # As a last resort, ignore what follows a comma in the heading.
    return [
        at for at, name in enumerate(names) if heading_key(name.partition(", ")[0]) == heading_key(column)
    ]


def by_spelling(role: str, names: Sequence[str], free: Sequence[int]) -> int:
    """The free column with the best of a role's usual headings, or -1.

    Among columns with the same key, the role's exact name wins, and then the leftmost column.
    """
    columns: dict[str, int] = {}
    for at in sorted(free, key=lambda at: (names[at] != role, at)):
        columns.setdefault(heading_key(names[at]), at)
    for key in SPELLINGS[role].replace("_", "").split():
        if key in columns:
            return columns[key]
    return -1


def platform_of(names: Sequence[str]) -> Platform | None:
    """The columns of a LoRaWAN server's uplinks, which an export may wrap in an object such as `result`."""
    for platform in (meaning.THE_THINGS_NETWORK, meaning.CHIRPSTACK):
        for name in names:
            if not name.endswith(platform.device):
                continue
            prefix = name.removesuffix(platform.device)
            prefixed = Platform(*(prefix + path for path in platform))
            if prefixed.time in names:
                return prefixed
    return None


def distinct_fields(fields: Sequence[Field]) -> tuple[Field, ...]:
    """Number the fields that share a name (`temp`, `temp_2`), and sort all by column."""
    by_name: dict[str | int, Field] = {}
    for field in fields:
        name = field.name
        number = 1
        while name in by_name:
            number += 1
            name = f"{field.name}_{number}"
        # Fields without a name are keyed by their column, so that they are not numbered.
        by_name[name or field.at] = replace(field, name=name)
    return tuple(sorted(by_name.values(), key=lambda field: field.at))


def listed(names: Sequence[str]) -> str:
    return ", ".join(repr(name[:40]) for name in names[:20])
