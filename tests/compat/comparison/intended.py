"""The intended differences between the last release and the working tree. A new release empties this list.

Detection is frozen: an entry may only cover a refusal or a wrong result that became a right result. Describe
the inputs as narrowly as possible, because an entry also hides any other such change in them.
"""

from tests.compat.comparison.differences import Intended

INTENDED: list[Intended] = []
