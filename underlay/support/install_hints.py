"""Says how to install a library or a program in the environment where Birdhouse runs.

Birdhouse is not on PyPI, and anybody could publish a package of that name. So a hint names the library
itself, and never Birdhouse or one of its extras.
"""

from __future__ import annotations

import platform
import shlex
import shutil
import sys
from importlib.machinery import PathFinder
from pathlib import Path
from subprocess import list2cmdline  # noqa: TID251 - only quotes words

_INSTALLERS = {"debian": "sudo apt-get install", "fedora": "sudo dnf install", "macos": "brew install"}
_SYSTEM_PACKAGES = {
    "dnsmasq": {"debian": "dnsmasq-base", "fedora": "dnsmasq"},
    "ip": {"debian": "iproute2", "fedora": "iproute"},
    "libfaketime": {"debian": "libfaketime", "fedora": "libfaketime"},
    "Mininet": {"debian": "mininet"},
    "mosquitto": {"debian": "mosquitto", "fedora": "mosquitto", "macos": "mosquitto"},
    "nft": {"debian": "nftables", "fedora": "nftables"},
    "Noto fonts": {"debian": "fonts-noto"},
    "strace": {"debian": "strace", "fedora": "strace"},
}


def library_command(*libraries: str, upgrade: bool = False) -> str:
    """The command that installs these libraries of PyPI for the running Python.

    A plain `pip` may belong to another environment, so the command names this one.
    """
    environment = Path(sys.prefix)
    arguments = ["--upgrade", *libraries] if upgrade else libraries
    if (environment / "pipx_metadata.json").exists():
        if upgrade:
            return _command("pipx", "runpip", environment.name, "install", *arguments)
        return _command("pipx", "inject", environment.name, *libraries)
    with_pip = _command(sys.executable, "-m", "pip", "install", *arguments)
    # With `importlib.util.find_spec("pip")`, setuptools would withdraw the distutils that Mininet imports.
    if PathFinder.find_spec("pip"):
        return with_pip
    # Under sudo, the PATH may lack the uv that installed Birdhouse as a tool.
    if (environment / "uv-receipt.toml").exists() or shutil.which("uv"):
        return _command("uv", "pip", "install", "--python", sys.executable, *arguments)
    return f"{_command(sys.executable, '-m', 'ensurepip')} && {with_pip}"


def system_package_hint(*names: str) -> str:
    """How to install these keys of `_SYSTEM_PACKAGES`. It has a command only where the packages are known."""
    system = _system()
    if all(system in _SYSTEM_PACKAGES[name] for name in names):
        packages = " ".join(_SYSTEM_PACKAGES[name][system] for name in names)
        return f"run `{_INSTALLERS[system]} {packages}`"
    return f"install {' and '.join(names)}"


def _system() -> str:
    """`macos`, `debian` for its whole family, the id of another distribution, or an empty string."""
    if platform.system() == "Darwin":
        return "macos"
    try:
        release = platform.freedesktop_os_release()
    except OSError:
        return ""
    # Fedora's relatives, such as RHEL, lack some of its packages, so they do not count as Fedora.
    if {"debian", "ubuntu"} & set(release.get("ID_LIKE", "").split()):
        return "debian"
    return release["ID"]


def _command(*words: str) -> str:
    if platform.system() == "Windows":
        return list2cmdline(words)
    return shlex.join(words)
