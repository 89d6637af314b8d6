"""The answer, from rows whose right answer is known."""

import re
import subprocess
import sys
from itertools import permutations, product
from math import inf
from random import Random

import pytest

from tests.topologies.reporting.headlines import answer
from tests.topologies.reporting.rows import repeated, run
from topologies.formats import SUSTAINED_S
from topologies.metrics.ledger.totals import Reason
from topologies.metrics.verdict import PROMISES
from topologies.ranking.contenders import LATENCY, STORAGE_LOST, Contender, Facts, RunRow
from topologies.ranking.elimination import best_at
from topologies.reporting.answer.decision import winner
from topologies.reporting.answer.harms import BROKEN_PROMISES
from topologies.reporting.key_figures import entries
from topologies.reporting.shown_runs import other_causes
from topologies.studies.questions.findings import moves
from topologies.studies.tuning.judging import improvement

NAMES = ("alpha", "bravo", "charlie")


@pytest.mark.parametrize("others", [[], [run("flooding", 0.1)]])
@pytest.mark.parametrize(
    ("lost", "in_storage", "expected"),
    [
        (340, 0, ("star", "data loss")),
        (340, 500, ("unconfirmed", "delivery")),
        (5, 0, ("unconfirmed", "median latency")),
    ],
)
def test_clearly_more_data_loss_loses_a_tie(others, lost, in_storage, expected):
    star = run("star", 0.66, lost_on_the_way=0, tier_lost=in_storage, latency_p50_s=0.5)
    fast = run("unconfirmed", 0.66, lost_on_the_way=lost, tier_lost=0, latency_p50_s=0.001)
    won = winner(repeated(fast, star, *others))
    assert (*(rank.name for rank in won.leaders), won.criterion.noun) == expected


def random_results(rng, seeds):
    """For each of three contenders, the figures of each seed. No two contenders have equal means."""
    levels = rng.choice(
        [(1.0, 1.0, 1.0), (0.7, 0.7, 0.7), (1.0, 1.0, 0.5), (0.9, 0.6, 0.3), (0.8, 0.78, 0.76)]
    )
    noise = rng.choice([0.004, 0.1])
    return [
        [
            {
                "share": level - rng.uniform(0, noise),
                "bytes_per_delivered": rng.uniform(500, 5000),
                "latency_p50_s": rng.uniform(0.01, 1),
                "scheduled_ratio_of_photograph": rng.random(),
                "scheduled_ratio_of_motion": rng.random(),
            }
            for _ in range(seeds)
        ]
        for level in levels
    ]


@pytest.mark.parametrize("seed", range(40))
def test_swapping_results_swaps_the_names_in_the_answer(seed):
    results = random_results(Random(seed), seeds=1 + seed % 4)

    def anonymous(names):
        owners = dict(zip(names, results, strict=True))
        rows = [run(name, seed=n, **figures) for name in NAMES for n, figures in enumerate(owners[name])]
        text = " ".join(answer(rows)).lower()
        return re.sub("|".join(NAMES), lambda match: f"#{names.index(match[0])}", text)

    texts = {anonymous(names) for names in permutations(NAMES)}
    assert len(texts) == 1
    assert "#" in texts.pop()


CONDITIONS = {
    "random_fault.0.mtbf_s": (20, 100, 1000),
    "fault[1].device": ("hub", "cam1", "cam2"),
    "fault.0.between": (["hub", "cam1"], ["cam1", "cam2"]),
    "fault.0.kind": ("crash", "pause"),
    "fault.0.changes": ({"loss_ratio": 0.1}, {"rate_kbps": 5}),
    "sensor.0.daylight_only": (True, False),
    "client.0.rate_per_s": (1, 10),
}
CHOICES = {"storage.kind": ("paxos", "sharded"), "storage.hosts": (1, 3), "star.durable_queue": (True, False)}
MISHAPS = (
    {"tier_lost": 3},
    {"overload": "a link was saturated"},
    {"validity": "invalid"},
    {"unmeasured": "fault[0] at 1 s"},
    {"routes_pending_until_s": 9},
    {"ongoing_ratio": 0.1, "ongoing_scheduled": 500, "ongoing_since_s": 9},
    {"share": None, "scheduled": 0, "expected": 0},
)


