"""Creates a cluster's certificate authority, and issues and checks the certificates of its hosts.

Import this module inside the function that needs it: `cryptography` is not installed on every platform.

A board without a battery may create its certificates in 1970, or years ahead, and have its clock corrected a
minute later. So a certificate's validity covers its lifetime counted from the clock's time, the same lifetime
counted from `_EARLIEST_TRUE_TIME`, and the time between them.

Source: RFC 5280 §4.2 (extensions).
"""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

import msgspec
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from underlay.errors import InputError
from underlay.security.tls import Identity, is_ip_address
from underlay.support.files import replacing

HOST_DAYS = 3650
"""The validity of a host's certificate.

It is long, because hosts lack the authority's key and cannot renew their own certificates.
"""
AUTHORITY_DAYS = 3 * HOST_DAYS
_BACKDATED = timedelta(days=1)
"""Validity starts this much earlier, so that a machine whose clock is behind accepts a new certificate."""
_EARLIEST_TRUE_TIME = datetime(2026, 1, 1, tzinfo=UTC)
"""A clock that shows an earlier time is wrong."""
_PEM = serialization.Encoding.PEM
_COPY_AGAIN = "copy this host's files again from the administrator's folder"


class Authority(msgspec.Struct, frozen=True):
    """Paths of a certificate authority's PEM files."""

    certificate: Path
    key: Path

    def create(self) -> None:
        """Write a new key and a self-signed certificate."""
        key = ec.generate_private_key(ec.SECP256R1())
        # With a unique name, TLS reports another cluster's certificate as such, not as a bad signature.
        name = _name(f"Birdhouse cluster {secrets.token_hex(8)}")
        _write_key(self.key, key)
        self._sign_itself(name, key)

    def issue(
        self, identity: Identity, name: str, addresses: Iterable[str] = (), *, days: float = HOST_DAYS
    ) -> None:
        """Write the three files of `identity`. Raises InputError if the authority's files are unusable.

        An authority that is not valid now gets new dates. It keeps its name and key, so whatever it has
        signed stays valid.

        Args:
            name: the host's name, which peers check, or `tls.ADMIN`.
            addresses: the IP addresses and DNS names under which clients reach the host.
            days: time until the certificate expires.
        """
        issuer = _read_certificate(self.certificate)
        signer = _read_key(self.key, issuer)
        try:
            _check_dates(issuer, self.certificate)
        except InputError:
            if datetime.now(UTC) < _EARLIEST_TRUE_TIME:
                raise
            issuer = self._sign_itself(issuer.subject, signer)
        key = ec.generate_private_key(ec.SECP256R1())
        purposes = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        issuer_key_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
        builder = (
            _builder(_name(name), key, days, authority=False)
            .issuer_name(issuer.subject)
            .add_extension(issuer_key_id, critical=False)
            .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
        )
        names = _alternative_names(addresses)
        if names:
            builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
        _write(identity.ca, issuer.public_bytes(_PEM))
        _write_key(identity.key, key)
        _write(identity.certificate, builder.sign(signer, hashes.SHA256()).public_bytes(_PEM))

    def _sign_itself(self, name: x509.Name, key: ec.EllipticCurvePrivateKey) -> x509.Certificate:
        builder = _builder(name, key, AUTHORITY_DAYS, authority=True).issuer_name(name)
        certificate = builder.sign(key, hashes.SHA256())
        _write(self.certificate, certificate.public_bytes(_PEM))
        return certificate


def check(identity: Identity, name: str | None = None) -> None:
    """Raises InputError unless peers would accept this identity now, and as `name` if that is given."""
    ca = _read_certificate(identity.ca)
    certificate = _read_certificate(identity.certificate)
    try:
        certificate.verify_directly_issued_by(ca)
    except (ValueError, TypeError, InvalidSignature):
        problem = f"the certificate belongs to another cluster than {identity.ca}"
        raise InputError(problem, file=identity.certificate, hint=_COPY_AGAIN) from None
    _check_dates(ca, identity.ca)
    _check_dates(certificate, identity.certificate)
    _read_key(identity.key, certificate)
    if name is not None and certificate.subject != _name(name):
        holder = certificate.subject.rfc4514_string().removeprefix("CN=")
        problem = f"the certificate belongs to {holder!r}, not to {name!r}"
        raise InputError(problem, file=identity.certificate, hint=_COPY_AGAIN)


def check_validity(path: Path) -> None:
    """Raises InputError unless the first certificate in a file is valid now, whoever issued it."""
    _check_dates(_read_certificate(path), path)


def expiry_unix_s(path: Path) -> float:
    """When the first certificate in a file expires. Raises InputError."""
    return _read_certificate(path).not_valid_after_utc.timestamp()


def _check_dates(certificate: x509.Certificate, path: Path) -> None:
    now = datetime.now(UTC)
    start = certificate.not_valid_before_utc
    end = certificate.not_valid_after_utc
    if now > end:
        problem = f"the certificate expired on {end:%Y-%m-%d %H:%M} UTC"
        raise InputError(problem, file=path, hint="renew it, or correct this machine's clock")
    if now < start:
        problem = f"the certificate is not valid before {start:%Y-%m-%d %H:%M} UTC"
        raise InputError(problem, file=path, hint="correct this machine's clock, or else renew it")


def _builder(
    subject: x509.Name, key: ec.EllipticCurvePrivateKey, days: float, *, authority: bool
) -> x509.CertificateBuilder:
    now = datetime.now(UTC)
    end = max(now, _EARLIEST_TRUE_TIME) + timedelta(days=days)
    start = min(now, _EARLIEST_TRUE_TIME, end) - _BACKDATED
    usage = x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=authority,
        crl_sign=authority,
        encipher_only=False,
        decipher_only=False,
    )
    path_length = 0 if authority else None  # 0 forbids intermediate authorities.
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(end)
        .add_extension(x509.BasicConstraints(ca=authority, path_length=path_length), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _alternative_names(addresses: Iterable[str]) -> list[x509.GeneralName]:
    """The subject alternative names for these addresses.

    An IP address is also listed as a DNS name, because BearSSL and mbedTLS 2 compare only DNS names.
    """
    names: list[x509.GeneralName] = []
    for address in dict.fromkeys(addresses):
        names.append(x509.DNSName(address))
        if is_ip_address(address):
            names.append(x509.IPAddress(ip_address(address)))
    return names


def _read_certificate(path: Path) -> x509.Certificate:
    try:
        return x509.load_pem_x509_certificate(path.read_bytes())
    except OSError as error:
        raise InputError(f"cannot read the certificate: {error.strerror}", file=path) from None
    except (ValueError, x509.InvalidVersion):
        raise InputError("not a certificate in PEM format", file=path) from None


def _read_key(path: Path, certificate: x509.Certificate) -> ec.EllipticCurvePrivateKey:
    try:
        key = serialization.load_pem_private_key(path.read_bytes(), password=None)
    except OSError as error:
        raise InputError(f"cannot read the key: {error.strerror}", file=path) from None
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise InputError("not an unencrypted private key in PEM format", file=path) from None
    if not isinstance(key, ec.EllipticCurvePrivateKey) or key.public_key() != certificate.public_key():
        raise InputError("the key does not match its certificate", file=path)
    return key


def _write_key(path: Path, key: ec.EllipticCurvePrivateKey) -> None:
    _write(path, key.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))


def _write(path: Path, content: bytes) -> None:
    """Write a file that is private from its creation on."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with replacing(path) as temporary_path:
        temporary_path.unlink(missing_ok=True)
        fd = os.open(temporary_path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with os.fdopen(fd, "wb") as file:
            file.write(content)
