"""Priority is given only where the user allows it. `test_control_groups.py` tests the weight."""

import os
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

from underlay.emulation.run import priority

pytestmark = pytest.mark.linux


@pytest.mark.parametrize(("niceness", "is_weighted"), [(0, True), (10, False)])
def test_a_command_under_nice_gets_no_weight(monkeypatch, niceness, is_weighted):
    monkeypatch.setattr(os, "nice", lambda _: niceness)
    groups = Mock()
    groups.enter_weighted.side_effect = PermissionError  # A refusal is not an error.
    priority.raise_priority(groups)
    assert groups.enter_weighted.called == is_weighted


@pytest.mark.root
@pytest.mark.parametrize(("before", "within"), [(0, -10), (5, 5)])
def test_only_the_caller_gets_niceness_and_only_within_the_block(before, within):
    def caller():
        os.setpriority(os.PRIO_PROCESS, 0, before)
        with ThreadPoolExecutor(1) as library, priority.caller_priority():
            assert os.nice(0) == within
            assert library.submit(os.nice, 0).result() == before
        assert (os.nice(0), os.sched_getscheduler(0)) == (before, os.SCHED_OTHER)

    with ThreadPoolExecutor(1) as pool:
        pool.submit(caller).result()
