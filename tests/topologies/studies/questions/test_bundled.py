"""Each bundled question gives the answer on its page, is short, and agrees with arithmetic or theory."""

import re
from math import comb, exp

import pytest
from pytest import approx  # noqa: PT013

import birdhouse
from tests.topologies.studies.questions.architecture_lessons import assert_holds
from tests.topologies.studies.questions.lessons import assert_lesson
from tools.make_course import PAGE, picture_of, with_answer
from topologies.studies.questions import bundled
from topologies.studies.questions.lessons import LESSONS, plan_lesson
from topologies.studies.questions.plan import AS_WRITTEN

pytestmark = pytest.mark.integration


def column(means, figure, case=AS_WRITTEN):
    return {choice: values[figure] for choice, values in means[case].items()}


def connect(means):
    """Gossip takes a reading to all ten devices, where caching takes it along one path."""
    cost = column(means, "air_bytes_per_delivered")
    assert cost["gossip"] > 3 * cost["caching"]


def one_failure(means):
    """Six victims of nine are birdhouses. Each generates a sixth of the data, and is down half the time."""
    share = column(means, "scheduled_ratio")
    assert share["gossip"] == approx(1 - 6 / 9 / 6 / 2, abs=0.01)
    assert share["star"] < share["gossip"] - 0.25 / 9  # the hub's outage exceeds the deadline by 5 of 20 s


def many_failures(means):
    """Gossip reaches those with a path. The star loses all if the hub fails: in three sets of seven."""
    share, reachable = column(means, "survivors_delivery_ratio"), column(means, "survivors_reachable_ratio")
    assert share["gossip"] == approx(reachable["gossip"], abs=0.01)
    assert reachable["star"] - 3 / 7 <= share["star"] <= 4 / 7


def cascade(means):
    """Of three relays, the first fails by the spec, and at most the other two follow."""
    assert set(column(means, "crashed", "relays that bear ten times their load").values()) == {1}
    failed = column(means, "crashed")
    assert 1 < failed["star"] <= 3
    assert 1 < failed["caching"] <= 3
    assert failed["gossip"] == 1


def unpredictable(means):
    """A hub that starts up is down for 1/3 (1 - exp(-0.15 t)) of the time, and the deadline hides a part."""
    down = sum(1 - exp(-0.15 * t_s) for t_s in range(3, 23)) / 20 / 3
    assert down * exp(-5 / 10) - 0.1 < 1 - column(means, "scheduled_ratio")["star"] < down + 0.1


def long_after(means):
    dead = 1 - exp(-1 / 3)
    assert column(means, "failed")["star"] == approx(9 * dead, abs=2 * (9 * dead * (1 - dead) / 30) ** 0.5)


def order(means):
    """TCP keeps each sender's order. Nothing orders different senders."""
    assert column(means, "reordered")["star"] == 0
    assert column(means, "observations")["star"] == 6 * 5 * 8
    assert all(column(means, "reordered_across").values())


def correctness(means):
    """The sink's only disk held what six sensors made in the 6.5 s before it was lost."""
    assert set(column(means, "lost").values()) == {0}
    assert 0.7 * 6 * 6.5 < column(means, "lost", "one disk instead of replicas")["star"] <= 6 * 7


def propagation(means):
    """A write takes two round trips. A read is stale if it reaches a follower before the write does."""
    figures = means[AS_WRITTEN]["any-replica"]
    assert (figures["client_read_p50_s"], figures["client_write_p50_s"]) == approx((0.04, 0.081), abs=0.002)
    window_s = figures["propagation_p50_s"] - figures["client_write_p50_s"] - 0.02
    assert figures["stale_read_ratio"] == approx(2 / 3 * 2 * window_s, rel=0.3)
    assert column(means, "stale_read_ratio")["leader"] == 0


def replication(means):
    """Three pairs of ten stop a group for the last 7 of 9 s, however the keys are spread over groups."""
    available = column(means, "client_availability", "two crashes at once")
    assert list(available.values()) == approx([1 - 3 / 10 * 7 / 9] * 3, abs=0.03)
    # One victim of five is the leader, and an election takes 0.6 s.
    assert column(means, "client_availability")["paxos"] == approx(1 - 0.6 / 9 / 5, abs=0.006)


def elasticity(means):
    figures = means[AS_WRITTEN]["growing"]
    assert figures["moved_ratio"] == 1 / 2
    assert 1.3 < figures["client_final_throughput_per_s"] / figures["throughput_before_per_s"] <= 2


def bottleneck(means):
    """Little's law for 32 clients, and Amdahl's for a key that gets 92 % of the calls."""
    rate, wait_s = column(means, "client_throughput_per_s"), column(means, "client_latency_mean_s")
    assert [rate[choice] * wait_s[choice] for choice in rate] == approx([32, 32], rel=0.05)
    assert 0.98 < rate["12-hosts"] / rate["6-hosts"] < 1 / 0.92


