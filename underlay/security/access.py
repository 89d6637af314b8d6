"""What protects a port for clients: tokens, certificates, and bounds on unauthenticated connections."""

from __future__ import annotations

import ssl
from pathlib import Path

import msgspec

from underlay.security.credentials import Credentials
from underlay.security.tls import Identity, is_ip_address


class Access(msgspec.Struct, frozen=True):
    """The settings of a `SecureListener`."""

    credentials: Credentials
    identity: Identity | None = None
    """None: the port has no TLS, so it serves only loopback."""
    own_certificate: tuple[Path, Path] | None = None
    """The user's certificate chain and key, for clients that connect by a DNS name (SNI). Clients that
    connect by address, as Birdhouse's commands do, still get the cluster's certificate."""
    strangers_max: int = 128
    """Limit of connections that have not authenticated. One with TLS holds about 300 kB."""
    stranger_s: float = 20.0
    """The time allowed to authenticate, including the TLS handshake."""
    plain_text: bool = False
    """Whether clients beyond loopback may omit TLS. The protocol must then check `Caller.is_exposed`."""
    admits_owner: bool = False
    """Whether the owner needs no token, as under `kv serve` (`underlay.security.owner`)."""

    def server_context(self) -> ssl.SSLContext | None:
        if self.identity is None:
            return None
        context = self.identity.server_context()
        if self.own_certificate is not None:
            certificate, key = self.own_certificate
            users_context = Identity(self.identity.ca, certificate, key).server_context()

            def select(connection: ssl.SSLSocket | ssl.SSLObject, name: str | None, _: object) -> None:
                if name and not is_ip_address(name):  # Many clients send an address as the name.
                    connection.context = users_context

            context.sni_callback = select
        return context


def check_own_certificate(certificate: Path, key: Path) -> None:
    """Raises InputError unless the user's certificate is valid now, and can be loaded with its key."""
    from underlay.security.certificates import check_validity

    check_validity(certificate)
    Identity(ca=certificate, certificate=certificate, key=key).server_context()
