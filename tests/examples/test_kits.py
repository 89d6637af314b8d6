"""The labs on sharding and MapReduce as a student runs them. `make soak` tries many seeds."""

import os
import re
import shlex
import shutil
import subprocess
import sys

import pytest

from tests.examples.kits import KITS

pytestmark = [pytest.mark.integration, pytest.mark.slow]

RIGHT = [(kit, name) for kit in KITS for name in KITS[kit].right]
OFFERS = """
from birdhouse import Message, Node

class Offer(Message, frozen=True):
    task: int

class Decline(Message, frozen=True):
    task: int

class Coordinator(Node):
    def __init__(self, inputs, reducers, workers):
        self.workers = workers

    def on_start(self, ctx):
        ctx.set_timer("offer", 0.1)

    def on_timer(self, ctx, timer):
        self.on_start(ctx)
        for task, worker in enumerate(self.workers):
            ctx.send(worker, Offer(task))

class Worker(Node):
    def on_message(self, ctx, sender, message):
        ctx.send(sender, Decline(message.task))
"""


def pytest_in(folder, *arguments):
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONHASHSEED"}
    command = [sys.executable, "-m", "pytest", "-qx", *arguments]
    return subprocess.run(
        command, capture_output=True, text=True, check=False, cwd=folder, env=environment
    ).stdout


@pytest.fixture
def lab(tmp_path):
    def run(kit, solution=None, *arguments):
        folder = shutil.copytree(KITS[kit].folder, tmp_path / "lab", dirs_exist_ok=True)
        chosen = [f"--solution={KITS[kit].solution(solution, tmp_path)}"] if solution else []
        return pytest_in(folder, *chosen, *arguments)

    return run


@pytest.mark.parametrize(
    ("kit", "reason"), [("sharding", "No server has ever sent a Reply"), ("mapreduce", "to boss: no answer")]
)
def test_the_starter_fails_its_first_test_for_a_plain_reason(lab, kit, reason):
    output = lab(kit)
    assert re.search(r"^1 failed in", output, re.M)
    assert reason in output
    assert "It needs no fault" in output


@pytest.mark.parametrize(("kit", "solution"), RIGHT)
def test_a_right_solution_passes_every_test(lab, kit, solution):
    assert re.search(r"^[79] passed in", lab(kit, solution, "--seeds=4"), re.M)


@pytest.mark.sweep(0, cost=1000)
@pytest.mark.parametrize(("kit", "solution"), RIGHT)
def test_a_right_solution_passes_a_thousand_seeds(lab, kit, solution, seed):
    assert "1 passed" in lab(kit, solution, "-k", "everything", "--seeds=1000")


@pytest.mark.parametrize(
    ("kit", "bug", "test", "clue"),
    [
        ("sharding", "sessions-stay", "across", "took effect twice"),
        ("sharding", "only-the-first-replica", "restarts", "log adds Config(number="),
        ("sharding", "never-moves", "handover", "config = Config(number=0"),
        ("mapreduce", "no-rename", "stall", "to write it again"),
        ("mapreduce", "no-map-timeout", "crash", "crashes for good"),
        ("mapreduce", "one-task-at-a-time", "parallel", "Not parallel"),
        ("mapreduce", "existing-file-kept", "crash", "which was only partly written"),
    ],
)
def test_a_planted_bug_is_explained_briefly_and_its_command_repeats_it(lab, tmp_path, kit, bug, test, clue):
    first = lab(kit, bug, "-k", test)
    assert clue in first
    assert "did not repeat" not in first
    faults = set(re.findall(r"\d  -- .*", first))  # Under CI, the summary repeats them.
    assert len(faults) <= 10
    command = shlex.split(re.search(r"To repeat it: pytest (.*)", first)[1])
    again = pytest_in(tmp_path / "lab", *(word for word in command if word != "--pdb"))
    assert clue in again
    assert set(re.findall(r"\d  -- .*", again)) == faults


def test_a_stale_hand_over_is_found_and_shown_in_a_pushing_design(lab):
    """Seed 54 is among the 150 that the test tries."""
    arguments = "-k", "test_6", "--seed=54"
    output = lab("sharding", "careful_push.number-checked-only-before-the-log", *arguments)
    assert "Not linearizable" in output
    assert "-- an old Propose(Entry) reaches" in output
    assert re.search(r"(.log) adds Entry\(what=Config.*\1 adds Entry\(what=Shard[^\n]* again", output, re.S)
    assert "1 passed" in lab("sharding", "careful_push", *arguments)


def test_each_answer_stands_beside_the_message_that_it_answers(lab, tmp_path):
    (tmp_path / "offers.py").write_text(OFFERS)
    output = lab("mapreduce", None, "-k", "crash", f"--solution={tmp_path / 'offers.py'}")
    for task in range(3):
        assert f"Offer(task={task}) to w{task + 1}: answers Decline(task={task})" in output


def test_one_command_runs_several_labs_but_only_one_solution(tmp_path):
    folders = [shutil.copytree(kit.folder, tmp_path / kit.name) for kit in KITS.values()]
    assert "16 tests collected" in pytest_in(tmp_path, *folders, "--collect-only")
    assert "takes one file" in pytest_in(folders[0], "--solution=replica.py", "--solution=sharding.py")


def test_every_bug_still_fits_its_solution(tmp_path):
    sources = {kit.solution(bug, tmp_path).read_text() for kit in KITS.values() for bug in kit.bugs}
    assert len(sources) == sum(len(kit.bugs) for kit in KITS.values())
