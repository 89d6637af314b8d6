"""A crash loses a program's unsynced writes and nothing else, and its disk leaves nothing behind."""

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path
from unittest.mock import Mock

import pytest

import birdhouse
from tests.needs import skip_or_fail
from tests.waiting import until
from underlay.kernel import disk_image

pytestmark = [pytest.mark.emulation, pytest.mark.patient]

# The kernel writes data back by itself after 30 s, which is why a test crashes right after this.
WRITE = """
import os, sys
os.chdir(sys.argv[1])
for name in ("unsynced", "synced"):
    with open(name, "a") as file:
        print(sys.argv[2], end="", file=file, flush=True)
        if name == "synced":
            os.fsync(file.fileno())
"""


def spec_of(*programs, **keys):
    idle = {"devices": "cam1", "argv": ["sh", "-c", "echo found: $(ls); exec sleep 999"]}
    return {
        "architectures": ["unconfirmed"],
        "network": {"shape": "star", "birdhouses": 1},
        "program": [idle | {"ready": {"log": "found"}} | program for program in programs],
        **keys,
    }


def write(net, folder, text):
    net.exec("cam1", [sys.executable, "-c", WRITE, folder, text], check=True)


def contents(folder):
    return tuple((folder / name).read_text() for name in ("synced", "unsynced"))


def attached_images(folder):
    images = []
    for file in Path("/sys/block").glob("loop*/loop/backing_file"):
        with suppress(OSError):
            images.append(file.read_text())
    return [image for image in images if folder.name in image]


@pytest.fixture
def kept(tmp_path):
    if obstacle := disk_image.obstacle():
        skip_or_fail(f"disk images, but {obstacle}")
    folder = tmp_path / f"kept {os.getpid()}"
    yield folder
    until(lambda: not attached_images(folder))
    assert not list(folder.rglob("*.disk"))


def test_crashes_lose_only_unsynced_writes(kept):
    own, plain = kept / "devices/cam1/own", kept / "devices/cam1/plain"
    spec = spec_of({"name": "own"}, {"name": "plain", "lose_unsynced_writes": False})
    with birdhouse.live(spec, keep=kept) as net:
        with pytest.warns(birdhouse.FaultWarning, match="plain has no disk of its own"):
            assert net.fault("fail-disk", device="cam1").warning
        assert net.exec("cam1", ["touch", own / "new"]).returncode
        net.fault("restart", device="cam1")
        write(net, plain, "a")
        for written in ("a", "ab"):
            write(net, own, written[-1])
            assert contents(own) == (written, written[-1])
            net.fault("crash", device="cam1")
            assert contents(own) == (written, "")
            net.fault("restart", device="cam1")
        assert contents(plain) == ("a", "a")
        assert kept.parent.name not in Path("/proc/self/mounts").read_text()

        write(net, own, "c")
        net.fault("stop-service", device="cam1", service="own")
        net.fault("start-service", device="cam1", service="own")
        assert contents(own) == ("abc", "c")
        with (own / "synced").open():  # keeps the old file system alive
            net.fault("crash", device="cam1")
            assert contents(own) == ("abc", "")

        net.fault("lose-disk", device="cam1")
        net.fault("restart", device="cam1")
        net.fault("crash", device="cam1")
        assert not list(own.iterdir())

        net.fault("restart", device="cam1")
        write(net, own, "d")
        os.mkfifo(own / "pipe")
        with (own / "synced").open():
            net.stop()
    assert contents(own) == ("d", "d")
    assert (own / "pipe").is_fifo()


def test_a_power_cut_warns_of_programs_that_write_only_elsewhere(kept, tmp_path):
    def program(name, device, script, **keys):
        argv = ["sh", "-c", f"{script}; echo ready; sleep 999", str(tmp_path / name)]
        return {"name": name, "devices": device, "argv": argv, "ready": {"log": "ready"}, **keys}

    journal = 'exec 3>>"$0"; echo data >&3'
    spec = {
        "network": {"shape": "plain", "hosts": ["a", "b", "quiet"]},
        "program": [
            program("injected", "a", journal),
            program("scheduled", "b", journal),
            program("prints", "quiet", "exec 2>/dev/null"),
            program("locks", "quiet", 'exec 3>"$0"'),
            program("stores", "quiet", f"echo data >table; {journal}"),
            program("accepts", "quiet", journal, lose_unsynced_writes=False),
        ],
        # The crash repeats, so that it finds the file open however slowly the program starts.
        "fault": [{"kind": "crash", "device": "b", "at_s": 4, "for_s": 0.5, "every_s": 6}],
    }
    with birdhouse.live(spec, keep=kept) as net:
        assert not net.fault("crash", device="quiet").warning
        with pytest.warns(birdhouse.FaultWarning, match="writes to .*/injected, which is outside"):
            net.fault("empty-battery", device="a")
        until(lambda: net.status()["incomplete_power_cuts"])
        with pytest.warns(birdhouse.FaultWarning, match="writes to .*/scheduled, which is outside"):
            net.stop()


def test_a_killed_network_frees_its_disk_and_the_next_one_finds_the_data(kept):
    own, spec = kept / "devices/cam1/own", spec_of({"name": "own"})
    with birdhouse.live(spec, keep=kept) as net:
        write(net, own, "a")
        assert attached_images(kept)
        os.kill(int(net.id.partition("-")[0]), signal.SIGKILL)
        until(lambda: not attached_images(kept))
    with birdhouse.live(spec, keep=kept) as net:
        assert net.logs("cam1", "own") == "found:\nfound: synced unsynced\n"
        net.fault("crash", device="cam1")
    assert contents(own) == ("a", "a")


@pytest.mark.slow
def test_a_measured_run_loses_writes_only_on_request(kept):
    script = 'echo found; "$@"; exec sleep 999'
    writer = {"argv": ["sh", "-c", script, "sh", sys.executable, "-c", WRITE, "{dir}", "a"]}
    spec = spec_of(
        writer | {"name": "own", "lose_unsynced_writes": True},
        writer | {"name": "plain"},
        duration_s=12,
        warmup_s=0,
        deadline_s=1,
        fabric={"dilation": 1},
        fault=[{"kind": "crash", "device": "cam1", "at_s": 10}],
    )
    birdhouse.run(spec, fabric="mininet", out=kept)
    assert contents(kept / "devices/cam1/own") == ("a", "")
    assert contents(kept / "devices/cam1/plain") == ("a", "a")


def test_no_other_file_system_is_shut_down(tmp_path, monkeypatch):
    monkeypatch.setattr(disk_image, "fcntl", calls := Mock())
    monkeypatch.setattr(disk_image, "unmount", calls)
    with pytest.raises(OSError, match="is not mounted at"):
        disk_image.DiskImage(tmp_path / "image", tmp_path).shut_down()
    assert not calls.mock_calls
