"""Reads the zone that HOBOconnect names in its heading of times, such as `Date-Time (PDT)`.

Its clock follows daylight saving. A published export headed "Pacific Standard Time" ends at 10:12 on 22 March
2022, and its name says that it was saved at 10:12 PDT. So a long name is a region. Other exports are headed
`PST/PDT`, so we assume that a single abbreviation holds for all rows.
"""

from __future__ import annotations

import re

from gateway.tables.ambiguity import Choice, Question
from gateway.tables.options import TableOptions
from gateway.tables.parsing.times import OFFSETS_H

_HEADING = re.compile(r"(?i)Date[-_ ]?Time[_ ]?\((?!local)([A-Z]{2,4}T(?:/[A-Z]{3,5})?|[A-Z][\w. ]+ Time)\)")
_UTC = re.compile(r"(?i)UTC|GMT")
_UNCLEAR = re.compile(
    r"(?i:UTC|GMT)\D{0,7}0?[1-9]|\((?!L|GMT)(?P<name>[A-Z]{2,3}T)\)|(?<!Local )(Standard|Daylight) Time"
)
"""Mentions of a zone other than UTC. `LST` is the local standard time of any place."""
_PAIR = re.compile(r"(?i)(?<![A-Z])(?=([A-Z]{2,3}T)[\W_]([A-Z]{2,3}T)(?![A-Z]))")
_UNSIGNED_OFFSET = re.compile(r"(?i)(?:GMT|UTC)[ _]*(0?[1-9]|1[0-4])[:_ ]?(00|30|45)(?!\d)")
_REGIONS = {
    "America/Los_Angeles": ("PDT/PST", "Pacific Standard Time", "Pacific Daylight Time"),
    "America/Denver": ("MDT/MST", "Mountain Standard Time", "Mountain Daylight Time"),
    "America/Phoenix": ("Mountain Standard Time",),
    "America/Chicago": ("CDT/CST", "CST", "Central Standard Time", "Central Daylight Time"),
    "America/Regina": ("Central Standard Time",),
    "America/New_York": ("EDT/EST", "Eastern Standard Time", "Eastern Daylight Time"),
    "America/Panama": ("Eastern Standard Time",),
    "Asia/Shanghai": ("CST",),
    "Europe/London": ("BST/GMT", "British Summer Time"),
    "Europe/Berlin": ("CEST/CET", "Central European Standard Time", "Central European Summer Time"),
}
"""The names that may mean each zone. Pairs are sorted."""


def named_zone(heading: str) -> str:
    """The zone that a heading names, or an empty string if that is not certain."""
    zones = _possible_zones(heading)
    return zones[0] if len(zones) == 1 else ""


def names_a_zone(heading: str) -> bool:
    """Whether a heading mentions a zone, clearly or not."""
    return bool(_UTC.search(heading) or zone_question(heading))


def zone_question(heading: str) -> Question | None:
    """What to ask if `named_zone` has no answer. None if the heading names no zone."""
    mention = _UNCLEAR.search(heading)
    if not mention and not _HEADING.fullmatch(heading) and not _possible_zones(heading):
        return None
    name = mention["name"] if mention else None
    zones = _possible_zones(heading) or [*_zones_of(name or ""), "UTC"]
    choices = tuple(Choice(f"the times are in {zone}", TableOptions(timezone=zone)) for zone in zones)
    return Question("time", f"the zone in {heading!r} is unclear; --timezone takes any zone", choices)


def _zones_of(abbreviation: str) -> list[str]:
    """An abbreviation's fixed offset, and the regions that use it for a part of the year."""
    zones = [zone for zone, names in _REGIONS.items() if abbreviation in names[0].split("/")]
    if abbreviation in OFFSETS_H:
        return [f"UTC{OFFSETS_H[abbreviation]:+03}:00", *zones]
    return zones


def _possible_zones(heading: str) -> list[str]:
    offset = _UNSIGNED_OFFSET.search(heading)
    if offset:  # a program that tidies headings has removed the sign
        return [f"UTC{sign}{int(offset[1]):02}:{offset[2]}" for sign in "-+"]
    pairs = {"/".join(sorted(pair)) for pair in _PAIR.findall(heading.upper())}
    zones = [zone for zone, names in _REGIONS.items() if pairs.intersection(names)]
    if zones:
        return zones
    match = _HEADING.fullmatch(heading)
    if not match:
        return []
    name = "/".join(sorted(match[1].upper().split("/")))
    if name in OFFSETS_H:
        return [f"UTC{OFFSETS_H[name]:+03}:00"]
    return [zone for zone, names in _REGIONS.items() if name in map(str.upper, names)]
