"""Decides whether this machine can do without a network interface. It only reads. Source: ip(8)."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any, NamedTuple

from underlay.errors import InputError
from underlay.kernel.system import find_program

KEY = "--attach"
SYSFS = Path("/sys/class/net")


class Spare(NamedTuple):
    number: int
    """The interface's index."""
    up: bool


def find_spare(name: str) -> Spare:
    """Look an interface up. Raises InputError, with the reason, if this machine may be using it."""
    links = _ip("-details", "address")
    link = next((link for link in links if link.get("ifname") == name), None)
    if link is None:
        hint = "`ip link` lists them; if a killed network took it, run `birdhouse clean` in its folder"
        raise InputError(f"this machine has no interface {name!r}", key=KEY, hint=hint)
    reason = _reason_to_keep(link, links)
    if reason is not None:
        hint = "use a spare Ethernet port that this machine does not configure"
        raise InputError(f"{name} {reason}", key=KEY, hint=hint)
    return Spare(link["ifindex"], "UP" in link["flags"])


def _reason_to_keep(link: dict[str, Any], links: list[dict[str, Any]]) -> str | None:
    name = link["ifname"]
    if link["link_type"] == "loopback":
        return "is the loopback interface"
    if (SYSFS / name / "phy80211").exists():
        return "is a Wi-Fi adapter; connect an access point by cable instead"
    if link["link_type"] != "ether":
        return "is not an Ethernet interface"
    if "master" in link:
        return f"is part of the bridge or bond {link['master']}"
    if link.get("linkinfo", {}).get("info_kind") in ("bridge", "bond", "team", "openvswitch"):
        return "is a bridge or bond"
    for other in links:
        # The two ends of a veth pair name each other, and neither carries the other.
        if other.get("link") == name and link.get("link") != other["ifname"]:
            return f"carries the interface {other['ifname']}"
    for address in link["addr_info"]:
        # The kernel gives every interface that is up a link-local IPv6 address.
        if address["family"] == "inet" or address["scope"] != "link":
            return f"has the address {address['local']}"
    for family in ("-4", "-6"):
        for route in _ip(family, "route", "show", "table", "all"):
            hops = (route, *route.get("nexthops", ()))
            if route.get("protocol") != "kernel" and any(hop.get("dev") == name for hop in hops):
                return f"has a route to {route['dst']}"
    return None


def _ip(*words: str) -> list[dict[str, Any]]:
    done = subprocess.run([find_program("ip") or "ip", "-json", *words], capture_output=True, check=False)
    if done.returncode:
        problem = f"cannot inspect the interfaces: {done.stderr.decode(errors='replace').strip()}"
        raise InputError(problem, key=KEY)
    entries: list[dict[str, Any]] = json.loads(done.stdout.decode(errors="replace") or "[]", strict=False)
    return entries
