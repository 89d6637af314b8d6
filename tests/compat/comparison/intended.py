"""The intended differences between the last release and the working tree. A new release empties this list.

Describe the inputs as narrowly as possible, because an entry also hides any other such change in them.
"""

import json

from tests.compat.comparison.differences import Comparison, Intended

_CREDENTIAL = "K3Y"
"""The value of each credential in `messages`."""
_MASK = "***"
_GAP = {"$gap": True, "value": None}


def _rows(outcome: dict) -> list[list]:
    """The device, kind, value and time of each reading."""
    return [json.loads(reading) for reading in outcome.get("readings", ())]


def _without_masks(value):
    if isinstance(value, list):
        return list(map(_without_masks, value))
    if isinstance(value, dict):
        return {name: _without_masks(cell) for name, cell in value.items() if cell != _MASK}
    return value


def _gained_only_masks(comparison: Comparison) -> bool:
    others = [row for row in _rows(comparison.new) if row[2] != {"value": _MASK}]
    return _without_masks(others) == _rows(comparison.old)


def _masked_a_text(comparison: Comparison) -> bool:
    old = [reading.replace(_CREDENTIAL, _MASK) for reading in comparison.old["readings"]]
    return old == comparison.new["readings"]


def _gained_ordinary_fields(comparison: Comparison) -> bool:
    new = str(comparison.new["readings"])
    is_kept = "TX-1" in new and "FAIL" in new and _MASK not in new
    return is_kept and comparison.case.has("fields: words like credentials")


def _has_only_failures(comparison: Comparison) -> bool:
    values = [value for _, _, value, _ in _rows(comparison.new)]
    return comparison.case.has("text: failure") and values in ([_GAP], [{"value": None}])


def _gained_only_gaps(comparison: Comparison) -> bool:
    others = [row for row in _rows(comparison.new) if row[2] != _GAP]
    return b"nan" in comparison.case.content and others == _rows(comparison.old)


def _gained_a_null(comparison: Comparison) -> bool:
    """Whether an object has a further null field, which the message has as `nan` or as an empty field."""
    content = comparison.case.content
    has_failure = b"nan" in content or b"=&" in content or content.endswith(b"=")

    def known(outcome: dict) -> list:
        objects = [value for _, _, value, _ in _rows(outcome) if isinstance(value, dict)]
        return [
            {name: cell for name, cell in fields.items() if cell not in (None, _MASK)} for fields in objects
        ]

    old = known(comparison.old)
    return has_failure and len(old) == len(_rows(comparison.new)) == 1 and old == known(comparison.new)


def _has_the_text_of_its_kind(comparison: Comparison) -> bool:
    if not comparison.case.settings.get("topic", "").startswith("birdhouse/"):
        return False
    rows = _rows(comparison.new)
    if len(rows) != 1 or comparison.case.content.startswith((b"{", b"[")):
        return False
    ((_, kind, fields, _),) = rows
    return isinstance(fields, dict) and isinstance(fields.get(kind), str) and fields["value"] == fields[kind]


def _of_messages(applies):
    return lambda comparison: comparison.case.reader == "message" and applies(comparison)


def _with_trait(trait: str):
    return lambda comparison: comparison.case.has(trait)


def _has_local_days(comparison: Comparison) -> bool:
    return "utc-windows" in comparison.old["warnings"] and "local-days" in comparison.new["warnings"]


def _counts_rows_with_a_sentinel(comparison: Comparison) -> bool:
    lost = set(comparison.old["warnings"]) ^ set(comparison.new["warnings"])
    return comparison.case.reader == "job that counts rows" and lost == {"sentinel-value"}


_READINGS = ("readings",)
INTENDED: list[Intended] = [
    Intended("A credential is masked instead of dropped", _READINGS, _of_messages(_gained_only_masks)),
    Intended("The password of a URL is masked", _READINGS, _of_messages(_masked_a_text)),
    Intended(
        "Only whole words make a credential",
        ("readings", "refusal became result"),
        _of_messages(_gained_ordinary_fields),
    ),
    Intended(
        "A bare word for a failure, or an empty message, is a failed reading",
        ("readings", "refusal became result"),
        _of_messages(_has_only_failures),
    ),
    Intended("A source stores `nan` without quotes as a marker", _READINGS, _of_messages(_gained_only_gaps)),
    Intended("A failed field of a form or an event stays as null", _READINGS, _of_messages(_gained_a_null)),
    Intended(
        "A form's text that is named like the kind is the value",
        _READINGS,
        _of_messages(_has_the_text_of_its_kind),
    ),
    Intended(
        "Long numbers with leading zeros are readings",
        ("readings", "refusal became result"),
        _with_trait("column: serial number"),
    ),
    Intended(
        "A short row counts, whatever its last number", _READINGS, _with_trait("cut: number in a middle")
    ),
    Intended("A row that equals its neighbour counts", _READINGS, _with_trait("rows: repeated")),
    Intended("Days follow the times' own offset", _READINGS, _has_local_days),
    Intended("A count of rows does not depend on a sentinel", ("warnings",), _counts_rows_with_a_sentinel),
]
