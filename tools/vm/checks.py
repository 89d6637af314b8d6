"""Follows the manual in a provisioned machine: a comparison on Mininet, and `birdhouse serve` at boot."""

import json
import re
import ssl
import urllib.request
from pathlib import Path

from tools.vm.machine import Machine, MachineError, wait_for

FOLDER = "/vagrant"
REPORTS_PORT = 8000
HTTP_PORT = 8080
READING = "41.5"
SERVICE = "birdhouse@barn"

SPEC = """\
duration_s = 12
warmup_s = 3
deadline_s = 3
architectures = ["star", "caching", "gossip"]
network = { shape = "grid", birdhouses = 2, relays = 1 }
sensor = [{ kind = "temperature", period_s = 1 }]
expect = { delivery_ratio = "> 0.5", verdict = "!= broken" }
"""


def check_features(machine: Machine) -> None:
    """Check that a processor without AVX costs only what needs DuckDB."""
    report = json.loads(machine.output(f"{FOLDER}/.venv/bin/birdhouse doctor --json || true"))
    problems = {feature["name"]: feature["problem"] for feature in report["features"] if not feature["works"]}
    if list(problems) != ["SQL and Parquet"] or "AVX2" not in problems["SQL and Parquet"]:
        raise MachineError(f"expected that only SQL and Parquet fail, for lack of AVX2, but got {problems}")


def compare_on_mininet(machine: Machine) -> None:
    """Run the command of `make demo` on a small spec.

    An emulated processor is too slow for accurate delays, so a late run is accepted if it delivers readings.
    Without dilation, gossip can saturate that processor and deliver nothing.
    """
    machine.run("cat >~/small.toml", stdin=SPEC)
    machine.run(f"""
        cd {FOLDER}
        sudo .venv/bin/birdhouse compare ~/small.toml --fabric mininet --no-repeat-late \
            --dilation 8 --out runs/small
    """)


def fetch_report(machine: Machine) -> str:
    """Return the comparison's report, as a browser on the host gets it."""
    url = f"http://127.0.0.1:{REPORTS_PORT}/small/report.html"
    report = wait_for("the report", lambda: fetch(urllib.request.Request(url)))
    if report.strip() != machine.output(f"cat {FOLDER}/runs/small/report.html"):
        raise MachineError(f"{url} differs from the report in the machine")
    return report


def manual_unit(checkout: Path) -> str:
    """Return the systemd unit that the manual prints."""
    page = (checkout / "docs/data/cluster.md").read_text()
    match = re.search(r"```text file=birdhouse@\.service\n(.*?)```", page, re.DOTALL)
    if match is None:
        raise MachineError("docs/data/cluster.md has no block with file=birdhouse@.service")
    return match[1]


def install_service(machine: Machine, unit: str) -> None:
    """Create a cluster of one host and what the unit expects, and start the unit."""
    machine.run("sudo tee /etc/systemd/system/birdhouse@.service >/dev/null", stdin=unit)
    machine.run(f"""
        chmod -R a+rX {FOLDER}
        sudo ln -s {FOLDER}/.venv /opt/birdhouse
        /opt/birdhouse/bin/birdhouse cluster init --pack farm barn=127.0.0.1
        sudo useradd --system birdhouse
        sudo cp -rp farm/barn /var/lib/birdhouse
        sudo chown -R birdhouse: /var/lib/birdhouse
        sudo systemctl enable --now {SERVICE}
    """)


def store_reading(machine: Machine) -> None:
    """Send a reading from the host."""
    call_gateway(machine, "/api/v1/topics/birdhouse/pond/level", READING.encode())


def check_service(machine: Machine) -> None:
    """Check that the service has the reading once and needed no restart, and that no unit failed."""
    table = call_gateway(machine, "/api/v1/devices/pond/level/observations?format=csv")
    values = [row.split(",")[-1] for row in table.splitlines() if row.startswith("pond,")]
    if values != [READING]:
        raise MachineError(f"expected one reading of {READING}, but the service has:\n{table}")
    restarts = machine.output(f"systemctl show --value --property NRestarts {SERVICE}")
    if restarts != "0":
        raise MachineError(f"systemd restarted {SERVICE} {restarts} times")
    failed = machine.output("systemctl --failed --no-legend")
    if failed:
        raise MachineError(f"units have failed:\n{failed}")


def call_gateway(machine: Machine, path: str, body: bytes | None = None) -> str:
    """Wait until the service is ready, then send one request through the forwarded port."""
    origin = f"https://127.0.0.1:{HTTP_PORT}"
    tls = ssl.create_default_context(cadata=machine.output("cat farm/ca.pem"))
    headers = {"Authorization": f"Bearer {machine.output('cat farm/tokens/admin.token')}"}
    wait_for(SERVICE, lambda: fetch(urllib.request.Request(f"{origin}/readyz", None, headers), tls))
    return fetch(urllib.request.Request(origin + path, body, headers), tls)


def fetch(request: urllib.request.Request, tls: ssl.SSLContext | None = None) -> str:
    """Return the body of a successful response. The host's proxy is not used."""
    opener = urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls)
    )
    with opener.open(request, timeout=60) as response:
        body: bytes = response.read()
    return body.decode()
