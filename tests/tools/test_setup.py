"""What tools/setup.sh installs, on a mock of a bare Debian: apt and pip only write down their arguments."""

import os
import shutil
import subprocess
import sys
from importlib.util import cache_from_source
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
MOCKS = {
    "bin/apt-cache": "cat offered 2>/dev/null",
    "bin/dpkg-query": "exit 1",
    "bin/micromamba": 'echo "$@" >>asked',
    "bin/sudo": 'exec "$@"',
    "tools/system_packages.sh": 'echo "$@" >>asked',
    ".venv/bin/python": f"""case "$*" in
        "-c import ensurepip") exit 1 ;;
        "-m pip "*) echo "$@" >>asked ;;
        *) exec "{sys.executable}" "$@" ;;
    esac""",
}

pytestmark = pytest.mark.needs("apt-get")


@pytest.fixture
def checkout(tmp_path):
    for name, script in MOCKS.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    for name in ("tools/setup.sh", "pyproject.toml", "requirements.lock", "requirements-dev.lock"):
        shutil.copy(ROOT / name, tmp_path / name)
    return tmp_path


def set_up(checkout, *arguments):
    """The words that apt and pip were given."""
    (checkout / "asked").write_text("")
    changed = {"PATH": f"{checkout}/bin:{os.environ['PATH']}", "PYTHON": ".venv/bin/python"}
    environment = os.environ | changed | {"PYTHONDONTWRITEBYTECODE": "1"}
    subprocess.run([checkout / "tools/setup.sh", *arguments], env=environment, check=True)
    return set((checkout / "asked").read_text().split())


def test_a_user_gets_no_tools_for_tests(checkout):
    asked = set_up(checkout)
    assert {"mininet", "mosquitto", "requirements.lock"} <= asked
    assert not {"chromium", "redis-tools", "seaweedfs", "micropython", "requirements-dev.lock"} & asked
    assert {"redis-tools", "seaweedfs", "requirements-dev.lock"} <= set_up(checkout, "dev")


@pytest.mark.parametrize("offered", ["micropython | 1.19.1", ""], ids=["apt", "conda-forge"])
def test_micropython_comes_from_apt_if_it_is_offered(checkout, offered):
    (checkout / "offered").write_text(offered)
    assert "micropython" in set_up(checkout, "dev")
    assert (checkout / ".venv/bin/micropython").is_symlink() == (not offered)


def test_the_venv_package_is_that_of_the_interpreter(checkout):
    assert f"python3.{sys.version_info.minor}-venv" in set_up(checkout)


def test_pip_runs_again_only_after_a_change(checkout):
    assert "pip" in set_up(checkout, "dev")
    assert "pip" not in set_up(checkout) | set_up(checkout, "dev")
    (checkout / "requirements-dev.lock").write_text("")
    assert "pip" in set_up(checkout, "dev")


def test_changed_sources_are_compiled(checkout):
    source = checkout / "kv/slots.py"
    source.parent.mkdir()
    for modified_s, word in enumerate(("earlier", "later")):
        source.write_text(f"WORD = {word!r}")
        os.utime(source, (modified_s, modified_s))
        set_up(checkout)
        assert word.encode() in Path(cache_from_source(source)).read_bytes()


@pytest.mark.needs("make")
@pytest.mark.parametrize(
    ("target", "for_developers"), [("demo", False), ("test", True), ("check", True), ("quick", True)]
)
def test_each_target_installs_what_it_needs(target, for_developers):
    commands = subprocess.check_output(["make", "--dry-run", target], cwd=ROOT, text=True)
    assert "tools/setup.sh" in commands
    assert ("tools/setup.sh dev" in commands) == for_developers
