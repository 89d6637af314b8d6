"""A sensor's `deadline_s` judges its kind as the same deadline for the whole run would."""

import pytest
import tomli_w

import topologies
from tests.topologies.simulating import simulate
from topologies.spec.reader import parse_spec
from underlay.errors import InputError

PICTURES = {"kind": "photograph", "payload_bytes": 20_000, "period_s": 7}
ALARMS = {"kind": "alarm", "payload_bytes": 50, "period_s": 1.1}
SITE = {
    "duration_s": 70,
    "cooldown_s": 20,
    "idle_timers": "fixed",
    "architectures": ["star"],
    "network": {"shape": "star", "birdhouses": 2, "relays": 0},
    "storage": {"kind": "paxos"},
    "fault": [
        {"kind": "link-down", "between": ["cam1", "hub"], "at_s": 10, "for_s": 8},
        {"kind": "crash", "devices": "store*", "at_s": 30, "for_s": 8},
    ],
}


def with_deadlines(run_s=None, pictures_s=None, alarms_s=None):
    def stated(deadline_s):
        return {"deadline_s": deadline_s} if deadline_s else {}

    return {"sensor": [PICTURES | stated(pictures_s), ALARMS | stated(alarms_s)], **stated(run_s)}


def load(spec):
    return parse_spec(tomli_w.dumps(spec))


@pytest.fixture(scope="module")
def runs(tmp_path_factory):
    folder = tmp_path_factory.mktemp("deadlines")
    specs = {
        "short": with_deadlines(2),
        "long": with_deadlines(20),
        "shorter kind": with_deadlines(20, alarms_s=2),
        "longer kind": with_deadlines(2, pictures_s=20),
        "equal": with_deadlines(2, pictures_s=2),
    }
    return {name: simulate(SITE | keys, folder / name) for name, keys in specs.items()}


@pytest.mark.parametrize("name", ["shorter kind", "longer kind"])
def test_each_kind_has_the_fates_of_a_run_with_its_deadline(runs, name):
    short, long = runs["short"].summary.ledger, runs["long"].summary.ledger
    assert all(short.by_kind[kind].on_time < long.by_kind[kind].on_time for kind in short.by_kind)
    ledger = runs[name].summary.ledger
    assert ledger.by_kind == {"alarm": short.by_kind["alarm"], "photograph": long.by_kind["photograph"]}

    def stored_late(ledger, kind):
        return sum(reason.kinds.get(kind, 0) for reason in ledger.storage_reasons)

    assert stored_late(ledger, "alarm") == stored_late(short, "alarm") > stored_late(long, "alarm")
    assert stored_late(ledger, "photograph") == stored_late(long, "photograph")


def test_a_deadline_that_equals_the_runs_changes_nothing(runs):
    assert runs["equal"].summary == runs["short"].summary


def test_the_deadlines_are_shown_and_exported(runs):
    run = runs["shorter kind"]
    assert run.summary.row["deadline_s_of_alarm"] == 2
    assert "Deliveries (deadline 20 s; alarm 2 s)" in str(topologies.why(run.folder))


@pytest.mark.parametrize(
    ("keys", "text"),
    [
        (with_deadlines(pictures_s="10m", alarms_s=5), "10 min; alarm 5 s"),
        (with_deadlines(pictures_s="10m"), "60 s; photograph 10 min"),
        (with_deadlines(5, pictures_s="10m"), "5 s; photograph 10 min"),
        (with_deadlines(pictures_s="10m", alarms_s=5) | {"duration_s": 700}, "10 min; alarm 5 s"),
    ],
)
def test_the_cooldown_and_the_default_length_cover_the_longest_deadline(keys, text):
    spec = load({"network": SITE["network"], **keys})
    assert spec.deadlines.text() == text
    start_s, stop_s = spec.counted_s
    assert spec.duration_s - stop_s == 600
    assert stop_s - start_s >= 55


def test_the_default_length_covers_the_deadline_of_a_log(tmp_path):
    (tmp_path / "log.csv").write_text("time,bytes\n2021-05-31T08:00:00Z,900\n2021-05-31T08:03:00Z,900\n")
    log = {"kind": "photograph", "trigger": "file", "file": "log.csv", "deadline_s": 600}
    spec = parse_spec(tomli_w.dumps({"sensor": [log, ALARMS]}), folder=tmp_path)
    assert spec.counted_s == (5, 186)


@pytest.mark.parametrize(
    ("keys", "words"),
    [
        ({"sensor": [ALARMS | {"deadline_s": 5}, ALARMS | {"deadline_s": 6}]}, r"sensor\[1\].*sensor\[0\]"),
        ({"sensor": [ALARMS | {"deadline_s": 5}, ALARMS]}, r"60 s here, but of 5 s in sensor\[0\]"),
        ({"sensor": [{"file": "a.csv", "period_s": 1, "deadline_s": 5}]}, "a file may have several"),
        ({"sensor": [{"file": "a.csv", "kind": "CO2", "period_s": 1, "deadline_s": 5}]}, 'kind = "co2"'),
        (with_deadlines(5, pictures_s=600) | {"duration_s": 100}, r"a shorter sensor\[0\].deadline_s"),
        (with_deadlines(5, pictures_s=60) | {"cooldown_s": 10}, r"below sensor\[0\].deadline_s = 60"),
    ],
)
def test_deadlines_that_cannot_apply_are_refused(keys, words):
    with pytest.raises(InputError, match=words):
        load(keys)