@pytest.mark.parametrize("seed", range(120))
def test_any_sweep_has_a_plain_headline_and_only_choices_win(seed):
    rng = Random(seed)
    swept = dict(rng.sample(list((CONDITIONS | CHOICES).items()), rng.randint(1, 2)))
    names = NAMES[: rng.choice([1, 1, 3])]
    mishaps = [{}, {}, *rng.sample(MISHAPS, rng.randint(0, 2))]
    rows = []
    for values in product(*swept.values()):
        settings = dict(zip(swept, values, strict=True))
        for name, results in zip(names, random_results(rng, seeds=1 + seed % 2), strict=False):
            for n, figures in enumerate(results):
                killed = (f"cam{n}",) if seed % 5 == 0 else None
                rows.append(
                    run(name, seed=n, settings=settings, killed=killed, **figures | rng.choice(mishaps))
                )
    text = " ".join(answer(rows))
    if len(names) == 1 and swept.keys() <= CONDITIONS.keys():
        assert not re.search(r"\bwin|\btie\b|is better", text)


def test_a_random_fault_that_never_occurred_is_reported_in_words():
    rows = [run("star", 1), run("star", 1, seed=2, unmeasured="random_fault[0]")]
    assert "A random fault never occurred during the measurement in 1 of 2 runs." in answer(rows)


@pytest.mark.parametrize(
    ("key", "values", "words"),
    [
        ("link_silence_max_s", (1.9, 0.05), "handover gap 50 ms against 1.9 s for alpha"),
        ("latency_p50_s", (0.5, 0.05), "median latency 50 ms against 500 ms for alpha"),
        ("bytes_per_delivered", (900.0, 300.0), "66 % less traffic than alpha"),
        ("bytes_per_delivered", (900.0, 0.0), "no traffic"),
    ],
)
def test_when_delivery_ties_the_figure_that_differs_is_the_answer(key, values, words):
    rows = [run(name, 1.0, **{key: value}) for name, value in zip(NAMES, values, strict=False)]
    first, *_ = answer(repeated(*rows))
    assert first.startswith(f"Bravo wins: 100 % on time, with {words}")


@pytest.mark.parametrize(("deadline_s", "leaders"), [(60, ["alpha", "bravo"]), (0.1, ["alpha"])])
def test_latency_decides_only_if_it_matters_for_the_deadline(deadline_s, leaders):
    tails_s = zip(NAMES, (0.035, 0.044, 20), strict=True)
    rows = [run(name, 1.0, latency_p99_s=tail_s, deadline_s=deadline_s) for name, tail_s in tails_s]
    assert [rank.name for rank in winner(repeated(*rows)).leaders] == leaders


@pytest.mark.parametrize(
    ("key", "good", "close", "far"),
    [
        ("scheduled_ratio", 1.0, 0.96, 0.9),
        ("scheduled_ratio_of_photograph", 1.0, 0.85, 0.5),
        ("lost_on_the_way", 0, 8, 40),
        ("link_silence_max_s", 3.0, 4.1, 9.0),
    ],
)
def test_one_seed_supports_only_a_large_difference(key, good, close, far):
    def leaders(other):
        values = {"alpha": good, "bravo": other}
        rows = [run(name, 1.0, scheduled_ratio_of_motion=1.0, **{key: values[name]}) for name in values]
        return [rank.name for rank in winner(rows).leaders]

    assert leaders(close) == ["alpha", "bravo"]
    assert leaders(far) == ["alpha"]


