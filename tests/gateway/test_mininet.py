"""On Mininet, acknowledged observations survive failures of the broker, disk, gateway and storage tier."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path

import msgspec
import pytest

from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.mosquitto import mosquitto
from edge.mqtt.packets import BROKER
from gateway.ingest.http.server import HttpConfig, http_binding
from topologies.planning.building import build_experiment
from topologies.planning.plan import build_plan
from topologies.spec.reader import parse_spec
from underlay.emulation.run.fabric import Emulation
from underlay.emulation.run.network_builder import addresses
from underlay.faults import AnyFault, Crash, FailDisk, Restart, TimedFault
from underlay.plan import DevicePlan, Plan, ProgramPlan, merge_plans
from underlay.tracing.trace import Record, read_trace

pytestmark = [pytest.mark.linux, pytest.mark.emulation, pytest.mark.patient, pytest.mark.timeout(150)]

TOKEN = "let-me-in"
STORES = ("store1", "store2", "store3")
SPEC = """
name = "troubled"
architectures = ["{architecture}"]
duration_s = {duration_s}
warmup_s = 2
cooldown_s = {cooldown_s}
deadline_s = 8
route_convergence_s = 0.5
[network]
shape = "tree"
birdhouses = 3
relays = 1
[links.radio]
profile = "wifi-good"
[storage]
kind = "paxos"
hosts = 3
[[sensor]]
kind = "temperature"
period_s = 0.1
"""
POSTER = '''
"""Posts observations to the gateway, two at a time, each pair until it is acknowledged; notes what was."""
import http.client, json, time

number, until_s = 0, time.monotonic() + POSTING_S
while time.monotonic() < until_s:
    batch = [
        {"device": "phone", "sequence": n, "kind": "temperature", "t_event": float(n), "payload": {"h": n}}
        for n in (number, number + 1)
    ]
    headers = {"Content-Type": "application/json", "Authorization": "Bearer let-me-in"}
    try:
        door = http.client.HTTPConnection("IP", PORT, timeout=TIMEOUT)
        door.request("POST", "/api/v1/observations", json.dumps(batch), headers)
        answer = door.getresponse()
        said = answer.status, json.loads(answer.read())
        door.close()
    except (OSError, http.client.HTTPException) as error:
        said = 0, repr(error)
    with open("DIR/said", "a") as notes:
        notes.write(json.dumps([number, *said]) + "\\n")
    if said[0] == 200:
        number += 2
    time.sleep(0.05)
time.sleep(3600)
'''


def plan_with_faults(
    architecture: str,
    duration_s: float,
    cooldown_s: float,
    faults: Sequence[tuple[float, AnyFault]],
    timeout_s: float | None = 2.0,
) -> Plan:
    """The experiment with these faults, an HTTP door on the sink and a program on the hub that posts to it;
    the broker writes down what it acknowledges."""
    text = SPEC.format(architecture=architecture, duration_s=duration_s, cooldown_s=cooldown_s)
    experiment = build_experiment(parse_spec(text, file="s.toml"), architecture)
    plan = build_plan(experiment)
    devices, door = dict(plan.devices), HttpConfig(token=TOKEN)
    ip = addresses(plan.network)["sink"]
    script = POSTER.replace("IP", ip).replace("PORT", str(door.port)).replace("DIR", "{dir}")
    script = script.replace("TIMEOUT", str(timeout_s))
    # The trace ends with the run, so it would not show the storing of a post in the last moment.
    script = script.replace("POSTING_S", str(duration_s - cooldown_s / 2))
    poster = ProgramPlan("poster", (sys.executable, "{dir}/poster.py"), {"poster.py": script})
    hub = devices["hub"]
    programs = tuple(
        mosquitto(BrokerConfig(autosave_on_changes=True)) if program.name == BROKER else program
        for program in hub.programs
    )
    devices["hub"] = msgspec.structs.replace(hub, programs=programs)
    devices["cam1"] = merge_plans(devices["cam1"], DevicePlan(programs=(poster,)))
    devices["sink"] = merge_plans(devices["sink"], DevicePlan(bindings=(http_binding(door),)))
    timed = tuple(TimedFault(at_s, fault) for at_s, fault in faults)
    return msgspec.structs.replace(plan, devices=devices, faults=timed)


class Outcome:
    """What a run left behind."""

    def __init__(self, folder: Path) -> None:
        self.records: list[Record] = list(read_trace(folder / "trace.jsonl"))
        lines = (folder / "devices" / "cam1" / "poster" / "said").read_text().splitlines()
        self.said = [msgspec.json.decode(line) for line in lines]

    def of(self, event: str, device: str = "") -> list[Record]:
        return [r for r in self.records if r["event"] == event and device in ("", r["device"])]

    @property
    def made(self) -> set[str]:
        """By all sensors."""
        return {record["id"] for record in self.of("generated")}

    @property
    def stored(self) -> set[str]:
        return {record["id"] for record in self.of("stored")}

    @property
    def posted(self) -> set[str]:
        """What the HTTP client was told is kept, or was."""
        pairs = [number for number, status, _ in self.said if status == 200]
        return {f"phone:{n}" for number in pairs for n in (number, number + 1)}

    def statuses(self) -> set[int]:
        """The HTTP statuses between the first and the last answer; 0 stands for no answer.

        The client starts before the server and may outlive it when the run ends.
        """
        codes = [status for _, status, _ in self.said]
        while codes[-1] == 0:
            codes.pop()
        return set(codes[codes.index(200) :])


def run(folder: Path, plan: Plan) -> Outcome:
    Emulation().run(plan, folder, verify=False)
    return Outcome(folder)


def assert_all_stored(outcome: Outcome) -> None:
    """Everything that was acknowledged is in the tier, under its own key and as it was made."""
    assert len(outcome.made) > 100
    assert len(outcome.posted) > 20
    assert outcome.posted <= outcome.stored
    assert sorted(outcome.made - outcome.stored) == []
    (read_back,) = outcome.of("read-back")
    assert read_back["missing"] == []
    assert read_back["checked"] > 0
    kinds = {
        decision["outcome"]
        for _, status, body in outcome.said
        if status == 200
        for decision in body["verdicts"]
    }
    assert kinds <= {"kept", "duplicate"}


@pytest.mark.needs("mosquitto")
def test_the_broker_restarts_the_gateways_disk_fails_and_it_is_killed_amid_batches(tmp_path: Path) -> None:
    """Nothing is lost of what anybody was told is kept, nor of what the birdhouses made: the broker has it
    until the gateway does. In between the door does not answer; it never says that something is kept which is
    not."""
    faults: list[tuple[float, AnyFault]] = [
        (6.0, Crash("hub")),
        (8.0, Restart("hub")),
        (12.0, FailDisk("sink")),
        (14.0, Restart("sink")),
        *((at_s, Crash(store)) for at_s, store in zip((15.0, 15.1), STORES, strict=False)),
        (18.0, Crash("sink")),  # with a spool of what it acknowledged, and batches that nobody answers
        (19.0, Restart("sink")),
        (20.0, Restart("store1")),
        (20.1, Restart("store2")),
    ]
    outcome = run(tmp_path, plan_with_faults("star", 35.0, 11.0, faults))
    assert_all_stored(outcome)
    assert {0, 200} <= outcome.statuses()
    ended = outcome.of("process-ended", "sink")
    assert any("disk" in " ".join(record["last_lines"]).lower() for record in ended)


@pytest.mark.slow
def test_the_storage_tier_is_away_for_longer_than_any_call_waits(tmp_path: Path) -> None:
    """The gateway goes on taking in, by the door too, and writes everything once the tier is back."""
    away = [(4.0 + 0.1 * n, Crash(store)) for n, store in enumerate(STORES)]
    back = [(35.5 + 0.1 * n, Restart(store)) for n, store in enumerate(STORES)]
    outcome = run(tmp_path, plan_with_faults("caching", 47.0, 10.0, [*away, *back], timeout_s=None))
    assert_all_stored(outcome)
    assert outcome.statuses() == {200}
    assert outcome.of("process-ended", "sink") == []
    backlog = {record["id"] for record in outcome.of("stored") if record["t"] > back[0][0]}
    assert len(backlog & outcome.posted) > 20
