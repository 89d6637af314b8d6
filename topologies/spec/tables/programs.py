"""The keys of a `[[program]]`, and their rules (docs/failures/own-program.md)."""

import re
from collections.abc import Sequence
from typing import Annotated

import msgspec

from topologies import figures
from topologies.spec.values import Globs, PositiveSeconds, Seconds, Table
from underlay.errors import ErrorList, InputError
from underlay.program_service import (
    PORT_MAX,
    READY_TIMEOUT_S,
    RESTART_DELAY_S,
    PublishedPort,
    RestartPolicy,
    Transport,
)

READY_HINT = 'write { port = 8000 }, { log = "listening" } or { command = ["redis-cli", "ping"] }'
PORTS_HINT = 'write a list such as [8000, "9000:80", "5683/udp"], where 9000 is the port on this machine'
PATTERN_HINT = r"put the number in parentheses, as in 'time=([\d.]+) ms'; write (?:...) for other groups"
_FIGURE_NAME = r"[A-Za-z][A-Za-z0-9_]*"
_NAME = r"^[A-Za-z0-9_-]+$"
_PORT = re.compile(r"(?:(?P<local_port>\d{1,9}):)?(?P<port>\d{1,9})(?:/(?P<transport>tcp|udp))?")
_Command = Annotated[tuple[str, ...], msgspec.Meta(min_length=1)]


class ReadySettings(Table, frozen=True, kw_only=True):
    """A program's readiness check: one of `port`, `log` and `command`."""

    port: Annotated[int, msgspec.Meta(ge=1, le=PORT_MAX)] | None = None
    """This TCP port of the device accepts a connection."""
    log: Annotated[str, msgspec.Meta(min_length=1)] | None = None
    """The program has printed this text since it last started. It is not a pattern."""
    command: _Command | None = None
    """This command exits with status 0. It has the program's folder, environment and placeholders."""
    timeout_s: PositiveSeconds = READY_TIMEOUT_S
    """The network fails to start if the program is not ready by then."""


class ProgramSettings(Table, frozen=True, kw_only=True):
    """Runs your own program on devices (Mininet only). Its output is saved in the run's folder."""

    name: Annotated[str, msgspec.Meta(extra_json_schema={"pattern": _NAME})]
    """The name of the program and of its log."""
    devices: Globs
    """The devices that each run the program, as names or patterns."""
    argv: _Command
    """`{spec_dir}` is the spec's folder, `{dir}` the program's own, and `{ip}` the device's address.
    On a plain network, `{device}` is the host's name."""
    environment: dict[str, str] = msgspec.field(default_factory=dict)
    """Further environment variables. Their values can have the placeholders of `argv`."""
    expected_to_end: bool = False
    """Whether it may exit by itself, with any status. Otherwise that counts as a failure."""
    figures: dict[str, str] = msgspec.field(default_factory=dict)
    """Regular expressions with one group, by the figure's name. Each line that matches is one sample."""
    start_s: Seconds | None = None
    """When it starts, on the run's clock. Default: 0, or before the clock if it has `ready`."""
    ports: tuple[int | str, ...] = ()
    """Ports that `up` and `live` forward from 127.0.0.1: `8000`, `"5683/udp"`, or `"LOCAL:PORT"`."""
    ready: ReadySettings | None = None
    """The run begins once this check has passed. Default: the program is ready as soon as it starts."""
    restart: RestartPolicy = "no"
    """Whether it starts again after it exits. With `on-failure` or `always`, status 0 is not a failure."""
    restart_delay_s: PositiveSeconds = RESTART_DELAY_S
    """The delay before a restart. It doubles, up to 30 s, while the program keeps exiting within 10 s."""
    lose_unsynced_writes: bool | None = None
    """Whether a crash loses unsynced writes to `{dir}`. Needs root. Default: under `live`, where possible."""
    faketime: bool | None = None
    """Run it under libfaketime, so that `skew-clock` reaches it. Default: if a plain network's spec schedules
    that, and the program does not use jemalloc.
    """


def check_programs(programs: Sequence[ProgramSettings]) -> None:
    """Check each program's name, ports and test of readiness. Raises InputError."""
    errors = ErrorList()
    for n, program in enumerate(programs):
        errors.check(check_program, program, f"program[{n}]")
    errors.raise_if_any()


def check_program(program: ProgramSettings, key: str) -> None:
    if not re.fullmatch(_NAME, program.name):
        hint = "use letters without accents, digits, '_' or '-'"
        raise InputError(f"{program.name!r} is not a valid program name", key=f"{key}.name", hint=hint)
    published_ports(program, key)
    for name, pattern in program.figures.items():
        _check_figure(name, pattern, f"{key}.figures.{name}")
    ready = program.ready
    if ready is None:
        return
    checks = [check for check in (ready.port, ready.log, ready.command) if check]
    if len(checks) != 1:
        raise InputError("needs exactly one of port, log and command", key=f"{key}.ready", hint=READY_HINT)


def _check_figure(name: str, pattern: str, key: str) -> None:
    if not re.fullmatch(_FIGURE_NAME, name) or "_of_" in f"{name}_":
        hint = "use letters without accents, digits and '_'; start with a letter, and avoid '_of_'"
        raise InputError(f"{name!r} is not a valid name for a figure", key=key, hint=hint)
    for column in figures.own_columns([name]):
        if column in figures.COLUMNS:
            raise InputError(f"{column} is already a built-in figure", key=key, hint="choose another name")
    try:
        groups = re.compile(pattern).groups
    except (re.error, OverflowError, RecursionError) as error:
        raise InputError(f"not a valid regular expression: {error}", key=key, hint=PATTERN_HINT) from None
    if groups != 1:
        problem = f"the pattern has {groups} groups, but needs exactly one"
        raise InputError(problem, key=key, hint=PATTERN_HINT)


def published_ports(program: ProgramSettings, key: str) -> tuple[PublishedPort, ...]:
    """Parse a program's `ports`, merging the TCP and UDP entries of each port number.

    Raises InputError, which names the table as `key`.
    """
    ports: dict[int, PublishedPort] = {}
    for n, entry in enumerate(program.ports):
        entry_key = f"{key}.ports[{n}]"
        new = _parse_port(entry, entry_key)
        old = ports.get(new.port)
        if old:
            if new.transports[0] in old.transports or new.local_port != old.local_port:
                hint = "list it at most once for TCP and once for UDP, with the same local port"
                raise InputError(f"port {new.port} is already listed", key=entry_key, hint=hint)
            new = msgspec.structs.replace(old, transports=("tcp", "udp"))
        ports[new.port] = new
    return tuple(ports.values())


def _parse_port(entry: int | str, key: str) -> PublishedPort:
    match = _PORT.fullmatch(str(entry).strip().lower())
    if match is None:
        raise InputError(f"{entry!r} is not a port", key=key, hint=PORTS_HINT)
    local_port = int(match["local_port"]) if match["local_port"] else None
    port = int(match["port"])
    for number in (local_port, port):
        if number is not None and not 1 <= number <= PORT_MAX:
            raise InputError(f"port {number} is out of range (1 to {PORT_MAX})", key=key)
    transport: Transport = "udp" if match["transport"] == "udp" else "tcp"
    return PublishedPort(port, (transport,), local_port)