@pytest.mark.parametrize(
    ("scheduled", "missed", "leaders"),
    [(86, 6, 2), (86, 14, 2), (860, 60, 1), (100, 16, 2), (100, 17, 1), (200, 20, 1), (30, 10, 1), (3, 1, 2)],
)
def test_a_few_bursts_of_misses_do_not_decide_a_single_run(scheduled, missed, leaders):
    rows = [run("alpha", 1.0, scheduled=scheduled), run("bravo", 1 - missed / scheduled, scheduled=scheduled)]
    assert len(winner(rows).leaders) == leaders


def with_kinds(name, motion, photograph, photographs=100, **changes):
    """A run of 1,000 observations, with these on-time rates."""
    counts = {"motion": 1000 - photographs, "photograph": photographs}
    pooled = (motion * counts["motion"] + photograph * photographs) / 1000
    row = run(
        name, pooled, scheduled_ratio_of_motion=motion, scheduled_ratio_of_photograph=photograph, **changes
    )
    return row._replace(facts=Facts(scheduled_by_kind=counts))


@pytest.mark.parametrize(
    ("photographs", "alpha", "bravo", "leaders"),
    [
        pytest.param(1, (1, 1), (1, 0), ["alpha", "bravo"], id="one photograph shows nothing"),
        pytest.param(2, (1, 1), (1, 0.5), ["alpha", "bravo"], id="two photographs show nothing"),
        pytest.param(60, (1, 1), (1, 0.5), ["alpha"], id="many decide while the pooled rate is undecided"),
        pytest.param(80, (0.87, 0.85), (1, 0.06), ["alpha"], id="they outweigh the pooled rate"),
        pytest.param(4, (1, 0.75), (0.6, 0.5), ["alpha"], id="their noise does not hide a clear lead"),
        pytest.param(4, (0.7, 0.75), (1, 0.5), ["alpha", "bravo"], id="a doubt against the pooled rate"),
        pytest.param(500, (0.8, 1), (1, 0.3), ["alpha"], id="each has another worst kind"),
        pytest.param(50, (1, 0), (0.7, 0), ["alpha"], id="a kind that all fail cannot rank"),
    ],
)
def test_the_worst_kind_ranks_a_single_run(photographs, alpha, bravo, leaders):
    rows = [with_kinds("alpha", *alpha, photographs), with_kinds("bravo", *bravo, photographs)]
    assert [rank.name for rank in winner(rows).leaders] == leaders


def test_the_answer_names_the_kind_that_decides():
    rows = repeated(with_kinds("star", 0.9, 0.8), with_kinds("gossip", 1, 0.1))
    assert answer(rows)[0] == (
        "Star wins on its worst kind: 89 % on time (photograph 80 %). "
        "Gossip reached 91.0 % (photograph 10 %)."
    )


def test_a_kind_that_is_too_rare_to_decide_is_still_named():
    rows = [with_kinds("star", 1, 0.5, 2), with_kinds("gossip", 1, 1, 2)]
    assert "in star (photograph 50 %" in answer(rows)[0]


def test_the_losers_are_listed_by_their_worst_kind():
    rows = [
        with_kinds("caching", 1, 1, 50),
        with_kinds("star", 1, 0.4, 50),
        with_kinds("gossip", 0.8, 0.8, 50),
    ]
    assert re.search(r"Gossip reached 80 % and star .* \(photograph 40 %", answer(rows)[0])


def test_the_latency_of_the_slowest_kind_breaks_a_tie():
    rows = [
        run(
            name,
            1.0,
            latency_p50_s=fast_s,
            latency_p50_s_of_motion=fast_s,
            latency_p50_s_of_photograph=slow_s,
        )
        for name, fast_s, slow_s in (("star", 0.52, 2.5), ("caching", 0.011, 5.1))
    ]
    assert answer(repeated(*rows))[0] == (
        "Star wins: 100 % on time, with photograph median latency 2.5 s against 5.1 s for caching."
    )


def test_tuning_does_not_trade_the_worst_kind_for_the_pooled_rate():
    even, lopsided = repeated(with_kinds("star", 0.85, 0.8)), repeated(with_kinds("star", 1, 0.1))
    assert improvement(even, lopsided) is None
    assert improvement(lopsided, even).noun == "photograph delivery"


