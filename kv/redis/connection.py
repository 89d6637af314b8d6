"""Connection and server commands, which need no replica (redis.io/docs/latest/commands, Redis 7).

Each handler returns a value for `resp.encode`, or raises `Refused` with the Redis error text. One that
may take long is a generator (`kv.steps`).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from math import ceil
from types import GeneratorType
from typing import Any

import msgspec

from kv.machine.commands import Refused
from kv.machine.patterns import Pattern
from kv.messages import LEADS
from kv.operations import Command
from kv.redis.client import Client
from kv.redis.commands import COMMAND_INFO, FAST, ON_ALL_SHARDS, CommandInfo
from kv.redis.resp import Encoded, Verbatim, encode, error
from kv.redis.roles import denial
from kv.redis.scripts import Scripts
from kv.redis.topology import node_id
from kv.redis.transactions import PendingTransaction
from kv.steps import Steps
from underlay.security.credentials import Role

REDIS_VERSION = "7.0.0"
"""The reported version, from which clients infer the available features."""

NAME_BYTES_MAX = 1024


class Host(msgspec.Struct):
    """The host state that the handlers can read."""

    device: str
    now_s: float
    started_s: float
    clients: Mapping[int, Client]
    commands_processed: int
    connections_received: int
    unix_s: float
    scripts: Scripts


Answer = Callable[[Host, Client, Command], Any]

HANDLERS: dict[bytes, Answer] = {}

_ANY_STATE = ("loading", "stale")


def _handles(
    name: bytes, arity: int, summary: str, flags: tuple[str, ...] = FAST, tips: tuple[str, ...] = ()
) -> Callable[[Answer], Answer]:
    """Register a handler, with the fields of its `CommandInfo`."""

    def register(handler: Answer) -> Answer:
        HANDLERS[name] = handler
        COMMAND_INFO[name] = CommandInfo(arity, flags, summary=summary, tips=tips)
        return handler

    return register


def answer_locally(host: Host, client: Client, command: Command) -> Steps[Any]:
    """The reply to one of `HANDLERS`, for `resp.pieces`."""
    try:
        reply = HANDLERS[command[0]](host, client, command)
        if isinstance(reply, GeneratorType):
            reply = yield from reply
    except Refused as refused:
        reply = Encoded(error(str(refused)))
    if type(reply) is not list:
        reply = Encoded(encode(reply, client.version))
    yield 2 + len(reply) // 16
    return reply


@_handles(b"MULTI", 1, "Begins a transaction.")
def multi(_host: Host, client: Client, _command: Command) -> Any:
    if client.transaction.begun:
        raise Refused("ERR MULTI calls can not be nested")
    client.transaction.begun = True
    return "OK"


@_handles(b"DISCARD", 1, "Drops the transaction.")
def discard(host: Host, client: Client, command: Command) -> Any:
    if not client.transaction.begun:
        raise Refused("ERR DISCARD without MULTI")
    return unwatch(host, client, command)


@_handles(b"UNWATCH", 1, "Forgets the watched keys.")
def unwatch(_host: Host, client: Client, _command: Command) -> Any:
    client.transaction = PendingTransaction()
    return "OK"


@_handles(b"SCRIPT", -2, "About lock scripts: LOAD, EXISTS, FLUSH.", flags=())
def script(host: Host, _client: Client, command: Command) -> Any:
    reply = host.scripts.answer(command)
    if reply is None:
        raise Refused(unknown_subcommand(command))
    return reply


@_handles(b"TIME", 1, "Returns the host's Unix time.")
def time(host: Host, _client: Client, _command: Command) -> Any:
    seconds, microseconds = divmod(int(host.unix_s * 1e6), 1_000_000)
    return [b"%d" % seconds, b"%d" % microseconds]


@_handles(b"PING", -1, "Returns PONG, or its argument.", tips=ON_ALL_SHARDS)
def ping(_host: Host, _client: Client, command: Command) -> Any:
    if len(command) > 2:
        raise Refused(wrong_arity(command[0]))
    return command[1] if len(command) == 2 else "PONG"


@_handles(b"ECHO", 2, "Returns its argument.")
def echo(_host: Host, _client: Client, command: Command) -> Any:
    return command[1]


@_handles(b"SELECT", 2, "Selects a database; only 0 exists.")
def select(_host: Host, _client: Client, command: Command) -> Any:
    database = command[1]
    if not database.isdigit():
        raise Refused("ERR invalid DB index")
    # Any digit other than 0 names another database.
    if database.strip(b"0"):
        raise Refused("ERR SELECT is not allowed in cluster mode")
    return "OK"


@_handles(b"AUTH", -2, "Authenticates the user default.")
def auth(_host: Host, client: Client, command: Command) -> Any:
    if len(command) > 3:
        raise Refused("ERR syntax error")
    if len(command) == 2 and client.is_open:
        raise Refused(
            "ERR AUTH <password> called without any password configured for the default user. "
            "Are you sure your configuration is correct?"
        )
    user = command[1] if len(command) == 3 else b"default"
    password = command[-1]
    if not client.authenticate(user, password):
        raise Refused(f"WRONGPASS invalid username-password pair or user is disabled.{client.token_hint}")
    return "OK"


@_handles(b"HELLO", -1, "Chooses the version of the protocol.")
def hello(host: Host, client: Client, command: Command) -> Any:
    version = client.version
    if len(command) > 1:
        version = _protocol_version(command[1])
    options = list(command[2:])
    name = None
    while options:
        option = options.pop(0).upper()
        if option == b"SETNAME" and options:
            name = _checked_name(options.pop(0))
        elif option == b"AUTH" and len(options) > 1:
            user = options.pop(0)
            password = options.pop(0)
            auth(host, client, (b"AUTH", user, password))
        else:
            raise Refused(f"ERR Syntax error in HELLO option '{_shown(option)}'")
    if client.role is None:
        raise Refused(denial(None, command[0], client.token_hint))
    client.version = version
    if name is not None:
        client.name = name
    return {
        b"server": b"redis",
        b"version": REDIS_VERSION.encode(),
        b"proto": version,
        b"id": client.number,
        b"mode": b"cluster",
        b"role": b"master",
        b"modules": [],
    }


def _protocol_version(argument: bytes) -> int:
    if not argument.isdigit():
        raise Refused("ERR Protocol version is not an integer or out of range")
    if argument not in (b"2", b"3"):
        raise Refused("NOPROTO unsupported protocol version")
    return int(argument)


@_handles(b"RESET", 1, "Resets the connection's options.")
def reset(_host: Host, client: Client, _command: Command) -> Any:
    client.reset()
    return "RESET"


@_handles(b"QUIT", -1, "Ends the connection.")
def quit_(_host: Host, client: Client, _command: Command) -> Any:
    client.ending = True
    return "OK"


def reject_http(_host: Host, client: Client, _command: Command) -> Any:
    """Close an HTTP connection, so that a browser's request body cannot be executed as commands."""
    client.ending = True
    return Encoded()


