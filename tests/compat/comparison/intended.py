"""The intended differences between the last release and the working tree. A new release empties this list.

Detection is frozen: an entry may only cover a refusal or a wrong result that became a right result. Describe
the inputs as narrowly as possible, because an entry also hides any other such change in them.
"""

from tests.compat.comparison.differences import Comparison, Intended

_CREDENTIAL = "K3Y"
"""The value of each credential in `messages.OBJECTS`."""


def _lost_only_a_credential(comparison: Comparison) -> bool:
    old, new = (outcome["readings"] for outcome in (comparison.old, comparison.new))
    others = {reading for reading in old if _CREDENTIAL not in reading}
    was_stored = len(others) < len(set(old))
    return was_stored and _CREDENTIAL not in str(new) and others <= set(new) and bool(new)


INTENDED: list[Intended] = [
    Intended("A credential in JSON is not stored", ("readings",), _lost_only_a_credential),
]
