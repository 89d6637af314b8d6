"""The MQTT client for a broker outside the network: a host name, TLS and credentials."""

# ruff: noqa: TID251 - a binding

from __future__ import annotations

import asyncio
import socket
import ssl
from typing import Any

import paho.mqtt.client as paho
from paho.mqtt.properties import Properties
from paho.mqtt.reasoncodes import ReasonCode

from edge.mqtt.messages import Connect, Disconnected, Failed
from edge.mqtt.packets import MQTT_5
from edge.mqtt.paho_binding import PACKET_BYTES_MAX, Connection, PahoBinding
from edge.mqtt.remote_broker import RemoteBroker
from underlay.errors import InputError
from underlay.messages import Message
from underlay.plan import BindingHost

_CREDENTIALS = "check the user in the URL, --mqtt-password-file and --mqtt-cert"
_HINTS = {0x84: "the broker must support MQTT 5", 0x86: _CREDENTIALS, 0x87: _CREDENTIALS}
"""By the reason code of a CONNACK."""
_NO_CONNACK = (
    "the broker closed the connection before the login (check mqtt:// or mqtts://, the port and --mqtt-cert)"
)


class RemoteBinding(PahoBinding):
    """Connects to one broker. It reports `Failed` in place of `Disconnected`."""

    def __init__(self, broker: RemoteBroker) -> None:
        super().__init__()
        self._remote = broker

    def _new_connection(self, host: BindingHost, node: str, request: Connect) -> Connection:
        return _RemoteConnection(host, node, request, self._remote)


class _RemoteConnection(Connection):
    def __init__(self, host: BindingHost, node: str, request: Connect, remote: RemoteBroker) -> None:
        super().__init__(host, node, request, MQTT_5, (remote.host, remote.port))
        self._remote = remote
        self._timeout_s = request.timeout_s
        self._problem = ""
        """The explanation, should the connection end now."""

    async def _connect_socket(self) -> socket.socket:
        try:
            self._paho.username_pw_set(self._remote.user or None, self._remote.password())
            sock = await asyncio.to_thread(self._dial)
        except (OSError, InputError) as error:
            self._problem = _explain(error)
            raise ConnectionError from error
        self._problem = _NO_CONNACK
        return sock

    def _dial(self) -> socket.socket:
        context = self._remote.context()
        sock = socket.create_connection(self._address, self._timeout_s)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if context:
            sock = context.wrap_socket(sock, server_hostname=self._remote.host)
        sock.setblocking(False)
        return sock

    def _properties(self, request: Connect) -> Properties:
        properties = super()._properties(request)
        # Without this limit, one oversized message would end every connection of the session.
        properties.MaximumPacketSize = PACKET_BYTES_MAX
        return properties

    def _on_connect(
        self,
        client: paho.Client,
        _: Any,
        flags: paho.ConnectFlags,
        code: ReasonCode,
        given: Properties | None,
    ) -> None:
        self._problem = "the connection was lost"
        if code.is_failure:
            hint = _HINTS.get(code.value, "see the broker's log")
            self._problem = f"the broker refused the login: {code} ({hint})"
        super()._on_connect(client, _, flags, code, given)

    def _on_readable(self) -> None:
        super()._on_readable()
        self._loop.call_soon(self._read_decrypted)

    def _on_acknowledged(self, token: int) -> None:
        super()._on_acknowledged(token)
        self._loop.call_soon(self._read_decrypted)

    def _read_decrypted(self) -> None:
        """The rest of a TLS record waits inside OpenSSL, so the socket does not become readable for it."""
        sock = self._paho.socket()
        if isinstance(sock, ssl.SSLSocket) and sock.pending() and not self._overfull:
            self._on_readable()

    def _notify(self, message: Message) -> None:
        if isinstance(message, Disconnected):
            silent = message.reason in ("timeout", "keepalive")
            problem = "the broker does not answer" if silent else self._problem
            message = Failed(message.broker, message.reason, problem)
        super()._notify(message)


def _explain(error: OSError | InputError) -> str:
    match error:
        case InputError():
            return str(error)
        case ssl.SSLCertVerificationError():
            return f"its certificate was rejected: {error.verify_message} (check the host name and --mqtt-ca)"
        case ssl.SSLError() | ConnectionResetError():
            return "the TLS handshake failed (check mqtt:// or mqtts://, the port and --mqtt-cert)"
    return f"cannot connect: {error.strerror or error}"
