"""The address and credentials of a user's own broker, as the options of `birdhouse serve` give them."""

from __future__ import annotations

import ssl
from collections.abc import Collection
from pathlib import Path
from urllib.parse import unquote, urlsplit

import msgspec

from underlay.errors import InputError
from underlay.security.tls import client_context

_PORTS = {"mqtt": 1883, "mqtts": 8883}
_PASSWORD_BYTES_MAX = 0xFFFF


class RemoteBroker(msgspec.Struct, frozen=True):
    """A remote broker's address and credential files.

    The files are read again for each connection, so they can be replaced. The methods raise InputError.
    """

    host: str
    port: int
    tls: bool = False
    user: str = ""
    password_file: Path | None = None
    ca: Path | None = None
    """None trusts the system's authorities."""
    certificate: Path | None = None
    key: Path | None = None
    """None if the certificate's file contains the key."""
    token: str = ""
    """The password, if there is no `password_file`."""
    members: Collection[str] | None = None
    """The common names that the broker's certificate may have. None allows any."""

    @property
    def url(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        scheme = "mqtts" if self.tls else "mqtt"
        return f"{scheme}://{host}:{self.port}"

    def password(self) -> str | None:
        if self.password_file is None:
            return self.token or None
        try:
            password = self.password_file.read_text(encoding="utf-8-sig").rstrip("\r\n")
        except OSError as error:
            raise InputError(f"cannot be read: {error.strerror}", file=self.password_file) from None
        except UnicodeError:
            password = ""
        has_valid_size = 0 < len(password.encode()) <= _PASSWORD_BYTES_MAX
        if not has_valid_size or "\n" in password:
            raise InputError("must contain the password as one line of UTF-8", file=self.password_file)
        return password

    def context(self) -> ssl.SSLContext | None:
        if not self.tls:
            return None
        context = client_context(self.ca) if self.ca else ssl.create_default_context()
        if self.certificate:
            try:
                context.load_cert_chain(self.certificate, self.key, password="")  # Never prompt.
            except OSError as error:
                raise InputError(
                    f"cannot load this certificate and its key: {error.strerror}",
                    file=self.certificate,
                    hint="--mqtt-key must name its unencrypted key in PEM format",
                ) from None
        return context


def remote_broker(
    url: str,
    *,
    password_file: Path | None = None,
    ca: Path | None = None,
    certificate: Path | None = None,
    key: Path | None = None,
) -> RemoteBroker:
    """Check the options and their files, without connecting. Raises InputError."""
    host, port, tls, user = _parse(url)
    broker = RemoteBroker(
        host=host,
        port=port,
        tls=tls,
        user=user,
        password_file=_absolute(password_file),
        ca=_absolute(ca),
        certificate=_absolute(certificate),
        key=_absolute(key),
    )
    has_tls_files = bool(ca or certificate or key)
    if has_tls_files and not broker.tls:
        raise InputError("certificates need TLS", key="--mqtt", hint="use mqtts://")
    if key and not certificate:
        raise InputError("needs --mqtt-cert", key="--mqtt-key")
    if password_file and not broker.user:
        raise InputError("a password needs a user", key="--mqtt", hint="use mqtts://USER@HOST")
    # Read the files once now, so that a bad one is reported before the first connection.
    broker.password()
    broker.context()
    return broker


def _absolute(file: Path | None) -> Path | None:
    return file.absolute() if file else None


def _parse(url: str) -> tuple[str, int, bool, str]:
    """Return host, port, TLS and user. No error quotes the URL, which may contain a password."""
    invalid = InputError("expected mqtt://[USER@]HOST[:PORT] or mqtts://[USER@]HOST[:PORT]", key="--mqtt")
    try:
        parts = urlsplit(url)
        host = (parts.hostname or "").encode("idna").decode()
        port = parts.port
    except ValueError:
        raise invalid from None
    if parts.password is not None:
        raise InputError(
            "other users can see a password in the URL", key="--mqtt", hint="use --mqtt-password-file"
        )
    if parts.scheme not in _PORTS or not host or port == 0:
        raise invalid
    if parts.path.strip("/") or parts.query or parts.fragment:
        raise invalid
    if port is None:
        port = _PORTS[parts.scheme]
    tls = parts.scheme == "mqtts"
    user = unquote(parts.username or "")
    return host, port, tls, user
