"""Runs the manual's commands in a temporary folder, as a reader would type them."""

import os
import re
import shlex
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from tests.docs.manual import ROOT, Block, Command
from tests.private_network import private_network

TIMEOUT_S = 240.0


class Terminal(ExitStack):
    """A context manager that stops its background commands on exit."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder
        self.servers: list[subprocess.Popen[bytes]] = []
        self._shell = ["bash", "-c"]
        self._environment = {
            **os.environ,
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "COLUMNS": "160",
            "no_proxy": "*",
            "PYTEST_ADDOPTS": "-p no:cacheprovider",
        }

    def isolate(self) -> None:
        """Run all later commands in a network namespace of their own, where every port is free."""
        inside = self.enter_context(private_network())
        # Entering a mount namespace resets the working directory.
        self._shell = [*inside, "env", f"--chdir={self.folder}", *self._shell]

    def enter(self, block: Block) -> None:
        """Save the block if it names a file, or else run it in a notebook if it is Python."""
        if block.file:
            block.save(self.folder)
        elif block.language == "python":
            self.run(Command(shlex.join(["python", str(ROOT / "tests/docs/notebook.py"), block.text])))

    def run(self, command: Command) -> str:
        """Assert the command's status and output, and return the output.

        A server may still be starting or electing a leader, so a command against one waits for its result.
        """
        if command.line.endswith("&"):
            self.start(command.line.removesuffix("&"))
            return ""
        if command.line == "kill %1; wait":  # Each command has its own shell, which knows no earlier job.
            server = self.servers.pop(0)
            server.terminate()
            server.wait(TIMEOUT_S)
            return ""
        command = Command(self._adapt(command.line), tuple(map(self._adapt, command.output)), command.status)
        deadline_s = time.monotonic() + TIMEOUT_S
        while True:
            result = subprocess.run(
                [*self._shell, command.line],
                cwd=self.folder,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=TIMEOUT_S,
                check=False,
            )
            output = f"{result.stdout}\n{result.stderr}"
            if command.accepts(result.returncode, output):
                return output
            serving = self.servers and all(server.poll() is None for server in self.servers)
            if not serving or time.monotonic() > deadline_s:
                raise AssertionError(f"{command} exited with {result.returncode}:\n{output}")
            time.sleep(0.5)

    def start(self, line: str) -> subprocess.Popen[bytes]:
        server = subprocess.Popen(
            [*self._shell, f"exec {self._adapt(line)}"],
            cwd=self.folder,
            env=self._environment,
            stdin=subprocess.DEVNULL,
        )
        self.servers.append(server)
        self.callback(server.wait, TIMEOUT_S)
        self.callback(server.terminate)
        return server

    def _adapt(self, line: str) -> str:
        """Resolve the paths that are relative to the checkout. A test that needs sudo is root already."""
        line = line.removeprefix("sudo .venv/bin/")
        return re.sub(r"(?<= )(tests|examples|edge)/\S+", lambda path: shlex.quote(str(ROOT / path[0])), line)
