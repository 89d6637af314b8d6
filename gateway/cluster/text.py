"""Changes single values of a cluster file without losing the user's comments."""

from __future__ import annotations

from typing import Any


def with_value(text: str, table: str, key: str, value: str | int) -> str:
    """Set a key of the table with this dotted name. The text must be valid TOML.

    >>> with_value('ports = {http = 80}  # public', "ports", "http", 443)
    'ports = {http = 443}  # public'
    """
    import tomlkit  # slow to import, and rarely needed

    document = tomlkit.parse(text)
    parent: Any = document
    for name in table.split("."):
        if name not in parent:
            parent[name] = {}
        parent = parent[name]
    parent[key] = value
    return tomlkit.dumps(document)
