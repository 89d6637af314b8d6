"""What names, units and times mean. Tables and devices' messages share these rules."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from decimal import Decimal
from fractions import Fraction
from functools import lru_cache
from typing import NamedTuple

TIME_NAMES = "t_event timestamp datetime time date last_changed created_at ts epoch unix_time time_utc"
"""Names of fields that hold the time, in order of preference."""
DEVICE_NAMES = (
    "device device_id device_name entity_id station station_id stations_id node node_id "
    "sensor sensor_id sensor_name"
)
UNIT_NAMES = "unit units uom unit_of_measurement einheit"
QUANTITIES = (
    "temperature humidity pressure illuminance moisture co2 battery power energy voltage current rssi snr "
    "pm25 pm10"
)
"""Names that say what is measured. A field with such a name is never the value of another kind."""
STATES = {
    **dict.fromkeys(("on", "true", "open", "yes", "online"), 1),
    **dict.fromkeys(("off", "false", "closed", "no", "offline"), 0),
}
"""The words for states that jobs and replayed files read as numbers, in lower case."""
UNIX_S_MAX = 9_999_999_999.0
"""The year 2286. A larger time is in a finer unit than seconds."""

_UNIT_FIELDS = {"temperature": "celsius", "humidity": "percent", "battery": "percent"}
_HOUSEKEEPING = "id device sequence seq uptime linkquality t_gen"
_HEALTH = "battery bat batt voltage vcc rssi snr wifi signal heap free_heap error err errno code status"
"""Names of fields that describe the device itself, not what it measures."""
_SOURCES = (
    "id channel ch probe location room zone name address addr mac serial index port pin depth phase "
    "idx topic type model quantity metric parameter"
)
_SETTINGS = (
    "setpoint set target offset calibration threshold limit alarm alert warning low high ok factor status"
)
_ANY_VALUE = "val v reading state data measurement"
_SHORT = {
    "temperature": "temp",
    "humidity": "hum",
    "pressure": "pres",
    "illuminance": "illum",
    "moisture": "moist",
    "battery": "bat",
    "voltage": "volt",
}
_QUANTITIES_OF_UNIT = {
    "°C": "temperature",
    "%": "humidity moisture battery",
    "rh": "humidity",
    "hPa": "pressure",
    "lx": "illuminance",
    "ppm": "co2",
    "W": "power",
    "kWh": "energy",
    "V": "voltage battery",
    "A": "current",
}
_SPELLINGS = {
    **dict.fromkeys(("cel", "c", "°c", "ºc", "℃", "degc", "celsius"), "°C"),
    **dict.fromkeys(("f", "°f", "ºf", "℉", "degf", "fahrenheit"), "°F"),
    **dict.fromkeys(("%rh", "%el", "/100", "percent"), "%"),
    **{unit.lower(): unit for unit in ("hPa", "kPa", "kWh", "Wh", "kW")},
    "kelvin": "K",
    "lux": "lx",
}
_SCALES = (
    {"°C": "1", "°F": "5/9", "K": "1"},
    {"hPa": "1", "mbar": "1", "Pa": "1/100", "kPa": "10", "bar": "1000"},
    {"W": "1", "mW": "1/1000", "kW": "1000", "MW": "1000000"},
    {"kWh": "1", "Wh": "1/1000", "MWh": "1000", "J": "1/3600000"},
    {"V": "1", "mV": "1/1000", "kV": "1000"},
    {"A": "1", "mA": "1/1000"},
    {"m": "1", "mm": "1/1000", "cm": "1/100", "km": "1000", "in": "0.0254", "ft": "0.3048"},
    {"m/s": "1", "km/h": "5/18", "mph": "0.44704", "kn": "463/900"},
    {"lx": "1", "klx": "1000"},
    {"ppm": "1", "ppb": "1/1000"},
)
"""Units whose ratio is exact by definition. The first of each group is the preferred one."""
_SIZES = {unit: Fraction(size) for group in _SCALES for unit, size in group.items()}
_ZEROS = {"°F": Fraction(32), "K": Fraction("273.15")}


class Platform(NamedTuple):
    """Where a LoRaWAN network server puts things in an uplink, as paths with dots."""

    device: str
    time: str
    readings: str
    application: str


THE_THINGS_NETWORK = Platform(
    device="end_device_ids.device_id",
    time="received_at",
    readings="uplink_message.decoded_payload.",
    application="end_device_ids.application_ids.application_id",
)
"""From "Data Formats" in the manual of The Things Stack."""
CHIRPSTACK = Platform(
    device="deviceInfo.devEui", time="time", readings="object.", application="deviceInfo.applicationId"
)
"""From `UplinkEvent` in ChirpStack 4. The device's name is not used, because it need not be unique."""


