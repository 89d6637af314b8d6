"""Per-device backoff after a refusal."""

from __future__ import annotations

from gateway.ingest.intake.backoff import DEVICES_MAX, WAIT_S_MIN, Backoff


def test_a_backoff_ends_on_time_or_when_unblocked() -> None:
    away = Backoff()
    assert away.block("cam1", "cam1:1", 12.0)
    assert (away.wait_s("cam1", 10.0), away.wait_s("cam2", 10.0)) == (2.0, 0.0)
    assert away.wait_s("cam1", 12.0) == 0.0
    assert away.wait_s("cam1", 12.0 - 1e-9) == WAIT_S_MIN
    away.unblock("cam1")
    assert away.wait_s("cam1", 10.0) == 0.0


def test_a_repeated_refusal_is_reported_once() -> None:
    away = Backoff()
    assert [away.block("cam1", id_, 1.0) for id_ in ("cam1:1", "cam1:1", "cam1:2")] == [True, False, True]


def test_the_oldest_devices_are_evicted() -> None:
    away = Backoff()
    for n in range(DEVICES_MAX + 1):
        away.block(f"cam{n}", f"cam{n}:1", 10.0)
    assert away.wait_s("cam0", 0.0) == 0.0
    assert away.wait_s("cam1", 0.0) == 10.0
