"""The intended differences between the last release and the working tree. A new release empties this list.

Detection is frozen: an entry may only cover a refusal or a wrong result that became a right result. Describe
the inputs as narrowly as possible, because an entry also hides any other such change in them.
"""

from urllib.parse import parse_qs

from tests.compat.comparison.differences import Comparison, Intended


def _skips_a_row_without_a_time(comparison: Comparison) -> bool:
    case = comparison.case
    return (
        case.reader in ("job without times", "job that counts rows")
        and case.has("missing time:", "footer: unlabelled", "footer: label in German")
        and "bad-records" in comparison.new["warnings"]
    )


def _has_nested_creation_and_outer_time(comparison: Comparison) -> bool:
    return comparison.case.has("nested time: created") and comparison.case.has("top time: timestamp")


def _is_form_with_unusual_field(comparison: Comparison) -> bool:
    fields = (b"flag", b"status=a=b", b"amp;level=3", b"air pressure=1009", b"t/1=3")
    is_unusual = comparison.case.content.removeprefix(b"temperature=21.5&") in fields
    return is_unusual and "temperature=" not in str(comparison.new["readings"])


def _is_text_of_the_kind(comparison: Comparison) -> bool:
    """The last release stored nothing, and now the kind has the whole body or its own field's text."""
    case = comparison.case
    if comparison.old.get("readings") or not case.has("route: source with kind", "route: ESPHome"):
        return False
    body = _as_text(case.content)
    texts = [body, *parse_qs(body).get("status", [])]
    return any(
        reading.endswith(f'{{"value":"{text}"}}]') for reading in comparison.new["untimed"] for text in texts
    )


def _as_text(content: bytes) -> str:
    return content.decode().rstrip("\0").strip()


INTENDED: list[Intended] = [
    Intended(
        "A broken line of JSON is a bad row. It made the whole file unreadable.",
        ("refusal became result",),
        lambda comparison: comparison.case.has("file: cut JSON lines"),
    ),
    Intended(
        "A job that uses no times skips a row without one and warns. It added a footer's totals to the data.",
        ("readings", "warnings", "refusal became result"),
        _skips_a_row_without_a_time,
    ),
    Intended(
        "A message's timestamp outranks a nested `created_at`, which gave all messages of a device one time.",
        ("times",),
        _has_nested_creation_and_outer_time,
    ),
    Intended(
        "Forms follow the URL standard. One with an unusual field was refused, or stored as one text.",
        ("readings", "refusal became result"),
        _is_form_with_unusual_field,
    ),
    Intended(
        "Under a source with a `kind`, a text that looks like a form is a text. It was refused or dropped.",
        ("readings", "refusal became result"),
        _is_text_of_the_kind,
    ),
]
