"""Runs the image of `image.sh` in QEMU, and commands in it over SSH. It knows nothing about Birdhouse.

QEMU's user networking behaves like VirtualBox's NAT: a forwarded connection comes from 10.0.2.2, and cannot
reach the machine's 127.0.0.1. So the machine needs the same relays.
"""

import os
import shlex
import socket
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from http.client import HTTPException
from pathlib import Path
from typing import TypeVar

from tools.vm.vagrantfile import Settings

SSH_PORT = 22
LOGIN = "vagrant@127.0.0.1"
WAIT_S = 600
COMMAND_TIMEOUT_S = 7200
KERNEL_OPTIONS = (
    "root=/dev/vda",
    "console=ttyS0",
    "systemd.journald.forward_to_console=1",
    "systemd.show_status=0",
    # An emulated processor on a busy host is very slow.
    "mitigations=off",
    f"systemd.default_timeout_start_sec={WAIT_S}",
)

Result = TypeVar("Result")


class MachineError(Exception):
    """The machine did not do what was expected."""


class Machine:
    """A running machine. `host_ports` has the port of 127.0.0.1 for each of its forwarded ports."""

    def __init__(self, qemu: subprocess.Popen[bytes], key: Path, host_ports: dict[int, int]) -> None:
        self.host_ports = host_ports
        self._qemu = qemu
        self._ssh = [
            "ssh", "-F", "none", "-i", str(key), "-p", str(host_ports[SSH_PORT]),
            "-oIdentitiesOnly=yes", "-oBatchMode=yes", "-oConnectTimeout=30", "-oLogLevel=ERROR",
            "-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null",
        ]  # fmt: skip

    def run(self, script: str, stdin: str = "") -> None:
        """Run shell commands as the user vagrant and show their output. The first failure raises an error."""
        done = subprocess.run(
            self._command(script), input=stdin, text=True, timeout=COMMAND_TIMEOUT_S, check=False
        )
        if done.returncode:
            raise MachineError(f"exit status {done.returncode} from: {script}")

    def output(self, script: str) -> str:
        """Run shell commands like `run`, but return their output."""
        done = subprocess.run(
            self._command(script), input="", capture_output=True, text=True, timeout=WAIT_S, check=False
        )
        if done.returncode:
            raise MachineError(f"exit status {done.returncode} from: {script}\n{done.stdout}{done.stderr}")
        return done.stdout.strip()

    def copy(self, source: Path, target: str, rsync_options: list[str]) -> None:
        """Copy a folder into the machine, for the user vagrant."""
        self.run(f"sudo install -d -o vagrant -g vagrant {target}")
        rsync = ["rsync", *rsync_options, "--no-owner", "--no-group", "--rsh", shlex.join(self._ssh)]
        subprocess.run([*rsync, f"{source}/", f"{LOGIN}:{target}"], check=True)

    def reboot(self) -> None:
        """Reboot in good order, and wait until SSH answers again."""
        self.run("sudo touch /run/before-reboot")
        self.run("sudo systemd-run --quiet --on-active=2 systemctl reboot")  # lets this connection end first
        self.wait_for("the reboot", lambda: self.output("test ! -e /run/before-reboot"))

    def wait_for(self, what: str, attempt: Callable[[], Result]) -> Result:
        """Repeat a command or request until it succeeds, and return its result."""
        deadline = time.monotonic() + WAIT_S
        while self._qemu.poll() is None:
            try:
                return attempt()
            except (MachineError, OSError, HTTPException) as error:
                if time.monotonic() > deadline:
                    raise MachineError(f"waited {WAIT_S} s for {what}: {error}") from error
            time.sleep(3)
        raise MachineError(f"QEMU exited while waiting for {what}")

    def _command(self, script: str) -> list[str]:
        # `vagrant ssh -c` also uses a login shell.
        return [*self._ssh, LOGIN, shlex.join(["bash", "--login", "-c", f"set -e; {script}"])]


@contextmanager
def booted(image: Path, disk: Path, console: Path, settings: Settings) -> Iterator[Machine]:
    """Boot a qcow2 disk with the kernel in the folder `image`, and switch the machine off afterwards."""
    host_ports = free_host_ports(settings.tcp_ports.values())  # Vagrant itself adds SSH
    forwards = ",".join(f"hostfwd=tcp:127.0.0.1:{host}-:{guest}" for guest, host in host_ports.items())
    if has_kvm():
        processor = ["-accel", "kvm", "-cpu", "host"]
    else:
        processor = ["-accel", "tcg", "-cpu", "max"]  # DuckDB's wheel needs AVX
    command = [
        "qemu-system-x86_64", *processor, "-smp", str(settings.cpus), "-m", str(settings.memory_mb),
        "-nodefaults", "-no-user-config", "-display", "none", "-serial", f"file:{console}",
        "-kernel", str(image / "vmlinuz"), "-initrd", str(image / "initrd.img"),
        "-append", " ".join(KERNEL_OPTIONS),
        "-drive", f"file={disk},format=qcow2,if=virtio,cache=unsafe", "-device", "virtio-rng-pci",
        "-nic", f"user,model=virtio-net-pci,ipv6=off,{forwards}",
    ]  # fmt: skip
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as qemu:
        try:
            machine = Machine(qemu, image / "key", host_ports)
            machine.wait_for("SSH", lambda: machine.output("true"))
            yield machine
        finally:
            qemu.terminate()


def has_kvm() -> bool:
    """Whether an x86 processor can run the machine itself.

    A virtual machine may offer /dev/kvm without the processor's support. Debian did not boot there.
    """
    flags = Path("/proc/cpuinfo").read_text().split()
    return ("vmx" in flags or "svm" in flags) and os.access("/dev/kvm", os.R_OK | os.W_OK)


def free_host_ports(guest_ports: Iterable[int]) -> dict[int, int]:
    """Choose a different free port of 127.0.0.1 for each port of the machine."""
    with ExitStack() as listeners:
        return {
            port: listeners.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
            for port in guest_ports
        }
