"""`birdhouse device`: the command line of `gateway.service.devices`."""

from __future__ import annotations

import shlex
import time
from datetime import timedelta
from typing import TYPE_CHECKING, Annotated

import typer

from birdhouse.cli.group import Commands
from birdhouse.cli.options import JsonOption
from birdhouse.cli.startup import loading
from birdhouse.cli.tokens import GatewayOptions, with_gateway

if TYPE_CHECKING:
    from pathlib import Path

    from gateway.devices.tokens import IssuedToken

app = typer.Typer(name="device", cls=Commands, help="Add, revoke and list devices.", no_args_is_help=True)

_Name = Annotated[str, typer.Argument(metavar="NAME", help="The name under which its readings are stored.")]


@app.command()
@with_gateway
def add(name: _Name, gateway: GatewayOptions, as_json: JsonOption = False) -> None:
    """Print a new token that can write only as this device."""
    with loading():
        from birdhouse.cli.tables import print_json
        from gateway.service.devices import add_device

    client = gateway.client()
    issued = add_device(client, name)
    command = _example(issued, client.ca)
    if as_json:
        print_json({"device": name, "token": issued.token, "command": command})
        return
    print(f"The token of {name}, which cannot be shown again:\n\n  {issued.token}\n")
    print(f"This sends a reading:\n\n  {command}\n")
    ca_flag = " --ca ca.pem" if client.ca else ""
    print("With the token in a file, this sends a folder of pictures:\n")
    print(f"  birdhouse send FOLDER --device {name} --at {issued.url} --token-file FILE{ca_flag}\n")
    print(f"With MQTT, use the token as the password, and publish to birdhouse/{name}/KIND.")


@app.command()
@with_gateway
def revoke(name: _Name, gateway: GatewayOptions) -> None:
    """Revoke a device's token on all hosts. Its readings stay."""
    with loading():
        from gateway.service.devices import revoke_device

    unconfirmed_urls = revoke_device(gateway.client(), name)
    print(f"revoked the token of {name}")
    for url in unconfirmed_urls:
        print(f"{url} has not confirmed it, and accepts the token until it reaches the store")


@app.command("list")
@with_gateway
def list_(gateway: GatewayOptions, as_json: JsonOption = False) -> None:
    """Show each device's token, when it was last heard, and its battery."""
    with loading():
        from birdhouse.cli.tables import console, print_json, rows_table
        from gateway.service.devices import list_devices

    devices = list_devices(gateway.client())
    if as_json:
        print_json(devices)
        return
    if not devices:
        print("no devices yet; add one with `birdhouse device add NAME`")
        return
    rows = [
        {
            "device": device.name,
            "token": device.token,
            "last heard": _ago(device.last_heard),
            "battery": device.battery_text or None,
        }
        for device in devices
    ]
    console().print(rows_table(rows))


def _example(issued: IssuedToken, ca: Path | None) -> str:
    words = ["curl", "-H", f"Authorization: Bearer {issued.token}", "-d", "21.5"]
    if ca is not None:
        words += ["--cacert", str(ca)]
    return shlex.join([*words, f"{issued.url}/api/v1/topics/birdhouse/{issued.device}/temperature"])


def _ago(unix_s: float | None) -> str:
    if unix_s is None:
        return "-"
    age_s = max(0, round(time.time() - unix_s))
    return f"{timedelta(seconds=age_s)} ago"