def test_the_tail_latency_of_one_seed_names_no_winner():
    rows = [run("alpha", 1.0, latency_p99_s=3.0), run("bravo", 1.0, latency_p99_s=4.1)]
    assert answer(rows)[0] == "Alpha and bravo tie: 100 % on time."


def test_a_tie_at_every_setting_gives_the_trend_of_the_cost():
    rows = [
        run(name, 1.0, settings={"links.radio.delay_ms": delay_ms}, bytes_per_delivered=size)
        for name, size in (("alpha", 900.0), ("bravo", 300.0))
        for delay_ms in (0, 5)
    ]
    assert answer(rows)[:2] == [
        "As the radio delay goes from 0 ms to 5 ms, the traffic stays at 900 B in alpha and at 300 B "
        "in bravo. Alpha and bravo tie on the on-time rate at every tried setting.",
        "All have 100 % on time.",
    ]


def test_a_failing_kind_comes_before_the_overall_rate():
    rows = [run("star", 0.9, scheduled_ratio_of_photograph=0.2, scheduled_ratio_of_motion=1.0)]
    assert answer(rows) == [
        "Only 20 % of the photograph data was on time. Overall, star delivered only 90 % on time."
    ]
    drained = rows[0]._replace(facts=Facts(empty_at_s=30.0))
    assert answer([drained])[0].endswith("was on time. A battery was empty after 30 s.")


@pytest.mark.parametrize("saturated", [True, False])
def test_a_bottleneck_is_named_unless_it_is_the_cause(saturated):
    row = run("star", 0.3, reason="a cause", limit="a link")._replace(facts=Facts(saturated=saturated))
    assert ("Bottleneck: a link." in answer([row])) != saturated


@pytest.mark.parametrize(
    ("gains", "words", "hedged"),
    [
        ((0.1, 0.11, 0.09, 0.1), "In on-time rate, bravo is better than alpha by 10.0 points", False),
        ((0.2, -0.1, 0.15, -0.05), "more seeds would be needed", True),
        ((0.001, -0.001, 0.002, 0.0), "no difference above", False),
    ],
)
def test_seeds_are_compared_in_pairs(gains, words, hedged):
    levels = (0.2, 0.8, 0.5, 0.7)
    rows = [run("alpha", level, seed=n) for n, level in enumerate(levels)]
    rows += [run("bravo", levels[n] + gains[n], seed=n) for n in (3, 1, 0, 2)]
    text = answer(rows)
    assert words in " ".join(text)
    assert ("No clear winner" in text[0]) == hedged


def test_kill_compares_the_survivors_of_the_most_victims_by_weight():
    rows = [run("star", 1.0, seed=n, killed=()) for n in (1, 2)]
    rows += [run("star", 0.0, seed=1, killed=("hub",), weight=0.5, scheduled_ratio=0.2)]
    rows += [run("star", 1.0, seed=2, killed=("cam1",), weight=1.5, scheduled_ratio=0.8)]
    assert "With 1 machine down, star delivered only 75 % on time among survivors" in answer(rows)[0]


def test_networks_with_other_weights_are_not_equal_because_each_seed_is():
    weights = {"small": (0.75, 1.125, 1.125), "large": (0.375, 1.3125, 1.3125)}
    rows = [
        run(name, float(seed > 0), seed=seed, weight=weight, killed=(f"cam{seed}",))
        for name in weights
        for seed, weight in enumerate(weights[name])
    ]
    assert any("large minus small is 12.5 points" in sentence for sentence in answer(rows))


def test_no_more_seeds_are_asked_for_than_there_are_sets_of_victims():
    shares = {("star", 1): 0.0, ("star", 2): 1.0, ("gossip", 1): 1.0, ("gossip", 2): 0.9}
    rows = [
        run(name, share, seed=seed, killed=(f"cam{seed}",), survivors_sets=5)
        for (name, seed), share in shares.items()
    ]
    assert "Use --seeds 5 to try every set of victims" in " ".join(answer(rows))


