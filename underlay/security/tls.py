"""A host's TLS identity, and the contexts made from it. `certificates` creates the files."""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import Any

import msgspec

from underlay.errors import InputError

ADMIN = "cluster administrator"
"""The name in the administrator's certificate. It contains a space, so no host has it."""


class Identity(msgspec.Struct, frozen=True):
    """Paths of PEM files. The methods raise InputError if a file is unusable."""

    ca: Path
    """The certificate of the cluster's authority. No other authority is trusted."""
    certificate: Path
    key: Path

    def peer_context(self, *, server: bool) -> ssl.SSLContext:
        """Mutual TLS 1.3 within the cluster. The caller must check the name in the peer's certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.check_hostname = False
        context.verify_mode = ssl.CERT_REQUIRED
        if server:
            context.num_tickets = 0  # A resumed session would skip the check of the certificate.
        _trust(context, self.ca)
        self._present(context)
        return context

    def server_context(self) -> ssl.SSLContext:
        """For a listener whose clients have tokens. It allows TLS 1.2, because many sensors lack 1.3."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._present(context)
        return context

    def _present(self, context: ssl.SSLContext) -> None:
        try:
            context.load_cert_chain(self.certificate, self.key, password="")  # Never prompt.
        except OSError as error:
            problem = f"cannot load this certificate with the key {self.key}: {error.strerror}"
            raise InputError(problem, file=self.certificate) from None


def client_context(ca: Path) -> ssl.SSLContext:
    """For a client that trusts only `ca`, and checks the server's address. Raises InputError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    _trust(context, ca)
    return context


def common_name(certificate: Any) -> str:
    """The holder's name in a result of `getpeercert`."""
    subject = dict(field for part in certificate["subject"] for field in part)
    return str(subject.get("commonName", ""))


def _trust(context: ssl.SSLContext, ca: Path) -> None:
    try:
        context.load_verify_locations(ca)
    except OSError as error:
        problem = "not a certificate in PEM format" if isinstance(error, ssl.SSLError) else error.strerror
        raise InputError(f"cannot load the CA certificate: {problem}", file=ca) from None
