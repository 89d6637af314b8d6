"""The attempts of emulations within their time budget, on a model of a machine with its own clock."""

import random

import pytest

from topologies.manifest import EmulationValidity
from topologies.planning.timing.dilation_factors import FACTORS, SETUP_S
from topologies.running import time_budget
from topologies.running.dilation import Attempts
from topologies.running.time_budget import PlannedRun, TimeBudget


class Machine:
    """Lag shows after a tenth of an attempt, and host delay only at its end."""

    def __init__(self, folder):
        self.folder = folder
        self.now_s = 0.0
        self.counted = []

    def compare(self, needs, duration_s=44, *, host=False, paused=False, repeat=True, noise=lambda: 1):
        """The factors tried for each run. `needs` has the factor at which each becomes valid."""
        budget = TimeBudget(PlannedRun(f"run{n}", duration_s, FACTORS) for n in range(len(needs)))
        return [self._run(budget, needed, host, paused, repeat, noise) for needed in needs]

    def _run(self, budget, needed, host, paused, repeat, noise):
        folder = self.folder / str(len(self.counted))
        folder.mkdir()
        (folder / "spec.toml").touch()
        tried, finished = [], []

        def attempt(factor, stop_rule):
            assert [float(path.read_text()) for path in folder.rglob("trace")] == sorted(finished)[:1]
            tried.append(factor)
            ratio = noise() * needed / factor
            health = {"late_ratio": ratio, "host_delay_ratio": ratio if host else 0}
            health["pause_ratio"] = ratio if paused else 0
            (folder / "trace").write_text(str(ratio))
            self.now_s += SETUP_S
            budget.clock_started(factor, SETUP_S)
            self.now_s += 0.1 * factor * budget.current.duration_s
            if ratio > 1 and not host and stop_rule(ratio, health["pause_ratio"]):
                return EmulationValidity("invalid", "late", health=health | {"stopped_s": 1}, late=True)
            self.now_s += 0.9 * factor * budget.current.duration_s
            finished.append(ratio)
            return EmulationValidity("invalid" if ratio > 1 else "valid", "", health=health, late=ratio > 1)

        attempts = Attempts(folder, budget, lambda _: None, repeat=repeat)
        attempts.make(attempt)
        assert sorted(path.name for path in folder.iterdir()) == ["spec.toml", "trace"]
        assert float((folder / "trace").read_text()) == attempts.best.validity.late_ratio == min(finished)
        assert len(attempts.set_aside) == len(tried) - 1
        self.counted.append(attempts.best.validity.validity)
        return tried


@pytest.fixture
def machine(tmp_path, monkeypatch):
    machine = Machine(tmp_path)
    monkeypatch.setattr(time_budget, "monotonic", lambda: machine.now_s)
    return machine


@pytest.mark.parametrize(
    ("needs", "tried", "valid"),
    [
        pytest.param([0.5] * 3, [[1], [1], [1]], 3, id="an idle machine"),
        pytest.param([1.8] * 3, [[1, 3], [3], [3]], 3, id="later runs start with what was learned"),
        pytest.param([3, 0.2, 0.2], [[1, 4], [4], [1]], 3, id="the machine becomes idle again"),
        pytest.param([4.2] * 3, [[1, 4], [4], [4, 6]], 1, id="no run takes the time that later ones need"),
        pytest.param([99] * 3, [[1, 4], [4], [4]], 0, id="overloaded runs get one try at a small factor"),
    ],
)
def test_the_factors_of_a_comparison(machine, needs, tried, valid):
    assert machine.compare(needs) == tried
    assert machine.counted.count("valid") == valid


@pytest.mark.parametrize("needed", [1.1, 5, 20, 64])
def test_a_short_run_ends_valid_in_a_few_attempts(machine, needed):
    (tried,) = machine.compare([needed], duration_s=5)
    assert tried[-2] < needed <= tried[-1] <= 2 * needed
    assert len(tried) <= 4


def test_the_largest_factor_ends_the_attempts(machine):
    assert machine.compare([1000], duration_s=5) == [[1, 4, 16, 64]]


def test_the_hosts_delay_gives_the_next_factor_in_one_step(machine):
    assert machine.compare([7], host=True) == [[1, 8]]


def test_a_run_is_not_repeated_with_a_factor_that_is_known_to_be_too_small(machine):
    assert machine.compare([7], duration_s=120, host=True) == [[1]]


@pytest.mark.parametrize("duration_s", [44, 9, 1])
def test_long_pauses_leave_all_runs_in_real_time(machine, duration_s):
    assert machine.compare([85] * 3, duration_s, paused=True) == [[1], [1], [1]]


def test_short_pauses_give_the_next_factor_in_one_step(machine):
    assert machine.compare([7], paused=True) == [[1, 8]]
    assert machine.counted == ["valid"]


def test_a_long_command_gets_more_extra_time(machine):
    assert machine.compare([1.2, 0.1, 0.1], duration_s=3600) == [[1, 2], [2], [1]]


def test_without_repetitions_every_run_keeps_its_first_factor(machine):
    assert machine.compare([5, 5], repeat=False) == [[1], [1]]


@pytest.mark.parametrize("case", range(40))
def test_every_run_ends_within_the_budget_with_its_best_attempt(machine, case):
    rng = random.Random(case)
    needs = [2 ** rng.uniform(-1, 6) for _ in range(rng.randint(1, 8))]
    duration_s = rng.choice([5, 20, 44, 120, 900])
    causes = {"host": rng.random() < 0.5, "paused": rng.random() < 0.3}
    machine.compare(needs, duration_s, **causes, noise=lambda: 2 ** rng.uniform(-2, 2))
    estimate_s = len(needs) * (SETUP_S + duration_s)
    assert round(machine.now_s) <= estimate_s + max(600, estimate_s)
