"""Who may use a service's CoAP port. CoAP is not encrypted here, so tokens are for loopback only."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from underlay.security.credentials import Credentials, Principal, Role
from underlay.security.refused_senders import Sender

UNAUTHORIZED = 0x81
FORBIDDEN = 0x83
_TOKEN = "token="


class Denial(NamedTuple):
    """A response code, and its diagnostic payload."""

    code: int
    text: str


@dataclass(frozen=True)
class CoapAccess:
    """Access rules of the CoAP port.

    By default it listens on loopback, and accepts only requests with a valid `?token=`.
    """

    credentials: Credentials
    public_ip: str = ""
    """Listen on this address instead, and accept everybody."""
    loopback_ip: str = "127.0.0.1"

    @property
    def ip(self) -> str:
        return self.public_ip or self.loopback_ip

    def authenticate(self, query: Sequence[str], ip: str, path: Sequence[str]) -> Principal | Denial:
        """Return the authenticated client, or why the request is rejected."""
        tokens = [option.removeprefix(_TOKEN) for option in query if option.startswith(_TOKEN)]
        principal = None
        if tokens:
            principal = self.credentials.authenticate(tokens[0].encode())
        elif self.public_ip:
            principal = Principal(Role.INGEST)
        sender = Sender("coap", ip, "/" + "/".join(path))
        if principal and principal.role.allows(Role.INGEST):
            self.credentials.refused.remove(sender)
            return principal
        self.credentials.refused.add(sender, has_token=bool(tokens))
        code = FORBIDDEN if principal else UNAUTHORIZED
        if self.public_ip:  # A long answer to a forged address would amplify an attack (RFC 7252 §11.3).
            return Denial(code, "send no token")
        return Denial(code, f"add ?token= with {self.credentials.where_to_find(Role.INGEST)}")


def without_token(query: Sequence[str]) -> list[str]:
    return [option for option in query if not option.startswith(_TOKEN)]
