"""Real clients of a cluster. All of them run in the namespace of the administrator's machine."""

from __future__ import annotations

import json
import os
import subprocess

from tests.gateway.service.machines.network import Machine

HTTP, MQTT, REDIS, COAP = 8080, 8883, 6379, 5683


class Clients:
    """An empty token means no credentials."""

    def __init__(self, desk: Machine) -> None:
        self.desk = desk
        self.folder = desk.home / "farm"
        self.ca = self.folder / "ca.pem"
        self.tokens = {file.stem: file.read_text().strip() for file in self.folder.glob("tokens/*.token")}

    def curl(self, ip: str, token: str, path: str, body: str = "", limit_s: float = 30) -> tuple[int, str]:
        """The status and the response. The status is 0 if none came."""
        command = ["curl", "-s", "--noproxy", "*", "--cacert", self.ca, "-w", "%{http_code}"]
        if token:
            command += ["-H", f"Authorization: Bearer {token}"]
        if body:
            command += ["-H", "Content-Type: application/json", "-d", body]
        done = self._run([*command, f"https://{ip}:{HTTP}{path}"], limit_s)
        return (0, "") if done.returncode else (int(done.stdout[-3:]), done.stdout[:-3])

    def mosquitto_pub(self, ip: str, token: str, topic: str, body: str, limit_s: float = 30):
        command = ["mosquitto_pub", "-h", ip, "-p", MQTT, "--cafile", self.ca, "-q", 1, "-d"]
        if token:
            command += ["-u", "sensor", "-P", token]
        return self._run([*command, "-t", topic, "-m", body], limit_s).stdout

    def redis_cli(self, ip: str, token: str, *words: str) -> str:
        command = ["redis-cli", "-c", "-h", ip, "-p", REDIS, "--tls", "--cacert", self.ca, *words]
        return self._run(command, 30, {"REDISCLI_AUTH": token} if token else {}).stdout.strip()

    def ready(self, machine: Machine) -> bool:
        return bool(machine.pid) and self.curl(machine.ip, self.tokens["read"], "/readyz")[0] == 200

    def stored(self, ip: str, device: str, kind: str) -> list[dict]:
        path = f"/api/v1/devices/{device}/{kind}/observations?format=ndjson"
        status, text = self.curl(ip, self.tokens["read"], path)
        assert status == 200, text
        return [json.loads(line) for line in text.splitlines()]

    def _run(self, command, limit_s, settings=None):
        words = [str(word) for word in ("timeout", "-s", "KILL", "--foreground", limit_s, *command)]
        with self.desk.namespace.inside():
            return subprocess.run(
                words, capture_output=True, text=True, check=False, env=os.environ | (settings or {})
            )
