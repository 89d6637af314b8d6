"""Fixtures of the integrity tests."""

import pytest


@pytest.fixture
def short_log(monkeypatch):
    """Every entry causes a checkpoint, so a Paxos replica that misses a few needs a snapshot."""
    monkeypatch.setattr("kv.state.stored.SHARED_CHECKPOINT_RECORDS", 0)
