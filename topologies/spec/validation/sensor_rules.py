"""Checks the kind of a `[[sensor]]`, and which of its keys go together."""

from __future__ import annotations

import re
from math import inf

from anyascii import anyascii
from msgspec.structs import replace

from edge.sensors.datasets import KINDS, MOTION_KINDS, SENSOR_UNITS
from edge.sensors.invented import Curve
from gateway.observations.validation import KIND
from topologies.spec.model import SensorSettings, Spec
from underlay.errors import ErrorList, InputError, did_you_mean
from underlay.similar_names import intended_names

_INCREASE_MAX = 1e12
"""With this increase per hour, a counter stays exact for a year."""


def check_sensor_keys(sensor: SensorSettings, key: str) -> None:
    """Raise InputError for keys that contradict each other."""
    errors = ErrorList()
    for rule in (_check_payload, _check_values, _check_trigger, _check_jitter):
        errors.check(rule, sensor, key)
    errors.raise_if_any()


def with_plain_kinds(spec: Spec) -> Spec:
    """Spell a kind such as `CO2` or `Soil moisture` as that heading in a replayed file would be spelled."""
    sensors = []
    for sensor in spec.sensor:
        is_heading = (
            (sensor.is_log or not sensor.file) and sensor.kind.isascii() and not KIND.match(sensor.kind)
        )
        kind = plain_name(sensor.kind) if is_heading else sensor.kind
        sensors.append(replace(sensor, kind=kind or sensor.kind))
    return replace(spec, sensor=tuple(sensors))


def plain_name(name: str) -> str:
    """A name in the characters that topics and keys allow."""
    return re.sub(r"[^a-z0-9._-]+", "-", anyascii(name).lower()).strip("._-")


def check_sensor_kind(sensor: SensorSettings, key: str) -> None:
    """Raise InputError for a kind that looks like a slip, or that topics and keys cannot have."""
    kind = sensor.kind
    if kind in KINDS:
        return
    intended = intended_names(kind, KINDS)
    if intended and not sensor.describes_values:
        hint = f"{did_you_mean(intended)} For a quantity of that name, add its range = [low, high]"
        raise InputError(f"{kind!r} is not known", key=f"{key}.kind", hint=hint)
    if not KIND.match(kind):
        example = plain_name(kind)[:32] or "co2"
        hint = f"use up to 32 ASCII letters, digits, '.', '_' or '-', such as {example!r}"
        raise InputError(f"{kind!r} cannot be a kind", key=f"{key}.kind", hint=hint)


def check_deadlines(spec: Spec) -> None:
    """Raise InputError unless each kind has one deadline. An observation does not tell its sensor."""
    first_of_kind: dict[str, int] = {}
    for n, sensor in enumerate(spec.sensor):
        kind = plain_name(sensor.kind)[:32] if sensor.file and not sensor.is_log else sensor.kind
        key = f"sensor[{n}].deadline_s"
        if sensor.deadline_s and sensor.file and not kind:
            hint = "give each kind of the file a [[sensor]] with its `kind`"
            raise InputError("applies to one kind, but a file may have several", key=key, hint=hint)
        if sensor.deadline_s and kind != sensor.kind:
            raise InputError("needs the kind as it is sent", key=key, hint=f'write kind = "{kind}"')
        first = first_of_kind.setdefault(kind, n)
        first_s = spec.sensor[first].deadline_s or spec.deadline_s
        deadline_s = sensor.deadline_s or spec.deadline_s
        if deadline_s != first_s:
            problem = (
                f"{kind} has a deadline of {deadline_s:g} s here, but of {first_s:g} s in sensor[{first}]"
            )
            raise InputError(problem, key=key, hint="set the same deadline_s in both, or use two kinds")


def _check_values(sensor: SensorSettings, key: str) -> None:
    if not sensor.describes_values and not sensor.unit:
        return
    range_key = f"{key}.range"
    if sensor.curve != "smooth":
        key = f"{key}.curve"
    else:
        key = range_key if sensor.range else f"{key}.unit"
    if sensor.file:
        if sensor.describes_values:
            raise InputError("a file has its own values", key=key, hint="remove the key")
        return
    if sensor.payload_bytes:
        others = "`range` and `unit`" if sensor.curve == "smooth" else "`curve`, `range` and `unit`"
        hint = f"remove `payload_bytes`, or else {others}"
        raise InputError("`payload_bytes` sends random bytes, which have no value", key=key, hint=hint)
    if sensor.kind in KINDS and sensor.kind not in SENSOR_UNITS:
        hint = "remove the key, or give your quantity another name"
        raise InputError(f"the bundled kind {sensor.kind} is no number", key=key, hint=hint)
    if sensor.is_bundled and sensor.value_unit != SENSOR_UNITS[sensor.kind]:
        hint = f"for invented values in {sensor.unit}, add range = [low, high]"
        raise InputError(f"the bundled {sensor.kind} is in {SENSOR_UNITS[sensor.kind]}", key=key, hint=hint)
    if sensor.range:
        _check_range(*sensor.range, sensor.curve, range_key)


def _check_range(low: float, high: float, curve: Curve, key: str) -> None:
    if curve == "on-off":
        if (low, high) != (0, 1):
            raise InputError("an on-off sensor gives 0 or 1", key=key, hint="remove the key")
    elif curve == "counter":
        if not 0 <= low <= high <= _INCREASE_MAX:
            problem = f"needs the lowest and then the highest increase per hour, from 0 to {_INCREASE_MAX:g}"
            raise InputError(problem, key=key, hint="such as [0, 2400]")
    elif not 0 <= high - low < inf:
        raise InputError("needs the lowest and then the highest number", key=key, hint="such as [400, 1200]")


def _check_payload(sensor: SensorSettings, key: str) -> None:
    has_valid_kind = sensor.kind in KINDS or sensor.file or not intended_names(sensor.kind, KINDS)
    if has_valid_kind and sensor.pictures != "small" and sensor.kind != "photograph":
        hint = 'remove the key, or set kind = "photograph"'
        raise InputError(f"a {sensor.kind} sensor takes no pictures", key=f"{key}.pictures", hint=hint)
    selects_data = (sensor.file and not sensor.is_log) or sensor.pictures != "small"
    if sensor.payload_bytes and selects_data:
        other = "file" if sensor.file else "pictures"
        problem = f"would replace the data that `{other}` selects"
        raise InputError(problem, key=f"{key}.payload_bytes", hint="remove one of the two keys")


def _check_trigger(sensor: SensorSettings, key: str) -> None:
    is_motion = sensor.kind in MOTION_KINDS and not sensor.file
    on_motion = sensor.trigger == "motion"
    hint = "remove the key"
    if on_motion and sensor.file:
        raise InputError("a file's readings have their own times", key=f"{key}.trigger", hint=hint)
    if sensor.is_log:
        for name in ("jitter_s", "daylight_only", "unit", "pictures"):
            if getattr(sensor, name) != getattr(SensorSettings(), name):
                raise InputError("a log has its own times and sizes", key=f"{key}.{name}", hint=hint)
    if on_motion and is_motion:
        raise InputError("motion is irregular already", key=f"{key}.trigger", hint=hint)
    if sensor.jitter_s and (is_motion or on_motion):
        raise InputError("motion has irregular times already", key=f"{key}.jitter_s", hint=hint)


def _check_jitter(sensor: SensorSettings, key: str) -> None:
    if sensor.jitter_s > sensor.period_s and not sensor.is_log:
        problem = f"{sensor.jitter_s:g} s is longer than the period"
        raise InputError(problem, key=f"{key}.jitter_s", hint=f"use at most period_s = {sensor.period_s:g}")