def placement(means):
    assert column(means, "tier_copies") == {"shards": 3, "everywhere": 5}
    assert column(means, "tier_usd_per_gb") == approx({"shards": 0.3, "everywhere": 0.5})


def storage_media(means):
    """Two or three cards of three die within eight years. A write waits for one commit."""
    dead = 1 - exp(-8 / 10)
    stopped = comb(3, 2) * dead**2 * (1 - dead) + dead**3
    available = column(means, "client_availability")
    assert available["sd-card"] == approx(1 - stopped, abs=2 * (0.25 / 24) ** 0.5)
    write_s = column(means, "client_write_p50_s")
    assert write_s["hdd"] - write_s["ssd"] == approx(0.0083 - 0.0016, abs=0.0002)


def aggregation(means):
    """Raw traffic follows the rate of the readings, and combined traffic the number of epochs."""
    often, rarely = (column(means, "raw_hop_bytes", case) for case in (AS_WRITTEN, "one reading in each 5 s"))
    assert often["raw"] / rarely["raw"] == approx(10, rel=0.1)
    assert often["on-the-way"] / rarely["on-the-way"] < 1.5


def roaming(means):
    """Alone, a station waits for seven beacons of 0.2 s, and joins in 0.3 s."""
    silence_s = column(means, "link_silence_max_s")
    assert silence_s == approx({"controller": 0.05, "no-controller": 7 * 0.2 + 0.3}, rel=0.15)


def architecture(means):
    """A camera makes 8 kbit/s. Without a cache, it also sends that to each of 30 viewers."""
    load = column(means, "source_load_kbps", "many-viewers")
    assert 8 < load["star"] < 10
    assert load["uncached"] / load["caching"] == approx(31, rel=0.2)
    for lesson in LESSONS["architecture"]:
        assert_holds(lesson, AS_WRITTEN, means[lesson])


def texts(picture):
    return re.findall(r">([^<]+)</text>", picture.read_text(encoding="utf-8"))


LONG = ("architecture", "cascade", "connect", "elasticity", "many-failures", "replication", "unpredictable")


@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", [name for name in bundled() if name not in LONG])
@pytest.mark.slow
def test_the_answer(name, tmp_path):
    check_answer(name, tmp_path)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", LONG)
@pytest.mark.sweep(0, cost=1_000_000)
def test_the_answer_of_a_long_question(name, seed, tmp_path):
    """This runs once in `make soak`. The question has its own seeds."""
    check_answer(name, tmp_path)


def check_answer(name, tmp_path):
    answer, page = birdhouse.question(name, out=tmp_path / name, workers=1), PAGE.read_text(encoding="utf-8")
    assert with_answer(page, name, answer) == page, f"python -m tools.make_course {name}"
    assert texts(answer.picture) == texts(picture_of(name))
    assert "<img" in answer._repr_html_()
    assert_lesson(name, answer)
    globals()[name.replace("-", "_")](answer.means)


def test_a_lesson_that_is_given_as_a_case_gets_its_command():
    with pytest.raises(birdhouse.InputError, match=r"birdhouse question .*lessons/hub-fails\.toml"):
        birdhouse.question("architecture", cases=["hub-fails"])


@pytest.mark.timeout(600)
def test_the_lessons_on_architectures_hold_with_one_seed(tmp_path):
    """This checks each lesson's main gap. The remedies need all seeds, which `make soak` runs."""
    answer = birdhouse.question("architecture", seeds=1, out=tmp_path, workers=1)
    for lesson in LESSONS["architecture"]:
        assert lesson in dict(answer.lines)
        assert ("Note", plan_lesson(lesson, 1).settings.note) in answer.lines
        assert_holds(lesson, "one seed", answer.means[lesson])


def test_a_cascade_counts_machines_that_come_back(tmp_path):
    settings = {"cascade.0.for_s": 10, "architectures": ["star"]}
    answer = birdhouse.question("cascade", settings=settings, seeds=3, cases=[], out=tmp_path)
    assert answer.lines[0][1].startswith("No")


def test_writes_that_never_reach_a_replica_are_said(tmp_path):
    settings = {"fault": [{"at_s": 1, "kind": "partition", "groups": [["store3"]]}], "client.0.rate_per_s": 5}
    answer = birdhouse.question("propagation", settings=settings, seeds=1, cases=[], out=tmp_path)
    assert "never reached every live replica" in dict(answer.lines)["Note"]


