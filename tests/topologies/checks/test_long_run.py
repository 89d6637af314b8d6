"""`check` warns of a spec that takes hours, but of none that we ship."""

from pathlib import Path

import pytest

import birdhouse

EXAMPLES = Path(birdhouse.__file__).parents[1] / "examples"


def warnings_of(spec, **options):
    return [found for found in birdhouse.check(spec, **options).diagnostics if found.code == "long-run"]


def test_the_warning_states_the_readings_and_their_cost():
    """Four devices for 100 days make 34.56 million readings: 2.88 h at 0.3 ms, and 24.2 GB at 700 B."""
    spec = {
        "duration_s": "100d",
        "network": {"shape": "star", "birdhouses": 4},
        "sensor": [{"kind": "temperature", "period_s": 1}],
    }
    (warning,) = warnings_of(spec)
    assert warning.message.startswith("simulating 34,559,")
    assert warning.message.endswith(
        " readings takes about 2.9 h, at 0.3 ms for each, "
        "and writes a trace of about 24.2 GB, at 700 B for each"
    )


@pytest.mark.integration
@pytest.mark.parametrize("path", sorted(EXAMPLES.rglob("*.toml")), ids=lambda path: path.stem)
def test_no_example_or_lesson_gets_the_warning(path):
    assert warnings_of(path) == []
