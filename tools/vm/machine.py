"""Drives a machine with the real Vagrant and libvirt. It knows nothing about Birdhouse."""

import os
import shlex
import subprocess
import time
from collections.abc import Callable
from http.client import HTTPException
from pathlib import Path
from typing import TypeVar

WAIT_S = 600
COMMAND_TIMEOUT_S = 7200

Result = TypeVar("Result")


class MachineError(Exception):
    """The machine did not do what was expected."""


class Machine:
    """The machine of tools/vm/Vagrantfile. Its box and state are in `folder`, apart from the user's own."""

    def __init__(self, checkout: Path, folder: Path) -> None:
        self._ssh_config = folder / "ssh_config"
        self.environment = os.environ | {
            "VAGRANT_CWD": str(checkout),
            "VAGRANT_VAGRANTFILE": "tools/vm/Vagrantfile",
            "VAGRANT_HOME": str(folder / "home"),
            "VAGRANT_DOTFILE_PATH": str(folder / "state"),
            "VAGRANT_DEFAULT_PROVIDER": "libvirt",
            "VAGRANT_CHECKPOINT_DISABLE": "1",
        }

    def up(self) -> None:
        """Boot the machine. A new one is also provisioned."""
        self.vagrant("up", "--no-destroy-on-error")
        self._ssh_config.write_bytes(subprocess.check_output(["vagrant", "ssh-config"], env=self.environment))

    def vagrant(self, *arguments: str) -> None:
        subprocess.run(["vagrant", *arguments], env=self.environment, timeout=COMMAND_TIMEOUT_S, check=True)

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

    def _command(self, script: str) -> list[str]:
        # Like `vagrant ssh -c`, which takes seconds to start.
        shell = shlex.join(["bash", "--login", "-c", f"set -e; {script}"])
        return ["ssh", "-F", str(self._ssh_config), "default", shell]


def wait_for(what: str, attempt: Callable[[], Result]) -> Result:
    """Repeat a request until it succeeds, and return its result."""
    deadline = time.monotonic() + WAIT_S
    while True:
        try:
            return attempt()
        except (OSError, HTTPException) as error:
            if time.monotonic() > deadline:
                raise MachineError(f"waited {WAIT_S} s for {what}: {error}") from error
        time.sleep(3)
