"""`birdhouse serve`: the command line of `gateway.service.serving`."""

from __future__ import annotations

import json
import re
import sys
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any

import typer

from birdhouse.cli.options import log
from birdhouse.cli.startup import loading
from birdhouse.cli.sudo import owned_by_caller
from birdhouse.cli.tokens import DEFAULT_FOLDER
from underlay.errors import InputError

_UNNAMED = ""
"""The name of a plain `--port N`, which is the first of the consecutive ports."""
_BROKER = "Your own MQTT broker"
_SECURITY = "Security"


def _file(help_text: str, panel: str) -> Any:
    return typer.Option(metavar="FILE", help=help_text, rich_help_panel=panel)


def serve(
    folder: Annotated[
        Path, typer.Option("--dir", metavar="FOLDER", help="The folder for data, keys and settings.")
    ] = DEFAULT_FOLDER,
    host: Annotated[
        str, typer.Option(metavar="NAME", help="Serve this machine of a cluster. Default: all on loopback.")
    ] = "",
    port: Annotated[
        list[str] | None,
        typer.Option(
            metavar="[NAME=]N",
            help="The first of six consecutive ports, or the port for http, mqtt, coap, redis or nodes; "
            "repeatable. The folder remembers them.",
        ),
    ] = None,
    pack: Annotated[
        bool | None,
        typer.Option(
            "--pack/--no-pack",
            help="Store readings in compressed blocks, which Redis clients cannot read. "
            "The folder remembers it. Default: off.",
        ),
    ] = None,
    replicas: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            help="Copies of the data: 1 suits a small computer, and 3 repair each other. "
            "Fixed at the first start. Default: 3.",
        ),
    ] = None,
    mqtt: Annotated[
        str,
        typer.Option(
            metavar="URL",
            help="Subscribe to this broker instead of running one: mqtts://USER@HOST:PORT.",
            rich_help_panel=_BROKER,
        ),
    ] = "",
    mqtt_password_file: Annotated[Path | None, _file("Holds the password for that broker.", _BROKER)] = None,
    mqtt_ca: Annotated[Path | None, _file("The CA certificate of that broker.", _BROKER)] = None,
    mqtt_cert: Annotated[Path | None, _file("A client certificate for that broker.", _BROKER)] = None,
    mqtt_key: Annotated[Path | None, _file("The key of --mqtt-cert.", _BROKER)] = None,
    open_coap: Annotated[
        bool,
        typer.Option(
            "--open-coap",
            help="Accept CoAP from other machines, without TLS or authentication.",
            rich_help_panel=_SECURITY,
        ),
    ] = False,
    tls_cert: Annotated[
        Path | None, _file("Your own certificate, for clients that use a DNS name.", _SECURITY)
    ] = None,
    tls_key: Annotated[Path | None, _file("The key of --tls-cert.", _SECURITY)] = None,
    as_json: Annotated[bool, typer.Option("--json", help="When ready, print the URLs as JSON.")] = False,
) -> None:
    """Serve the gateway, the store and the dashboard for real sensors, until Ctrl-C."""
    with loading():
        from gateway.service import serving

    ports = dict(map(_port, port or ()))
    first_port = ports.pop(_UNNAMED, None)
    with owned_by_caller(folder):
        serving.serve(
            folder,
            host=host,
            port=first_port,
            ports=ports,
            pack=pack,
            replicas=replicas,
            mqtt=mqtt,
            mqtt_password_file=mqtt_password_file,
            mqtt_ca=mqtt_ca,
            mqtt_cert=mqtt_cert,
            mqtt_key=mqtt_key,
            open_coap=open_coap,
            tls_cert=tls_cert,
            tls_key=tls_key,
            show_token=sys.stderr.isatty(),  # Others may read a log file or the journal.
            say=_say,
            ready=_print_json if as_json else None,
        )


def _port(text: str) -> tuple[str, int]:
    match = re.fullmatch(r"(?:(?P<name>.+)=)?(?P<port>[0-9]{1,9})", text)
    if match is None:
        raise InputError(f"{text!r} is not a port", key="--port", hint="write 9000 or http=9000")
    return match["name"] or _UNNAMED, int(match["port"])


def _say(text: str) -> None:
    with suppress(OSError):  # A full disk or a closed pipe must not end the service.
        log(text)


def _print_json(urls: dict[str, str]) -> None:
    print(json.dumps(urls), flush=True)
