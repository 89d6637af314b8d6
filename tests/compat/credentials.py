"""Keeps secrets out of the archives: their keys and tokens are empty files, and each copy gets new ones.

A certificate is signed again for its new key. It keeps the names, serial number and extensions that
the release gave it. Its period of validity starts again, so that an archive never expires.
"""

import secrets
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from underlay.security.credentials import TOKEN_PREFIX


def remove_secrets(folder):
    for file in (*folder.rglob("*.key"), *folder.rglob("*.token")):
        file.write_bytes(b"")


def restore_secrets(folder):
    """Fill in the keys and tokens of the one cluster whose folders are in `folder`."""
    for role in ("admin", "ingest", "read"):
        token = TOKEN_PREFIX + secrets.token_hex(32)
        for file in folder.rglob(f"{role}.token"):
            file.write_text(f"{token}\n")
    authority_key = ec.generate_private_key(ec.SECP256R1())
    replacements = {}  # Copies of one certificate must stay identical.
    for file in folder.rglob("*.pem"):
        old = x509.load_pem_x509_certificate(file.read_bytes())
        if old not in replacements:
            key = authority_key if file.name == "ca.pem" else ec.generate_private_key(ec.SECP256R1())
            replacements[old] = key, _sign_again(old, key.public_key(), authority_key)
        key, certificate = replacements[old]
        file.write_bytes(certificate.public_bytes(Encoding.PEM))
        key_file = file.with_suffix(".key")
        if key_file.exists():
            key_file.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))


def _sign_again(old, public_key, authority_key):
    start = datetime.now(UTC) - timedelta(days=1)
    builder = (
        x509.CertificateBuilder()
        .subject_name(old.subject)
        .issuer_name(old.issuer)
        .serial_number(old.serial_number)
        .public_key(public_key)
        .not_valid_before(start)
        .not_valid_after(start + (old.not_valid_after_utc - old.not_valid_before_utc))
    )
    for extension in old.extensions:
        value = extension.value
        if isinstance(value, x509.SubjectKeyIdentifier):
            value = x509.SubjectKeyIdentifier.from_public_key(public_key)
        elif isinstance(value, x509.AuthorityKeyIdentifier):
            value = x509.AuthorityKeyIdentifier.from_issuer_public_key(authority_key.public_key())
        builder = builder.add_extension(value, extension.critical)
    return builder.sign(authority_key, old.signature_hash_algorithm)
