"""Fixtures that measure and shorten the handlers of replicas."""

import pytest

from kv.records import ChecksummedStore
from kv.server import Server


@pytest.fixture
def accesses(monkeypatch):
    """The most records that one handler has read or written."""
    counts = {"now": 0, "most": 0}

    def counted(call):
        def access(*arguments):
            counts["now"] += 1
            return call(*arguments)

        return access

    def measured(handler):
        def handle(*arguments):
            counts["now"] = 0
            handler(*arguments)
            counts["most"] = max(counts["most"], counts["now"])

        return handle

    scan = ChecksummedStore.scan
    monkeypatch.setattr(ChecksummedStore, "scan", lambda *arguments: map(counted(tuple), scan(*arguments)))
    for name in ("get", "put", "delete"):
        monkeypatch.setattr(ChecksummedStore, name, counted(getattr(ChecksummedStore, name)))
    for name in ("on_start", "on_message", "on_timer"):
        monkeypatch.setattr(Server, name, measured(getattr(Server, name)))
    return counts


@pytest.fixture
def slow_steps(monkeypatch):
    """Tiny steps that take virtual time, so that messages and faults fall between them."""
    for name in ("steps.STEP_WORK", "state.stored.STEP_WORK", "state.stored.CHECKPOINT_RECORDS"):
        monkeypatch.setattr(f"kv.{name}", 8)
    monkeypatch.setattr("kv.machine.machine._UNFROZEN_WORK", 1)
    on_timer = Server.on_timer

    def delayed(server, ctx, timer):
        if timer[1] in ("execute", "tasks"):
            ctx.set_timer(("delayed", timer), 0.0002)
        else:
            on_timer(server, ctx, timer[1] if timer[0] == "delayed" else timer)

    monkeypatch.setattr(Server, "on_timer", delayed)
