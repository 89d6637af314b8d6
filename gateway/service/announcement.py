"""The text that a machine prints when it has started."""

from __future__ import annotations

from collections.abc import Mapping
from shlex import quote

from gateway.cluster.folder import Machine
from gateway.service.options import Options
from kv.service.status import StoreStatus
from underlay.kernel.system import LINUX
from underlay.security.credentials import Role, token_file
from underlay.support.install_hints import system_package_hint

_LABELS = {"http": "dashboard, HTTP", "mqtt": "MQTT", "coap": "CoAP", "redis": "Redis"}


def announcement(machine: Machine, options: Options, urls: Mapping[str, str]) -> str:
    """The folder, the URLs, and a command that sends a reading."""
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
    if "http" in urls and not machine.cluster.ingest.shared_token:
        lines += ["  add a device:", f"    birdhouse device add NAME --dir {quote(str(machine.folder))}"]
    elif "http" in urls:
        lines += ["  send a reading:", f"    {_example(machine, urls['http'])}"]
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


def _example(machine: Machine, url: str) -> str:
    command = f"curl {url}/api/v1/topics/birdhouse/garden/temperature -d 21.5"
    secure = url.startswith("https:")
    if secure:
        command += f" --cacert {quote(str(machine.identity.ca))}"
    if not secure and LINUX:  # Only on Linux can the service recognise its owner without a token.
        return command
    # The pipe keeps the token out of the process list.
    token = quote(str(token_file(machine.tokens, Role.INGEST)))
    return f"sed 's/^/Authorization: Bearer /' {token} | {command} -H @-"
