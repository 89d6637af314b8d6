"""Tries to run mosquitto with its real configurations, and suggests a remedy if that fails.

A security policy such as AppArmor allows or denies each file by its name. So a simplified configuration can
work where the real one does not.
"""

# ruff: noqa: TID251 - runs real processes

from __future__ import annotations

import asyncio
import socket
import subprocess
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.mosquitto import CONFIGURATION_FILE, LOOPBACK, find_mosquitto, mosquitto
from edge.mqtt.private_broker import ACL_FILE, FOLDER, LOG_FILE, SOCKET, PrivateBroker
from edge.mqtt.saved_sessions import DATABASE_FILE
from underlay.errors import Unavailable
from underlay.plan import expand_placeholders
from underlay.run_files import program_logs

APPARMOR_PROFILES = Path("/etc/apparmor.d")
APPARMOR_RULES = (
    f"/**/{CONFIGURATION_FILE} r,",
    f"/**/{DATABASE_FILE}{{,.new}} rwk,",
    f"/**/{{,*-}}{LOG_FILE} w,",  # In a run, the log's name begins with the device's.
    f"/**/{FOLDER}/{ACL_FILE} r,",
    f"/**/{FOLDER}/{SOCKET} rw,",
    "network unix stream,",
    "capability dac_override dac_read_search,",  # Root's broker works in a folder that the user owns.
)
_TIMEOUT_S = 30.0
_POLL_S = 0.01
# An MQTT 3.1.1 CONNECT packet, and the CONNACK that accepts it.
_CONNECT = b"\x10\x0c\0\4MQTT\4\2\0\0\0\0"
_ACCEPTED = b"\x20\2\0\0"

_Connect = Callable[[], Awaitable[tuple[asyncio.StreamReader, asyncio.StreamWriter]]]


def check_star_broker(folder: Path) -> None:
    """Raise Unavailable unless the star's broker starts in this empty folder, accepts a client and saves."""
    with socket.create_server((LOOPBACK, 0)) as free:
        _, port = free.getsockname()
    plan = mosquitto(BrokerConfig(), port=port)
    expand = partial(expand_placeholders, folder=folder, ip=LOOPBACK)
    for name, text in plan.files.items():
        (folder / name).write_text(expand(text))
    log = folder / program_logs("hub", [plan.name])[plan.name]

    def start() -> subprocess.Popen[bytes]:
        argv = [expand(word) for word in plan.argv]
        with log.open("ab") as output:
            return subprocess.Popen(
                argv, executable=find_mosquitto(), cwd=folder, stdout=output, stderr=output
            )

    _check(start, partial(asyncio.open_connection, LOOPBACK, port), log, must_save=True)


def check_private_broker(gateway_folder: Path) -> None:
    """Raise Unavailable unless the broker of `serve` starts for this gateway and accepts a client.

    Its saved sessions stay as they are. Raises OSError if its configuration cannot be written.
    """
    folder = gateway_folder / FOLDER
    # No device connects here, and each start writes the devices' filters again.
    broker = PrivateBroker(folder, report=lambda _: None, filters_of=lambda _: ())
    broker.prepare_folder()
    _check(broker.start, broker.connect, folder / LOG_FILE, must_save=False)


def _check(
    start: Callable[[], subprocess.Popen[bytes]], connect: _Connect, log: Path, *, must_save: bool
) -> None:
    """Start and end a broker whose files are beside `log`. Raises Unavailable."""
    try:
        process = start()
    except OSError as error:
        raise Unavailable(f"mosquitto does not run: {error}", hint="reinstall it") from error
    try:
        # With a loop factory, the runner leaves the caller's event loop in place.
        with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
            if not runner.run(_accepts_client(process, connect)):
                raise _failure("does not start", log)
        if must_save:
            process.terminate()  # It saves before it ends.
            with suppress(subprocess.TimeoutExpired):
                process.wait(_TIMEOUT_S)
            if not log.with_name(DATABASE_FILE).exists():
                raise _failure("cannot save", log)
    finally:
        process.kill()
        process.wait()


async def _accepts_client(process: subprocess.Popen[bytes], connect: _Connect) -> bool:
    with suppress(TimeoutError):
        async with asyncio.timeout(_TIMEOUT_S):
            while process.poll() is None:
                with suppress(OSError, EOFError):
                    reader, writer = await connect()
                    with closing(writer):
                        writer.write(_CONNECT)
                        return await reader.readexactly(len(_ACCEPTED)) == _ACCEPTED
                await asyncio.sleep(_POLL_S)
    return False


def _failure(problem: str, log: Path) -> Unavailable:
    lines = log.read_text(errors="replace").strip().splitlines()
    errors = [line[line.index("Error") :] for line in lines if "Error" in line]
    if errors:
        cause = errors[0]
    elif lines:
        cause = lines[-1]
    else:
        cause = "its log is empty"
    database = log.with_name(DATABASE_FILE)
    if database.exists() and any("database" in error for error in errors):
        hint = f"delete {database}, which holds MQTT sessions and retained messages; stored readings stay"
    else:
        hint = _policy_remedy()
    return Unavailable(f"mosquitto {problem}: {cause}", hint=hint)


def _policy_remedy() -> str:
    """How to give mosquitto access to its files."""
    for name in ("mosquitto", "usr.sbin.mosquitto"):
        profile = APPARMOR_PROFILES / name
        with suppress(OSError):
            # Prefer the file for local additions, if the profile includes one.
            if f"<local/{name}>" in profile.read_text(errors="replace"):
                place = f"to {APPARMOR_PROFILES / 'local' / name}"
            else:
                place = f"inside the braces of {profile}"
            rules = "".join(f"  {rule}\n" for rule in APPARMOR_RULES)
            return (
                f"its AppArmor profile may deny access to its files. Add these lines {place}:\n"
                f"{rules}Then run `sudo apparmor_parser -r {profile}`"
            )
    return (
        f"check that {find_mosquitto()} is version 2.0 or later, and that no sandbox, "
        "such as AppArmor, SELinux or a snap, denies it access to Birdhouse's folders"
    )
