"""Decides which examples Hypothesis tries: the same in every run, unless the run explores.

`derandomize` alone is not enough. Hypothesis also has a profile of its own for CI, a health check that fails
on a slow machine, and a pool of constants from all modules that the process has imported so far.
"""

from contextlib import suppress

import hypothesis
import pytest
from hypothesis import HealthCheck, settings

USUAL_EXAMPLES = 100


class Examples:
    """A plugin that sets up each Hypothesis test, also one that has its own `@settings`.

    Args:
        count: replaces `USUAL_EXAMPLES`. A test with its own `max_examples` changes in proportion.
        explores: draw new examples, and first repeat those that failed in an earlier exploration.
    """

    def __init__(self, patch: pytest.MonkeyPatch, count: int | None, *, explores: bool) -> None:
        self._count = count or USUAL_EXAMPLES
        parent = settings.get_profile("default")  # The current profile depends on variables such as CI.
        if not explores:
            parent = settings(parent, derandomize=True, database=None)
            _ignore_imported_constants(patch)
        settings.register_profile(
            "birdhouse", parent, max_examples=USUAL_EXAMPLES, deadline=None, print_blob=True
        )
        settings.load_profile("birdhouse")

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        functions = (item.function for item in items if isinstance(item, pytest.Function))
        # All cases of a table share one function, which must be changed only once.
        for test in filter(hypothesis.is_hypothesis_test, dict.fromkeys(functions)):
            own = test._hypothesis_internal_use_settings  # `@settings` cannot be applied twice.
            test._hypothesis_internal_use_settings = settings(
                own,
                max_examples=max(1, own.max_examples * self._count // USUAL_EXAMPLES),
                deadline=None,
                suppress_health_check={*own.suppress_health_check, HealthCheck.too_slow},
            )


def _ignore_imported_constants(patch: pytest.MonkeyPatch) -> None:
    """Which modules a worker has imported depends on the tests that it happened to get."""
    # Older versions have no such pool. `test_same_verdict.py` fails if a newer one renames this function.
    with suppress(ImportError, AttributeError):
        patch.setattr("hypothesis.internal.conjecture.providers.is_local_module_file", lambda _: False)