def test_a_kind_that_the_winner_fails_is_in_the_first_sentence():
    kinds = {"scheduled_ratio_of_photograph": 0.0, "scheduled_ratio_of_motion": 1.0}
    first = answer([run("star", 0.5, **kinds), run("gossip", 0.998, **kinds)])[0]
    assert first.startswith("None of the photograph data was on time.")


def test_more_harm_from_fewer_victims_is_in_the_first_sentence():
    rows = [run("star", 0.0, killed=("hub",)), run("star", 1.0, killed=("cam1", "cam2"))]
    assert "With 1 down and other victims, star had only 0 %" in answer(rows)[0]


def test_runs_that_lost_nothing_in_storage_count_as_zero():
    runs = [run("star", 1.0, tier_lost=None, lost=0), run("star", 1.0, seed=2, tier_lost=42, lost=42)]
    assert Contender("star", runs).mean(STORAGE_LOST) == 21


@pytest.mark.parametrize(("scheduled", "warned"), [(1000, False), (700, True)])
def test_settings_that_count_different_times_are_not_ranked_without_a_word(scheduled, warned):
    rows = [
        run("star", 0.5, settings={"deadline_s": 2}),
        run("star", 0.7, settings={"deadline_s": 15}, scheduled=scheduled),
    ]
    assert answer(rows)[0].startswith("The settings of the deadline cannot be ranked") == warned


def test_a_moved_window_is_named_even_if_as_many_were_scheduled():
    rows = [run("star", share, settings={"warmup_s": at_s}) for share, at_s in ((0.5, 2), (0.7, 3))]
    assert answer(rows)[0].startswith("The settings of the warmup cannot be ranked")


def test_invalid_runs_judge_nobody():
    slow = run("gossip", 0.004, validity="invalid")
    assert answer([slow]) == [
        "The run is INVALID, so the figures are unreliable. The on-time rate was 0.4 % for gossip."
    ]
    text = " ".join(answer([run("star", 0.9), slow]))
    assert "0.4 %" not in text
    assert "Excluded as INVALID: 1 of 2 runs (gossip)." in text


def test_a_run_without_a_figure_is_named():
    text = answer([run("star", 0.5), run("star", None, seed=2, scheduled=0)])
    assert "Excluded because nothing was observed: 1 of 2 runs." in text


def test_rows_of_old_journals_have_an_answer():
    rows = [RunRow(name, {}, 1, 1.0, {"delivery_ratio": share}) for name, share in (("a", 0.5), ("b", 0.9))]
    assert answer(rows)[0] == "B wins: 90 % on time. A reached 50 %."


@pytest.mark.integration
def test_the_answer_needs_no_matplotlib():
    code = "import sys, topologies.reporting.answer.sentences; sys.exit('matplotlib' in sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True)


def test_contenders_with_different_seeds_are_not_ranked_firmly():
    star = [run("star", share, seed=seed) for seed, share in enumerate((0.6, 0.4, 0.4), 1)]
    assert answer([*star, run("gossip", 0.5)])[0].startswith("Only 1 of the 3 seeds ran in every case")
    assert answer([*star, run("gossip", 0.5, seed=4)])[0].startswith("None of the 4 seeds")


def test_a_sweep_of_the_faults_that_kill_replaces_is_said_first():
    rows = [run("star", 0.5, settings={"fault.0.for_s": n}, killed=("hub",)) for n in (1, 2)]
    assert answer(rows)[0].startswith(
        "--kill replaces the spec's faults, so the fault duration was not tested"
    )


def because(share, name, reason, brief="", **changes):
    return run(name, share, reason=reason, **changes)._replace(facts=Facts(brief=brief))


