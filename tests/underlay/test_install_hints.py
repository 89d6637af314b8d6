"""A hint's command works in the environment and on the system where it is shown."""

import platform
import re
import sys
from pathlib import Path

import pytest

from underlay.support.install_hints import library_command, system_package_hint

ROOT = Path(__file__).parents[2]
PYTHON = "'/my env/python'"


@pytest.mark.parametrize(
    ("present", "upgrade", "command"),
    [
        (["pip.py", "uv"], False, f"{PYTHON} -m pip install s3fs"),
        (["pip.py"], True, f"{PYTHON} -m pip install --upgrade s3fs"),
        (["uv-receipt.toml"], False, f"uv pip install --python {PYTHON} s3fs"),
        (["uv"], False, f"uv pip install --python {PYTHON} s3fs"),
        ([], False, f"{PYTHON} -m ensurepip && {PYTHON} -m pip install s3fs"),
        (["pipx_metadata.json", "pip.py"], False, "pipx inject birdhouse-old s3fs"),
        (["pipx_metadata.json"], True, "pipx runpip birdhouse-old install --upgrade s3fs"),
    ],
    ids=["venv", "upgrade", "uv tool", "uv venv", "no installer", "pipx", "pipx upgrade"],
)
def test_a_library_is_installed_into_the_running_environment(
    present, upgrade, command, tmp_path, monkeypatch
):
    environment = tmp_path / "birdhouse-old"
    environment.mkdir()
    for name in present:
        (environment / name).touch(mode=0o755)
    monkeypatch.setenv("PATH", str(environment))
    monkeypatch.setattr(sys, "prefix", str(environment))
    monkeypatch.setattr(sys, "executable", "/my env/python")
    monkeypatch.setattr(sys, "path", [str(environment)])
    assert library_command("s3fs", upgrade=upgrade) == command


@pytest.mark.parametrize(
    ("system", "release", "name", "hint"),
    [
        ("Linux", {"ID": "debian"}, "Noto fonts", "run `sudo apt-get install fonts-noto`"),
        ("Linux", {"ID": "linuxmint", "ID_LIKE": "ubuntu"}, "Mininet", "run `sudo apt-get install mininet`"),
        ("Linux", {"ID": "fedora"}, "mosquitto", "run `sudo dnf install mosquitto`"),
        ("Linux", {"ID": "fedora"}, "Noto fonts", "install Noto fonts"),
        ("Linux", {"ID": "rhel", "ID_LIKE": "fedora"}, "mosquitto", "install mosquitto"),
        ("Darwin", None, "mosquitto", "run `brew install mosquitto`"),
        ("Windows", None, "Noto fonts", "install Noto fonts"),
    ],
)
def test_a_system_package_has_a_command_only_where_it_is_known(system, release, name, hint, monkeypatch):
    def os_release():
        if release is None:
            raise FileNotFoundError
        return release

    monkeypatch.setattr(platform, "system", lambda: system)
    monkeypatch.setattr(platform, "freedesktop_os_release", os_release)
    assert system_package_hint(name) == hint


def files_matching(pattern, *globs):
    files = [file for glob in globs for file in ROOT.glob(glob)]
    return [file.name for file in files if re.search(pattern, file.read_text(encoding="utf-8"))]


def test_no_other_module_writes_an_install_command():
    sources = [
        f"{package}/**/*.py" for package in ("birdhouse", "edge", "gateway", "kv", "topologies", "underlay")
    ]
    assert files_matching(r"\b(pip|apt|apt-get|dnf|brew) install", *sources) == ["install_hints.py"]


def test_the_manual_never_installs_birdhouse_by_its_name():
    assert files_matching(r"""\binstall (-\S+ )*['"]?birdhouse(?![-/\w])""", "*.md", "docs/**/*.md") == []
