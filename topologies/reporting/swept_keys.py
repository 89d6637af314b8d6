"""What a swept key stands for, and its name and unit in plain words.

The words come from the key itself, whose last part ends with its unit: `links.radio.delay_ms` is the
"radio delay" in ms. So a new key, or an option of a user's protocol, needs no entry here.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from topologies.reporting.swept_values import are_numbers, value_text
from underlay.durations import DURATION_TABLES

_FAULT_TABLES = ("fault", "random_fault", "cascade")
_LOAD_TABLES = ("sensor", "traffic", "client", "viewer")
_TARGETS = ("device", "devices", "site", "between", "groups")
_COUNTS = ("birdhouses", "relays", "gateways", "hosts", "replicas", "groups", "keys", "retries")
_UNITS = {
    "per_s": "per second", "s": "s", "ms": "ms", "h": "h", "days": "days", "bytes": "bytes", "mb": "MB",
    "kbps": "kbit/s", "m": "m", "mps": "m/s", "db": "dB", "dbm": "dBm", "dbi": "dBi", "mhz": "MHz", "j": "J",
    "w": "W", "mw": "mW", "ma": "mA", "mah": "mAh", "mc": "mC", "volts": "V", "ppm": "ppm", "c": "°C",
}  # fmt: skip
"""By the end of a key. The first that matches applies."""
_WORDS = {
    "at": "time", "for": "duration", "every": "interval", "from": "start", "to": "end", "between": "link",
    "mtbf": "MTBF", "mttr": "MTTR", "mtu": "MTU", "qos": "QoS", "tcp": "TCP",
    "network": "", "random_fault": "", "changes": "",
}  # fmt: skip
"""The parts of keys that are no nouns, are abbreviations, or add nothing."""


def is_condition(key: str) -> bool:
    """Whether the key sets a fault, a load or the seed. Nobody chooses those, so their values cannot win."""
    parts = _parts(key)
    if parts[-1] == "read_from":  # a choice of consistency, although it is in a client's table
        return False
    return parts[0] in (*_FAULT_TABLES, *_LOAD_TABLES, "seed")


def names_victims(key: str) -> bool:
    """Whether the key says what a fault hits."""
    parts = _parts(key)
    return parts[0] in _FAULT_TABLES and parts[-1] in _TARGETS


def is_count(key: str) -> bool:
    return _parts(key)[-1] in _COUNTS


def key_words(key: str) -> str:
    """The key's last two names, without the unit.

    >>> key_words("links.radio.delay_ms"), key_words("random_fault.0.mtbf_s"), key_words("fault[1].for_s")
    ('radio delay', 'MTBF', 'fault duration in table 1')
    """
    stem, _ = _split_unit(key)
    count = 3 if _is_in_duration_table(key) else 2
    parts = _parts(stem)
    # In `variant.fog.options.work_s`, the name of the variant says more than "options".
    names = [part for part in parts if not part.isdigit() and part != "options"][-count:]
    words = " ".join(_WORDS.get(name, name) for name in names).strip() or names[-1]
    indices = [part for part in parts if part.isdigit() and part != "0"]
    if indices:
        words += f" in table {indices[0]}"
    return words.replace("_", " ")


def axis_title(key: str) -> str:
    """
    >>> axis_title("links.radio.rate_kbps"), axis_title("storage.hosts")
    ('radio rate (kbit/s)', 'storage hosts')
    """
    _, unit = _split_unit(key)
    return f"{key_words(key)} ({unit})" if unit else key_words(key)


def value_words(key: str, value: Any) -> str:
    """A value with its unit.

    >>> value_words("mtbf_s", 20), value_words("groups", [["cam1", "hub"], ["sink"]])
    ('20 s', 'cam1 + hub | sink')
    """
    if isinstance(value, bool):
        return "on" if value else "off"
    if isinstance(value, Mapping):
        entries = [f"{key_words(name)} {value_words(f'{key}.{name}', item)}" for name, item in value.items()]
        return f"({', '.join(entries)})"
    if isinstance(value, list | tuple):
        is_nested = any(isinstance(item, list | tuple) for item in value)
        separator = " | " if is_nested else " + "
        return separator.join(value_words(key, item) for item in value) or "none"
    _, unit = _split_unit(key)
    if unit and are_numbers([value]):
        return f"{value_text(value)} {unit}"
    return value_text(value)


def settings_words(settings: Mapping[str, Any]) -> str:
    """
    >>> settings_words({"storage.kind": "paxos", "storage.hosts": 3, "fault.0.for_s": 5})
    'paxos, 3 storage hosts, fault duration 5 s'
    """
    return ", ".join(_setting_words(key, value) for key, value in settings.items())


def _setting_words(key: str, value: Any) -> str:
    text = value_words(key, value)
    if names_victims(key):
        return f"the failure of {text}"
    if isinstance(value, str):
        return text
    if is_count(key) and value == 1:
        return f"1 {key_words(key).replace('retries', 'retry').removesuffix('s')}"
    if is_count(key):
        return f"{text} {key_words(key)}"
    return f"{key_words(key)} {text}"


def _is_in_duration_table(key: str) -> bool:
    *tables, _ = key.split(".")
    return bool(tables) and tables[-1] in DURATION_TABLES


def _split_unit(key: str) -> tuple[str, str]:
    """
    >>> _split_unit("offload.work_s"), _split_unit("offload.work_s.picture")
    (('offload.work', 's'), ('offload.picture.work', 's'))
    """
    if _is_in_duration_table(key):
        *tables, table, entry = key.split(".")
        key = ".".join((*tables, entry, table))
    for ending, unit in _UNITS.items():
        if key.endswith(f"_{ending}"):
            return key.removesuffix(f"_{ending}"), unit
    return key, ""


def _parts(key: str) -> list[str]:
    return re.findall(r"[^.\[\]]+", key)
