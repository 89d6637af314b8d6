"""Tests the Vagrantfile's machine in QEMU: provisioning, Mininet, the reports, and a service across a reboot.

Run it on Debian, as `python3 -m tools.vm.boot`. It uses sudo to install missing packages and to build the
image. Its files are in build/vm. See docs/start/virtual-machine.md#the-boot-test.
"""

import argparse
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from tools.vm import checks
from tools.vm.machine import MachineError, booted
from tools.vm.vagrantfile import read_settings

CHECKOUT = Path(__file__).resolve().parents[2]
BUILD = CHECKOUT / "build" / "vm"
IMAGE = BUILD / "image"
CONSOLE = BUILD / "console.log"
PACKAGES = ("debootstrap", "e2fsprogs", "openssh-client", "qemu-system-x86", "qemu-utils", "rsync", "vagrant")
STARTED_S = time.monotonic()


def main() -> None:
    argparse.ArgumentParser(prog="python3 -m tools.vm.boot", description=__doc__).parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that QEMU is stopped too
    try:
        install_packages()
        build_image()
        boot_and_check()
    except MachineError as error:
        sys.exit(f"vm: {error}\nvm: the machine's console and journal are in {CONSOLE}")
    except (OSError, subprocess.SubprocessError) as error:
        sys.exit(f"vm: {error}")
    except KeyboardInterrupt:
        sys.exit("vm: interrupted")
    announce("passed")


def boot_and_check() -> None:
    settings = read_settings(CHECKOUT)
    unit = checks.manual_unit(CHECKOUT)
    announce("booting")
    with booted(IMAGE, new_disk(), CONSOLE, settings) as machine:
        announce("copying the checkout")
        machine.copy(CHECKOUT, settings.folder, settings.rsync_options)
        announce("provisioning")
        for script in settings.provisioners:
            machine.run(f"sudo -H bash -c {shlex.quote(script)}")

        announce("comparing the architectures on Mininet")
        checks.compare_on_mininet(machine, settings)
        (BUILD / "report.html").write_text(checks.fetch_report(machine, settings))

        announce("starting the manual's systemd unit")
        checks.install_service(machine, settings, unit)
        checks.store_reading(machine, settings)
        checks.check_service(machine, settings)

        announce("rebooting")
        machine.reboot()
        checks.check_service(machine, settings)
        checks.fetch_report(machine, settings)


def install_packages() -> None:
    if shutil.which("dpkg-query") is None:
        sys.exit("vm: this test needs Debian")
    states = subprocess.check_output(
        ["dpkg-query", "-W", "-f", "${Package} ${db:Status-Status}\n"], text=True
    )
    missing = [package for package in PACKAGES if f"{package} installed" not in states.splitlines()]
    if missing:
        announce(f"installing {' '.join(missing)}")
        run_as_root(CHECKOUT / "tools/system_packages.sh", *missing)


def build_image() -> None:
    """Build the bare system, unless the same script has built it before."""
    script = CHECKOUT / "tools/vm/image.sh"
    built_by = IMAGE / script.name
    if built_by.exists() and built_by.read_bytes() == script.read_bytes():
        return
    announce("building a Debian 12 image")
    shutil.rmtree(IMAGE, ignore_errors=True)
    IMAGE.mkdir(parents=True)
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", IMAGE / "key"], check=True)
    run_as_root(script, IMAGE)
    shutil.copy(script, built_by)


def new_disk() -> Path:
    """Create a disk that holds only this run's changes, so that the image stays bare."""
    disk = BUILD / "disk.qcow2"
    subprocess.run(
        ["qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", IMAGE / "disk.raw", disk], check=True
    )
    return disk


def run_as_root(*command: str | Path) -> None:
    if os.geteuid() != 0:
        command = ("sudo", *command)
    subprocess.run(list(map(str, command)), check=True)


def announce(step: str) -> None:
    minutes, seconds = divmod(int(time.monotonic() - STARTED_S), 60)
    print(f"vm: [{minutes}:{seconds:02}] {step}", flush=True)


if __name__ == "__main__":
    main()
