"""A sample of the search for races. `make soak` goes on with fresh seeds."""

import inspect
import textwrap

import pytest

from kv.paxos.acceptor import Acceptor
from kv.paxos.election import Election
from kv.paxos.follower import Follower
from kv.paxos.leader import Leader
from kv.primary_backup.views import ViewService
from kv.service import replacement
from kv.tiers import Tier
from tests.kv.races import operations, scenarios
from tests.racing import assert_survives, problem_of
from underlay.races import Schedule


@pytest.mark.sweep(6)
@pytest.mark.parametrize(
    ("scenario", "schedules"),
    [
        (scenarios.one_paxos_group, 8),
        (scenarios.replacements, 8),
        (scenarios.primary_and_backup, 8),
        (scenarios.shard_moves, 2),
        (operations.an_operated_paxos_store, 2),
        (operations.an_operated_sharded_store, 1),
    ],
)
def test_the_store_is_linearizable_and_a_majority_serves(scenario, schedules, seed):
    assert_survives(scenario, seed, schedules)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("owner", "method", "old", "new", "scenario", "symptom"),
    [
        pytest.param(
            *(Election, "_may_promise", "chosen > acceptor.chosen", "False"),
            *(scenarios.replacements, "no progress"),
            id="no vote for a stranger",
        ),
        pytest.param(
            *(Acceptor, "_find_through", " or vote.ballot != self.promised", ""),
            *(scenarios.one_paxos_group, "two entries were chosen"),
            id="a restart trusts old votes",
        ),
        pytest.param(
            *(ViewService, "_on_ping", "ping.acknowledged == view.number", "ping.acknowledged"),
            *(scenarios.primary_and_backup, "not linearizable"),
            id="an earlier ping confirms a view",
        ),
        pytest.param(
            *(replacement, "begin", "{*retired(service), *taken}", "set(taken)"),
            *(operations.an_operated_paxos_store, "given out again"),
            id="only a folder marks a name as used",
        ),
        pytest.param(
            *(Leader, "on_progress", "self._follow_returned_disk(member, reply.round)", "pass"),
            *(operations.an_operated_paxos_store, "no progress"),
            id="an earlier disk is ignored",
        ),
        pytest.param(
            *(Follower, "go_back_if_forgotten", "self.window.begin_after(through)", "pass"),
            *(operations.an_operated_paxos_store, "no progress"),
            id="an old copy never catches up",
        ),
        pytest.param(
            *(Election, "hand_over", "self._begin_candidacy(ctx, at_once=False)", "pass"),
            *(operations.an_operated_paxos_store, "no progress"),
            id="a removed member keeps the change to itself",
        ),
        pytest.param(
            *(Leader, "_forget_silent_newcomer", "self._newcomer = None", "pass"),
            *(operations.an_operated_sharded_store, "no progress"),
            id="a dead newcomer blocks the next",
        ),
        pytest.param(
            *(Tier, "_predecessors", ", *newcomers[: newcomers.index(replica)]", ""),
            *(operations.an_operated_paxos_store, "no progress"),
            id="a lost newcomer keeps its vote",
        ),
    ],
)
def test_a_planted_race_is_found(owner, method, old, new, scenario, symptom, monkeypatch):
    plant(monkeypatch, owner, method, old, new)
    problems = (problem_of(scenario, Schedule(seed)) for seed in range(200))
    assert symptom in str(next(filter(None, problems)))


@pytest.mark.slow
def test_a_copied_folder_gives_two_leaders_only_without_both_rules(monkeypatch):
    def problem(seed):
        return str(problem_of(operations.an_operated_paxos_store, Schedule(seed)))

    plant(monkeypatch, Leader, "admit", "member.disk == newcomer.disk", "False")
    with monkeypatch.context() as both:
        plant(both, Election, "on_prepare", "asked.ballot == acceptor.promised", "False")
        seed = next(seed for seed in range(200) if "two leaders" in problem(seed))
    assert "one identity" in problem(seed)


def plant(monkeypatch, owner, method, old, new):
    function = getattr(owner, method)
    source = textwrap.dedent(inspect.getsource(function))
    assert source.count(old) == 1
    changed = {}
    exec(source.replace(old, new), function.__globals__, changed)
    monkeypatch.setattr(owner, method, changed[method])
