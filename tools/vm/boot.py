"""Tests `vagrant up` with libvirt: provisioning, Mininet, the reports, and a service across a reboot.

Run it as `python3 -m tools.vm.boot`. It uses sudo to build the box. Its files are in build/vm.
See CONTRIBUTING.md#the-boot-test.
"""

import argparse
import shutil
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

from tools.vm import checks
from tools.vm.machine import Machine, MachineError

CHECKOUT = Path(__file__).resolve().parents[2]
BUILD = CHECKOUT / "build" / "vm"
STARTED_S = time.monotonic()


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 -m tools.vm.boot", description=__doc__)
    parser.add_argument("--keep", action="store_true", help="leave the machine running until the next test")
    keep = parser.parse_args().keep
    if shutil.which("vagrant") is None:
        sys.exit("vm: this test needs Vagrant and libvirt; see docs/start/virtual-machine.md")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the machine is destroyed too
    machine = Machine(CHECKOUT, BUILD)
    try:
        machine.vagrant("destroy", "--force")  # what an earlier test left
        require_free_ports()
        build_box(machine)
        try:
            boot_and_check(machine)
        finally:
            if not keep:
                machine.vagrant("destroy", "--force")
    except (MachineError, OSError, subprocess.SubprocessError) as error:
        sys.exit(f"vm: {error}")
    except KeyboardInterrupt:
        sys.exit("vm: interrupted")
    announce("passed")


def boot_and_check(machine: Machine) -> None:
    unit = checks.manual_unit(CHECKOUT)
    announce("booting and provisioning")
    machine.up()

    announce("comparing the architectures on Mininet")
    checks.compare_on_mininet(machine)
    (BUILD / "report.html").write_text(checks.fetch_report(machine))

    announce("starting the manual's systemd unit")
    checks.install_service(machine, unit)
    checks.store_reading(machine)
    checks.check_service(machine)

    announce("rebooting")
    machine.vagrant("halt")
    machine.up()
    checks.check_service(machine)
    checks.fetch_report(machine)

    announce("trying the features")
    checks.check_features(machine)


def require_free_ports() -> None:
    """Vagrant does not report a port that libvirt cannot forward. The checks would reach another server."""
    for port in (checks.REPORTS_PORT, checks.HTTP_PORT):
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError as error:
            raise MachineError(f"this test needs port {port} of 127.0.0.1, which is in use") from error


def build_box(machine: Machine) -> None:
    """Build the box, unless the same scripts have built it before."""
    folder = CHECKOUT / "tools/vm"
    scripts = (folder / "box.sh").read_bytes() + (folder / "image.sh").read_bytes()
    built_by = BUILD / "home/built_by"
    if built_by.exists() and built_by.read_bytes() == scripts:
        return
    announce("building the box")
    subprocess.run([folder / "box.sh"], env=machine.environment, check=True)
    built_by.write_bytes(scripts)


def announce(step: str) -> None:
    minutes, seconds = divmod(int(time.monotonic() - STARTED_S), 60)
    print(f"vm: [{minutes}:{seconds:02}] {step}", flush=True)


if __name__ == "__main__":
    main()