@pytest.mark.parametrize(("name", "delay_ms"), [("placement", 100), ("propagation", 300)])
def test_a_store_that_is_too_slow_for_the_question_gets_a_caution(name, delay_ms, tmp_path):
    settings = {"links.storage.delay_ms": delay_ms}
    answer = birdhouse.question(name, settings=settings, seeds=1, cases=[], out=tmp_path)
    assert answer.lines[1][0] == "Caution"


def test_a_store_that_starts_too_late_gets_a_caution_although_a_fault_follows(tmp_path):
    settings = {"links.storage.delay_ms": 100, "fault.0.at_s": 10}
    answer = birdhouse.question("replication", settings=settings, seeds=1, cases=[], out=tmp_path)
    assert answer.lines[1][0] == "Caution"


def test_survivors_are_not_told_about_what_the_dead_never_made(tmp_path):
    settings = {"fault.0.devices": ["cam1", "cam2", "hub"], "architectures": ["star"], "fault.0.at_s": 1}
    answer = birdhouse.question("many-failures", settings=settings, seeds=1, cases=[], out=tmp_path)
    (run,) = birdhouse.load(answer.folder).runs
    assert any("cam" in reason.text and "never_made" in reason.fates for reason in run.summary.ledger.reasons)
    assert dict(answer.lines)["Why"].startswith("The run was 0 % on time: the hub was down")


@pytest.mark.parametrize("settings", [{"job.0.epoch_s": 100}, {"job.0.epoch_s": 20}, {"deadline_s": 1}])
def test_the_last_epoch_is_in_the_result_however_the_run_is_timed(settings, tmp_path):
    answer = birdhouse.question("aggregation", settings=settings, seeds=1, cases=[], out=tmp_path)
    assert set(column(answer.means, "job_covered_ratio").values()) == {1}
    assert column(answer.means, "raw_hop_bytes")["on-the-way"] > 0
    assert "only 1 of the question's 4 seeds" in answer.about


def test_new_hosts_get_no_credit_for_clients_that_came_later(tmp_path):
    settings = {"client": [{"count": 4, "think_s": 0.1}, {"count": 4, "think_s": 0.1, "start_s": 8}]}
    answer = birdhouse.question("elasticity", settings=settings, seeds=1, cases=[], out=tmp_path)
    assert answer.leaders[AS_WRITTEN] == ["staying", "growing"]


def test_an_outage_that_the_deciding_figures_hide_gets_a_caution(tmp_path):
    settings = {"fault": [{"at_s": 8, "kind": "crash", "devices": ["store1", "store2"]}]}
    answer = birdhouse.question("propagation", settings=settings, seeds=1, cases=[], out=tmp_path)
    shares = re.search(r"availability: leader (\d+) %", dict(answer.lines)["Caution"])
    assert int(shares[1]) == approx(50, abs=3)  # until 8 s, of the time from 3 to 13 s


def test_the_saved_answer_has_the_warnings(tmp_path):
    lines = []
    answer = birdhouse.question(
        "one-failure", settings={"fault.0.at_s": 24}, seeds=1, cases=[], out=tmp_path, say=lines.append
    )
    (late,) = (diagnostic for diagnostic in answer.diagnostics if diagnostic.code == "fault-too-late")
    assert late.labelled() in lines
    assert all(line in (tmp_path / "answer.txt").read_text() for line in lines)


def test_a_store_that_never_started_is_not_taken_for_one_that_failed(tmp_path):
    settings = {"fault": [{"at_s": 0, "kind": "crash", "device": "store1"}]}
    answer = birdhouse.question("placement", settings=settings, seeds=1, cases=[], out=tmp_path)
    assert "In 2 of 2 runs" in dict(answer.lines)["Caution"]


def test_equally_saturated_links_are_all_named_and_a_common_warning_comes_once(tmp_path):
    (file := tmp_path / "thin.toml").write_text("""
        duration_s = 20
        deadline_s = 2
        architectures = ["unconfirmed"]
        network = { shape = "star", birdhouses = 4, relays = 0 }
        links.radio.profile = "ideal"
        sensor = [{ kind = "temperature", period_s = 1 }]
        [question]
        asks = "What limits delivery?"
        kind = "bottleneck"
        figures.scheduled_ratio = "on-time rate"
        choice.thin.links.radio.rate_kbps = 0.3
        case.echo.links.radio.delay_ms = 9
    """)
    answer = birdhouse.question(file, seeds=1, out=tmp_path / "out", workers=1)
    links = [f"cam{n} → hub" for n in range(1, 5)]
    assert answer.lines[0][1].startswith(f"The limit is 4 links ({', '.join(links)}), each 100 % busy.")
    (overload,) = (diagnostic for diagnostic in answer.diagnostics if diagnostic.code == "link-overloaded")
    assert (len(overload.subjects), overload.choices, overload.cases) == (4, (), ())