CHEAP = {"bytes_per_delivered": 200.0}
UNSTORED = {"tier_kept": 0, "storage_availability": 0.0, "storage_reason": "no leader was elected"}
CALLS = {"scheduled": 0, "expected": 0, "client_calls": 100, "client_throughput_per_s": 7.0}
HEADLINES = {
    "Caching and gossip tie: 100 % on time, but caching had 80 % less traffic than gossip. "
    "Star reached 74 % (hub outage).": (
        ["caching", "gossip"],
        [
            because(0.74, "star", "the hub was down", "hub outage"),
            run("caching", 1.0, **CHEAP),
            run("gossip", 1.0),
        ],
    ),
    "Gossip wins: 100 % on time, but with 5.0 times the traffic of star. Star reached 75 %.": (
        ["gossip"],
        [run("star", 0.75, **CHEAP), run("gossip", 1.0)],
    ),
    "Caching and gossip tie: 100 % on time, but star had 80 % less traffic. Star reached 75 %.": (
        ["caching", "gossip"],
        [run("star", 0.75, **CHEAP), run("caching", 1.0), run("gossip", 1.0)],
    ),
    "Unconfirmed wins: 80 % on time, but it lost 20 % of the data. Star reached 60 %.": (
        ["unconfirmed"],
        [run("star", 0.6, lost_on_the_way=0), run("unconfirmed", 0.8, lost_on_the_way=200)],
    ),
    "Caching, star and gossip tie: 100 % on time, but caching and star had at least 80 % less traffic "
    "than gossip.": (
        ["caching", "gossip", "star"],
        [run("star", 1.0, **CHEAP), run("caching", 1.0, bytes_per_delivered=190.0), run("gossip", 1.0)],
    ),
    "Star delivered 100 % on time. Some data was not stored in time: the sink was down.": (
        ["star"],
        [run("star", 1.0, storage_reason="the sink was down")],
    ),
    "Gossip and star tie: 100 % on time.": (["gossip", "star"], [run("star", 1.0), run("gossip", 1.0)]),
    "Gossip and star tie: 82 % on time in star, 80 % in gossip, "
    "but gossip had 80 % less traffic than star.": (
        ["star", "gossip"],
        [run("star", 0.82), run("gossip", 0.8, **CHEAP)],
    ),
    "Nothing was stored: no leader was elected. "
    "100 % of the observations arrived on time in caching and star.": (
        None,
        [run("star", 1.0, **UNSTORED), run("caching", 1.0, **UNSTORED, **CHEAP)],
    ),
    "Nothing was stored: no leader was elected. 60 % to 100 % of the observations arrived on time.": (
        None,
        [run("star", 0.6, **UNSTORED), run("caching", 1.0, **UNSTORED)],
    ),
    "Storage was available only 11 % of the time. 100 % of the observations arrived on time.": (
        None,
        [run("star", 1.0, storage_availability=0.11)],
    ),
    "Most observations were stored late: the disk was slow. 100 % of the observations arrived on time.": (
        None,
        [run("star", 1.0, tier_latency_p50_s=9.0, storage_reason="the disk was slow")],
    ),
    "Every architecture delivered only 10 % to 40 % on time: frames collided. "
    "On-time rate: gossip 40 %, star 10 %.": (
        None,
        [because(0.1, "star", "frames collided"), because(0.4, "gossip", "frames collided")],
    ),
    "Star delivered only 9.0 % on time: cam1 was down.": (
        None,
        [because(0.09, "star", "cam1 was down", delivery_ratio=1.0, never_made=910)],
    ),
    "Star delivered only 30 % on time, most often because the hub was down.": (
        None,
        [because(0.6, "star", "cam1 was down"), because(0.0, "star", "the hub was down", seed=2)],
    ),
    "A guarantee was violated in gossip: data was stored twice. Star wins: 90 % on time.": (
        ["star"],
        [run("star", 0.9), run("gossip", 1.0, verdict="broken", stored_twice=2)],
    ),
    "A battery was empty after 30 s. Star delivered 100 % on time.": (
        ["star"],
        [run("star", 1.0)._replace(facts=Facts(empty_at_s=30.0))],
    ),
    "The store was available to clients only 30 % of the time: there was no majority. "
    "The store answered only 34 % of the calls, at 7/s.": (
        None,
        [
            run(
                "star",
                None,
                client_success_ratio=0.34,
                client_availability=0.3,
                client_reason="there was no majority",
                **CALLS,
            )
        ],
    ),
}


