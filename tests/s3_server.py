"""A real S3 server on the loopback interface: SeaweedFS, which `tools/setup.sh dev` installs."""

import json
import os
import shutil
import socket
import socketserver
import subprocess
import threading
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from select import select
from urllib.parse import urlsplit

import httpx
import pytest

from tests.needs import skip_or_fail
from tests.waiting import until

KEY_ID, SECRET = "test-key-id", "test-secret"


def use_only(patch: pytest.MonkeyPatch, port: int):
    """Replace all AWS settings, so that requests can reach only this port on loopback."""
    settings = {
        "AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_ACCESS_KEY_ID": KEY_ID,
        "AWS_SECRET_ACCESS_KEY": SECRET,
        **dict.fromkeys(("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "BOTO_CONFIG"), os.devnull),
        "no_proxy": "127.0.0.1",
    }
    for name in [name for name in os.environ if name.startswith(("AWS_", "FSSPEC_"))]:
        patch.delenv(name)
    for name, value in settings.items():
        patch.setenv(name, value)


@contextmanager
def s3_server(folder: Path):
    """Start a server and point all AWS settings of this process and its children at it.

    Yields a function that stores up to 4 MB under `bucket/key`. It writes to the server's metadata store,
    because a write through S3 needs a volume, which SeaweedFS 4.18 refuses in its first 15 s.
    """
    weed = shutil.which(Path(__file__).parents[1] / ".venv/seaweedfs/bin/weed") or shutil.which("weed")
    if not weed:
        if not shutil.which("micromamba"):
            pytest.skip("needs SeaweedFS, and there is no micromamba to install it")
        skip_or_fail("SeaweedFS (`make dev` installs it)")
    user = {"name": "test", "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}], "actions": ["Admin"]}
    (folder / "users.json").write_text(json.dumps({"identities": [user]}))
    with ExitStack() as held:
        ports = {
            f"{service}.{port}": held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
            for service in ("master", "volume", "filer", "s3")
            for port in ("port", "port.grpc")
        }
    flags = ports | {
        "ip": "127.0.0.1",
        "ip.bind": "127.0.0.1",
        "master.telemetry": "false",
        "master.peers": "none",  # no election to wait for
        "filer.saveToFilerLimit": 4 << 20,
        "dir": ".",
        "filer.localSocket": "filer.sock",
        "s3.localSocket": "s3.sock",
        "s3.config": "users.json",
        "s3.port.iceberg": 0,
    }
    command = [weed, "-logtostderr", "server", "-s3", *(f"-{name}={value}" for name, value in flags.items())]
    with pytest.MonkeyPatch.context() as patch, (folder / "log").open("w") as log:
        use_only(patch, ports["s3.port"])
        server = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)
        try:

            def listens():
                assert server.poll() is None, (folder / "log").read_text()
                with socket.socket() as probe:
                    return probe.connect_ex(("127.0.0.1", ports["s3.port"])) == 0

            until(listens)
            with httpx.Client(trust_env=False, timeout=None) as client:
                filer = f"http://127.0.0.1:{ports['filer.port']}/buckets"
                yield lambda key, data: client.post(f"{filer}/{key}", files={"file": data}).raise_for_status()
        finally:
            server.kill()
            server.wait()
            for port in ports.values():
                for left in Path("/tmp").glob(f"seaweedfs-*-{port}.sock"):  # no flag moves these
                    left.unlink()


class Meter(socketserver.ThreadingTCPServer):
    """A proxy at `url` for the running `s3_server`, which counts the bytes of its answers."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.fetched_bytes = 0
        self._port = urlsplit(os.environ["AWS_ENDPOINT_URL"]).port
        self._lock = threading.Lock()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def server_close(self):
        self.shutdown()
        super().server_close()

    def finish_request(self, client, _):
        with suppress(OSError), socket.create_connection(("127.0.0.1", self._port)) as server:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                (sender, *_), _, _ = select([client, server], [], [])
                data = sender.recv(1 << 20)
                if not data:
                    return
                if sender is client:
                    server.sendall(data)
                    continue
                with self._lock:
                    self.fetched_bytes += len(data)
                client.sendall(data)
