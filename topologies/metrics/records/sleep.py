"""The connections of sleeping devices, from their `woke` and `slept` records."""

from __future__ import annotations

from collections import Counter, defaultdict
from math import inf

import msgspec

from topologies.metrics.records import reads
from underlay.tracing.trace import Record


class Connection(msgspec.Struct, gc=False):
    """The time from a wake-up to the next sleep."""

    woke_s: float
    cause: str
    slept_s: float = inf
    backoff_s: float = 0.0
    """If the device gave up: for how long it then made no attempt."""
    got_ticket: bool = False
    """Whether it began with a full TLS handshake, although the device resumes its sessions."""
    attach_s: float = 0.0
    """If the device had switched off a modem in standby: how long its network took to come up."""


class SleepRecords:
    """Collects the connections of each sleeping device, in order of time."""

    def __init__(self) -> None:
        self.connections: defaultdict[str, list[Connection]] = defaultdict(list)
        self.barred = Counter[tuple[str, str]]()
        """By sender and channel, the downlinks that were dropped after a duty cycle barred their window."""
        self._attach_s: dict[str, float] = {}
        self._unreceived = Counter[str]()
        self._sent_while_asleep = Counter[str]()

    def missed_messages(self) -> Counter[str]:
        """By sleeper, the messages of a user's protocol that were sent while it slept, and never arrived."""
        return self._unreceived & self._sent_while_asleep

    @reads("sent-to-sleeper")
    def _on_sent(self, record: Record) -> None:
        connections = self.connections.get(record["to"])
        self._unreceived[record["to"]] += 1
        if not connections or connections[-1].slept_s < inf:
            self._sent_while_asleep[record["to"]] += 1

    @reads("sleeper-received")
    def _on_received(self, record: Record) -> None:
        self._unreceived[record["device"]] -= 1

    @reads("access-usage")
    def _on_access_usage(self, record: Record) -> None:
        if "barred" in record:
            self.barred[record["source"], record["channel"]] += record["barred"]

    @reads("woke")
    def _on_woke(self, record: Record) -> None:
        attach_s = self._attach_s.pop(record["device"], 0.0)
        self.connections[record["device"]].append(Connection(record["t"], record["cause"], attach_s=attach_s))

    @reads("modem-off")
    def _on_modem_off(self, record: Record) -> None:
        self._attach_s[record["device"]] = record["connect_s"]

    @reads("ticket-received")
    def _on_ticket(self, record: Record) -> None:
        if connections := self.connections.get(record["device"]):
            connections[-1].got_ticket = True

    @reads("slept", "node-started")
    def _on_slept(self, record: Record) -> None:
        """End the device's last connection. A restart does so too, and also cuts a running backoff short."""
        self._attach_s.pop(record["device"], None)
        connections = self.connections.get(record["device"])
        if not connections:
            return
        last = connections[-1]
        if last.slept_s == inf:
            last.slept_s = record["t"]
            last.backoff_s = record.get("backoff_s", 0.0)
        else:
            last.backoff_s = min(last.backoff_s, record["t"] - last.slept_s)
