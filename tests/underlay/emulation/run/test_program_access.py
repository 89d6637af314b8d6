"""A program that drops root can write to its folder, and the same user outside the run cannot."""

import os
import subprocess
import tempfile
from pathlib import Path

import pytest

import birdhouse
from tests.needs import skip_or_fail
from tests.waiting import until
from underlay.kernel import disk_image

pytestmark = [pytest.mark.emulation, pytest.mark.patient, pytest.mark.root]

CALLER, DAEMON = 1, 65534
SCRIPT = 'umask 077; printf a >>"$0/data" && printf b >>data && sync data . && echo "in $0" && exec sleep 999'
NAMES = ("image", "plain")


def as_user(uid):
    return ["setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups"]


def may_write(uid, folder):
    return subprocess.run([*as_user(uid), "test", "-w", folder], check=False).returncode == 0


@pytest.fixture
def kept(monkeypatch):
    """A folder that every user may enter, for a network that is started with sudo."""
    if obstacle := disk_image.obstacle():
        skip_or_fail(f"disk images, but {obstacle}")
    monkeypatch.setenv("SUDO_UID", str(CALLER))
    monkeypatch.setenv("SUDO_GID", str(CALLER))
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        Path(folder).chmod(0o755)
        yield Path(folder)


def test_a_daemon_writes_after_a_crash_a_lost_disk_and_a_new_start(kept):
    daemon = {
        "devices": "a",
        "argv": [*as_user(DAEMON), "sh", "-c", SCRIPT, "{dir}"],
        "ready": {"log": "in /"},
    }
    spec = {
        "network": {"shape": "plain", "hosts": ["a", "b"]},
        "program": [daemon | {"name": name, "lose_unsynced_writes": name == "image"} for name in NAMES],
    }

    def contents():
        return {(kept / "devices/a" / name / "data").read_text() for name in NAMES}

    def restart(starts):
        net.fault("restart", device="a")
        until(lambda: all(net.logs("a", name).count("in /") == starts for name in NAMES))

    with birdhouse.live(spec, keep=kept) as net:
        aliases = [Path(net.logs("a", name).split()[1]) for name in NAMES]
        for folder in (*aliases, *(kept / "devices/a" / name for name in NAMES)):
            assert (folder / "data").read_text() == "ab"
            assert not may_write(DAEMON, folder)
        assert may_write(CALLER, kept / "devices/a/plain")
        net.fault("crash", device="a")
        restart(starts=2)
        assert contents() == {"abab"}
        net.fault("crash", device="a")
        net.fault("lose-disk", device="a")
        restart(starts=3)
    assert contents() == {"ab"}
    assert not os.path.lexists(aliases[1].parents[1])
    for name in NAMES:
        assert may_write(CALLER, kept / "devices/a" / name / "data")
        assert not may_write(DAEMON, kept / "devices/a" / name)

    kept.chmod(0o700)  # like a home folder
    with birdhouse.live(spec, keep=kept) as net:
        assert [Path(net.logs("a", name).split()[-1]) for name in NAMES] == aliases
        assert contents() == {"abab"}
