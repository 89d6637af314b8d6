"""Every solution gets a result in the labs, also one that never ends."""

import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from birdhouse.labs import trial, watchdog
from birdhouse.labs.shrinking import outcome
from birdhouse.labs.watchdog import Overrun
from tests.examples.lab import LAB, edited
from underlay.races import Schedule

SOLUTION = """
import time
from birdhouse import Message, Node

class Ping(Message, frozen=True):
    pass

class Solution(Node):
    def __init__(self):
        {__init__}

    def on_start(self, ctx):
        ctx.set_timer("tick", 0)
        {on_start}

    def on_timer(self, ctx, timer):
        {on_timer}

    def on_message(self, ctx, sender, message):
        {on_message}

    def wait(self):
        while True:
            try:
                time.sleep(0.5)  # here
            except:
                pass
"""
LOOP = "while True: pass  # here"
CATCHING = "while True:\n            try: {}  # here\n            except{}: pass"


class OneNode(trial.Trial):
    def run(self):
        self.begin({"a/x": self.solution.Solution}, ["a"])
        self.world.run(100)

    def failure(self):
        return None


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Runs a solution with these bodies, under lower limits."""
    for name, limit in {
        "CALL_S_MAX": 0.1,
        "IMPORT_S_MAX": 0.5,
        "STEPS_MAX": 5000,
        "MESSAGES_MAX": 1000,
    }.items():
        monkeypatch.setattr(trial, name, limit)
    monkeypatch.setattr(watchdog, "_INTERVAL_S", 0.02)

    def run(ending="", **bodies):
        empty = dict.fromkeys(("__init__", "on_start", "on_timer", "on_message"), "pass")
        (tmp_path / "solution.py").write_text(SOLUTION.format(**empty | bodies) + ending)
        return outcome(OneNode(str(tmp_path / "solution.py"), (), Schedule(1)))

    return run


@pytest.mark.slow
@pytest.mark.parametrize("has_signals", [True, False], ids=["posix", "windows"])
@pytest.mark.parametrize(
    ("bodies", "reason"),
    [
        ({"on_timer": LOOP}, "No return: Solution.on_timer"),
        ({"__init__": LOOP}, "No return: Solution.__init__"),
        ({"ending": LOOP}, "No return: the import"),
        ({"on_start": "while True: time.sleep(0.2)  # here"}, "No return: Solution.on_start"),
        ({"on_start": CATCHING.format("time.sleep(0.2)", " Exception")}, "No return"),
        ({"on_start": CATCHING.format("self.wait()", "")}, "No return"),
        ({"on_timer": "ctx.set_timer(timer, 0)  # here"}, "Too many timers"),
        (
            {"on_timer": "ctx.send('a/x', Ping())", "on_message": "ctx.send(sender, message)  # here"},
            "mostly Ping",
        ),
    ],
    ids=[
        "handler",
        "constructor",
        "import",
        "sleep",
        "except Exception",
        "two bare excepts",
        "timers",
        "messages",
    ],
)
def test_a_solution_that_never_ends_is_stopped_at_its_line(run, monkeypatch, bodies, reason, has_signals):
    if not has_signals:
        monkeypatch.delattr(signal, "pthread_kill")
    hooks = sys.gettrace(), sys.getprofile(), signal.getsignal(signal.SIGVTALRM)
    with pytest.raises(Overrun, match=f"(?s){reason}.*line \\d+.*# here$"):
        run(**bodies)
    assert (sys.gettrace(), sys.getprofile(), signal.getsignal(signal.SIGVTALRM)) == hooks


def test_a_count_decides_even_if_the_run_ends_before_a_sample(run, monkeypatch):
    monkeypatch.setattr(watchdog, "_INTERVAL_S", 1000)
    with pytest.raises(Overrun, match="Too many timers"):
        run(on_timer="ctx.set_timer(timer, 0.01)")


@pytest.mark.slow
def test_short_calls_do_not_add_up_to_a_long_one_but_to_a_long_run(run, monkeypatch):
    monkeypatch.setattr(trial, "CALL_S_MAX", 0.5)
    monkeypatch.setattr(watchdog, "RUN_S_MAX", 1.0)
    with pytest.raises(Overrun, match="Too slow"):
        run(on_timer="ctx.set_timer(timer, 0); sum(range(100_000))")


@pytest.mark.slow
def test_the_time_in_a_debugger_does_not_count(run):
    debugger = """
import bdb

class Reader(bdb.Bdb):
    def user_line(self, frame):
        time.sleep(0.5)
        self.set_continue()
"""
    tracer = sys.gettrace()
    try:
        assert run(debugger, on_start="Reader().set_trace()\n        pass") == ""
    finally:
        sys.settrace(tracer)


@pytest.mark.integration
@pytest.mark.slow
def test_the_manuals_command_grades_a_class_in_which_one_store_loops(tmp_path, monkeypatch):
    shutil.copytree(LAB, tmp_path / "lab")
    (tmp_path / "class").mkdir()
    serve = "        number, result = self.latest.get(request.client, (0, None))\n"
    edited(LAB / "store.py", [(serve, f"        {LOOP}\n")], tmp_path / "class/ann.py")
    edited(LAB / "store.py", [], tmp_path / "class/bob.py")
    page = (LAB.parents[1] / "docs/start/lab.md").read_text(encoding="utf-8")
    command = re.search(r"^for file in .*?^done$", page, re.M | re.S)[0]
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=":")
    monkeypatch.setenv("PYTEST_ADDOPTS", "-k 'calm or once' --seeds 2")
    output = subprocess.run(["sh", "-c", command], capture_output=True, text=True, check=True, cwd=tmp_path)
    assert re.findall(r"class/(\w+).py: (\d \w+)", output.stdout) == [
        ("ann", "2 failed"),
        ("bob", "2 passed"),
    ]
    failures = [failure.text for failure in ElementTree.parse(tmp_path / "class/ann.py.xml").iter("failure")]
    assert [LOOP in text and "--seed 1" in text for text in failures] == [True, True]
