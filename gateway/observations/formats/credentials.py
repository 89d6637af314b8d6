"""Decides which values of a message are passwords, tokens or keys, and masks them.

Only names decide, by their whole words. A value is never judged by its letters and digits. The rule is the
same for every protocol. `redaction` applies it to a message that is passed on or kept as it was sent.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache
from typing import Any, NamedTuple
from urllib.parse import unquote

from gateway.meaning import key_of
from gateway.observations.formats.values import scalar

MASK = "***"
HINT = "pass|pwd|psk|secret|token|credential|auth|key|pin|code"
"""A regular expression that occurs in every credential's name, in lower case."""
LOGIN_OBJECTS = ("wifi", "wlan", "mqtt", "auth")
LOGIN_FIELDS = ("ssid", "user", "username")
"""A *login* is an object whose name starts like one of `LOGIN_OBJECTS`, or that has one of these fields."""

_PASSWORD = re.compile("pass(?:word|wd|phrase)s?[0-9]*(?:_|$)")
_OWNERS = (
    "access|admin|api|apps?|auth|authentication|bearer|client|device|encryption|master|mqtt|network|nwks?"
    "|private|read|refresh|secret|session|station|wifi|wlan|write"
)
_ENDING = re.compile(
    rf"(?:(?:{_OWNERS})?(?:secret|token|psk)|(?:{_OWNERS})key|pass(?:word|key|code)|(?:pin|action)code"
    r"|(?:admin|auth|mqtt|user|wifi|wlan)(?:pass|pwd)|(?:access|admin|lock|master|security|sim|user)pin)[0-9]*"
    r"|(?:secret|token)s|pwd|credentials?|authorization"
)
"""The last words of a credential's name, without separators. `pwd` takes no number: PWD22 is a sensor."""
_ENDING_WORDS_MAX = 4
_WORD = re.compile(r"[A-Z]+[0-9]*(?![^\W\d_A-Z])|[A-Z]?[^\W\d_A-Z]+[0-9]*|[0-9]+")
_NAME_LENGTH_MAX = 256
_AFTER_A_NAME = ("state", "set", "command", "value")
"""The last levels of topics such as `shed/sensor/api_key/state`."""

_URL_PASSWORD = re.compile(
    r'(:(?:\\?/){2}[^\s/:"\[]{0,256}+:)'  # the user, after slashes that JSON may have escaped
    r"(?![0-9]*(?:[/?#,;\\]|\Z))"  # a port is no password
    # The groups are atomic, because Python 3.11.2 gets a possessive group with a lookahead wrong.
    r'(?>(?:[^\s"@:]++|:(?!\\?/))+)(?>(?:@[^\s"@/?,]*+(?=@))*)'
    r"(?=@|\Z)"  # a dead letter may end in the password
)
_PARAMETER_NAME = re.compile(r"(?<![\w.%\[\]-])([\w.%\[\]-]{1,256}+)=")
_PARAMETER_VALUE = re.compile(r'[^\s&"\\]+')


class _Place(NamedTuple):
    """An object or a list that is still to be searched."""

    container: Any
    is_secret: bool
    is_login: bool


def is_credential_name(name: str, *, in_login: bool = False) -> bool:
    """Whether a name says that its value is a password, a token or a key.

    `key` and `pass` alone do so only in a login. Elsewhere they are a pressed key and a test's result.

    >>> [is_credential_name(name) for name in ("PASSWORD", "api-key", "wifi[pwd]", "masterPin", "AppSKey")]
    [True, True, True, True, True]
    >>> [is_credential_name(name) for name in ("pass", "thread_key", "ms_per_token", "transaction_code")]
    [False, False, False, False]
    """
    return _is_credential_name(name[-_NAME_LENGTH_MAX:], in_login)  # The sender must not size the cache.


