"""The Validation page shows what the energy model predicts today."""

from pathlib import Path

import pytest

from bench.validation_energy import CASES, row


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES, ids=lambda case: case.title)
def test_the_page_has_the_benchmarks_row(case):
    assert row(case) in (Path(__file__).parents[2] / "docs/design/validation.md").read_text(encoding="utf-8")
