"""Small limits, with which a few readings fill several pages, blocks and commands."""

import pytest

from gateway.storage.packing import backlog, moving
from gateway.storage.retention import census, eviction, pages, rebuilding, spans
from gateway.storage.series import codec


@pytest.fixture
def small_pages(monkeypatch):
    for module in (pages, spans, rebuilding, census):
        monkeypatch.setattr(module, "PAGE_ROWS", 8)
    monkeypatch.setattr(codec, "ROWS_MAX", 12)
    monkeypatch.setattr(moving, "WINDOW_KEYS", 7)
    monkeypatch.setattr(backlog, "HISTORY_KEYS", 40)
    monkeypatch.setattr(census, "SPAN_PAGES_MAX", 3)
    monkeypatch.setattr(rebuilding, "_WINDOW_PAGES_MAX", 4)
    monkeypatch.setattr(rebuilding, "_WINDOW_ROWS_MAX", 16)
    monkeypatch.setattr(eviction, "DELETED_KEYS", 5)
    monkeypatch.setattr(eviction, "_BUFFERED_ROWS", 12)
