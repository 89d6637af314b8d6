"""Records the folders of `birdhouse serve`, and reads what their owner can read.

The services run in a network namespace, so that the folders are served with the ports that they name.
"""

import json
import shutil
import tempfile
import tomllib
from pathlib import Path

import tomli_w

from tests.compat.credentials import remove_secrets
from tests.compat.interface import INPUTS
from tests.docs.manual import ROOT, Command
from tests.docs.terminal import Terminal

API = "http://127.0.0.1:8080/api/v1"
HOSTS = {"barn": "127.0.0.1", "house": "127.0.0.2", "shed": "127.0.0.3"}
IMPORTS = {"history.csv --schema schema.toml": 120, "visits.csv --shape events --kind visit": 6}
"""The arguments of each import, and its number of observations."""
RETENTION = {"keep_days": 10_000, "keep_bytes": 10_000_000}
"""The data is within these limits. `visits.csv` is older, but the days count from when it was stored."""


class Owner(Terminal):
    """The terminal of a service's owner. The commands address the folder `birdhouse-data`."""

    def output(self, line):
        self.run(Command(f"{line} > output"))
        return (self.folder / "output").read_text(encoding="utf-8")

    def serve(self, options="", program="birdhouse"):
        """Start a single-machine service or all machines of the cluster, and wait until they are ready."""
        self.isolate()
        addresses = ["127.0.0.1"]
        if (self.folder / "barn").exists():
            addresses = HOSTS.values()
            for host in HOSTS:
                self.start(f"birdhouse serve --host {host} --dir {host}")
        else:
            self.start(f"{program} serve {options}")
        for address in addresses:
            self.output(f"curl -sf http://{address}:8080/readyz")
        self._log_in()

    def _log_in(self):
        """Let curl and redis-cli send the admin token. A command's own `Authorization` header wins."""
        token = (self.folder / "birdhouse-data/tokens/admin.token").read_text().strip()
        home = self.enter_context(tempfile.TemporaryDirectory())
        Path(home, ".curlrc").write_text(f"oauth2-bearer = {token}\n")
        self._environment |= {"CURL_HOME": home, "REDISCLI_AUTH": token}

    def redis_keys(self):
        """The keys of the observations, as a Redis client finds them."""
        nodes = [line.split()[1] for line in self.output("redis-cli CLUSTER NODES").strip().splitlines()]
        keys = set()
        for node in nodes:
            address = node.partition("@")[0]
            keys.update(self.output(f"redis-cli -u redis://{address} --scan --pattern 'obs:*'").split())
        return sorted(keys)

    def answers(self):
        """The stored data, as jobs, HTTP and Redis return it."""
        keys = self.redis_keys()
        answers = {
            "keys": keys,
            "hourly": self.output("birdhouse job run hourly --format csv"),
            "events": self.output("birdhouse job run count --set kind=visit --set by=species --format csv"),
        }
        for series in ("pond/temperature", "feeder/visit", "nest/level"):
            url = f"{API}/devices/{series}/observations"
            key = next(key for key in keys if series.partition("/")[0] in key)
            answers[series] = {
                "json": json.loads(self.output(f"curl -sf {url}"))["observations"],
                "csv": self.output(f"curl -sf '{url}?format=csv'"),
                "object": self.output(f"curl -sfg '{API}/objects/{key}' -o object && base64 object"),
                "redis": self.output(f"redis-cli -c --no-raw GET '{key}' | tail -n 1"),
            }
        self.output(f"curl -sf {API}/devices/nest/photograph/latest.jpg | cmp - bird.jpg")
        return answers


def record_cluster(folder):
    """Fill a new folder with the machines' folders, its inputs, a backup and `answers.json`."""
    folder.mkdir()
    shutil.copy(ROOT / "edge/data/photographs/01-kingfisher.jpg", folder / "bird.jpg")
    shutil.copy(INPUTS / "visits.csv", folder)
    rows = [f"{1714521600 + 600 * n},{name},{10 + n % 17 / 4}" for n in range(60) for name in ("hut", "pond")]
    (folder / "history.csv").write_text("\n".join(["time,device,temperature", *rows]) + "\n")
    _create(folder)
    with Owner(folder) as owner:
        owner.serve()
        owner.output("birdhouse data look history.csv --save-schema schema.toml")
        for arguments in IMPORTS:
            owner.output(f"birdhouse import {arguments}")
        owner.output(f"curl -sf {API}/topics/birdhouse/nest/level -d 41.5")
        owner.output(f"curl -sf {API}/topics/birdhouse/nest/photograph --data-binary @bird.jpg")
        owner.output(
            "mosquitto_pub -p 8883 -h 127.0.0.1 --cafile birdhouse-data/ca.pem "
            "-u nest -P $(cat birdhouse-data/tokens/ingest.token) -q 1 -t birdhouse/nest/level -m 42.5"
        )
        (folder / "answers.json").write_text(json.dumps(owner.answers()))
        owner.output("birdhouse kv backup store.backup --dir birdhouse-data")
    for name in ("output", "object"):
        (folder / name).unlink()
    remove_secrets(folder)


def _create(folder):
    with Owner(folder) as owner:
        hosts = " ".join(f"{host}={address}" for host, address in HOSTS.items())
        owner.output(f"birdhouse cluster init birdhouse-data {hosts}")
    file = folder / "birdhouse-data/cluster.toml"
    settings = tomllib.loads(file.read_text())
    settings.setdefault("storage", {}).update(RETENTION)
    file.write_text(tomli_w.dumps(settings))
    with Owner(folder) as owner:
        owner.output("birdhouse cluster update --dir birdhouse-data")
    for host in HOSTS:
        shutil.copytree(folder / "birdhouse-data" / host, folder / host)
