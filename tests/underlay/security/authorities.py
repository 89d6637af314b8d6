"""Certificates for tests."""

from __future__ import annotations

from pathlib import Path

from underlay.security.certificates import Authority
from underlay.security.tls import Identity


def issued(folder: Path, name: str, days: float = 1) -> Identity:
    """A new identity from the authority in `folder`, which is created if needed."""
    authority = Authority(folder / "ca.pem", folder / "ca.key")
    if not authority.key.exists():
        authority.create()
    identity = Identity(*(folder / name / file for file in ("ca.pem", "host.pem", "host.key")))
    authority.issue(identity, name, ["127.0.0.1", "localhost"], days=days)
    return identity
