"""What `kv test` shows for written-out histories, which the real checker judges."""

import json
import re
from contextlib import closing
from itertools import combinations
from random import Random

import pytest

from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from topologies.replay import excerpt
from topologies.store_testing.evidence.folder import write_evidence
from topologies.store_testing.evidence.terminal import describe
from topologies.store_testing.evidence.words import explanation, headline
from topologies.store_testing.judging import judge_safety
from topologies.store_testing.results import (
    ClusterCounts,
    Failover,
    FaultSpan,
    Problem,
    StageResult,
    StoreCall,
    StoreResult,
)
from underlay.faults import Partition
from underlay.simulation.scenario import every_pair, plan_of
from underlay.tracing.message_log import Contents, Received, Sent
from underlay.tracing.trace import TraceWriter

MARKUP = "</script></pre><img src=x>\x1b[2J\x9b\r\u202e"
ESCAPED = r"</script></pre><img src=x>\x1b[2J\x9b\r\u202e"


def call(kind, start_s, end_s, result="ok", node="n1", **fields):
    return StoreCall(
        number=round(start_s * 1000),
        client="c1",
        node=node,
        kind=kind,
        key=7,
        invoked_s=start_s,
        returned_s=end_s,
        result=result,
        **fields,
    )


FIRST = call("write", 1, 2, value=1)
STALE = [FIRST, call("write", 4, 4.001, value=2), call("read", 6, 7, node="n2", read_json="1")]


def stage_of(calls, verdict="passed", **fields):
    fault = FaultSpan(
        kind="isolate",
        nodes=("n2",),
        description="n2 was cut off",
        from_s=3,
        to_s=9,
        faults=(Partition((("n2",),)),),
    )
    return StageResult(
        name="partitions", verdict=verdict, duration_s=12, calls=calls, faults=[fault], **fields
    )


def judged(calls):
    stage = stage_of(calls)
    judge_safety(stage)
    return stage


def result_of(stage):
    return StoreResult(
        command=("./store", MARKUP),
        nodes=("n1", "n2"),
        seed=1,
        link="ethernet-100m",
        verdict=stage.verdict,
        stages=[stage],
    )


def write_folder(stage, folder):
    """n2 logs ten lines a second. n1 sends it ten messages a second, which are lost."""
    logs = folder / "partitions/logs"
    logs.mkdir(parents=True)
    (logs / "n1.log").write_bytes(f"0.5 {MARKUP}".encode() + b"\xff\n")
    (logs / "n2.log").write_text("".join(f"{tick / 10} tick {tick}\n" for tick in range(120)))
    with (folder / "partitions/messages.jsonl").open("wb") as file:
        log = TraceWriter(file)
        for tick in range(120):
            if tick == 60:
                log.write(
                    6,
                    Sent("n2/kv", "Line", 40, 999, Contents({"type": "read", "msg_id": "6000"})),
                    "c1",
                    "kv",
                )
                log.write(6.02, Received("c1/kv", 999), "n2", "kv")
            log.write(
                tick / 10 + 0.05, Sent("n2/kv", "Line", 50, tick, Contents({"type": MARKUP})), "n1", "kv"
            )
        log.flush()
    devices = ("n1", "n2", "c1")
    write_evidence(
        result_of(stage), {"partitions": plan_of({name: {} for name in devices}, every_pair(devices))}, folder
    )


@pytest.mark.parametrize(
    ("calls", "sentence"),
    [
        (STALE, "B wrote 2. C began after B had ended, but found the older value 1, which A wrote."),
        (
            [FIRST, call("write", 3, None, "unknown", value=2), call("read", 4, 5, read_json="2"), STALE[2]],
            "C read 2. D began after C had ended, but found the older value 1, which A wrote.",
        ),
        (
            [FIRST, call("read", 3, 4, "missing")],
            "A wrote 1. B began after A had ended, but found no such key",
        ),
        (
            [FIRST, call("read", 3, 4, read_json='"1"')],
            'A found the value "1", but no client had asked to write',
        ),
        ([*STALE[:2], call("cas", 6, 7, expected=1, value=3)], "Wrong compare-and-set: B wrote 2."),
        ([FIRST, call("cas", 3, 4, "mismatch", expected=1, value=2)], "was told that the value is not 1"),
        (
            [call("write", 1, 2, "refused", value=1, error_code=11), STALE[2]],
            "A got error 11, which promises that the call has no effect. But B found its value, 1.",
        ),
        (
            [FIRST, call("cas", 3, 5, expected=1, value=2), call("cas", 4, 6, expected=1, value=3)],
            "B and C both replaced the value 1.",
        ),
        (
            [
                call("write", 1, 9, value=1),
                call("write", 2, 9, value=2),
                call("read", 3, 3.5, read_json="1"),
                call("read", 4, 5, read_json="2"),
                STALE[2],
            ],
            "No such order explains the reply to E",
        ),
    ],
)
def test_the_contradiction_is_named(calls, sentence):
    assert sentence in explanation(judged(calls))[0]


