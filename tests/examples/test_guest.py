"""The Linux guest of examples/guest runs as a program of its device."""

import shutil
import subprocess

import pytest

import birdhouse
from tests.docs.manual import ROOT
from tests.needs import skip_or_fail

APT_FAILED = 100
BOOT_TIMEOUT_S = 180


@pytest.fixture
def example(tmp_path):
    """A copy of the example, with its guest built. That downloads the kernel, unless the checkout has it."""
    folder = shutil.copytree(ROOT / "examples/guest", tmp_path / "guest")
    build = subprocess.run(["sh", folder / "build.sh"], check=False)
    if build.returncode == APT_FAILED:
        skip_or_fail("to download Debian's kernel with apt")
    build.check_returncode()
    return folder


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.timeout(600)
@pytest.mark.needs("apt-cache")
@pytest.mark.needs("busybox")
@pytest.mark.needs("dnsmasq")
@pytest.mark.needs("mosquitto_pub")
@pytest.mark.needs("nft")
@pytest.mark.needs("qemu-system-x86_64")
def test_the_guest_publishes_and_boots_again_after_a_crash(example):
    with birdhouse.live(example / "guest.toml") as net:

        def counts():
            return [reading.payload for reading in net.observations("pond")]

        def state():
            return net.status()["devices"]["cam1"]["services"]["guest"]["state"]

        net.wait_for(lambda: 2 in counts(), timeout_s=BOOT_TIMEOUT_S, what="the guest's second reading")

        net.fault("crash", device="cam1")
        net.wait_for(lambda: state() == "stopped")
        net.fault("restart", device="cam1")

        # The guest counts in its memory, so only a new boot can send a 1 after a 2.
        net.wait_for(
            lambda: 1 in counts()[counts().index(2) :], timeout_s=BOOT_TIMEOUT_S, what="a count from 1 again"
        )
