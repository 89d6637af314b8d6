"""Sizes with units."""

import pytest

from underlay.durations import with_numbers


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("20GB", 20_000_000_000),
        ("20 gb", 20_000_000_000),
        ("1.1MB", 1_100_000),
        ("2GiB", 2 * 2**30),
        ("1TB", 10**12),
        ("500B", 500),
        *((text, text) for text in ("20", "20G", "20m", "-1GB", "1,5GB", "GB", "")),
    ],
)
def test_only_a_clear_size_becomes_a_number(text, value):
    assert with_numbers(text, "storage.keep_bytes") == value
    assert with_numbers(text, "storage.kinds.units.keep_bytes") == value
