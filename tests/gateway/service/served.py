"""Runs `birdhouse serve` as a real process, on free ports of the loopback interface."""

from __future__ import annotations

import json
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.launcher import BIRDHOUSE
from tests.ports import free_port
from tests.processes import is_alive
from tests.waiting import PATIENCE_S, until


def descendants(pid: int) -> dict[int, str]:
    """The names of the processes below this one, by id."""
    names = {}
    with suppress(OSError):
        for child in map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()):
            with suppress(OSError):  # A child that has just ended must not hide the later ones.
                names[child] = Path(f"/proc/{child}/comm").read_text().strip()
            names |= descendants(child)
    return names


class Served:
    """A started `birdhouse serve`. At the end of a `with` block, SIGTERM must stop it cleanly."""

    def __init__(self, folder: Path, *options: str | Path, command=BIRDHOUSE) -> None:
        self.folder = folder
        self._output, self._log = folder.with_suffix(".json"), folder.with_suffix(".log")
        if not (folder / "cluster.toml").exists():
            options = ("--port", str(free_port()), *options)
        with self._output.open("wb") as output, self._log.open("wb") as log:
            self.process = subprocess.Popen(
                [*command, "serve", "--json", "--dir", folder, *options], stdout=output, stderr=log
            )

    def __enter__(self) -> Served:
        return self

    def __exit__(self, failure, *_) -> None:
        if failure:
            print(self.said())
        if self.process.returncode is None:
            self.process.terminate()
            assert self.process.wait(PATIENCE_S) == 0, self.said()

    @property
    def endpoints(self) -> dict[str, str]:
        """The URLs by protocol. Waits until the service is ready."""
        self.until("ready; ")
        return json.loads(until(self._output.read_text))

    @property
    def url(self) -> str:
        return self.endpoints["http"]

    def port(self, protocol: str) -> int:
        return int(self.endpoints[protocol].rpartition(":")[2])

    def token(self, role: str = "admin") -> str:
        return (self.folder / f"tokens/{role}.token").read_text().strip()

    def bearer(self, role: str = "admin") -> dict[str, str]:
        """The header of an HTTP request."""
        return {"Authorization": f"Bearer {self.token(role)}"}

    def login(self, role: str = "admin") -> tuple[str, ...]:
        """The options of `mosquitto_pub` and `mosquitto_sub`."""
        return "-u", "anybody", "-P", self.token(role)

    def link(self, role: str = "admin") -> str:
        """The address that logs a browser in."""
        return f"{self.url}/dashboard/#token={self.token(role)}"

    def kill(self) -> None:
        """Send SIGKILL, and wait until all its processes have ended with it."""
        below = descendants(self.process.pid)
        self.process.kill()
        self.process.wait()
        until(lambda: not any(map(is_alive, below)))

    def said(self) -> str:
        return self._log.read_text()

    def until(self, words: str) -> None:
        """Wait until its output has these words."""
        until(lambda: words in self.said() or self.process.poll() is not None)
        assert words in self.said(), self.said()

    def pid(self, name: str) -> int:
        """The process of a device, such as `store2` or `store1-gateway`, or of `mosquitto`."""
        below = descendants(self.process.pid)
        return next(pid for pid, shown in below.items() if shown in (name, f"bh-{name}"[:15]))

    def request(self, path: str, body: bytes | None = None) -> bytes:
        """GET, or POST the body, with the admin token. Raises OSError unless it succeeds."""
        request = urllib.request.Request(self.url + path, body, self.bearer())
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(request, timeout=PATIENCE_S) as response:
                return response.read()
        except urllib.request.HTTPError as error:
            with error:
                raise OSError(f"{error.code} {error.read().decode()}") from None

    def patiently(self, path: str, body: bytes | None = None) -> bytes:
        """Repeat a request until it succeeds, as a client does during an election."""

        def attempt():
            with suppress(OSError):
                return [self.request(path, body)]

        return until(attempt, 0.1)[0]


@contextmanager
def served(folder: Path, *options: str | Path, command=BIRDHOUSE) -> Iterator[Served]:
    """A service that is ready."""
    with Served(folder, *options, command=command) as service:
        service.until("ready; ")
        yield service
