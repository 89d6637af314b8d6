"""`when = { log = ... }`: a fault that waits for a program's output."""

from unittest.mock import Mock

import pytest

import birdhouse
from topologies.faults.conditions import Watch, handlers_of
from topologies.spec.tables.faults import Condition
from underlay.errors import InputError
from underlay.faults.watching import PRINTED
from underlay.tracing.trace import read_trace

PLAIN = {"shape": "plain", "hosts": ["a", "b", "c"]}
CRASH = {"kind": "crash", "when": {"log": "leader"}}
SENSORS = {"network": {"shape": "star", "birdhouses": 2}, "duration_s": 20, "architectures": ["star"]}


def shell(device, script, **keys):
    return {"name": f"on-{device}", "devices": device, "argv": ["sh", "-c", script], **keys}


@pytest.mark.parametrize(
    ("story", "victims"),
    [
        pytest.param("a b at_s", "b", id="the last one before at_s"),
        pytest.param("at_s a b a", "a b a", id="each one after at_s"),
        pytest.param("a unwatched at_s unwatched", "a", id="only watched devices"),
        pytest.param("a b down:b up:b at_s", "", id="nobody if the last one has been down"),
        pytest.param("a down:b at_s", "a", id="the crash of another changes nothing"),
        pytest.param("at_s down:a a", "", id="not for a line that is found after the crash"),
    ],
)
def test_it_fires_for(story, victims):
    down, fired = set(), []
    run = Mock()
    run.state.powered = lambda device: device not in down
    watch = Watch(Mock(), run, ("a", "b"), 5.0, lambda device, _: fired.append(device))
    handlers = handlers_of(Condition(log="leader"), watch)
    at_s, arm = run.at.call_args.args
    assert at_s == 5.0
    for step in story.split():
        verb, _, device = step.partition(":")
        if step == "at_s":
            arm()
        elif device:
            (down.add if verb == "down" else down.remove)(device)
            handlers["fault-applied"]({})
        else:
            handlers[PRINTED]({"device": step, "text": "leader"})
        handlers[PRINTED]({"device": "a", "text": "another table's"})
    assert fired == victims.split()


@pytest.mark.integration
@pytest.mark.parametrize(
    ("spec", "error"),
    [
        (SENSORS | {"fault": [CRASH]}, "when.log: the spec has no program"),
        ({"network": PLAIN, "fault": [CRASH]}, "when.log: the spec has no program"),
        ({"network": PLAIN, "fault": [CRASH | {"when": {"log": ""}}]}, "when.log"),
        ({"network": PLAIN, "fault": [CRASH | {"when": {"backlog": 1}}]}, "when.backlog: does not apply"),
    ],
)
def test_refuses_a_condition_that_cannot_be_met(spec, error):
    with pytest.raises(InputError, match=error):
        birdhouse.check(spec)


@pytest.mark.slow
def test_the_simulation_reports_that_it_never_fired(tmp_path):
    spec = SENSORS | {"fault": [CRASH], "program": [shell("cam1", "echo leader")]}
    run = birdhouse.run(spec, fabric="simulation", out=tmp_path / "run")
    assert "its condition was never met" in (run.folder / "summary.json").read_text()


@pytest.mark.emulation
@pytest.mark.patient
def test_crashes_the_device_that_printed_last_and_then_the_next(tmp_path):
    second = f"until test -e {tmp_path}/a; do sleep 0.1; done; sleep 1; echo leader; exec sleep 99"
    programs = [
        shell("a", f"echo leader; touch {tmp_path}/a; exec sleep 99", ready={"log": "leader"}),
        shell("b", second, ready={"log": "leader"}),
        shell(
            "c",
            "sleep 0.5; until ping -c1 -W1 b; do :; done; "
            "while ping -c1 -W1 b; do sleep 0.1; done; yes leader",
        ),
    ]
    spec = {
        "network": PLAIN,
        "duration_s": 6,
        "program": programs,
        "fault": [CRASH | {"at_s": 2, "times": 2}],
    }
    run = birdhouse.run(spec, out=tmp_path / "run")
    records = list(read_trace(run.folder / "trace.jsonl"))
    assert [record["fault"]["device"] for record in records if record["event"] == "fault-applied"] == [
        "b",
        "c",
    ]
    assert sum("leader" in str(record) for record in records) == 2


@pytest.mark.emulation
@pytest.mark.patient
def test_works_in_a_live_network():
    program = shell("b", "sleep 2; echo leader; exec sleep 99")
    with birdhouse.live({"network": PLAIN, "program": [program], "fault": [CRASH]}) as net:
        net.wait_for(lambda: not net.status()["devices"]["b"]["up"])
        assert net.status()["devices"]["a"]["up"]
