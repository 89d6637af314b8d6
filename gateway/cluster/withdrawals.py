"""Finds the access that a rejected cluster file withdraws, so that a typo elsewhere cannot keep it open.

The file may not even be TOML, so this searches its lines. It only ever withdraws access.
"""

from __future__ import annotations

import re

from msgspec.structs import replace

from gateway.cluster.config import Cluster


def with_withdrawals(cluster: Cluster, rejected_text: str) -> Cluster:
    """The running settings, without the access that the text no longer grants."""
    # The shared token works unless it is turned off. Plain text works only while it is turned on.
    refuses_shared_token = any(value != "true" for value in _values(rejected_text, "shared_token"))
    allows_plain_text = _values(rejected_text, "plain_text") == {"true"}
    ingest = replace(
        cluster.ingest,
        shared_token=cluster.ingest.shared_token and not refuses_shared_token,
        plain_text=cluster.ingest.plain_text and allows_plain_text,
    )
    return replace(cluster, ingest=ingest)


def _values(text: str, key: str) -> set[str]:
    """The values of a key in any table, also if its separator, case or ending is mistyped.

    >>> _values('ingest = {Shared-Tokens = "False"}  # shared_token = true', "shared_token")
    {'false'}
    """
    name = key.replace("_", "[-_ ]?")
    assignment = re.compile(rf"""(?:^|[.{{,])\s*["']?{name}s?["']?\s*[=:]\s*["']?(\w*)""")
    values = set()
    for line in text.lower().splitlines():
        setting, _, _comment = line.partition("#")
        values.update(assignment.findall(setting))
    return values
