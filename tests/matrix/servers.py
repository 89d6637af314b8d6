"""The servers that the cells of one seed share. Each starts when it is first needed."""

from contextlib import ExitStack
from functools import cached_property
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.gateway.service.served import Served, served
from tests.matrix.tables import EVENT_KIND
from tests.processes import OWNER
from tests.s3_server import s3_server

DISTINCT_EVENTS = f'\n[[gateway.source]]\ntopic = "birdhouse/+/{EVENT_KIND}"\nrepeats = "distinct"\n'


class Servers:
    def __init__(self, serve_options: tuple[str, ...]) -> None:
        self._serve_options = serve_options
        self._stack = ExitStack()
        self._root = Path(self._stack.enter_context(TemporaryDirectory(prefix="birdhouse-matrix-")))
        self._root.chmod(0o755)  # a service that root starts runs its jobs as the user nobody

    def close(self) -> None:
        self._stack.close()

    def print_logs(self) -> None:
        for log in sorted(self._root.glob("*.log")):
            print(f"end of {log.name}:", log.read_text()[-3000:])

    def folder(self, name: str) -> Path:
        folder = self._root / name
        folder.mkdir(exist_ok=True)
        folder.chmod(0o755)
        return folder

    @cached_property
    def service(self) -> Served:
        with served(self._root / "service") as first_start:
            settings = first_start.folder / "cluster.toml"
        settings.write_text(settings.read_text() + DISTINCT_EVENTS)
        return self._serve("service")

    @cached_property
    def second_service(self) -> Served:
        """Gets only what the first has exported."""
        return self._serve("second-service")

    @cached_property
    def put_in_s3(self):
        return self._start(s3_server(self.folder("s3")))

    @cached_property
    def service_with_s3(self) -> Served:
        _ = self.put_in_s3  # the service must inherit the AWS settings that name the local server
        return self._serve("service-with-s3")

    def _serve(self, name: str) -> Served:
        return self._start(served(self._root / name, *self._serve_options))

    def _start(self, server):
        with pytest.MonkeyPatch.context() as patch:
            patch.delenv(OWNER)  # otherwise the server would end if the current test fails
            return self._stack.enter_context(server)
