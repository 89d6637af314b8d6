"""Jobs and queries give the answers that `tests/compat/pinned/` holds."""

import pytest

from tests.compat.pinned.answering import answers_file, answers_for
from tests.compat.pinned.tables import TABLES


@pytest.mark.integration
@pytest.mark.timeout(600)
@pytest.mark.parametrize("table", TABLES)
def test_the_answers_over_a_table_are_the_pinned_ones(table, tmp_path):
    pinned = answers_file(table).read_text(encoding="utf-8")
    assert answers_for(table, tmp_path).splitlines() == pinned.splitlines()