def is_credential_topic(topic: str) -> bool:
    """Whether a topic names a credential. That concerns its bare value, or its field `value`.

    >>> [is_credential_topic(topic) for topic in ("a/api_key/state", "a/wifi/key", "birdhouse/token/state")]
    [True, True, False]
    """
    levels = topic.rsplit("/", maxsplit=3)
    if len(levels) == 3 and levels[0] == "birdhouse":  # The level before the kind is a device.
        return is_credential_name(levels[2])
    if len(levels) > 1 and levels[-1].lower() in _AFTER_A_NAME:
        levels.pop()
    return is_credential_name(levels[-1], in_login=len(levels) > 1 and _names_a_login(levels[-2]))


def has_login_field(names: Iterable[Any]) -> bool:
    return any(str(name).lower() in LOGIN_FIELDS for name in names)


def masked(message: Any, *, value_is_secret: bool = False, kept: str = "") -> Any:
    """Return a copy of parsed JSON with `MASK` for each credential, at any depth.

    Args:
        value_is_secret: the topic or the kind names a credential.
        kept: a field of this name is no credential.

    >>> masked({"token": {"id": 7, "valid": True}, "key": "blue", "url": "rtsp://me:tulip@cam"})
    {'key': 'blue', 'url': 'rtsp://me:***@cam', 'token': {'id': '***', 'valid': True}}
    """
    root = [message]
    kept = key_of(kept)
    places = [_Place(root, is_secret=False, is_login=False)]
    while places:  # A message can be nested too deeply for recursion.
        container, all_secret, is_login = places.pop()
        is_object = isinstance(container, dict)
        is_login = is_login or (is_object and has_login_field(container))
        for key, value in list(container.items()) if is_object else enumerate(container):
            name = str(key) if is_object else ""
            is_secret = all_secret
            if is_object and is_credential_name(name, in_login=is_login):
                is_secret = all_secret or key_of(name) != kept
                if is_secret:  # Jobs take an object's first field if no other is clearly the value.
                    container[key] = container.pop(key)
            if isinstance(value, dict | list):
                container[key] = value.copy()
                places.append(_Place(container[key], is_secret, is_login or _names_a_login(name)))
            elif is_secret or (value_is_secret and name in ("", "value")):
                container[key] = masked_value(value)
            elif isinstance(value, str):
                container[key] = masked_text(value)
    return root[0]


def masked_value(value: Any) -> Any:
    """Mask a credential. A state such as `ON`, and a value that is empty or has failed, are no secret."""
    return value if isinstance(scalar(value), bool | None) else MASK


def masked_text(text: str) -> str:
    """Mask the password of each URL in a text, and each parameter that is named like a credential.

    >>> masked_text("rtsp://me:t@lip@cam:554/?size=2&api_key=abc"), masked_text("http://cam:80/@me")
    ('rtsp://me:***@cam:554/?size=2&api_key=***', 'http://cam:80/@me')
    """
    if ":" in text:
        text = _URL_PASSWORD.sub(rf"\1{MASK}", text)
    parts = []
    copied = 0
    has_query = "?" in text
    # A name may begin within another parameter's value, as in a camera's `user=admin_password=tulip`.
    for name in _PARAMETER_NAME.finditer(text) if "=" in text else ():
        is_in_query = has_query and text.endswith(("?", "&"), 0, name.start())
        if name.start() >= copied and is_credential_name(unquote(name[1]), in_login=is_in_query):
            value = _PARAMETER_VALUE.match(text, name.end())
            if value:
                parts += [text[copied : name.end()], MASK]
                copied = value.end()
    return "".join([*parts, text[copied:]])


@lru_cache(maxsize=4096)
def _is_credential_name(name: str, in_login: bool) -> bool:
    words = [word.lower() for word in _WORD.findall(name)]
    if words in (["key"], ["pass"]):
        return in_login
    if words[-2:-1] == ["per"]:  # a rate, such as `ms_per_token`
        return False
    if words == ["auth"] or _PASSWORD.search("_".join(words)):
        return True
    return any(_ENDING.fullmatch("".join(words[-count:])) for count in range(1, _ENDING_WORDS_MAX + 1))


def _names_a_login(name: str) -> bool:
    return name[:4].lower() in LOGIN_OBJECTS