@lru_cache(1024)
def key_of(name: str) -> str:
    """A name without case and punctuation."""
    return re.sub(r"[\W_]", "", name.lower())


@lru_cache(4096)
def is_one_of(name: str, names: str) -> bool:
    """Whether a name is among blank-separated names, ignoring case and punctuation."""
    return key_of(name) in names.replace("_", "").split()


def value_fields(kind: str, names: Iterable[str]) -> list[str]:
    """The fields that can hold the value of a kind. The list has one entry if the choice is clear.

    >>> value_fields("temperature", ["ts", "state", "Temperature"]), value_fields("level", ["battery", "cm"])
    (['Temperature'], ['cm'])
    """
    names = list(names)
    for wanted in ("value", key_of(kind), _UNIT_FIELDS.get(kind)):
        matching = [name for name in names if key_of(name) == wanted]
        if matching:
            return matching[:1]
    # No name matches exactly. Rule out times, housekeeping and settings, and prefer the names that suggest
    # this kind to those that suggest nothing.
    names = [name for name in names if not is_one_of(name, f"{TIME_NAMES} {_HOUSEKEEPING}")]
    names = [name for name in names if not _describes(key_of(name), key_of(kind))]
    readings = [name for name in names if not is_one_of(name, _HEALTH)]
    neutral_names = [name for name in readings if not _is_quantity(key_of(name))]
    if is_one_of(kind, QUANTITIES):
        suggestive_names = [name for name in names if _can_mean(key_of(name), key_of(kind))]
        return suggestive_names or [name for name in neutral_names if not _measured_in(key_of(name))]
    named_after_kind = [name for name in readings if key_of(kind) in key_of(name)]
    return named_after_kind or neutral_names or readings


def plain_names(kind: str) -> set[str]:
    """The field names, as `key_of` gives them, that simply mean a kind's value, such as `value` or `temp`."""
    names = {"value", key_of(kind), _UNIT_FIELDS.get(kind, ""), _SHORT.get(kind, ""), *_ANY_VALUE.split()}
    if kind == "temperature":
        names |= {"tc", "tempc", "temperaturec"}
    return names


@lru_cache(1024)
def names_a_source(name: str) -> bool:
    """Whether a field's name says that it tells sensors apart.

    >>> [names_a_source(name) for name in ("sensor", "probeId", "Channel", "msg_id", "humid")]
    [True, True, True, False, False]
    """
    sources = f"{DEVICE_NAMES} {_SOURCES}"
    # Judge a compound name by its last word. A final `_id` is not enough, as `msg_id` shows.
    if not is_one_of(name, sources) and not name.endswith("_id"):
        _, _, name = name.rpartition("_")
    if is_one_of(name, sources):
        return True
    without_suffix = re.sub(r"(id|no|name|number)$", "", key_of(name))
    return is_one_of(without_suffix, sources)


def names_a_unit(name: str) -> bool:
    """Whether a field holds a unit, as `TempUnit` and `units` do."""
    return is_one_of(name, UNIT_NAMES) or key_of(name).endswith(("unit", "units", "uom"))


@lru_cache(1024)
def is_guess(kind: str, name: str) -> bool:
    """Whether it is only a guess that a field holds the value of this kind.

    That is so if the field's name does not clearly mean the kind's quantity, or if it names another quantity.

    >>> [is_guess("temperature", name) for name in ("tempF", "air_temperature", "temp_delta", "x")]
    [False, False, True, True]
    """
    name = key_of(name)
    kind = key_of(kind)
    if name == "value":
        return False
    if not is_one_of(kind, QUANTITIES):
        return is_one_of(name, QUANTITIES) and not _can_mean(kind, name) and name not in kind
    if not _can_mean(name, kind):
        return True
    # In a clear name, only digits, a fitting unit or a word such as `val` follow the quantity.
    rest = _after_quantity(name, kind).strip("0123456789")
    is_clear = not rest or kind in _measured_in(rest) or is_one_of(rest, _ANY_VALUE)
    return not is_clear


def _after_quantity(name: str, quantity: str) -> str:
    """What follows the quantity, or its short form, at the start of a name."""
    if quantity.startswith(name):  # The whole name abbreviates the quantity.
        return ""
    for spelling in (quantity, _SHORT.get(quantity)):
        if spelling and name.startswith(spelling):
            return name.removeprefix(spelling)
    return ""