HANDLERS[b"POST"] = HANDLERS[b"HOST:"] = reject_http  # they are not commands, so COMMAND omits them


@_handles(b"READONLY", 1, "Allows stale reads from replicas.")
def readonly(_host: Host, client: Client, _command: Command) -> Any:
    client.readonly = True
    return "OK"


@_handles(b"READWRITE", 1, "Disables READONLY.")
def readwrite(_host: Host, client: Client, _command: Command) -> Any:
    client.readonly = False
    return "OK"


@_handles(b"ASKING", 1, "Follows an ASK redirection.")
def asking(_host: Host, client: Client, _command: Command) -> Any:
    client.asking = True
    return "OK"


@_handles(b"CLIENT", -2, "About connections: ID, GETNAME, SETNAME, SETINFO, INFO, LIST.", flags=())
def client_(host: Host, client: Client, command: Command) -> Any:
    match (command[1].upper(), *command[2:]):
        case (b"ID",):
            return client.number
        case (b"GETNAME",):
            return client.name or None
        case (b"SETNAME", name):
            client.name = _checked_name(name)
            return "OK"
        case (b"SETINFO", attribute, value):
            return _set_info(client, attribute, value)
        case (b"INFO",):
            return Verbatim(_described(host, client) + "\n")
        case (b"LIST",):
            if client.role is not Role.ADMIN:
                raise Refused(denial(client.role, b"client|list"))
            return Verbatim("".join(_described(host, other) + "\n" for other in host.clients.values()))
        case (b"NO-EVICT" | b"NO-TOUCH", b"ON" | b"OFF" | b"on" | b"off"):
            return "OK"
        case (b"HELP",):
            forms = ("GETNAME", "ID", "INFO", "LIST", "SETINFO <option> <value>", "SETNAME <name>")
            return ["CLIENT <subcommand> [<arg> ...]. Subcommands are:", *forms]
    raise Refused(unknown_subcommand(command))


