"""A board whose service has no faults yet."""

import pytest

from tests.gateway.sending.board import Board
from tests.gateway.sending.fake_service import FakeService


@pytest.fixture
def board(tmp_path, monkeypatch):
    return Board(tmp_path, FakeService(), monkeypatch)
