"""`birdhouse serve` as real processes. The tests share one service, which an unprivileged user runs."""

import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from itertools import takewhile
from pathlib import Path

import msgspec
import psutil
import pytest

import birdhouse
from tests.gateway.service.served import descendants, served
from tests.launcher import BIRDHOUSE
from tests.ports import free_port
from tests.underlay.security.ports import IP, read_to_end
from tests.waiting import PATIENCE_S, until
from underlay.hosting.streams import Hello, framed
from underlay.hosting.supervisor import LOG_BYTES_MAX
from underlay.kernel.processes import Identity
from underlay.security.credentials import Credentials, Role

pytestmark = pytest.mark.integration

NOBODY = 65534
TLS_ALERT = b"\x15"
DROP_ROOT = f"""
import os, sys
from underlay.kernel.privileges import User, become
if os.geteuid() == 0:
    become(User({NOBODY}, {NOBODY}))
os.execvp(sys.argv[1], sys.argv[1:])
"""
AS_USER = (sys.executable, "-c", DROP_ROOT)
DROP_NOISE = (
    '\n[[gateway.route]]\nname = "quiet"\nkind = "noise"\nto = "drop"\n[[gateway.route]]\nto = "store"\n'
)


@pytest.fixture(scope="module")
def service():
    with tempfile.TemporaryDirectory() as home:
        if os.geteuid() == 0:
            os.chown(home, NOBODY, NOBODY)
        with served(Path(home, "my data"), command=(*AS_USER, *BIRDHOUSE)) as running:
            yield running