def _set_info(client: Client, attribute: bytes, value: bytes) -> Any:
    value = _checked_name(value, "lib-name cannot contain spaces, newlines or special characters.")
    match attribute.lower():
        case b"lib-name":
            client.library = value
        case b"lib-ver":
            client.library_version = value
        case _:
            raise Refused(f"ERR Unrecognized option '{_shown(attribute)}'")
    return "OK"


def _checked_name(
    name: bytes, problem: str = "Client names cannot contain spaces, newlines or special characters."
) -> bytes:
    # A name may have only printable ASCII characters, without spaces.
    if len(name) > NAME_BYTES_MAX or not re.fullmatch(rb"[!-~]*", name):
        raise Refused(f"ERR {problem}")
    return name


def _described(host: Host, client: Client) -> str:
    fields = {
        "id": client.number,
        "addr": client.peer,
        "laddr": client.here,
        "name": client.name.decode(),
        "age": int(host.now_s - client.opened_s),
        "flags": "r" if client.readonly else "N",
        "db": 0,
        "resp": client.version,
        "lib-name": client.library.decode(),
        "lib-ver": client.library_version.decode(),
    }
    return " ".join(f"{name}={value}" for name, value in fields.items())


@_handles(b"COMMAND", -1, "About commands: COUNT, INFO, DOCS, LIST, GETKEYS.", _ANY_STATE)
def command_(_host: Host, _client: Client, command: Command) -> Steps[Any]:
    commands = COMMAND_INFO
    yield len(commands) + len(command)
    match tuple(word.upper() for word in command[1:]):
        case (b"COUNT",):
            return len(commands)
        case () | (b"INFO",):
            return [_command_info(name, info) for name, info in commands.items()]
        case (b"INFO", *names):
            known_names = sorted(commands.keys() & names)
            infos = {name: _command_info(name, commands[name]) for name in known_names}
            return [infos.get(name) for name in names]
        case (b"LIST",):
            return [name.lower() for name in commands]
        case (b"DOCS", *names):
            wanted_names = names or list(commands)
            return {name.lower(): _docs(commands[name]) for name in wanted_names if name in commands}
        case (b"GETKEYS", name, *_):
            if name not in commands:
                raise Refused("ERR Invalid command specified")
            if not commands[name].accepts(len(command) - 2):
                raise Refused("ERR Invalid number of arguments specified for command")
            keys = commands[name].keys(command[2:])
            if not keys:
                raise Refused("ERR The command has no key arguments")
            return list(keys)
    raise Refused(unknown_subcommand(command))


def _command_info(name: bytes, info: CommandInfo) -> list[Any]:
    keys = [info.first_key, info.last_key, info.step]
    tips = [tip.encode() for tip in info.tips]
    # The empty lists are Redis's ACL categories, key specifications and subcommands.
    return [name.lower(), info.arity, list(info.flags), *keys, [], tips, [], []]


