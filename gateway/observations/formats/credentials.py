"""Decides which fields of a message hold a password, a token or a key, so that they are not stored.

The rule is the same for every protocol. CBOR is converted to JSON before it gets here. `redaction` applies
the rule to input that could not be decoded.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache
from typing import Any

from underlay.data.meaning import key_of

SHORT_NAMES = "key|pass|auth|psk|pwd|appid"
LONG_NAMES = (
    r"pass(?:word|wd|phrase|key|code)|(?:pin|action)[_-]?code|secret|token|credentials?|authorization"
    r"|(?:admin|mqtt|user|wifi|wlan)[_-]?(?:pass|psk)"
    r"|(?:api|apps?|access|auth|authentication|device|encryption|network|nwks?|private|read|secret|station"
    r"|wifi|wlan|write)[_-]?key"
)
"""A name that ends with one of these is a credential's. Both constants are regular expressions."""
_NAME = re.compile(rf"{SHORT_NAMES}|.*(?:{LONG_NAMES}|pwd)\d*")
_NAME_LENGTH_MAX = 64
_EVERYDAY_NAMES = ("key", "appid", "pass", "auth", "actioncode")
"""These also name ordinary values, such as a pressed key or a test's result. So the value decides.

Zigbee2MQTT publishes the PIN that was typed on a keypad as `action_code`.
"""
_SECRET_LENGTH_MIN = 4
_LONG_WORD = re.compile(r"[A-Za-z0-9]{16}")
_PLAIN_WORD = re.compile(r"[A-Za-z_]{1,15}")
"""A state such as `denied`."""
_GENERATED_DIGITS_MIN = 3
_GENERATED_LENGTH_MIN = 8
WIRELESS_NAMES = ("wifi", "wlan")
"""Inside an object whose name starts like this, any `key` is the network's password."""


def is_credential_name(name: str) -> bool:
    """Whether a field's name says that it may hold a password, a token or a key.

    >>> [is_credential_name(name) for name in ("PASSWORD", "api_key", "wifi[pwd]", "passengers", "compass")]
    [True, True, True, False, False]
    """
    return bool(_credential_word(name))


def is_credential(path: Iterable[str], value: Any) -> bool:
    """Whether a number or text is a credential. `path` has its name and those of the objects around it.

    >>> [is_credential(["key"], value) for value in ("blue", "F12", 1234, "9f86d081")]
    [False, False, False, True]
    >>> is_credential(["token", "value"], "blue"), is_credential(["has_password"], True)
    (True, False)
    """
    if value is None or isinstance(value, bool):
        return False
    in_wireless = False
    for name in path:
        word = _credential_word(name, in_wireless=in_wireless)
        if word and _is_secret(word, value):
            return True
        in_wireless = in_wireless or _is_wireless(name)
    return False


def remove_credentials(message: Any, kind: str) -> None:
    """Delete the credentials from parsed JSON, at any depth. A field that is named like `kind` stays."""
    # Each container comes with the names around it that are a credential's, and whether one is wireless.
    containers: list[tuple[Any, frozenset[str], bool]] = [(message, frozenset(), False)]
    while containers:  # A message can be nested too deeply for recursion.
        container, around, in_wireless = containers.pop()
        if isinstance(container, list):
            if around:
                container[:] = [item for item in container if not _is_secret_scalar(around, item)]
            containers += [(item, around, in_wireless) for item in container if isinstance(item, dict | list)]
        elif isinstance(container, dict):
            for name, value in list(container.items()):
                word = _credential_word(name, in_wireless=in_wireless)
                path = around | {word} if word and word != key_of(kind) else around
                if isinstance(value, dict | list):
                    containers.append((value, path, in_wireless or _is_wireless(name)))
                elif is_credential(path, value):
                    del container[name]


def _is_secret_scalar(path: Iterable[str], item: Any) -> bool:
    return not isinstance(item, dict | list) and is_credential(path, item)


def _is_wireless(name: str) -> bool:
    return name[:4].lower() in WIRELESS_NAMES


def _credential_word(name: str, *, in_wireless: bool = False) -> str:
    """A credential's name without case and punctuation. Empty for any other name."""
    word = _cached_word(name[-_NAME_LENGTH_MAX:])  # The sender must not decide the cache's size.
    return "wifikey" if in_wireless and word == "key" else word


@lru_cache(maxsize=4096)
def _cached_word(name: str) -> str:
    word = key_of(name)
    return word if _NAME.fullmatch(word) else ""


def _is_secret(word: str, value: Any) -> bool:
    if word not in _EVERYDAY_NAMES:
        return True
    if not isinstance(value, str) or len(value) < _SECRET_LENGTH_MIN:  # a count, or a state such as `ok`
        return False
    if word in ("key", "appid"):
        return _looks_generated(value)
    return word != "auth" or not _PLAIN_WORD.fullmatch(value)


def _looks_generated(text: str) -> bool:
    if _LONG_WORD.search(text):
        return True
    if len(text) < _GENERATED_LENGTH_MIN:
        return False
    return any(map(str.isalpha, text)) and sum(map(str.isdecimal, text)) >= _GENERATED_DIGITS_MIN
