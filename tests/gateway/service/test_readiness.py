"""A starting machine checks the store rarely, because each check costs a handshake with every replica."""

from __future__ import annotations

import pytest

from gateway.service import readiness
from kv.service.status import GroupStatus, StoreStatus
from kv.slots import SLOTS
from underlay.hosting.supervisor import POLL_S

READY = "ready; Ctrl-C stops it"
NO_SLOTS = "not ready yet: some slots are not served; see `birdhouse kv status`"


class Machine:
    """A supervisor's loop in virtual time."""

    def __init__(self):
        self.now_s = 0.0
        self.gateway_problem = ""
        self.slots = SLOTS
        self.handshakes_s = 0.0
        self.checks_s = []
        self.said = []

    def becomes_ready(self, within_s):
        checker = readiness.Readiness(lambda: self.gateway_problem, self.wait_for_status, self.said.append)
        while self.now_s <= within_s:
            if checker.check():
                return True
            self.now_s += POLL_S
        return False

    def wait_for_status(self, done, within_s):
        self.checks_s.append(self.now_s)
        slots = self.slots if self.handshakes_s <= within_s else 0
        group = GroupStatus("g1", "a", ("a",), slots, ranges=(), moving={}, keys=0, configuration=None)
        status = StoreStatus(replicas=(), groups=(group,))
        self.now_s += self.handshakes_s if done(status) else within_s
        return status


@pytest.fixture
def machine(monkeypatch):
    machine = Machine()
    monkeypatch.setattr(readiness, "monotonic", lambda: machine.now_s)
    return machine


def test_a_healthy_machine_is_ready_at_the_first_check(machine):
    assert machine.becomes_ready(within_s=0)
    assert machine.said == [READY]


@pytest.mark.parametrize(("slots", "reason"), [(0, NO_SLOTS), (SLOTS, "not ready yet: no broker")])
def test_until_the_gateway_is_ready_the_store_is_checked_only_to_explain(machine, slots, reason):
    machine.gateway_problem = "no broker"
    machine.slots = slots
    assert not machine.becomes_ready(within_s=600)
    assert machine.checks_s == [15.25]
    assert machine.said == [reason]


def test_checks_of_the_store_back_off_up_to_a_limit(machine):
    machine.slots = 0
    assert not machine.becomes_ready(within_s=35)
    assert machine.checks_s == [0, 0.5, 1.5, 3.5, 7.5, 15.5, 23.5, 31.5]
    assert machine.said == [NO_SLOTS]


def test_a_later_check_waits_for_slow_handshakes(machine):
    machine.handshakes_s = 3.0
    assert machine.becomes_ready(within_s=60)
    assert machine.said == [READY]