@pytest.mark.parametrize("count", [2, 5, 20])
def test_the_text_timeline_keeps_the_order_of_all_starts_and_ends(count, tmp_path):
    random = Random(count)
    starts_s = sorted(random.uniform(1, 10) for _ in range(count - 2))
    calls = [call("write", t_s, t_s + random.choice([1e-5, 1]), value=1) for t_s in (0.5, *starts_s, 10.5)]
    stage = stage_of(calls, "violation", proof=calls, culprit=calls[-1].number)
    lines = describe(result_of(stage), tmp_path).splitlines()
    columns = [end.start() for line in lines for end in re.finditer(r"\|", line)]
    times_s = [t_s for call in calls for t_s in (call.invoked_s, call.returned_s)] + [3, 9]
    for (_, left), (_, right) in combinations(sorted(zip(times_s, columns, strict=True)), 2):
        assert left < right


@pytest.mark.parametrize(
    ("answers", "failover", "start"),
    [
        ([True, True, True], "yes", "Passed: 1 answered call under 1 fault were linearizable. In 3 of 3"),
        ([None, False, True], "no", "Linearizable, but no failover"),
        ([True, None, True], "unknown", "Linearizable, but failover is unproven"),
        (
            [],
            "not-tested",
            "Passed: 1 answered call under 1 fault were linearizable. Failover was not tested",
        ),
    ],
)
def test_the_first_line_reports_failover(answers, failover, start):
    failovers = [Failover(node="n1", accepted=answer, waited_s=1) for answer in answers]
    result = result_of(stage_of([FIRST], failovers=failovers))
    assert result.failover == "no-majority"
    result.nodes += ("n3",)
    assert result.failover == failover
    assert headline(result).startswith(start)


def test_failover_is_not_tested_if_a_violation_ends_the_cuts():
    result = result_of(
        stage_of(STALE, "violation", failovers=[Failover(node="n1", accepted=True, waited_s=1)])
    )
    result.nodes += ("n3",)
    assert result.failover == "not-tested"


def test_a_pass_says_what_was_tried(tmp_path):
    calls = [FIRST, call("read", 3, 4, "refused"), call("read", 5, None, "unknown")]
    stage = stage_of(calls, cluster_limit="clash")
    text = describe(result_of(stage), tmp_path)
    assert "in 1 cluster: Birdhouse could not rule out" in text
    assert "Crashes were not tried" in text
    stage.other_clusters = [ClusterCounts(calls=50, answered=20, faults=4)]
    stage.faults[0].kind = "crash"
    text = describe(result_of(stage), tmp_path)
    assert text.startswith("Passed: 21 answered calls under 5 faults")
    assert "in 2 clusters" in text
    assert "Crashes" not in text


@pytest.mark.parametrize("frames", [8, 10, 500])
def test_the_log_excerpt_keeps_the_message_above_a_stack_trace(tmp_path, frames):
    log = tmp_path / "partitions/logs/n1.log"
    log.parent.mkdir(parents=True)
    log.write_text("1.0 earlier\n2.0 NoMethodError\n2.0 \n" + "2.0 \tfrom store.rb\n" * frames)
    stage = stage_of([], "program-error", problem=Problem("exited", "n1 exited", node="n1"))
    text = describe(result_of(stage), tmp_path)
    assert "log:\n  2.0 NoMethodError" in text
    assert text.count("store.rb") <= 12


def test_a_proof_merges_most_of_many_faults(tmp_path):
    stage = judged(STALE)
    stage.faults *= 40
    text = describe(result_of(stage), tmp_path)
    assert text.count("n2 was cut off") == 5
    assert "35 more faults" in text


def test_a_write_with_an_indefinite_error_has_no_end(tmp_path):
    calls = [
        call("write", 1, 2, "unknown", value=1, error_code=0),
        call("read", 3, 4, read_json="1"),
        call("read", 5, 6, "missing"),
    ]
    assert re.search(r"\n  A +\|\?+>", describe(result_of(judged(calls)), tmp_path))


