"""Finds out whether Mininet can run here, for `make demo` and `make test`.

Run as a module, it prints what prevents Mininet for the user who runs it, or nothing.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path

from underlay.kernel.system import LINUX, find_program, is_root
from underlay.support.install_hints import system_package_hint

_CHECKOUT = Path(__file__).parents[1]
_PROMPT = "[sudo] password for %p, to run Mininet: "
_VIRTUAL_MACHINE = "use a virtual machine (docs/start/virtual-machine.md)"


@dataclass(frozen=True)
class Access:
    """How to start a command that uses Mininet, or why none can run."""

    prefix: tuple[str, ...] = ()
    """The words to put before the command. An ordinary user without them gets a user namespace."""
    problem: str = ""
    remedy: str = ""


def find_access(sudo: tuple[str, ...] | None = None) -> Access:
    """Try Mininet under the prefix `sudo`. By default, this asks for sudo if root could help.

    Root gives the links real-time priority, and lets dilation slow down processors and TCP's handshakes.
    Whether a machine needs those for a valid result shows only during a run.
    """
    if not LINUX:
        return Access(problem="it needs Linux", remedy=_VIRTUAL_MACHINE)
    if not find_program("mosquitto"):
        return Access(
            problem="mosquitto, the star's MQTT broker, is not installed",
            remedy=f"ask an administrator to {system_package_hint('mosquitto')}, or {_VIRTUAL_MACHINE}",
        )
    if not find_spec("rocksdict"):
        return Access(
            problem="its storage hosts need rocksdict, which this Python lacks",
            remedy="use a 64-bit Python 3.11 to 3.14, as in `make setup PYTHON=python3.14`",
        )
    if sudo is None:
        sudo = sudo_prefix()
    probe = [*sudo, sys.executable, "-B", "-m", "tools.mininet_access"]
    problem = subprocess.run(
        probe, cwd=_CHECKOUT, stdout=subprocess.PIPE, text=True, check=True
    ).stdout.strip()
    if not problem:
        return Access(sudo)
    if sudo or is_root():
        remedy = "follow the advice of `.venv/bin/birdhouse doctor` as root (a container must be privileged)"
    else:
        remedy = "ask an administrator for sudo (a container must also be privileged)"
    return Access(problem=problem, remedy=f"{remedy}, or {_VIRTUAL_MACHINE}")


def sudo_prefix() -> tuple[str, ...]:
    """The words that run a command as root. There are none for root, and none if sudo refuses."""
    if is_root() or not shutil.which("sudo"):
        return ()
    # With -H, the libraries' caches go to root's home. Root must write no bytecode into the checkout.
    sudo = ("sudo", "-H", "-p", _PROMPT)
    prefix = (*sudo, "env", "PYTHONDONTWRITEBYTECODE=1", f"CI={os.environ.get('CI', '')}")
    allowed = subprocess.run([*prefix, "true"], stderr=subprocess.DEVNULL, check=False).returncode == 0
    return prefix if allowed else ()


def _first_problem() -> str:
    from edge.mqtt.broker_check import check_star_broker
    from underlay.emulation.run.doctor import examine_thoroughly  # needs Linux

    for finding in examine_thoroughly(check_star_broker):
        if not finding.good and finding.need != "extra":
            return f"{finding.name}: {finding.detail}"
    return ""


if __name__ == "__main__":
    print(_first_problem())
