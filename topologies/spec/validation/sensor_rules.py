"""Checks which keys of a `[[sensor]]` go together."""

from __future__ import annotations

from typing import get_args

from topologies.spec.model import ObservationKind, SensorSettings
from underlay.errors import ErrorList, InputError


def check_sensor_keys(sensor: SensorSettings, key: str) -> None:
    """Raise InputError for keys that contradict each other."""
    errors = ErrorList()
    for rule in (_check_payload, _check_trigger, _check_jitter):
        errors.check(rule, sensor, key)
    errors.raise_if_any()


def _check_payload(sensor: SensorSettings, key: str) -> None:
    has_valid_kind = sensor.kind in get_args(ObservationKind) or sensor.file
    if has_valid_kind and sensor.pictures != "small" and sensor.kind != "photograph":
        hint = 'remove the key, or set kind = "photograph"'
        raise InputError(f"a {sensor.kind} sensor takes no pictures", key=f"{key}.pictures", hint=hint)
    selects_data = sensor.file or sensor.pictures != "small"
    if sensor.payload_bytes and selects_data:
        other = "file" if sensor.file else "pictures"
        problem = f"would replace the data that `{other}` selects"
        raise InputError(problem, key=f"{key}.payload_bytes", hint="remove one of the two keys")


def _check_trigger(sensor: SensorSettings, key: str) -> None:
    is_motion = sensor.kind in ("motion", "motion-bursts") and not sensor.file
    on_motion = sensor.trigger == "motion"
    hint = "remove the key"
    if on_motion and sensor.file:
        raise InputError("a file's readings have their own times", key=f"{key}.trigger", hint=hint)
    if on_motion and is_motion:
        raise InputError("motion is irregular already", key=f"{key}.trigger", hint=hint)
    if sensor.jitter_s and (is_motion or on_motion):
        raise InputError("motion has irregular times already", key=f"{key}.jitter_s", hint=hint)


def _check_jitter(sensor: SensorSettings, key: str) -> None:
    if sensor.jitter_s > sensor.period_s:
        problem = f"{sensor.jitter_s:g} s is longer than the period"
        raise InputError(problem, key=f"{key}.jitter_s", hint=f"use at most period_s = {sensor.period_s:g}")
