"""Runs mosquitto on a Unix socket in a private folder, and restarts it when it ends.

It opens no port and knows no passwords. The proxy in front of it sets each client's `user_name`.

A device joins the access list when it first connects. It stays there, also across restarts, because mosquitto
consults the list when it queues a command for a sleeping device or delivers a device's retained message.
"""

# ruff: noqa: TID251 - part of a binding

from __future__ import annotations

import asyncio
import os
import re
import signal
import subprocess
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from pathlib import Path

from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.mosquitto import CONFIGURATION_FILE, configuration, find_mosquitto
from underlay.kernel.processes import die_with_parent
from underlay.kernel.system import LINUX
from underlay.security.credentials import Principal
from underlay.support.files import replacing

FOLDER = "broker"
"""The name of the private folder, inside the gateway's."""
SOCKET = "socket"
ACL_FILE = "roles.acl"
LOG_FILE = "mosquitto.log"
_ACL = """\
user ingest
topic write #
user read
topic read #
user admin
topic readwrite #
topic read $SYS/#
"""
_DEVICE = "device:"
_LIMITS = BrokerConfig(max_in_flight=1000, autosave_interval_s=60)
_PACKET_BYTES_MAX = 2**28 - 1
"""MQTT's maximum packet size.

The proxy's lower limit is not announced to clients, because mosquitto_pub silently drops a message above the
announced limit.
"""
_START_POLL_S = 0.02
_POLL_S = 0.25
_RESTART_S = 1.0
_STOP_S = 3.0


def user_name(principal: Principal) -> str:
    if principal.device:
        return _DEVICE + principal.device
    return principal.role


class PrivateBroker:
    """Supervises one mosquitto process and maintains its access list.

    `report` receives the reason why mosquitto is unavailable, or an empty string when it has started.
    """

    def __init__(
        self, folder: Path, report: Callable[[str], None], filters_of: Callable[[str], Sequence[str]]
    ) -> None:
        self._folder = folder
        self._report = report
        self._filters_of = filters_of
        self._devices: list[str] = []
        self._adding = asyncio.Lock()
        self._running: subprocess.Popen[bytes] | None = None

    async def connect(self, device: str | None = None) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Open a connection to the broker, after registering `device` if it is new. Raises OSError."""
        if device and device not in self._devices:
            async with self._adding:
                await self._add(device)
        # A socket's path has at most 107 bytes. A descriptor gives the folder a short name.
        folder_fd = os.open(self._folder, os.O_RDONLY)
        try:
            path = f"/proc/self/fd/{folder_fd}" if LINUX else self._folder
            return await asyncio.open_unix_connection(f"{path}/{SOCKET}")
        finally:
            os.close(folder_fd)

    async def run(self) -> None:
        """Keep mosquitto running until this task is cancelled."""
        while True:
            try:
                self.prepare_folder()
                status = await self._watch(self.start())
                self._report(f"mosquitto ended with status {status}: see {self._folder / LOG_FILE}")
            except OSError as error:
                self._report(f"cannot start mosquitto: {error}")
            await asyncio.sleep(_RESTART_S)

    def prepare_folder(self) -> None:
        """Write the access list and the configuration, and remove the socket of an earlier process."""
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._folder.chmod(0o700)
        (self._folder / SOCKET).unlink(missing_ok=True)
        (self._folder / ACL_FILE).touch(mode=0o600)
        previous_acl = (self._folder / ACL_FILE).read_text(encoding="utf-8", errors="replace")
        # Keep the devices of the previous access list, with their current filters.
        self._write_acl(re.findall(rf"^user {_DEVICE}([\w.-]+)$", previous_acl, re.MULTILINE))
        # The proxy must see the topic of every message, so there are no aliases.
        extra_settings = f"max_topic_alias 0\nacl_file {ACL_FILE}\nconnection_messages false\n"
        extra_settings += f"max_packet_size {_PACKET_BYTES_MAX}\n"  # The last value applies.
        # With port 0, the listener's address is the path of a Unix socket.
        text = configuration(_LIMITS, port=0).format(ip=SOCKET, dir=".") + extra_settings
        (self._folder / CONFIGURATION_FILE).write_text(text)

    def start(self) -> subprocess.Popen[bytes]:
        """Start mosquitto in the prepared folder. The caller must end it. Raises OSError."""
        with (self._folder / LOG_FILE).open("wb") as log:
            return subprocess.Popen(
                [find_mosquitto() or "mosquitto", "-c", CONFIGURATION_FILE],
                cwd=self._folder,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                umask=0o077,
                preexec_fn=die_with_parent if LINUX else None,  # noqa: PLW1509 - one system call, no locks
            )

    async def _add(self, device: str) -> None:
        """Add a device to the access list, and make mosquitto reload the list.

        mosquitto reloads between two iterations of its event loop, so later connections see the new list. But
        it loses a signal that arrives during a reload. So we first wait until it has served an empty
        connection, which shows that the previous reload has ended.
        """
        reader, writer = await self.connect()
        with closing(writer):
            writer.write_eof()
            await reader.read()
        if self._running is None:
            raise ConnectionRefusedError
        self._write_acl([*self._devices, device])
        self._running.send_signal(signal.SIGHUP)

    def _write_acl(self, devices: list[str]) -> None:
        text = _ACL
        for device in dict.fromkeys(devices):
            text += f"user {_DEVICE}{device}\n"
            text += "".join(f"topic readwrite {filter_}\n" for filter_ in self._filters_of(device))
        with replacing(self._folder / ACL_FILE) as partial:
            partial.touch(mode=0o600)
            partial.write_text(text, encoding="utf-8")
        self._devices = devices

    async def _watch(self, process: subprocess.Popen[bytes]) -> int:
        try:
            await self._await_start(process)
            while process.poll() is None:
                await asyncio.sleep(_POLL_S)
        finally:
            self._running = None
            process.terminate()
            with suppress(subprocess.TimeoutExpired):
                process.wait(_STOP_S)
            process.kill()
            process.wait()
        return process.returncode

    async def _await_start(self, process: subprocess.Popen[bytes]) -> None:
        while process.poll() is None:
            await asyncio.sleep(_START_POLL_S)
            with suppress(FileNotFoundError, ConnectionError):
                _, writer = await self.connect()
                writer.close()
                self._running = process
                self._report("")
                return
