"""The intended differences between the last release and the working tree. A new release empties this list.

Describe the inputs as narrowly as possible, because an entry also hides any other such change in them.
"""

import json

from tests.compat.comparison.differences import Comparison, Intended

_CREDENTIAL = "K3Y"
"""The value of each credential in `messages.OBJECTS`."""


def _lost_only_a_credential(comparison: Comparison) -> bool:
    old, new = (outcome["readings"] for outcome in (comparison.old, comparison.new))
    others = {reading for reading in old if _CREDENTIAL not in reading}
    was_stored = len(others) < len(set(old))
    return was_stored and _CREDENTIAL not in str(new) and others <= set(new) and bool(new)


def _gained_only_gaps_of_tasmota(comparison: Comparison) -> bool:
    without_gaps = [reading for reading in comparison.new["readings"] if "$gap" not in reading]
    return comparison.case.has("route: Tasmota") and without_gaps == comparison.old["readings"]


def _left_out_a_repeated_row(comparison: Comparison) -> bool:
    is_reported = "copies-dropped" in comparison.new["warnings"]
    return is_reported and comparison.case.has("rows: repeated")


def _has(*traits: str):
    return lambda comparison: comparison.case.has(*traits)


def _on_own_topic(comparison: Comparison) -> bool:
    return comparison.case.has("route: own topic")


def _values(outcome: dict) -> list:
    return [json.loads(reading)[2] for reading in outcome["untimed"]]


def _is_without_value(comparison: Comparison) -> bool:
    """Whether each object is stored with a null `value`, and otherwise as before."""
    if not _on_own_topic(comparison):
        return False
    new = _values(comparison.new)
    if not all(isinstance(fields, dict) for fields in new):
        return False
    if comparison.old["type"] == "refusal":
        return "no field is clearly" in comparison.old["text"] and all(
            fields["value"] is None for fields in new
        )
    old = _values(comparison.old)
    return all(isinstance(fields, dict) for fields in old) and new == [
        fields | {"value": None} for fields in old
    ]


def _refused_with(text: str, *traits: str):
    return lambda comparison: text in comparison.new["text"] and comparison.case.has(*traits)


def _is_form_without_its_kind(comparison: Comparison) -> bool:
    (stored,) = _values(comparison.old) or [{}]
    was_text = isinstance(stored, dict) and "=" in str(stored.get("value"))
    return was_text and comparison.case.has("route: source with kind temperature")


def _became_a_batch(comparison: Comparison) -> bool:
    if not _on_own_topic(comparison):
        return False
    was_one_list = [type(value) for value in _values(comparison.old)] == [list]
    has_times = not any(reading.endswith('"arrival"]') for reading in comparison.new["readings"])
    return was_one_list and has_times


def _left_out_an_error_code(comparison: Comparison) -> bool:
    old, new = (set(outcome["warnings"]) for outcome in (comparison.old, comparison.new))
    is_reported = "error-code" in new or "sentinel-value" in old - new
    return is_reported and comparison.case.has("value: -9999", "value: -127")


_REFUSED = ("result became refusal",)
_UNPLACED = 'or time = "arrival"'
_TIMED_ITEMS = ("object: one recent item", "object: two recent items", "object: wrapped times")
INTENDED: list[Intended] = [
    Intended("Headings such as `0.5 m` are no row", ("readings",), _has("column: depths and no times")),
    Intended("A column of zones is applied", ("readings", "times", "warnings"), _has("column: zone")),
    Intended("A phase is no unit", ("readings",), _has("heading: unit and phase")),
    Intended(
        "Each column headed `Value` is a kind", ("readings", "warnings"), _has("channels: equal headings")
    ),
    Intended(
        "A channel with its own times is a question",
        _REFUSED,
        _refused_with("have different times", "channels: own times", "channels: equal headings and own"),
    ),
    Intended(
        "A time without the offset of the others is a question",
        _REFUSED,
        _refused_with("only some times have a zone", "offset: missing"),
    ),
    Intended(
        "`data look` reports that question as a warning",
        ("warnings",),
        lambda comparison: (
            comparison.case.has("offset: missing") and "ambiguous-timezone" in comparison.new["warnings"]
        ),
    ),
    Intended(
        "A short last row without a line end is a bad row",
        ("readings",),
        _has("end: within a number", "rows: last one cut off"),
    ),
    Intended("A row that ends in a cut number is a bad row", ("readings",), _has("cut: number")),
    Intended("A serial number is no reading", ("readings", *_REFUSED), _has("column: serial number")),
    Intended("A repeated stretch of rows counts once", ("readings",), _has("rows: appended download")),
    Intended("A regular series has one row for each instant", ("readings",), _left_out_a_repeated_row),
    Intended("A credential in JSON is not stored", ("readings",), _lost_only_a_credential),
    Intended(
        "An object without a single candidate has no value",
        ("readings", "refusal became result"),
        _is_without_value,
    ),
    Intended("A text is the value, and not the battery", ("readings",), _has("object: text after a status")),
    Intended("`temp_units` states the unit", ("readings",), _has("object: unit in the plural")),
    Intended("Zigbee2MQTT's pressure may be in kPa", ("readings",), _has("platform: Zigbee2MQTT pressure")),
    Intended("Items have their own times", ("times", "readings"), _has(*_TIMED_ITEMS)),
    Intended("Objects with a time such as `meta.time` are a batch", ("readings",), _became_a_batch),
    Intended(
        "`time_utc` needs no zone under birdhouse/DEVICE/KIND either",
        ("arrival became time",),
        lambda comparison: _on_own_topic(comparison) and b"time_utc" in comparison.case.content,
    ),
    Intended(
        "A backlog whose times cannot be placed is not dated today",
        _REFUSED,
        _refused_with(_UNPLACED, "encoding: JSON batch", "object: local items", "object: old local time"),
    ),
    Intended(
        "A backlog inside an object is not one reading",
        _REFUSED,
        _refused_with("send that list alone", "object: local items", *_TIMED_ITEMS),
    ),
    Intended(
        "A form that lacks the source's kind is no text",
        _REFUSED,
        lambda comparison: (
            "no field value or" in comparison.new["text"] and _is_form_without_its_kind(comparison)
        ),
    ),
    Intended(
        "A form that gave no reading is refused",
        _REFUSED,
        lambda comparison: (
            "the form has no number" in comparison.new["text"] and not comparison.old["readings"]
        ),
    ),
    Intended("Tasmota's null marks a failed sensor", ("readings",), _gained_only_gaps_of_tasmota),
    Intended("An error code is no value", ("readings", "warnings"), _left_out_an_error_code),
    Intended(
        "A number that may be an error code is a question",
        _REFUSED,
        _refused_with("may be an error code", "value: -9999", "value: -127", "value: 999"),
    ),
]
