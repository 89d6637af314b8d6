"""Builds the dashboard's state document: network, devices, storage, routes and destinations."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from gateway.devices.values import value_of
from gateway.ingest.http.answers import DashboardDeadLetter, Device
from gateway.ingest.http.clients.node_client import NodeClient, NodeError, NodeUnavailable
from gateway.ingest.http.clients.supervisor_client import NotRunning, SupervisorClient
from gateway.ingest.http.views.pictures import may_be_picture
from gateway.messages import (
    DeadLetters,
    DestinationStates,
    Devices,
    DeviceState,
    GroupState,
    HealthCheck,
    HealthState,
    IgnoredTopics,
    Latest,
    RouteStates,
    StorageState,
)
from gateway.observations.readings import decode_reading
from gateway.observations.times import UNIX_S_MIN
from kv.client.directory import CONTROLLER
from underlay.kernel.dilation import unix_s
from underlay.node import device_of

INTERVAL_S = 0.5
STORAGE_INTERVAL_S = 2.0
"""Replicas are polled less often, because polling adds traffic to the tier's links."""
DEAD_LETTERS_SHOWN = 100
_LETTERS = DeadLetters(DEAD_LETTERS_SHOWN, one_per_sender=True)
_QUESTIONS = (Devices(), RouteStates(), DestinationStates(), _LETTERS, IgnoredTopics())
_LETTER_FIELDS = DashboardDeadLetter.__struct_fields__


class Feed:
    """Caches the state document for all clients."""

    def __init__(
        self,
        node: NodeClient,
        supervisor: SupervisorClient,
        refused_senders: Callable[[], Sequence[object]] = tuple,
    ) -> None:
        self._refused_senders = refused_senders
        self._node = node
        self._supervisor = supervisor
        self._document: dict[str, Any] = {}
        self._made_s = -INTERVAL_S
        self._making = asyncio.Lock()
        self._storage: list[dict[str, Any]] = []
        self._storage_s = -STORAGE_INTERVAL_S
        self._leaders: dict[str, str] = {}
        self._answers: dict[type, Any] = {}
        """The node's last answer to each question."""
        self._node_problem = ""
        self._asked_s: float | None = None

    async def document(self) -> dict[str, Any]:
        """Return the state, rebuilt at most once per `INTERVAL_S`."""
        async with self._making:
            if asyncio.get_running_loop().time() - self._made_s >= INTERVAL_S:
                self._document = await self._make()
                self._made_s = asyncio.get_running_loop().time()
            return self._document

    async def _make(self) -> dict[str, Any]:
        problems: list[str] = []
        network: dict[str, Any] = {"t_s": 0.0, "run": "", "devices": [], "links": []}
        health: HealthState | None = None
        if self._supervisor.emulated:
            try:
                network = await self._supervisor.snapshot()
            except NotRunning as error:
                problems.append(str(error))
        else:
            health = await self._node.ask(HealthCheck())
            network["t_s"] = unix_s()
        pace = self._supervisor.pace
        comparison = self._supervisor.comparison()  # Here it has the same time as `network`.
        is_paused = pace is not None and not pace.speed
        gateway_now = self._node.now() if self._supervisor.emulated else None
        # In a pause the answers cannot change, and questions to peers would pile up.
        if not is_paused or self._asked_s != network["t_s"]:
            self._asked_s = network["t_s"]
            self._node_problem = await self._ask_node()
        if self._node_problem:
            problems.append(self._node_problem)
        answers = self._answers
        leaders = network.get("leaders", {})
        if leaders != self._leaders:  # ask at once, so that the table of groups agrees with the map
            self._leaders = leaders
            self._storage_s = -STORAGE_INTERVAL_S
        are_groups_known = health is None or any(group.name != CONTROLLER for group in health.groups)
        if are_groups_known and not (is_paused or self._node_problem):
            await self._ask_storage(problems)  # with unknown groups, this waits for a long timeout
        # After a restart of the gateway, the traces may no longer reach back to a group's election.
        polled_leaders = {group["name"]: device_of(group["leader"]) for group in self._storage}
        if health:
            problems.extend(health.problems)
        return {
            "now": network["t_s"],
            "run": {
                "name": self._supervisor.place.name or "gateway",
                "fabric": "simulation" if pace else "mininet" if network["run"] else "",
                "architecture": self._supervisor.place.architecture,
                "storage": self._supervisor.place.storage,
                "labels": self._supervisor.place.labels,
            },
            "devices": _devices(network["devices"], answers.get(Devices, ())),
            "links": network["links"],
            "storage": self._storage,
            "routes": answers.get(RouteStates, ()),
            "destinations": answers.get(DestinationStates, ()),
            "dead_letters": [
                {name: getattr(letter, name) for name in _LETTER_FIELDS}
                for letter in answers.get(DeadLetters, ())
            ],
            "faults": network.get("faults", []),
            "events": list(self._supervisor.faults),
            "problems": problems,
            "bytes_per_s": network.get("bytes_per_s", 0.0),
            "window_s": network.get("window_s", 0.0),
            "elections": network.get("elections", []),
            "leaders": polled_leaders | leaders,
            "health": health,
            "ignored_topics": answers.get(IgnoredTopics, ()),
            "gateway_now": gateway_now,
            "pace": pace,
            "examples": self._supervisor.place.examples,
            "refused_senders": self._refused_senders(),
            "comparison": comparison,
        }

    async def _ask_node(self) -> str:
        """Renew the answers, or return why not. A simulation's page outlives its gateway."""
        try:
            for question in _QUESTIONS:
                self._answers[type(question)] = await self._node.ask(question)
        except (NodeError, NodeUnavailable) as error:
            if self._supervisor.pace is None:
                raise
            return f"the readings are not up to date: {error}"
        return ""

    async def _ask_storage(self, problems: list[str]) -> None:
        if asyncio.get_running_loop().time() - self._storage_s < STORAGE_INTERVAL_S:
            return
        self._storage_s = asyncio.get_running_loop().time()
        try:
            groups: tuple[GroupState, ...] = await self._node.ask(StorageState())
        except (NodeError, NodeUnavailable) as error:
            problems.append(str(error))
        else:
            self._storage = [group_document(group) for group in groups]


