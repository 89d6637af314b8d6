"""An election names the fault that caused it, as `why` does, and only the writes that waited for it."""

import pytest

import birdhouse

pytestmark = pytest.mark.experiment

CUT = {"kind": "partition", "groups": [["store1"]], "at_s": 5, "for_s": 3}
OTHERS = ["hub", "relay1", "cam1", "cam2", "cam3", "sink", "store2", "store3"]
CRASH = {"kind": "crash", "device": "store1", "at_s": 5, "for_s": 3}
SKEW = {"kind": "skew-clock", "device": "store1", "offset_s": 0.001, "at_s": 5.2}
SLOW = {"kind": "slow-disk", "device": "store1", "factor": 2, "at_s": 5.1, "for_s": 3}


def simulated(spec, folder, **settings):
    return birdhouse.run(
        spec, fabric="simulation", settings=settings, messages=True, report=False, out=folder
    )


@pytest.mark.parametrize(
    ("faults", "cause"),
    [
        ([CUT, SKEW], "partition store1"),
        ([CUT | {"groups": [OTHERS]}], f"partition {', '.join(OTHERS)}"),
        ([CRASH, SLOW], "crash store1"),
        ([CRASH, SLOW | {"device": "store2"}], "crash store1"),
        ([CRASH | {"kind": "pause"}, SKEW], "pause store1"),
    ],
)
def test_a_harmless_fault_is_not_blamed(spec, tmp_path, faults, cause):
    run = simulated(spec, tmp_path / "run", fault=faults)
    assert birdhouse.replay(run).elections[1].sentences[0] == f"store1 led g1 before: {cause} at 5.000 s."
    (stall,) = run.why().events
    assert f"({cause} at 5.0 s)" in stall


def test_a_leader_that_lost_its_majority_names_both_crashes(spec, tmp_path):
    faults = [CRASH | {"device": "store2", "at_s": 4}, CRASH | {"device": "store3", "for_s": 2}]
    election = birdhouse.replay(simulated(spec, tmp_path / "run", fault=faults)).elections[1]
    assert election.sentences[0].endswith("crash store2 at 4.000 s and crash store3 at 5.000 s.")


@pytest.mark.parametrize("kind", ["paxos", "primary-backup"])
def test_a_partition_is_found_among_hosts_that_are_not_all_neighbours(spec, tmp_path, kind):
    run = simulated(spec, tmp_path / "run", storage={"kind": kind, "hosts": 5}, fault=[CUT, SKEW])
    assert birdhouse.replay(run).elections[1].sentences[0].endswith("before: partition store1 at 5.000 s.")


def test_a_write_waits_only_for_the_group_that_stores_it(spec, tmp_path):
    storage = {"kind": "sharded", "hosts": 5, "groups": 3}
    fault = [CUT | {"groups": [["store1", "store2"]]}]
    run = simulated(spec, tmp_path / "run", storage=storage, fault=fault, **{"network.birdhouses": 6})
    replay = birdhouse.replay(run)
    groups = {
        key: message.to.partition("/")[2]
        for message in replay.messages
        if message.message == "Accept"
        for key in message.keys
    }
    waited = [
        (election.term.group, groups[write.key])
        for election in replay.elections
        for write in election.waiting
    ]
    assert waited
    later = [election for election in replay.elections if election.term.start_s > 5]
    assert all("partition store1, store2 at 5.000 s" in election.sentences[0] for election in later)
    assert all(elected == storing for elected, storing in waited)


def test_each_write_that_waited_has_its_stored_row(spec, tmp_path):
    """On Mininet the gateway records `stored` a moment after the store's answer."""
    run = simulated(spec, tmp_path / "run")
    trace = run.folder / "trace.jsonl"
    lines = trace.read_text().splitlines(keepends=True)
    trace.write_text("".join(line.replace(",", "9,", 1) if '"stored"' in line else line for line in lines))
    replay = birdhouse.replay(run, election=2)
    waiting = replay.elections[1].waiting
    assert waiting
    assert all(f"{write.observation} stored" in str(replay) for write in waiting)
