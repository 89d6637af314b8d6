"""Primary/backup under random node, link and message faults. Injected protocol bugs must be detected."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from random import Random

import pytest

from kv.checking.history import Call
from kv.client import RetryPolicy, Static
from kv.primary_backup import Settings, view_change, views
from kv.primary_backup.lease import Lease
from kv.primary_backup.messages import PEER_MESSAGES, VIEW_MESSAGES
from tests.kv.checking.redis_histories import find_violation
from tests.kv.cluster import (
    CALM_S,
    DRIFT_RATIO,
    END_S,
    HOT_KEYS,
    RandomClient,
    mixed,
    random_faults,
    reads,
    schedule,
)
from tests.kv.primary_backup.service import Service
from tests.kv.transacting import PAIR
from underlay.clock import DeviceClock
from underlay.node import Node
from underlay.simulation import Rule

CLIENTS = [f"c{number}" for number in range(1, 6)]
SEEDS = 40
"""A broken rule must show within this many seeds."""

SMALL = Settings(
    checkpoint_operations=30, message_bytes_max=512, in_flight_max=8, window_bytes_max=2048, drift_ratio=0.01
)
"""Small limits make checkpoints, chunks and full windows frequent."""

Patch = pytest.MonkeyPatch


def run_with_faults(seed: int) -> Service:
    """A run with faults until `CALM_S`."""
    rng = Random(seed)
    hosts = ["s1", "s2", "s3", "v"]
    windows = random_faults(rng, hosts, CLIENTS, disks=0)
    settings = rng.choice([SMALL, Settings(drift_ratio=DRIFT_RATIO)])
    patience = RetryPolicy(deadline_s=20.0, try_s=0.2, pause_s_max=0.2)
    ppm = DRIFT_RATIO * 1e6
    between = PEER_MESSAGES + VIEW_MESSAGES
    servers = [f"{host}/g1" for host in hosts[:3]]
    clients: dict[str, dict[str, Callable[[], Node]]] = {
        client: {
            "shopper": partial(
                RandomClient, Static(servers), patience, reads if client == CLIENTS[0] else mixed, 0.02
            )
        }
        for client in CLIENTS
    }
    service = Service(
        seed=seed,
        settings=settings,
        clocks={host: DeviceClock(rng.uniform(0, 5), rng.uniform(-ppm, ppm)) for host in hosts},
        tamper=[
            Rule(between, lost_ratio=0.03, duplicated_ratio=0.03, delayed_ratio=0.1, delay_s=0.3, to_s=CALM_S)
        ],
        more=clients,
        faults=schedule(windows),
        disk_sync_ms=rng.choice([0.5, 5.0]),
    )
    service.world.run_until(END_S)
    return service


def client_nodes(service: Service) -> list[RandomClient]:
    nodes = [service.world.node(f"{client}/shopper") for client in CLIENTS]
    return [node for node in nodes if isinstance(node, RandomClient)]


def history(service: Service) -> list[Call]:
    calls = [call for client_node in client_nodes(service) for call in client_node.calls]
    return calls + [
        client_node.pending for client_node in client_nodes(service) if client_node.pending is not None
    ]


@pytest.mark.sweep(5)
def test_histories_are_linearizable_and_the_service_recovers(seed: int) -> None:
    service = run_with_faults(seed)
    calls = history(service)
    assert {call.key for call in calls} <= {*HOT_KEYS, *PAIR}
    violation = find_violation(calls)
    assert violation is None, f"seed {seed}: {violation}"
    for client_node in client_nodes(service):
        assert client_node.last_reply_s > (CALM_S + END_S) / 2, f"{client_node.pending} waits still"
    (primary,) = service.leading()
    assert service.roles()[0] == primary
    assert service.synced()


# ------------------------------------------------------------------------------------------ broken on purpose


def believes_in_its_lease_for_ever(patch: Patch) -> None:
    """A primary that has been confirmed once answers reads alone."""
    patch.setattr(Lease, "holds", lambda self, now_s: self._until_s is not None)


def promotes_whoever_is_there(patch: Patch) -> None:
    """The view service promotes a backup that is not synced."""

    def credulous(view_state: view_change.ViewState, *args: object, **silent: bool) -> object:
        view_state = view_change.ViewState(view_state.view, True, True)
        return view_change.successor(view_state, *args, **silent)  # type: ignore[arg-type]

    patch.setattr(views, "successor", credulous)


@pytest.mark.timeout(120)
@pytest.mark.parametrize(
    "break_",
    [believes_in_its_lease_for_ever, promotes_whoever_is_there],
    ids=lambda break_: break_.__name__,
)
def test_a_broken_rule_gives_a_history_that_is_not_linearizable(
    break_: Callable[[Patch], None], monkeypatch: Patch
) -> None:
    break_(monkeypatch)
    assert any(find_violation(history(run_with_faults(seed))) for seed in range(SEEDS))
