"""The Validation page shows what the environments predict today."""

from pathlib import Path

from bench.validation_range import loss_rows, range_rows


def test_the_page_has_the_benchmarks_tables():
    page = (Path(__file__).parents[2] / "docs/design/validation.md").read_text(encoding="utf-8")
    assert "\n".join(loss_rows()) in page
    assert "\n".join(range_rows()) in page