def _describes(name: str, quantity: str) -> bool:
    """Whether a field is a setting or a state that goes with a quantity, such as `temperature_setpoint`."""
    is_before = any(
        name == f"{word}{spelling}"
        for word in _SETTINGS.split()
        for spelling in (quantity, _SHORT.get(quantity))
    )
    return is_before or is_one_of(_after_quantity(name, quantity), _SETTINGS)


def may_separate(name: str) -> bool:
    """Whether a field next to the value could identify a series. Times and other measurements cannot."""
    other = f"{TIME_NAMES} {_HOUSEKEEPING} {_HEALTH}"
    if names_a_source(name):
        return True
    return not is_one_of(name, other) and not _is_quantity(key_of(name))


def looks_like_a_time(value: object) -> bool:
    """Whether a number is Unix seconds or milliseconds of the years 2001 to 2100."""
    if not isinstance(value, int | float):
        return False
    return 1e9 <= value <= 4.1e9 or 1e12 <= value <= 4.1e12


def _is_quantity(name: str) -> bool:
    """Whether a name is that of a quantity, or short for one, like `hum`."""
    return len(name) > 2 and any(quantity.startswith(name) for quantity in QUANTITIES.split())


def _can_mean(name: str, quantity: str) -> bool:
    """Whether a name is short for the quantity, is its unit, or is a word for any value."""
    stem = _SHORT.get(quantity, quantity)
    abbreviates = name == quantity[0] or name.startswith(stem) or name.endswith((stem, quantity))
    return abbreviates or quantity in _measured_in(name) or is_one_of(name, _ANY_VALUE)


def _measured_in(name: str) -> list[str]:
    """The quantities whose unit a field is named after."""
    symbols = [symbol for symbol in _SIZES if symbol.lower() == name]
    return quantities_of_unit(symbols[0] if symbols else name)


def quantities_of_unit(unit: str) -> list[str]:
    """The quantities that are measured in a unit.

    >>> quantities_of_unit("deg C"), quantities_of_unit("mV"), quantities_of_unit("mg/l")
    (['temperature'], ['voltage', 'battery'], [])
    """
    return _QUANTITIES_OF_UNIT.get(base_unit(unit_name(unit)), "").split()


def temperature_unit(name: str) -> str:
    """The unit in a field's name, or an empty string.

    >>> [temperature_unit(name) for name in ("tempF", "temperature_c", "fahrenheit", "temp")]
    ['°F', '°C', '°F', '']
    """
    unit = unit_name(re.sub(r"^t(emp(erature)?)?", "", key_of(name)))
    return unit if unit in ("°C", "°F", "K") else ""


def unit_name(text: str) -> str:
    """The usual spelling of a unit."""
    return _SPELLINGS.get(text.lower().replace(" ", ""), text.strip())


def base_unit(unit: str) -> str:
    """The preferred unit among those to which a unit converts exactly."""
    for group in _SCALES:
        if unit in group:
            return next(iter(group))
    return unit


def common_unit(units: Collection[str]) -> str:
    """The unit for readings in these convertible units: the base unit if it occurs, else the first by name.

    >>> common_unit(["kW", "W"]), common_unit(["mm", "cm"]), common_unit(["°F"])
    ('W', 'cm', '°F')
    """
    base = base_unit(min(units))
    return base if base in units else min(units)


def convert(value: float, unit: str, target: str) -> float:
    """Convert a value between two units with the same `base_unit`.

    The calculation is exact on the decimal number as it was written, and rounds only once.

    >>> convert(70.7, "°F", "°C"), convert(294.65, "K", "°C"), convert(1.1, "kW", "W")
    (21.5, 21.5, 1100.0)
    """
    # NaN, infinity and values that could overflow stay as they are.
    if unit == target or not abs(value) < 1e290:
        return value
    numerator, denominator = Decimal(str(value)).as_integer_ratio()
    factor, offset, divisor = _conversion(unit, target)
    return (numerator * factor + denominator * offset) / (denominator * divisor)


@lru_cache(1024)
def _conversion(unit: str, target: str) -> tuple[int, int, int]:
    """The integers in `(value * factor + offset) / divisor`. They are several times faster than fractions."""
    factor = _SIZES[unit] / _SIZES[target]
    offset = _ZEROS.get(target, 0) - _ZEROS.get(unit, 0) * factor
    divisor = factor.denominator * offset.denominator
    return int(factor * divisor), int(offset * divisor), divisor