@pytest.mark.parametrize("headline", HEADLINES)
def test_the_worst_news_comes_first_in_any_order_of_runs(headline):
    leaders, rows = HEADLINES[headline]
    for order in permutations(rows):
        assert answer(order)[0] == headline
        won = winner(order)
        assert (won and [rank.name for rank in won.leaders]) == leaders


def test_headlines_have_about_twenty_words():
    lengths = []
    for seed in range(40):
        results = zip(NAMES, random_results(Random(seed), seeds=1 + seed % 4), strict=True)
        rows = [
            run(name, seed=n, reason="the hub was down", **figures)
            for name, own in results
            for n, figures in enumerate(own)
        ]
        # A weak kind of data, and each contender's rate, are named however long the headline is.
        headline = re.sub(r"Only \d[^A-Z]*|\w+ reached .*", "", answer(rows)[0])
        headline = re.sub(r" \((photograph|motion)[^)]*\)|, [\d.]+ % in \w+", "", headline)
        lengths.append(len(headline.replace(" %", "%").split()))
    assert max(lengths) <= 31
    assert sum(lengths) / len(lengths) <= 24


def test_every_promise_has_words():
    assert tuple(BROKEN_PROMISES) == PROMISES


def test_the_table_omits_a_repeated_row_and_shows_the_range_of_an_infinite_mean():
    def table(*runs):
        return {entry.label: entry.cells for entry in entries([Contender("star", runs)], [])}

    assert "on-time rate of generated data" not in table(run("star", 0.5))
    assert table(run("star", 0.5, delivery_ratio=1.0))["on-time rate of generated data"] == ["100 %"]
    assert table(run("star", 1.0), run("star", 0.1, seed=2, latency_p50_s=None))["latency p50"] == [
        "50 ms to ∞"
    ]


@pytest.mark.parametrize(
    ("column", "label"),
    [("battery_energy_mean_j", "energy"), ("latency_p99_s", "latency p99")],
)
def test_the_figure_that_decides_the_answer_is_never_dropped(column, label):
    costs = {"battery_energy_mean_j": 2.0, "latency_p99_s": 2.0}
    star = Contender("star", [run("star", 1.0, **costs)])
    gossip = Contender("gossip", [run("gossip", 1.0, **costs | {column: 5.0})])
    kept = [row.label for row in entries([star, gossip], []) if row.priority == 0]
    assert kept == ["on-time rate", label, "verdict"]


@pytest.mark.parametrize(
    ("means", "differs"), [([0.1, inf], True), ([inf, 0.0, inf], True), ([inf, inf], False)]
)
def test_an_infinite_mean_ties_only_with_another(means, differs):
    assert LATENCY.differs(means) is differs


def with_latencies(name, latencies_s):
    """A contender with one seed for each median latency. None is infinite."""
    runs = [run(name, 0.5, seed=seed, latency_p50_s=value) for seed, value in enumerate(latencies_s)]
    return Contender(name, runs)


@pytest.mark.parametrize(
    ("latencies_s", "best"), [([0.1, 5.0, None], {0}), ([None, 0.1, None], {1}), ([None] * 3, set())]
)
def test_an_infinite_latency_is_never_marked_as_best(latencies_s, best):
    field = [with_latencies(name, [value]) for name, value in zip(NAMES, latencies_s, strict=True)]
    best_by_label = {row.label: row.best for row in entries(field, [])}
    assert best_by_label["latency p50"] == best


