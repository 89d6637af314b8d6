"""Who a service's clients are, and the tokens that prove it.

Each role has one shared token, which is a private file. A device may have a token of its own, of which the
service knows only the hash. `gateway.devices.tokens` stores those hashes.
"""

from __future__ import annotations

import hashlib
import hmac
import os
import re
import secrets
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

from underlay.errors import InputError
from underlay.security.refused_senders import RefusedSenders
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
class Principal:
    """An authenticated client. With a `device`, its role is INGEST and it may write only under that name."""

    role: Role
    device: str | None = None
    token_hash: str = field(default="", repr=False)

    def confinement_error(self, devices: Iterable[str]) -> str:
        """Why this client may not write as all of `devices`, or an empty string."""
        if self.device is not None:
            for device in devices:
                if not belongs_to(device, self.device):
                    return f"the token of {self.device!r} cannot write as {device[:80]!r}"
        return ""


class DeviceTokens:
    """The devices' valid tokens. All ports of a gateway share one object, on one event loop."""

    def __init__(self) -> None:
        self._devices: Mapping[str, str] = {}
        self._watchers: dict[object, tuple[Principal, Callable[[], object]]] = {}

    def update(self, devices: Mapping[str, str]) -> None:
        """Replace all tokens. `devices` has the device's name for each `hash_token`."""
        self._devices = devices
        for key, (principal, on_revoked) in list(self._watchers.items()):
            if self.is_revoked(principal):
                self._watchers.pop(key, None)
                on_revoked()

    def principal_of(self, token: bytes) -> Principal | None:
        token_hash = hash_token(token)
        device = self._devices.get(token_hash)
        if device is None:
            return None
        return Principal(Role.INGEST, device, token_hash)

    def owner_of(self, name: str) -> str:
        return owner_among(self._devices.values(), name)

    def is_revoked(self, principal: Principal) -> bool:
        if principal.device is None:
            return False
        return self._devices.get(principal.token_hash) != principal.device

    @contextmanager
    def watch(self, principal: Principal, on_revoked: Callable[[], object]) -> Iterator[None]:
        """Call `on_revoked` once if the client's token is revoked before the block ends, or already is."""
        key = object()
        if self.is_revoked(principal):
            on_revoked()
        else:
            self._watchers[key] = principal, on_revoked
        try:
            yield
        finally:
            self._watchers.pop(key, None)


@dataclass(frozen=True)
class Credentials:
    """One token for each role, the devices' tokens, and the senders that had none of them."""

    tokens: Mapping[Role, str] = field(repr=False)
    devices: DeviceTokens = field(default_factory=DeviceTokens, repr=False, compare=False)
    refused: RefusedSenders = field(default_factory=RefusedSenders, repr=False, compare=False)

    @classmethod
    def generate(cls) -> Credentials:
        return cls({role: generate_token() for role in Role})

    @classmethod
    def create(cls, folder: Path, roles: Sequence[Role] = tuple(Role)) -> Credentials:
        """Generate the tokens that `folder` lacks, and load all. Raises InputError."""
        for role in roles:
            if not os.path.exists(token_file(folder, role)):
                _write(token_file(folder, role), generate_token())
        return cls.load(folder, roles)

    @classmethod
    def load(cls, folder: Path, roles: Sequence[Role] = tuple(Role)) -> Credentials:
        """Read the tokens in a folder.

        Raises InputError if a token is missing, too short, or shared by two roles.
        """
        credentials, errors = cls.load_usable(folder, roles)
        if errors:
            raise next(iter(errors.values()))
        return credentials

    @classmethod
    def load_usable(
        cls, folder: Path, roles: Sequence[Role] = tuple(Role)
    ) -> tuple[Credentials, dict[Role, InputError]]:
        """Return the usable tokens, and why the other roles have none."""
        tokens: dict[Role, str] = {}
        errors: dict[Role, InputError] = {}
        for role in roles:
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

    def without(self, role: Role) -> Credentials:
        other_tokens = {other: token for other, token in self.tokens.items() if other is not role}
        return Credentials(other_tokens, self.devices, self.refused)

    def where_to_find(self, role: Role) -> str:
        """Tell a refused client which token it needs. Strangers read this, so it has no absolute path."""
        in_folder = f"the token in tokens/{role}.token of the service's folder"
        if role is not Role.INGEST:
            return in_folder
        of_device = "a token from `birdhouse device add`"
        return f"{in_folder}, or {of_device}" if role in self.tokens else of_device

    def authenticate(self, token: bytes, *, devices_only: bool = False) -> Principal | None:
        """Return the client that a token proves, if any. Set `devices_only` if it came in plain text."""
        if not devices_only:
            role = self.role_of(token)
            if role is not None:
                return Principal(role)
        return self.devices.principal_of(token)

    def role_of(self, token: bytes) -> Role | None:
        """Return the role of a shared token. A device's token has none."""
        matches = [
            role
            for role, role_token in self.tokens.items()
            if hmac.compare_digest(token, role_token.encode())
        ]
        return matches[0] if matches else None


def belongs_to(name: str, device: str) -> bool:
    """Whether readings under `name` belong to the device. Tasmota uses names like `device.sensor`.

    >>> [belongs_to(name, "plug") for name in ("plug", "plug.AM2301", "plug2", "Plug")]
    [True, True, False, False]
    """
    return name == device or name.startswith(f"{device}.")


def owner_among(devices: Iterable[str], name: str) -> str:
    """The device to which a name such as `plug.AM2301` belongs, or else the name itself."""
    if "." not in name:
        return name
    candidates = (device for device in devices if belongs_to(name, device))
    return max(candidates, key=len, default=name)


def generate_token() -> str:
    return TOKEN_PREFIX + secrets.token_hex(_TOKEN_BYTES)


def hash_token(token: bytes) -> str:
    """Hash a token. A generated token has 192 random bits, so it needs neither a salt nor a slow hash."""
    return hashlib.sha256(token).hexdigest()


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
        with replacing(file) as temporary_path:
            temporary_path.unlink(missing_ok=True)
            fd = os.open(temporary_path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
            with os.fdopen(fd, "w") as stream:
                stream.write(f"{token}\n")
    except OSError as error:
        raise InputError(f"cannot be written: {error.strerror}", file=file) from error