def group_document(group: GroupState) -> dict[str, Any]:
    """A storage group in JSON."""
    replicas = [{"address": address, "answers": answers} for address, answers in group.replicas.items()]
    return {**msgspec.structs.asdict(group), "replicas": replicas}


def latest_document(latest: Latest, now: float) -> dict[str, Any]:
    """A device's newest observation of a kind in JSON: a reading's value, or the key to fetch it by."""
    main = value_of(latest)
    return {
        "kind": latest.kind,
        "full_kind": latest.full_kind or latest.kind,
        "id": latest.id,
        "t_event": latest.t_event,
        "t_gen": latest.t_gen,
        "size_bytes": latest.size_bytes,
        "value": decode_reading(latest.kind, latest.payload) if latest.payload else None,
        "object_key": latest.key.decode() if may_be_picture(latest) else None,
        "is_picture": may_be_picture(latest) and latest.summary is None,
        "t_kept": latest.t_kept,
        "age_s": _age_s(latest, now),
        "main_value": main.value,
        "unit": main.unit,
        "text": main.text,
    }


def device_document(state: DeviceState) -> dict[str, Any]:
    """A device as the gateway knows it, in JSON."""
    document = {name: getattr(state, name) for name in Device.__struct_fields__}
    return document | {"latest": [latest_document(reading, state.now) for reading in state.latest]}


def _age_s(latest: Latest, now: float) -> float:
    """The time since `t_event`, or since the arrival if the device's clock is unset or ahead."""
    taken_s = latest.t_event if UNIX_S_MIN <= latest.t_event < latest.t_kept else latest.t_kept
    return max(0.0, now - taken_s)


_NEVER_HEARD: dict[str, Any] = {
    "kept": 0,
    "duplicates": 0,
    "reused_numbers": 0,
    "dead_letters": 0,
    "last_heard": None,
    "age_s": None,
    "latest": [],
    "silent": False,
    "state": "",
    "reason": "",
    "last_reading": None,
    "problems": [],
    "kinds_omitted": 0,
}


def _devices(in_network: list[dict[str, Any]], senders: tuple[DeviceState, ...]) -> list[dict[str, Any]]:
    """List the network's devices in order, then the senders outside the network."""
    documents = {state.name: device_document(state) for state in senders}
    devices: list[dict[str, Any]] = []
    for device in in_network:
        document = documents.pop(device["name"], {})
        devices.append(_NEVER_HEARD | document | device)
    outsider: dict[str, Any] = {"role": "", "x": None, "y": None, "up": True, "paused": False, "failed": {}}
    devices += [outsider | document for document in documents.values()]
    return devices
