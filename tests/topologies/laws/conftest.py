"""The laws share their runs."""

import pytest

from tests.topologies.laws.runs import Runs


@pytest.fixture(scope="package")
def runs(tmp_path_factory):
    return Runs(tmp_path_factory.mktemp("laws"))
