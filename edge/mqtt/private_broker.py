"""Runs mosquitto on a Unix socket in a private folder, and restarts it when it ends.

It opens no port and knows no passwords. The proxy in front of it sets each client's user name to its role.
"""

# ruff: noqa: TID251 - part of a binding

from __future__ import annotations

import asyncio
import os
import subprocess
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.mosquitto import CONFIGURATION_FILE, configuration, find_mosquitto
from underlay.kernel.processes import die_with_parent
from underlay.kernel.system import LINUX

_SOCKET, _ACL_FILE, _LOG_FILE = "socket", "roles.acl", "mosquitto.log"
_ACL = """\
user ingest
topic write #
user read
topic read #
user admin
topic readwrite #
topic read $SYS/#
"""
_LIMITS = BrokerConfig(max_in_flight=1000, autosave_interval_s=60)
_PACKET_BYTES_MAX = 2**28 - 1
"""MQTT's limit. The proxy's is not announced, since mosquitto_pub silently drops what exceeds it."""
_START_POLL_S, _POLL_S, _RESTART_S, _STOP_S = 0.02, 0.25, 1.0, 3.0


class PrivateBroker:
    """`report` receives the reason why mosquitto is unavailable, or an empty string when it has started."""

    def __init__(self, folder: Path, report: Callable[[str], None]) -> None:
        self._folder = folder
        self._report = report

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Raises OSError."""
        # A socket's path has at most 107 bytes. A descriptor gives the folder a short name.
        folder = os.open(self._folder, os.O_RDONLY)
        try:
            path = f"/proc/self/fd/{folder}" if LINUX else self._folder
            return await asyncio.open_unix_connection(f"{path}/{_SOCKET}")
        finally:
            os.close(folder)

    async def run(self) -> None:
        """Keep mosquitto running until this task is cancelled."""
        while True:
            try:
                status = await self._watch(self._start())
                self._report(f"mosquitto ended with status {status}: see {self._folder / _LOG_FILE}")
            except OSError as error:
                self._report(f"cannot start mosquitto: {error}")
            await asyncio.sleep(_RESTART_S)

    def _start(self) -> subprocess.Popen[bytes]:
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._folder.chmod(0o700)
        (self._folder / _SOCKET).unlink(missing_ok=True)
        (self._folder / _ACL_FILE).touch(mode=0o600)
        (self._folder / _ACL_FILE).write_text(_ACL)
        # The proxy must see the topic of every message, so there are no aliases.
        own = f"max_topic_alias 0\nacl_file {_ACL_FILE}\nconnection_messages false\n"
        own += f"max_packet_size {_PACKET_BYTES_MAX}\n"  # The last value applies.
        text = configuration(_LIMITS, port=0).format(ip=_SOCKET, dir=".") + own
        (self._folder / CONFIGURATION_FILE).write_text(text)
        with (self._folder / _LOG_FILE).open("wb") as log:
            return subprocess.Popen(
                [find_mosquitto() or "mosquitto", "-c", CONFIGURATION_FILE],
                cwd=self._folder,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                umask=0o077,
                preexec_fn=die_with_parent if LINUX else None,  # noqa: PLW1509 - one system call, no locks
            )

    async def _watch(self, process: subprocess.Popen[bytes]) -> int:
        try:
            await self._await_start(process)
            while process.poll() is None:
                await asyncio.sleep(_POLL_S)
        finally:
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
                self._report("")
                return
