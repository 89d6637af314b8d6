"""Applies each action to both the service and the model, and compares the two."""

from __future__ import annotations

import csv
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from random import Random
from threading import Lock

from tests.gateway.service.model.clients import PROTOCOLS, Client, Failure
from tests.gateway.service.model.cluster import Cluster
from tests.gateway.service.model.messages import Message, Messages, dead_letter
from tests.gateway.service.model.model import Model, Row
from tests.waiting import PATIENCE_S

SETTLING_S_MAX = 3 * PATIENCE_S
"""Only catches hangs. A gateway may take a minute to notice a deletion."""


class Driver:
    def __init__(self, cluster: Cluster, rng: Random) -> None:
        self.cluster = cluster
        self.rng = rng
        self.model = Model()
        self.messages = Messages(rng)
        self._model_lock = Lock()

    def any_host(self) -> str:
        return self.rng.choice(self.cluster.running)

    # -- actions

    def attempt(self, message: Message, protocol: str, host: str) -> list[str]:
        """Send once, and return the reason if there is no acknowledgement. Threads may call this."""
        started_s = time.time()
        problems = _problems_of(lambda: self.cluster.clients[host].send(protocol, message))
        print(f"  {protocol} to {host}: {message.item} {problems or ''}\n", end="")  # one write per thread
        with self._model_lock:
            self.model.sent(
                message.item,
                acknowledged=not problems,
                t_event=message.t_event,
                during_s=(started_s, time.time()),
                stored_once=message.stored_once,
            )
        return problems

    def send(self, message: Message, protocol: str = "", host: str = "") -> None:
        """Send until it is acknowledged, as a sensor does."""
        protocol, host = protocol or self.rng.choice(PROTOCOLS), host or self.any_host()
        _eventually(lambda: self.attempt(message, protocol, host))

    def send_in_vain(self, message: Message, protocol: str) -> bool:
        """Send what must not be a reading, and return whether it was acknowledged."""
        client = self.cluster.clients[self.any_host()]
        started_s = time.time()
        problems = _problems_of(lambda: client.send(protocol, message))
        print(f"  {protocol} in vain: {message.item}", *problems)
        self.model.sent_in_vain(
            message.item,
            dead_letter(message.body),
            acknowledged=not problems,
            during_s=(started_s, time.time()),
        )
        return not problems

    def import_rows(self, rows: list[Row], *options: str, refusal: str = "") -> None:
        """Import a table. With `refusal`, the command must fail with these words and store nothing."""
        file = self.cluster.folder / "history.csv"
        lines = [f"{row.t_event},{row.item.device},{row.item.kind},{row.item.content}\n" for row in rows]
        file.write_text("time,device,kind,value\n" + "".join(lines))
        done = self.cluster.command("import", file, *options, exit_code=2 if refusal else 0)
        assert refusal in done.stderr
        for row in rows:
            if refusal:
                self.model.offered(row.item)
            else:
                self.model.sent(row.item, acknowledged=True, t_event=row.t_event)

    def configure(self, *, wait: bool = True, **changes: object) -> None:
        """Change fields of `Settings` on purpose, and confirm the limits if they are held."""
        settings = replace(self.model.settings, **changes)
        print(f"  {settings}")
        if settings != self.model.settings:
            self.model.configured(settings)
            self.cluster.configure(settings, wait=wait)
            if wait:
                self.confirm_limits()

    def confirm_limits(self) -> None:
        for code in {self.cluster.held_limits(host) for host in self.cluster.running} - {""}:
            print(f"  confirming {code}")
            self.cluster.command("cluster", "confirm", code)

    # -- comparisons

    def check(self, host: str = "") -> None:
        """Wait until a gateway's observations, dead letters and latest values agree with the model."""
        client = self.cluster.clients[host or self.any_host()]
        _eventually(lambda: self._differences(client))

    def check_stored(self) -> None:
        """Like `check`, but without the latest values, which follow the gateway's clock."""
        client = self.cluster.clients[self.any_host()]
        _eventually(lambda: list(self.model.pending_deletions(self._checked_rows(client))))

    def check_job(self) -> None:
        """A job must succeed at once, and count what the HTTP API returns."""
        client = self.cluster.clients[self.any_host()]

        def compare() -> list[str]:
            before = self._observations(client)
            output = self.cluster.command(
                "job", "run", "count", "--set=by=device,kind", "--format=csv"
            ).stdout
            if self._observations(client) != before:
                return ["retention or a spool changed the store during the job"]
            counts = {(row["device"], row["kind"]): int(row["n"]) for row in csv.DictReader(output.split())}
            assert counts == Counter((row.item.device, row.item.kind) for row in before)
            return []

        _eventually(compare)

    def _observations(self, client: Client) -> list[Row]:
        return [row for series in sorted(self.model.series) for row in client.observations(*series)]

    def _checked_rows(self, client: Client) -> list[Row]:
        rows = self._observations(client) + client.dead_letters()
        violations = list(self.model.violations(rows))
        assert not violations, "\n".join(violations)
        self.model.observed(rows)
        return rows

    def _differences(self, client: Client) -> list[str]:
        rows = self._checked_rows(client)
        problems = list(self.model.pending_deletions(rows))
        latest = client.latest_values()
        for series in sorted(self.model.series | latest.keys()):
            stored = [row for row in rows if (row.item.device, row.item.kind) == series]
            candidates = self.model.latest_candidates(stored, time.time()) or [None]
            if latest.get(series) not in candidates:
                problems.append(f"the latest of {series} is {latest.get(series)}, not in {candidates}")
        return problems


def _problems_of(action: Callable[[], list[str] | None]) -> list[str]:
    try:
        return action() or []
    except Failure as failure:
        return [str(failure)]


def _eventually(action: Callable[[], list[str]]) -> None:
    """Repeat an action until it neither fails nor returns problems."""
    deadline_s = time.monotonic() + SETTLING_S_MAX
    while problems := _problems_of(action):
        assert time.monotonic() < deadline_s, "\n".join(problems)
        time.sleep(0.5)