def test_no_progress_shows_when_each_node_last_answered(tmp_path):
    """48 columns for 12 s are four for each second."""
    calls = [
        FIRST,
        call("read", 1.1, None, "unknown"),
        call("read", 6, 7, "refused", error_code=11, error_text="no leader"),
        call("read", 12, None, "unknown", node="n2"),
    ]
    text = describe(
        result_of(stage_of(calls, "no-progress", problem=Problem("no-success", "no read succeeded"))),
        tmp_path,
    )
    assert re.findall(r"\|(.*)\|", text) == [
        "    =".ljust(24) + "x".ljust(24),
        "?".rjust(48),
        ("#" * 24).center(48),
    ]
    assert 'At 6.00 s, c1 asked n1 to read key 7: error 11 "no leader"' in text
    assert re.search(r"partitions +no progress +4 +1 +1 +2 +1 +12.0 s", text)


@pytest.mark.parametrize(
    ("verdict", "start", "exit_code"),
    [("no-progress", "Failed", 4), ("program-error", "Failed", 5), ("undecided", "Undecided", 6)],
)
def test_a_problem_is_shown_with_the_log_and_stays_text(verdict, start, exit_code, tmp_path):
    stage = stage_of([], verdict, problem=Problem("exited", MARKUP, MARKUP, "n1"))
    write_folder(stage, tmp_path)
    text = describe(result_of(stage), tmp_path)
    assert text.startswith(f"{start} in stage partitions")
    assert text.count(ESCAPED) == 3
    document, page = ((tmp_path / name).read_bytes().decode() for name in ("result.json", "report.html"))
    assert (text + document + page).replace("\n", "").isprintable()
    assert "<img" not in page
    assert json.loads(document)["exit_code"] == exit_code
    assert json.loads(document)["stages"][0]["problem"]["message"] == MARKUP


def test_an_abridged_replay_keeps_the_proof_and_marks_the_cut_links(tmp_path, monkeypatch):
    monkeypatch.setattr(excerpt, "ENTRIES_MAX", 10)
    write_folder(judged(STALE), tmp_path)
    page = (tmp_path / "partitions/replay.html").read_text()
    run = json.loads(re.search('type="application/json">(.*?)</script>', page)[1])
    assert "of 121 messages are left out" in page
    assert ["read", 40, {"msg_id": "6000"}, [], [], ["7"]] in run["contents"]
    assert sorted(run["links"][index][2] for index in run["outages"][0]["links"]) == ["c1 n2", "n1 n2"]
    assert sum(run["load"]["links"]["n1 n2"]) == 120 * 50


def drawn(browser, selector):
    """Both ends of each element, as shares of its lane."""
    return browser.value(f"""[...document.querySelectorAll({selector!r})].flatMap((bar) => {{
        const [own, lane] = [bar, bar.parentNode].map((element) => element.getBoundingClientRect());
        return [own.left, own.right].map((x) => (x - lane.left) / lane.width);
    }})""")


@pytest.mark.needs(*CHROMIUM)
def test_the_page_draws_calls_and_faults_at_their_times(tmp_path, tmp_path_factory):
    write_folder(judged(STALE), tmp_path)
    with closing(Browser(tmp_path_factory.mktemp("browser"))) as browser:
        browser.open((tmp_path / "report.html").as_uri())
        browser.wait("!!document.querySelector('iframe')")
        # The fault begins between A and B, and outlasts C.
        steps = [1, 2, 4, 5, 6, 7, 3, 8]
        assert drawn(browser, "#evidence .lane i") == pytest.approx([step / 8 for step in steps], abs=0.002)
        ticks = browser.value(
            "[...document.querySelectorAll('#evidence .axis *')].map((tick) => parseFloat(tick.textContent))"
        )
        assert ticks == [1, 2, 3, 4, 4.001, 6, 7]
        assert sum(drawn(browser, "#evidence .axis :nth-child(3)")) / 2 == pytest.approx(3 / 8, abs=0.002)
        assert drawn(browser, "#stage .fault") == pytest.approx([3 / 12, 9 / 12], abs=0.002)
        assert drawn(browser, "#stage .culprit") == pytest.approx([1 / 12, 7 / 12], abs=0.002)
        assert drawn(browser, "#stage [data-label=n2] i")[0] == pytest.approx(6 / 12, abs=0.002)
        logs = browser.value("document.querySelector('#logs').textContent")
        assert ESCAPED + r"\xff" in logs
        assert re.search("tick 70\n.*impossible reply.*\n7.1 tick 71", logs)

        browser.open(browser.value("document.querySelector('iframe').src"))
        browser.wait(
            "document.querySelector('#detail')?.textContent.includes('read from c1/kv to n2/kv at 6.0')"
        )
        assert "n2 was cut off" in browser.value("document.querySelector('#state').textContent")
        assert browser.value("document.images.length") == 0
