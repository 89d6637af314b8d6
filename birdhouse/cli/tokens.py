"""The options that say which gateway a command uses, and with which token."""

from __future__ import annotations

import inspect
import re
import stat
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from birdhouse.cli.options import CONNECTION, with_flags_for
from underlay.diagnostics import report
from underlay.errors import InputError
from underlay.kernel.system import POSIX
from underlay.support.text import encoding_of

if TYPE_CHECKING:
    from gateway.api_client import ApiClient
    from underlay.security.credentials import Role

FILE_BYTES_MAX = 4096
DEFAULT_URL = "http://127.0.0.1:8080"
DEFAULT_FOLDER = Path("birdhouse-data")
_PRINTABLE_ASCII = r"[ -~]+"


def _if_given(ctx: typer.Context, value: str) -> str:
    """Return "" unless the user passed `--at`, so that a service's folder wins over the default URL."""
    source = ctx.get_parameter_source("at")
    if source is None or source.name == "DEFAULT":
        return ""
    return value


AtOption = Annotated[
    str,
    typer.Option(
        "--at",
        metavar="URL",
        help=f"The gateway. Default: those of --dir, or else {DEFAULT_URL}.",
        show_default=False,
        callback=_if_given,
        rich_help_panel=CONNECTION,
    ),
]
DirOption = Annotated[
    Path | None,
    typer.Option(
        "--dir",
        metavar="FOLDER",
        help="The folder of a service or cluster, which has its addresses, certificate and tokens. "
        f"Default without --at: {DEFAULT_FOLDER}, if it exists.",
    ),
]
CaOption = Annotated[
    Path | None,
    typer.Option(
        "--ca",
        metavar="FILE",
        help="Verify the gateway with this CA certificate (a cluster's ca.pem).",
        rich_help_panel=CONNECTION,
    ),
]
TokenOption = Annotated[
    str,
    typer.Option(
        "--token",
        envvar="BIRDHOUSE_TOKEN",
        help="Access token for HTTP and Redis; a live network's owner needs none. Prefer --token-file.",
        rich_help_panel=CONNECTION,
    ),
]
TokenFileOption = Annotated[
    Path | None,
    typer.Option(
        "--token-file",
        envvar="BIRDHOUSE_TOKEN_FILE",
        metavar="FILE",
        help="Read the token from this file, which keeps it out of the process list.",
        rich_help_panel=CONNECTION,
    ),
]


@dataclass(frozen=True)
class GatewayOptions:
    """The options that select a store."""

    directory: DirOption = None
    at: AtOption = ""
    token: TokenOption = ""
    token_file: TokenFileOption = None
    ca: CaOption = None

    def client(self, *, read_only: bool = False) -> ApiClient:
        from underlay.security.credentials import Role

        role = Role.READ if read_only else Role.ADMIN
        return api_client(self.at, self.directory, self.token, self.token_file, self.ca, role)

    def flags(self) -> list[str]:
        """The options as command-line arguments. The token is omitted, because they will be printed."""
        values = {"--dir": self.directory, "--at": self.at, "--token-file": self.token_file, "--ca": self.ca}
        arguments: list[str] = []
        for flag, value in values.items():
            if value:
                arguments += [flag, str(value)]
        return arguments


@dataclass(frozen=True)
class JobGatewayOptions(GatewayOptions):
    """The same for `birdhouse job`, whose `--at` declares another default."""

    at: AtOption = DEFAULT_URL


def with_gateway(command: Callable[..., None]) -> Callable[..., None]:
    """Replace a command's parameter `gateway` by one flag for each field of its class."""
    options = inspect.signature(command, eval_str=True).parameters["gateway"].annotation
    flags = inspect.signature(options, eval_str=True).parameters
    return with_flags_for("gateway", command, list(flags.values()), options)


def api_client(
    at: str,
    directory: Path | None,
    token: str,
    token_file: Path | None,
    ca: Path | None,
    role: Role,
    fallbacks: Sequence[str] = (),
) -> ApiClient:
    """Return the client that the options describe. `role` selects the folder's token. Raises InputError."""
    from gateway.api_client import ApiClient

    token = read_token(token, token_file)
    if directory is None and not at and DEFAULT_FOLDER.is_dir():
        directory = DEFAULT_FOLDER
    if directory is None:
        return ApiClient([at or DEFAULT_URL, *fallbacks], token, ca)
    from gateway.cluster.client import client_of

    return client_of(directory, role, at=at, token=token, ca=ca, fallbacks=fallbacks)


def read_token(token: str, file: Path | None) -> str:
    """Return the token that the options give, or an empty string. Raises InputError."""
    if file is None:
        return token
    try:
        with file.open("rb") as stream:
            data = stream.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise InputError(f"cannot be read: {error.strerror}", file=file, key="--token-file") from error
    file_token = data.decode(encoding_of(data), "replace").removeprefix("\ufeff").strip()
    if len(data) > FILE_BYTES_MAX or not re.fullmatch(_PRINTABLE_ASCII, file_token):
        problem = f"must contain only the token: one line of ASCII, at most {FILE_BYTES_MAX} bytes"
        raise InputError(problem, file=file, key="--token-file")
    if token and token != file_token:
        problem = "differs from the token in --token or BIRDHOUSE_TOKEN"
        raise InputError(problem, file=file, key="--token-file", hint="use only one of them")
    if POSIX and _is_public(file.resolve()):
        from gateway.rules import TOKEN_READABLE

        report([TOKEN_READABLE("every user can read the token", "Use chmod 600.", file=file)])
    return file_token


def _is_public(file: Path) -> bool:
    """Whether every user may read the file and enter all folders above it."""
    readable = file.is_file() and bool(file.stat().st_mode & stat.S_IROTH)
    return readable and all(folder.stat().st_mode & stat.S_IXOTH for folder in file.parents)
