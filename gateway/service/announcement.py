"""The text that a machine prints when it has started."""

from __future__ import annotations

from collections.abc import Mapping
from shlex import quote
from urllib.parse import quote_plus

from gateway.cluster.folder import Machine
from gateway.service.examples import TOPIC, curl_command, quoted_token_file
from gateway.service.options import Options
from kv.service.status import StoreStatus
from underlay.security.credentials import Role
from underlay.support.install_hints import system_package_hint

_LABELS = {"http": "dashboard, HTTP", "mqtt": "MQTT", "coap": "CoAP", "redis": "Redis"}


def announcement(machine: Machine, options: Options, urls: Mapping[str, str]) -> str:
    """The folder, the URLs, how to log in, and a command that sends a reading."""
    shown = dict(urls)
    if "http" in urls and "mqtt" not in urls:
        if options.broker is None:
            shown["mqtt"] = f"off: {system_package_hint('mosquitto')}, or use --mqtt URL"
        else:
            shown["mqtt"] = f"subscribing to {options.broker.url}"
    if "coap" in urls and options.open_coap:
        shown["coap"] += " (open to everybody)"
    host = "" if machine.cluster.local else f" host {machine.hosts[0]}"
    lines = [f"serving{host} from {machine.folder}"]
    lines += [f"  {label:<17}{shown[name]}" for name, label in _LABELS.items() if name in shown]
    if machine.cluster.storage.pack:
        lines.append(f"  {'readings':<17}packed")
    if machine.cluster.retention.enabled:
        lines.append(f"  {'limits':<17}{machine.cluster.retention.in_words()}")
    if "http" in urls:
        lines += _login(machine, options, urls["http"])
        if machine.cluster.ingest.shared_token:
            lines += ["  send a reading:", f"    {curl_command(machine, urls['http'], TOPIC, '-d', '21.5')}"]
        else:
            lines += ["  add a device:", f"    birdhouse device add NAME --dir {quote(str(machine.folder))}"]
    return "\n".join(lines)


def waiting_for(now: StoreStatus) -> str:
    """Why a starting store does not serve all slots yet."""
    disputed = sorted({replica.group for replica in now.replicas if replica.verdict == "disputed"})
    if disputed:
        groups = ", ".join(disputed)
        return f'the replicas of {groups} differ; see "End a dispute" in docs/data/store-repair.md'
    if any(replica.role == "candidate" and replica.waits_for for replica in now.replicas):
        return "the replicas are comparing their data"
    silent = sorted({replica.host for replica in now.replicas if replica.role == "silent"})
    if silent:
        return f"waiting for {', '.join(silent)}; the first start needs all hosts, later ones a majority"
    return "some slots are not served; see `birdhouse kv status`"


def _login(machine: Machine, options: Options, url: str) -> list[str]:
    """The link that logs a browser in, or a command that prints it.

    The token is in the fragment, which a browser sends to no server or proxy. It is the read token, because
    links stay in a terminal's scrollback and a browser's history.
    """
    link = f"{url}/dashboard/#token="
    token = machine.credentials.tokens.get(Role.READ)
    if options.show_token and token:
        return ["  open the dashboard:", f"    {link}{quote_plus(token)}"]
    command = f'echo "{link}$(cat {quoted_token_file(machine, Role.READ)})"'
    return ["  print the link that opens the dashboard:", f"    {command}"]
