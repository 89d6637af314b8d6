"""The fixture `store`."""

import pytest

from gateway.mapreduce.inputs.stored.long_kinds import imported_full_names
from gateway.sql import job_sql
from tests.gateway.imports.client.list_store import Store


@pytest.fixture
def store(tmp_path, monkeypatch):
    store = Store()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(job_sql, "run", store.run)
    monkeypatch.setattr(job_sql, "_imported_tables", lambda at: store.tables)
    monkeypatch.setattr(job_sql, "_full_kinds", lambda at: imported_full_names(store.tables))
    return store