def as_user(*command):
    done = subprocess.run([*AS_USER, *command], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def readings(service, series):
    return json.loads(service.patiently(f"/api/v1/devices/{series}/observations"))["observations"]


@pytest.mark.needs("curl")
def test_printed_command_stores_a_reading_with_its_unix_time(service):
    (command,) = [line for line in service.said().splitlines() if "curl " in line]
    before_s = time.time()
    as_user("sh", "-c", f"{command} --noproxy '*' --fail --retry 20")
    reading = readings(service, "garden/temperature")[0]
    assert reading["payload"] == 21.5
    assert int(before_s) <= reading["t_event"] <= int(time.time()) + 1
    assert (service.folder / "data").stat().st_uid != 0


def test_a_log_has_no_token_but_a_command_that_prints_the_link(service):
    (command,) = [line for line in service.said().splitlines() if "#token=" in line]
    assert as_user("sh", "-c", command).strip() == service.link("read")
    assert [role for role in Role if service.token(role) in service.said()] == []


def test_a_terminal_shows_the_link_with_the_read_token(tmp_path):
    screen, terminal = os.openpty()
    command = [*BIRDHOUSE, "serve", "--dir", tmp_path / "data", "--replicas", "1", "--port", str(free_port())]
    with subprocess.Popen(command, stderr=terminal) as process, open(screen, encoding="utf-8") as lines:
        os.close(terminal)
        try:
            shown = "".join(takewhile(lambda line: "ready; " not in line, lines))
        finally:
            process.terminate()
            process.wait(PATIENCE_S)
    tokens = Credentials.load(tmp_path / "data/tokens").tokens
    assert f"/dashboard/#token={tokens[Role.READ]}\n" in shown
    assert [role for role in Role if tokens[role] in shown] == [Role.READ]


@pytest.mark.needs("coap-client-notls")
def test_accepts_coap_at_the_printed_url(service):
    url = f"{service.endpoints['coap']}/topics/birdhouse/pond/level?token={service.token('ingest')}"
    as_user("coap-client-notls", "-m", "post", "-e", "3", url)
    assert until(lambda: readings(service, "pond/level"))[0]["payload"] == 3


def test_runs_a_job(service):
    service.patiently("/api/v1/topics/birdhouse/cellar/temperature", b"12")
    assert "cellar" in as_user(*BIRDHOUSE, "job", "run", "hourly", "--dir", service.folder)
    job = birdhouse.Observations(device="cellar").key("device").aggregate(top=birdhouse.Max())
    assert birdhouse.query(job, service.folder).rows == [{"device": "cellar", "top": 12}]
    token = (service.folder / "tokens/admin.token").read_text().strip()
    sql = "select max(value) as top from readings where device = 'cellar'"
    assert birdhouse.query(sql, service.url, token=token).rows == [{"top": 12}]


def test_a_file_that_fails_in_a_task_is_invalid_input(service):
    path = service.folder.with_name("a.csv")
    path.write_text("time,temperature\n" + "1,1\n" * 200 + "x,1\n" * 101)
    command = ["job", "run", "hourly", "--executor", "birdhouse", "--input", path, "--dir", service.folder]
    done = subprocess.run([*BIRDHOUSE, *command], capture_output=True, text=True, check=False)
    assert (done.returncode, "a.csv line 202" in done.stderr) == (2, True), done.stderr


@pytest.mark.linux
def test_every_port_that_is_not_for_clients_refuses_plain_text(service):
    """Those ports need a certificate from the folder, even from the owner."""
    processes = psutil.Process(service.process.pid).children(recursive=True)
    sockets = [each for process in processes for each in process.net_connections()]
    assert {each.laddr.port for each in sockets if each.type == socket.SOCK_DGRAM} == {service.port("coap")}
    listening = {each.laddr for each in sockets if each.status == psutil.CONN_LISTEN}
    client_ports = range(service.port("http"), service.port("redis") + 3)
    node_ports = [
        endpoint for endpoint in listening if endpoint.ip != IP or endpoint.port not in client_ports
    ]
    assert node_ports
    for endpoint in node_ports:
        with socket.create_connection(endpoint, PATIENCE_S) as plain:
            plain.sendall(framed(msgspec.msgpack.encode(Hello(""))))
            assert read_to_end(plain)[:1] in (b"", TLS_ALERT), endpoint


def test_second_service_on_the_folder_is_refused(service):
    command = [*BIRDHOUSE, "serve", "--dir", service.folder]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    (error,) = done.stderr.splitlines()
    assert done.returncode == 2
    assert "is already served" in error


def test_restarts_killed_processes(service):
    service.patiently("/api/v1/topics/birdhouse/shed/light", b"7")
    for name in ("store2", "store1-gateway"):
        os.kill(service.pid(name), signal.SIGKILL)
    service.until("store2 starts again")
    service.until("store1-gateway starts again")
    assert readings(service, "shed/light")[0]["payload"] == 7


def test_logs_are_shown_and_bounded(service):
    log = service.folder / "data/store3/log"
    with log.open("ab", buffering=0) as file:
        file.write(b"x" * (LOG_BYTES_MAX + 1))
        until(lambda: log.stat().st_size < LOG_BYTES_MAX)
        file.write(b"a warning\n")
    service.until("store3: a warning")
    assert log.with_name("log.1").stat().st_size == LOG_BYTES_MAX


def test_ignores_an_invalid_edit_and_applies_a_valid_one(service):
    file, storage = service.folder / "cluster.toml", service.pid("store1")
    text = file.read_text()
    file.write_text(f"{text}\n[oops")
    service.until(f"the change is not applied: {file}: invalid TOML")
    file.write_text(text + DROP_NOISE)
    until(lambda: b"quiet" in service.patiently("/api/v1/routes"), 0.1)
    assert service.pid("store1") == storage


@pytest.mark.needs("mosquitto")
def test_sigkill_leaves_no_process_and_python_serves_the_same_data(tmp_path):
    with served(tmp_path / "data") as first:
        first.patiently("/api/v1/topics/birdhouse/shed/light", b"7")
        until(lambda: "mosquitto" in descendants(first.process.pid).values())
        children = [Identity.of(pid) for pid in descendants(first.process.pid)]
        before, port = readings(first, "shed/light"), first.port("http")
        first.process.kill()
        first.process.wait()
        until(lambda: not any(child.alive for child in children))
    script = """
import json, sys, birdhouse
birdhouse.serve(
    sys.argv[-1],
    say=lambda text: print(text, file=sys.stderr),
    ready=lambda urls: print(json.dumps(urls), flush=True),
)"""
    with served(first.folder, command=(sys.executable, "-c", script)) as second:
        assert second.port("http") == port
        assert readings(second, "shed/light") == before != []
    socket.create_server(("127.0.0.1", port)).close()
