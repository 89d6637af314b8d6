"""The roles of a service's clients, and the tokens that prove them. Each token is a private file."""

from __future__ import annotations

import hmac
import os
import re
import secrets
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

from underlay.errors import InputError
from underlay.support.files import replacing

TOKEN_PREFIX = "birdhouse_"
"""Marks a generated token, so that a command can refuse to send it over a network in plain text."""
_TOKEN_BYTES = 24
_TOKEN = re.compile(rb"[!-~]{16,256}")


class Role(StrEnum):
    INGEST = "ingest"
    READ = "read"
    ADMIN = "admin"

    def allows(self, needed: Role) -> bool:
        return self is Role.ADMIN or self is needed


@dataclass(frozen=True)
class Credentials:
    """One token for each role."""

    tokens: Mapping[Role, str] = field(repr=False)

    @classmethod
    def generate(cls) -> Credentials:
        return cls({role: TOKEN_PREFIX + secrets.token_hex(_TOKEN_BYTES) for role in Role})

    @classmethod
    def create(cls, folder: Path) -> Credentials:
        """Generate the tokens that `folder` lacks, and load all. Raises InputError."""
        for role, token in cls.generate().tokens.items():
            if not token_file(folder, role).exists():
                _write(token_file(folder, role), token)
        return cls.load(folder)

    @classmethod
    def load(cls, folder: Path) -> Credentials:
        """Raises InputError if a token is missing, too short, or shared by two roles."""
        credentials, errors = cls.load_usable(folder)
        if errors:
            raise next(iter(errors.values()))
        return credentials

    @classmethod
    def load_usable(cls, folder: Path) -> tuple[Credentials, dict[Role, InputError]]:
        """Return the usable tokens, and why the other roles have none."""
        tokens: dict[Role, str] = {}
        errors: dict[Role, InputError] = {}
        for role in Role:
            try:
                token = load_token(folder, role)
                if token in tokens.values():  # ADMIN comes last, so a shared token never gets that role.
                    raise InputError("each role needs a token of its own", file=token_file(folder, role))
                tokens[role] = token
            except InputError as error:
                errors[role] = error
        return cls(tokens), errors

    def save(self, folder: Path) -> None:
        """Write the tokens to `folder`. Raises InputError."""
        for role, token in self.tokens.items():
            _write(token_file(folder, role), token)

    def role_of(self, token: bytes) -> Role | None:
        """Return the role that a client's token proves, if any."""
        matches = [role for role, own in self.tokens.items() if hmac.compare_digest(token, own.encode())]
        return matches[0] if matches else None


def token_file(folder: Path, role: Role) -> Path:
    return folder / f"{role}.token"


def load_token(folder: Path, role: Role) -> str:
    """Read one token. Raises InputError."""
    file = token_file(folder, role)
    try:
        token = file.read_bytes().strip()
    except OSError as error:
        raise InputError(f"cannot be read: {error.strerror}", file=file) from error
    if not _TOKEN.fullmatch(token):
        raise InputError("must contain one token: 16 to 256 ASCII characters without spaces", file=file)
    return token.decode()


def _write(file: Path, token: str) -> None:
    try:
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with replacing(file) as partial:
            partial.unlink(missing_ok=True)
            with os.fdopen(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as stream:
                stream.write(f"{token}\n")
    except OSError as error:
        raise InputError(f"cannot be written: {error.strerror}", file=file) from error
