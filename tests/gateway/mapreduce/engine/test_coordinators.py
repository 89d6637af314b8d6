"""With a coordinator on every machine, jobs run while any one of them is down."""

import pytest

from gateway.mapreduce.engine.messages import AskJobs, AskOne, AskRows, NotThere, Stop
from gateway.mapreduce.engine.worker import WorkerConfig
from tests.gateway.mapreduce.scene import BY_KIND, Scene, observations
from underlay.faults import Crash, Restart

MACHINES = {"gw": "store1", "gw2": "store2", "gw3": "store3"}
"""The gateway and the storage host of each machine."""
COUNTS = [("humidity", 6 * 10), ("temperature", 6 * 20)]


@pytest.fixture
def scene():
    scene = Scene(hosts=3, groups=1, coordinators=("gw2", "gw3"), worker=WorkerConfig("", record_cost_s=0.05))
    scene.store(observations(0, devices=6, each=30))
    return scene


def submit(scene, machine):
    scene.at = machine
    return scene.submit(BY_KIND)


def rows(scene, job):
    scene.finished(job)
    return list(scene.result(job).rows())


def test_any_gateway_lists_reads_and_cancels_the_jobs_of_the_others(scene):
    first, second, cancelled = [submit(scene, machine) for machine in MACHINES]
    scene.at = "gw"
    assert scene.ask(Stop(0, cancelled)).state.state == "cancelled"
    assert any(first in activity for activity in scene.ask(AskJobs(0)).workers.values())
    assert rows(scene, first) == rows(scene, second) == COUNTS
    listed = scene.ask(AskJobs(0))
    assert [(job.id, job.lost_attempts) for job in listed.jobs] == [(cancelled, 0), (second, 0), (first, 0)]
    assert listed.unreachable == ()
    assert scene.ask(AskOne(0, "j0")).problem == "there is no job 'j0'"


@pytest.mark.parametrize("down", MACHINES)
def test_a_dead_machine_holds_up_only_its_own_job(scene, down):
    one, other = [machine for machine in MACHINES if machine != down]
    held_up, running = submit(scene, down), submit(scene, one)
    scene.run(1.0)
    assert scene.state(held_up).state == "running"
    scene.world.apply(Crash(down))
    scene.world.apply(Crash(MACHINES[down]))

    new = submit(scene, other)
    assert rows(scene, running) == rows(scene, new) == COUNTS
    listed = scene.ask(AskJobs(0))
    assert ([job.id for job in listed.jobs], listed.unreachable) == ([new, running], (down,))
    for request in (AskOne(0, held_up), AskRows(0, held_up)):
        reply = scene.ask(request)
        assert isinstance(reply, NotThere)
        assert f"coordinator on {down} does not answer" in reply.problem

    scene.world.apply(Restart(down))
    scene.world.apply(Restart(MACHINES[down]))
    scene.run(15.0)
    assert rows(scene, held_up) == COUNTS
