"""Machines as network namespaces on one bridge. Each has its own user, folder and clock.

The bridge is in the namespace of the first machine. Nothing connects it to the namespace of the test.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

from underlay.kernel.namespace import Namespace, end_processes

_FIRST_UID = 64_100
_AS_USER = """
import os, sys
from underlay.kernel.privileges import User, become
become(User(int(sys.argv[1]), int(sys.argv[1])))
os.execvp(sys.argv[2], sys.argv[2:])
"""
# The kernel has one time of day and one rate for all namespaces, so the skew is applied inside Python.
_SKEW = """
import time
from functools import partial
from underlay.kernel.dilation import dilate, monotonic
time.time = partial(lambda real: real() + {0}, time.time)
dilate(1 / {1})
time.monotonic = monotonic
"""


class Machine:
    """The machine 10.0.0.`number`. `clock` is an offset in seconds and a rate."""

    def __init__(
        self, folder: Path, number: int, bridge: Machine | None = None, clock: tuple[float, float] = (0, 1)
    ) -> None:
        self.ip, self.uid = f"10.0.0.{number}", _FIRST_UID + number
        self.home, self.log = folder / self.ip, folder / f"{self.ip}.log"
        self.home.mkdir(mode=0o700)
        os.chown(self.home, self.uid, self.uid)
        self.namespace = Namespace.open()
        (self.home / "sitecustomize.py").write_text(_SKEW.format(*clock))
        self._service: subprocess.Popen | None = None
        self._command = ""
        if bridge is None:
            self.as_root("ip link add eth0 address 02:00:00:00:00:01 type bridge")
        else:
            ours = f"/proc/{os.getpid()}/fd/{self.namespace.fd}"
            bridge.as_root(f"ip link add port{number} up master eth0 type veth peer name eth0 netns {ours}")
        self.as_root(f"ip address add {self.ip}/24 dev eth0")
        self.as_root("ip link set eth0 up")

    def as_root(self, line: str) -> str:
        with self.namespace.inside():
            return subprocess.check_output(line.split(), text=True)

    def run(self, line: str) -> str:
        """Run a shell command as the machine's user. It must succeed."""
        process = self._spawn(line, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        output, errors = process.communicate()
        assert process.returncode == 0, f"{line}\n{output}{errors}"
        return output

    def receive(self, folder: Path) -> None:
        """Copy a folder like rsync, which renames each finished file into place."""
        for source in (folder, *sorted(folder.rglob("*"))):
            target = self.home / "birdhouse-data" / source.relative_to(folder)
            if source.is_dir():
                target.mkdir(mode=0o700, exist_ok=True)
                os.chown(target, self.uid, self.uid)
            else:
                os.chown(shutil.copy(source, self.home / "part"), self.uid, self.uid)
                (self.home / "part").replace(target)

    def start(self, command: str = "") -> None:
        """Start the service, by default with the previous command."""
        self._command = command or self._command
        with self.log.open("ab") as log:
            self._service = self._spawn(f"exec {self._command}", stdout=log, stderr=log)

    @property
    def pid(self) -> int:
        assert self._service.poll() is None, f"the service on {self.ip} has ended"
        return self._service.pid

    def stop(self) -> int:
        self._service.terminate()
        return self._service.wait()

    def kill(self) -> None:
        """Kill all processes of the machine."""
        assert not end_processes([self.namespace], timeout_s=60)
        if self._service is not None:
            self._service.wait()

    def destroy(self) -> None:
        self.as_root("ip link delete eth0")
        self.kill()
        shutil.rmtree(self.home)

    def cut(self, other: Machine) -> None:
        """Lose all packets to `other` silently, by sending them to an Ethernet address that nobody has."""
        self.as_root(f"ip neighbour replace {other.ip} lladdr 02:00:00:00:00:ff dev eth0")

    def heal(self) -> None:
        self.as_root("ip neighbour flush dev eth0 nud all")

    def close(self) -> None:
        self.kill()
        self.namespace.close()
        if self.log.exists():
            print(f"--- {self.ip}\n{self.log.read_text()}")

    def _spawn(self, line: str, **options) -> subprocess.Popen:
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        settings = [f"PATH={path}", f"HOME={self.home}", f"TMPDIR={self.home}", f"PYTHONPATH={self.home}"]
        command = [sys.executable, "-c", _AS_USER, str(self.uid), "env", *settings, "sh", "-c", line]
        with self.namespace.inside():
            return subprocess.Popen(command, cwd=self.home, start_new_session=True, **options)
