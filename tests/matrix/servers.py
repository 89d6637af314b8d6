"""The servers that the cells of one seed share. Each starts when it is first needed."""

from contextlib import ExitStack
from functools import cached_property
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from gateway.cluster.config import read_text
from gateway.cluster.folder import ensure_local, save_text
from gateway.cluster.text import with_value
from gateway.service.ports import chosen_ports
from tests.gateway.service.packing import blocks_in, eager_birdhouse, loose_keys
from tests.gateway.service.served import Served, served
from tests.matrix.tables import EVENT_KIND
from tests.ports import free_port
from tests.processes import OWNER, is_alive
from tests.s3_server import s3_server
from tests.waiting import until

DISTINCT_EVENTS = f'\n[[gateway.source]]\ntopic = "birdhouse/+/{EVENT_KIND}"\nrepeats = "distinct"\n'


class Servers:
    def __init__(self, packing: str) -> None:
        self._packing = packing
        self._is_first_half = False
        self._stack = ExitStack()
        self._root = Path(self._stack.enter_context(TemporaryDirectory(prefix="birdhouse-matrix-")))
        self._root.chmod(0o755)  # a service that root starts runs its jobs as the user nobody
        self._crash_file = self._root / "crash-while-packing"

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

    def begin_storing(self) -> None:
        """Call before a table goes to the store."""
        if self._packing == "halfway":
            self._is_first_half = True
            self._set_packing(pack=False)

    def halfway(self) -> None:
        """Call when a part of it is stored. The first call may turn packing on, and crash the packer."""
        if self._is_first_half:
            self._is_first_half = False
            self._crash_file.touch()
            self._set_packing(pack=True)

    def check_packing(self, service: Served) -> None:
        if self._packing != "off":
            until(lambda: not loose_keys(service.folder), 0.2)
        assert bool(blocks_in(service.folder)) == (self._packing != "off")

    @cached_property
    def service(self) -> Served:
        folder = self._root / "service"
        ensure_local(folder, **chosen_ports(free_port(), {}))
        save_text(folder, read_text(folder) + DISTINCT_EVENTS)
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
        if self._packing == "off":
            return self._start(served(self._root / name))
        return self._start(served(self._root / name, "--pack", command=eager_birdhouse(self._crash_file)))

    def _set_packing(self, *, pack: bool) -> None:
        folder, gateway = self.service.folder, self.service.pid("store1-gateway")
        save_text(folder, with_value(read_text(folder), "storage", "pack", pack))
        until(lambda: not is_alive(gateway) and not self._crash_file.exists())
        self.service.patiently("/readyz")

    def _start(self, server):
        with pytest.MonkeyPatch.context() as patch:
            patch.delenv(OWNER)  # otherwise the server would end if the current test fails
            return self._stack.enter_context(server)