def _docs(info: CommandInfo) -> dict[bytes, Any]:
    return {b"summary": info.summary.encode(), b"since": b"1.0.0", b"group": b"generic", b"arguments": []}


CONFIGURATION: Mapping[bytes, bytes] = {
    b"appendfsync": b"always",
    b"appendonly": b"yes",
    b"cluster-enabled": b"yes",
    b"databases": b"1",
    b"maxmemory": b"0",
    b"maxmemory-policy": b"noeviction",
    b"save": b"",
}
"""The store's guarantees as Redis settings: writes are durable before the reply, and nothing is evicted."""


@_handles(b"CONFIG", -2, "GET returns configuration values.", ("admin", *_ANY_STATE))
def config(_host: Host, client: Client, command: Command) -> Steps[Any]:
    match (command[1].upper(), *command[2:]):
        case (b"GET", pattern, *patterns):
            settings = {**CONFIGURATION, b"timeout": b"%d" % ceil(client.idle_s)}
            wanted: set[bytes] = set()
            for glob in (pattern, *patterns):
                compiled = yield from Pattern.compiled(glob.lower())
                wanted.update(filter(compiled.matches, settings))
                yield len(settings)
            return {name: value for name, value in settings.items() if name in wanted}
        case (b"SET", *_):
            raise Refused("ERR the configuration is fixed while the host runs")
        case (b"RESETSTAT",):
            return "OK"
    raise Refused(unknown_subcommand(command))


def information(
    host: Host, groups: Mapping[str, Mapping[str, object]], keys: int, wanted: Command
) -> Verbatim:
    """The INFO reply, with one line for each local group."""
    leads_a_group = any(group["role"] in LEADS for group in groups.values())
    sections: dict[str, Mapping[str, object]] = {
        "Server": {
            "redis_version": REDIS_VERSION,
            "redis_mode": "cluster",
            "server_name": "birdhouse",
            "host": host.device,
            "run_id": node_id(host.device),
            "uptime_in_seconds": int(host.now_s - host.started_s),
        },
        "Clients": {"connected_clients": len(host.clients)},
        "Persistence": {"loading": 0, "aof_enabled": 1},
        "Stats": {
            "total_connections_received": host.connections_received,
            "total_commands_processed": host.commands_processed,
        },
        "Replication": {"role": "master" if leads_a_group else "slave"},
        "Groups": {name: _group_line(fields) for name, fields in groups.items()},
        "Cluster": {"cluster_enabled": 1},
        "Keyspace": {"db0": f"keys={keys},expires=0,avg_ttl=0"} if keys else {},
    }
    names = {word.decode("latin-1").lower() for word in wanted}
    if not names or names & {"all", "default", "everything"}:
        names = {name.lower() for name in sections}
    texts = [_section_text(name, fields) for name, fields in sections.items() if name.lower() in names]
    return Verbatim("\r\n".join(texts))


def _group_line(fields: Mapping[str, object]) -> str:
    return ",".join(f"{field}={value}" for field, value in fields.items())


def _section_text(name: str, fields: Mapping[str, object]) -> str:
    lines = [f"{field}:{value}\r\n" for field, value in fields.items()]
    return f"# {name}\r\n" + "".join(lines)


def wrong_arity(name: bytes) -> str:
    return f"ERR wrong number of arguments for '{_shown(name).lower()}' command"


def unknown_command(command: Command) -> str:
    beginning = "".join(f"'{_shown(argument)}' " for argument in command[1:4])
    return f"ERR unknown command '{_shown(command[0])}', with args beginning with: {beginning}"


def unknown_subcommand(command: Command) -> str:
    name = _shown(command[0]).upper()
    subcommand = _shown(command[1])
    return f"ERR unknown subcommand or wrong number of arguments for '{subcommand}'. Try {name} HELP."


def _shown(word: bytes) -> str:
    """Truncate and escape client input for an error message."""
    return word[:128].decode("ascii", "backslashreplace").replace("\r", "\\r").replace("\n", "\\n")