@pytest.mark.parametrize("latencies_s", [[None], [None, None, None], [0.1, None, 0.2]])
def test_an_infinite_latency_is_worse_with_any_number_of_seeds(latencies_s):
    finite = with_latencies("star", [0.1] * len(latencies_s))
    infinite = with_latencies("gossip", latencies_s)
    assert [rank.name for rank in best_at([infinite, finite], LATENCY).leaders] == ["star"]
    assert moves([finite], [infinite], LATENCY, significant=True) == {"rises": [infinite]}


def test_a_loser_with_the_same_rate_is_told_apart():
    rows = [
        run("gossip", 1.0, link_silence_max_s=1.0, bytes_per_delivered=100.0),
        run("caching", 1.0, link_silence_max_s=1.0),
        run("star", 1.0, link_silence_max_s=9.0),
    ]
    assert answer(rows)[0].endswith("Star reached 100 % (behind in handover gap).")


def test_an_overloaded_architecture_loses_a_tie_to_one_that_keeps_up():
    rows = [run("star", 1.0, overload="a link was saturated"), run("caching", 0.995)]
    assert answer(rows)[0] == "Star is overloaded: a link was saturated. Caching wins: 99.5 % on time."


@pytest.mark.parametrize("rates", [(1, 1, 1, 1), (1, 0.8, 0.6, 0.2), (1, 1, 0.7, 0.7), (0.4, 0.3, 0.2, 0.1)])
def test_the_headline_names_every_architecture(rates):
    names = (*NAMES, "delta")
    headline = answer([run(name, rate) for name, rate in zip(names, rates, strict=True)])[0]
    assert all(name in headline.lower() for name in names)


def test_the_answer_names_a_kind_that_fails_in_a_loser():
    rows = [
        run(name, rate, scheduled_ratio_of_motion=1.0, scheduled_ratio_of_photograph=photographs)
        for name, rate, photographs in [("caching", 1.0, 1.0), ("gossip", 0.94, 0.056)]
    ]
    assert answer(rows)[0].endswith("Gossip reached 94.0 % (photograph 5.6 %).")


@pytest.mark.parametrize(("after_repair", "causes"), [(0, "(outage)"), (60, "(outage and collisions)")])
def test_a_cause_stands_alone_only_if_it_explains_nearly_all_misses(after_repair, causes):
    reasons = [
        Reason(cause="", text="", fates={}, kinds={}, brief="outage", count=92, after_repair=after_repair),
        Reason(cause="", text="", fates={}, kinds={}, brief="collisions", count=8),
    ]
    facts = Facts(brief="outage", other_causes=other_causes(reasons))
    star = run("star", 0.33, reason="the hub was down")._replace(facts=facts)
    assert f"Star reached 33 % {causes}." in answer([star, run("caching", 1.0)])[0]


def test_the_headline_says_that_radio_links_stayed_private():
    assert "do not share the air" in answer([run("star", 1.0)._replace(facts=Facts(private_links=True))])[0]


def test_a_sustained_battery_is_not_called_empty():
    rows = [
        run(name, 1.0, lifetime_s=SUSTAINED_S)._replace(facts=Facts(battery_life_s=SUSTAINED_S))
        for name in ("star", "caching")
    ]
    assert "No battery runs out." in " ".join(answer(rows))


def test_distant_shares_of_fresh_answers_are_no_tie():
    rows = [
        run(name, 1, viewer_requests=127, viewer_fresh_ratio=share, viewer_age_mean_s=9)
        for name, share in (("a", 0.75), ("b", 0.64), ("c", 0.54))
    ]
    assert answer(rows)[0].startswith("No clear winner: a and b are within noise in fresh answers")
    assert "a 75 %, b 64 %, c 54 %" in answer(rows)[1]


def test_several_leaders_are_quoted_with_their_own_figures():
    rows = [run(name, 1, latency_p50_s=delay_s) for name, delay_s in (("a", 11), ("b", 14), ("c", 40))]
    assert "median latency 11 s and 14 s against 40 s for c" in answer(rows)[0]
